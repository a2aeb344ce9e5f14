//! Offsets, epochs, ids and error codes, as distinct types so that they cannot be mixed up.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

number!(
    /// Position of a record in the log. A log end offset (LEO) and a high watermark (HW) are
    /// exclusive: the offset of the *next* record. On the wire: `i64`, −1 for "undefined"; in
    /// memory "undefined" is `None`, so an `Offset` is never negative.
    Offset(u64)
);
number!(
    /// Leader epoch: grows with each leader change. On the wire −1 is "none"; in memory `None`.
    Epoch(i32)
);
number!(
    /// Identity of a broker. A consumer's fetch carries −1 and has no `BrokerId`.
    BrokerId(i32)
);
number!(
    /// One incarnation of a broker (KIP-380, KIP-903). The controller assigns it at registration;
    /// it increases cluster-wide and is never reused.
    BrokerEpoch(i64)
);
number!(
    /// Version of a partition's registration: grows by one with each change record (K1).
    PartitionEpoch(i32)
);

/// The Kafka error codes that this crate uses, under Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i16)]
#[expect(missing_docs, reason = "the names say it")]
pub enum ErrorCode {
    None = 0,
    OffsetOutOfRange = 1,
    CorruptMessage = 2,
    UnknownTopicOrPartition = 3,
    NotLeaderOrFollower = 6,
    RequestTimedOut = 7,
    /// Rejected before the append: nothing was written (A3).
    NotEnoughReplicas = 19,
    /// The ISR fell below its minimum after the append (V3).
    NotEnoughReplicasAfterAppend = 20,
    InvalidRequiredAcks = 21,
    NotController = 41,
    InvalidRequest = 42,
    /// A write to the log failed (D6).
    KafkaStorageError = 56,
    /// The request's epoch is older than the receiver's.
    FencedLeaderEpoch = 74,
    /// The request's epoch is newer than the receiver's.
    UnknownLeaderEpoch = 75,
    StaleBrokerEpoch = 77,
    /// A new leader's high watermark has not reached its epoch start yet (N2, KIP-207).
    OffsetNotAvailable = 78,
    InvalidUpdateVersion = 95,
    UnknownTopicId = 100,
    /// The previous incarnation still has a session (B1).
    DuplicateBrokerRegistration = 101,
    IneligibleReplica = 107,
    NewLeaderElected = 108,
}

impl ErrorCode {
    /// The code on the wire.
    pub fn code(self) -> i16 {
        self as i16
    }

    /// The error with this code on the wire, or `None` for a code this crate does not know.
    pub fn from_code(code: i16) -> Option<Self> {
        const ALL: [ErrorCode; 21] = [
            ErrorCode::None,
            ErrorCode::OffsetOutOfRange,
            ErrorCode::CorruptMessage,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::RequestTimedOut,
            ErrorCode::NotEnoughReplicas,
            ErrorCode::NotEnoughReplicasAfterAppend,
            ErrorCode::InvalidRequiredAcks,
            ErrorCode::NotController,
            ErrorCode::InvalidRequest,
            ErrorCode::KafkaStorageError,
            ErrorCode::FencedLeaderEpoch,
            ErrorCode::UnknownLeaderEpoch,
            ErrorCode::StaleBrokerEpoch,
            ErrorCode::OffsetNotAvailable,
            ErrorCode::InvalidUpdateVersion,
            ErrorCode::UnknownTopicId,
            ErrorCode::DuplicateBrokerRegistration,
            ErrorCode::IneligibleReplica,
            ErrorCode::NewLeaderElected,
        ];
        ALL.into_iter().find(|e| e.code() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::ErrorCode;

    #[test]
    fn error_codes_round_trip() {
        let known = (i16::MIN..=i16::MAX).filter_map(ErrorCode::from_code);
        let codes: Vec<i16> = known.map(ErrorCode::code).collect();
        assert_eq!(codes.len(), 21);
        for code in codes {
            assert_eq!(ErrorCode::from_code(code).map(ErrorCode::code), Some(code));
        }
    }
}
