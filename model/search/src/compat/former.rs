//! Released functions of the open modules that nothing here needs any more.

/// The budget of wrong disks in the scenario with this name.
pub fn wrong_disks_of(name: &str) -> Option<u8> {
    crate::scenario::by_name(name)?.wrong_disks
}
