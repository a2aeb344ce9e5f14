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

pub(crate) mod node {
    use crate::disk::Disk;
    use crate::node::{ControllerNode, Leadership, Node, Outgoing, Peer};
    use crate::replica::io::RequestId;
    use crate::wire::CorrelationId;

    pub use crate::node::{Direction as Way, InFlightRequest as Sent, Leadership as Standing};

    impl<D: Disk> Node<D> {
        /// Former name of [`Node::request_lost`].
        #[deprecated(note = "renamed to `request_lost`")]
        pub fn lost(&mut self, id: CorrelationId, now_ms: i64, out: &mut Vec<Outgoing>) {
            self.request_lost(id, now_ms, out);
        }

        /// Former name of [`Node::requester`].
        #[deprecated(note = "renamed to `requester`")]
        pub fn asker(&self, request: RequestId) -> Option<(Peer, CorrelationId)> {
            self.requester(request)
        }

        /// Former name of [`Node::with_disk`].
        #[deprecated(note = "renamed to `with_disk`")]
        pub fn over<E: Disk>(&self, disk: E) -> Node<E> {
            self.with_disk(disk)
        }
    }

    impl ControllerNode {
        /// Former name of [`ControllerNode::leadership`].
        #[deprecated(note = "renamed to `leadership`")]
        pub fn standing(&self) -> Leadership {
            self.leadership()
        }
    }
}
