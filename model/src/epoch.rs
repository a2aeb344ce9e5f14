//! The model's epochs have eight bits, and must not wrap around.

/// The whole message of the panic with which a step ends if an epoch has no successor.
pub const OVERFLOW: &str = "an epoch overflowed: the state space is infinite";

/// Increments an epoch.
pub(crate) fn bump(epoch: &mut u8) {
    *epoch = epoch.checked_add(1).expect(OVERFLOW);
}
