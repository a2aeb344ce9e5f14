//! What reaches a broker in a step.

use klog_model::network::{self, InFlight};
use klog_model::row::{Row as _, Whole};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::message::Kind;
use klog_trace::{Acks, Action, Connection, Image, Message};

/// What reaches a broker. Time is data: it never has to look at a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input<'a> {
    /// The metadata of the partition and of all brokers. It may have skipped some records.
    Metadata(&'a Image),
    /// A message, and who sent it: another broker, or the controller, which is 0.
    Message(Node, &'a Message),
    /// A client produces one record.
    Produce {
        /// What it says. Values are numbered in the order in which they are produced.
        value: u8,
        /// What the client waits for.
        acks: Acks,
    },
    /// The waiting produces that are decided are to be answered now.
    AnswerProduces,
    /// Those that are not decided have waited long enough.
    TimeOut,
    /// The task runs that looks for followers that lag. With a slow clock the lag limit has passed
    /// since anything was heard, and only a follower at the log end is caught up.
    CheckLag,
    /// An ISR proposal that got lost is to be sent again.
    Resend,
    /// The connections to and from this node broke.
    Disconnected {
        /// Which node.
        from: Node,
    },
    /// The leader is to forget its records below this offset.
    DeleteRecords {
        /// The first offset that is kept.
        to: u8,
    },
    /// The high watermark is to be written to the disk.
    Checkpoint,
    /// A flush of the log begins.
    Flush,
    /// More than the lag limit has passed (exact clock only).
    ClockJump,
    /// The clock was set back (exact clock only).
    ClockSetback,
    /// The process dies. All that was written stays.
    Crash,
    /// The machine loses power, perhaps after its process died.
    PowerLoss {
        /// How many records are left of the log.
        keep: u8,
    },
    /// The process is to end in order.
    Stop,
    /// A new process starts over what is on the disk, and has registered.
    Restart {
        /// The broker epoch it was given.
        broker_epoch: u8,
    },
}

/// What reaches which brokers when the model does this. Steps of the controller alone reach nobody.
/// `None`: no broker can be told to do so.
pub(super) fn inputs<'a>(
    before: &Whole<'a>,
    action: Action,
    after: &Whole<'_>,
) -> Option<Vec<(Node, Input<'a>)>> {
    let delivered = |from, to, on, kind| delivered(before, (from, to, on, kind));
    let one = |broker, input| Some(vec![(broker, input)]);
    let all = |input| {
        let up = (1..).take(after.actors() - 2).filter(|n| before.is_reachable(*n));
        Some(up.map(|n| (n, input)).collect())
    };
    match action {
        Action::Produce { broker, acks } => {
            one(broker, Input::Produce { value: before.client().produced + 1, acks })
        }
        Action::DeliverFetch { from, to, connection } => {
            delivered(from, to, connection, Kind::Fetch)
        }
        Action::DeliverFetchAnswer { from, to } => {
            delivered(from, to, Connection::Open, Kind::FetchAnswer)
        }
        Action::DeliverAlterPartitionAnswer { to } => {
            delivered(CONTROLLER, to, Connection::Open, Kind::AlterPartitionAnswer)
        }
        Action::ApplyMetadata { broker, records } => {
            let newest = network::unread(before, broker).nth(usize::from(records) - 1)?;
            one(broker, Input::Metadata(network::image_of(newest)))
        }
        Action::Verdict { broker } => one(broker, Input::AnswerProduces),
        Action::TimeOut { broker } => one(broker, Input::TimeOut),
        Action::LagCheck { broker } | Action::Tick { broker } => one(broker, Input::CheckLag),
        Action::Resend { broker } => one(broker, Input::Resend),
        Action::Reset { one, other } => {
            let ends = [(one, other), (other, one)].into_iter().filter(|(me, _)| *me != CONTROLLER);
            Some(ends.map(|(me, from)| (me, Input::Disconnected { from })).collect())
        }
        Action::DeleteRecords { broker, to } => one(broker, Input::DeleteRecords { to }),
        Action::Checkpoint { broker } => one(broker, Input::Checkpoint),
        Action::Flush { broker } => one(broker, Input::Flush),
        Action::ClockJump => all(Input::ClockJump),
        Action::ClockSetback => all(Input::ClockSetback),
        Action::Crash { broker } => one(broker, Input::Crash),
        Action::PowerLoss { broker, keep } => one(broker, Input::PowerLoss { keep }),
        Action::Stop { broker } => one(broker, Input::Stop),
        Action::Restart { broker } => {
            let broker_epoch = after.controller().image.registered(broker).epoch;
            one(broker, Input::Restart { broker_epoch })
        }
        // Only where a rule is broken so that a cut is a step of its own.
        Action::Truncate { .. } => None,
        Action::DeliverAlterPartition { .. }
        | Action::Fence { .. }
        | Action::Unfence { .. }
        | Action::FenceRunning { .. }
        | Action::ShutDown { .. }
        | Action::Move { .. }
        | Action::ChangeMinIsr { .. }
        | Action::ControllerFailover
        | Action::AskOldController { .. }
        | Action::StepDown => Some(Vec::new()),
    }
}

/// The oldest message on a line reaches its receiver.
fn delivered<'a>(
    before: &Whole<'a>,
    line: (Node, Node, Connection, Kind),
) -> Option<Vec<(Node, Input<'a>)>> {
    let mut messages = network::messages(before);
    let on = |m: &&InFlight| (m.envelope.from, m.envelope.to, m.connection, m.kind());
    let message = messages.find(|m| on(m) == line)?;
    Some(vec![(
        message.envelope.to,
        Input::Message(message.envelope.from, &message.envelope.message),
    )])
}
