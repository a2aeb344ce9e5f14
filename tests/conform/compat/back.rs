//! The former paths of [`super::log_validation`].
//!
//! Each module here has the name that an earlier release used, and re-exports today's items under
//! their old names, so that programs written for that release still compile.

use super::log_validation::{self as today, batch, coverage, logs, simulator, validator};

pub mod accept {
    pub use super::validator::{StepVisitor as Seen, Validator as Judge, Verdict};
}

pub mod bounds {
    pub use super::today::bounds::{all, change, usual};
}

pub mod clock {
    pub use super::batch::CpuTimer as Work;
}

pub mod corrupt {
    pub use super::today::corrupt::{
        Change, Controls, EditableLogs as Taken, UNEXPLAINED, control,
    };
}

pub mod event {
    pub use super::logs::{
        EventData as Did, EventKind as Took, FORMAT, Footer as End, Header, HeartbeatKind as Says,
        STATE_KEY as SHOWS, SentMessage as Sent, VERSION, write_event, write_line,
    };
}

pub mod explore {
    pub use super::coverage::{Coverage as Seen, Schedule as Guide, measure as explore};
}

pub mod join {
    pub use super::logs::{
        Event, Log, Run, ends_incarnation as ends_a_life, line_of, parse_error as misread,
        process_name as name_of,
    };
}

pub mod many {
    pub use super::batch::{
        Batch, MAX_CACHED_STATES as REMEMBERED, RejectedRun as Refused, Tally, bounds_of,
        fingerprint, run, simulate,
    };
    pub use super::logs::parse_run as joined;
}

pub mod recorder {
    pub use super::logs::{Logs, log_file_name as name_of_log};
    pub use super::simulator::{Outputs as Part, Recorder};
}

pub mod refusal {
    pub use super::validator::{Reason as Why, Rejection as Refusal};
}

pub mod search {
    pub use super::validator::MAX_REORDER_STATES as MOST;
}

pub mod simulate {
    pub use super::simulator::Simulation;
}
