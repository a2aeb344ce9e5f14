//! Former names of `wire` and `node`, kept so that existing programs compile.

pub(crate) mod wire {
    /// Former name of [`crate::wire::OffsetForLeaderTopic`].
    #[deprecated(note = "renamed to `OffsetForLeaderTopic`")]
    pub type AskedTopic<'a> = crate::wire::OffsetForLeaderTopic<'a>;

    /// Former name of [`crate::wire::OffsetForLeaderPartition`].
    #[deprecated(note = "renamed to `OffsetForLeaderPartition`")]
    pub type AskedEpoch = crate::wire::OffsetForLeaderPartition;

    /// Former name of [`crate::wire::EpochEndOffset`].
    #[deprecated(note = "renamed to `EpochEndOffset`")]
    pub type EpochEndAnswer = crate::wire::EpochEndOffset;

    /// Former name of [`crate::wire::FrameSplit`].
    #[deprecated(note = "renamed to `FrameSplit`")]
    pub type Cut<'a> = crate::wire::FrameSplit<'a>;
}
