//! Offsets, epochs, ids and error codes, as distinct types so that they cannot be mixed up.

mod error_code;

pub use error_code::ErrorCode;

use serde::{Deserialize, Serialize};
use std::fmt;

/// Defines a newtype that is displayed as the number in it. `number!(Offset(u64))` defines
/// `pub struct Offset(pub u64)`.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

number!(
    /// The position of a record in the log. A log end offset (LEO) and a high watermark (HW) are
    /// exclusive bounds. An undefined offset is −1 on the wire and `None` in memory.
    Offset(u64)
);
number!(
    /// A leader epoch, which grows with each leader change. A missing epoch is −1 on the wire and
    /// `None` in memory.
    Epoch(i32)
);
number!(
    /// Identity of a broker. A consumer's fetch carries −1 and has no `BrokerId`.
    BrokerId(i32)
);
impl BrokerId {
    /// Kafka's debugging consumer, which may ask any replica for its LEO and is not a follower.
    pub const DEBUGGER: Self = Self(-2);
}

number!(
    /// One incarnation of a broker (KIP-380, KIP-903). The controller assigns it at registration;
    /// it increases cluster-wide and is never reused.
    BrokerEpoch(i64)
);
number!(
    /// Version of a partition's registration: grows by one with each change record (rule K1).
    PartitionEpoch(i32)
);
