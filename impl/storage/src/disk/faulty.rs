//! The faults that a [`MemDisk`](super::MemDisk) can be armed with.

/// Which calls a [`Fault`] counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FaultOn {
    /// Appends, which fail as if the disk were full.
    Write,
    /// Flushes of a file or of the directory.
    Sync,
    /// Every call that changes something.
    Change,
}

/// How the disk behaves after the injected failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AfterFault {
    /// Later calls succeed.
    Works,
    /// Every later mutating call fails too, which simulates a crash at that point.
    StaysBroken,
}

/// A failure to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fault {
    /// Which calls count.
    pub on: FaultOn,
    /// How many counted calls succeed before one fails.
    pub after: u32,
    /// If the failing call is an append, how many of its bytes are still written.
    pub tear: u64,
    /// Whether the failure is permanent.
    pub then: AfterFault,
}

/// What is wrong with a disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Faults {
    #[default]
    None,
    Armed(Fault),
    Broken,
}

impl Faults {
    /// Counts one call. `Err` carries how many bytes of an append are still written.
    pub fn count(&mut self, call: FaultOn) -> Result<(), u64> {
        match self {
            Self::None => Ok(()),
            Self::Broken => Err(0),
            // The fault waits for another kind of call, so this one does not count.
            Self::Armed(fault) if fault.on != call && fault.on != FaultOn::Change => Ok(()),
            Self::Armed(fault) if fault.after > 0 => {
                fault.after -= 1;
                Ok(())
            }
            // The calls that may succeed are used up, so this one fails.
            Self::Armed(fault) => {
                let Fault { tear, then, .. } = *fault;
                *self = match then {
                    AfterFault::Works => Self::None,
                    AfterFault::StaysBroken => Self::Broken,
                };
                Err(tear)
            }
        }
    }
}
