//! The encoding of a path in a URL.
//!
//! A link must outlive the version of the model that made it, so a step is identified by a hash of
//! its action, not by its index among the enabled actions. If that action is no longer enabled, the
//! page skips it and says so.

use std::any::type_name;
use std::fmt;

use klog_trace::action::CONTROLLER;
use klog_trace::trace::fnv1a;
use klog_trace::{Action, ClusterView, Connection, Step, view};

/// The URL-safe Base64 alphabet.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Characters per step.
const WIDTH: usize = 4;

/// A 24-bit hash that identifies an action in a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StepCode([u8; WIDTH]);

impl StepCode {
    pub fn of(action: Action) -> Self {
        Self::of_text(&link_key(action))
    }

    pub fn path(steps: &[Step]) -> Vec<Self> {
        steps.iter().map(|step| Self::of(step.action)).collect()
    }

    /// Identifies a state, for the `end` parameter of a link.
    pub fn of_state(view: &ClusterView) -> Self {
        // The hash covers the `Debug` output, which includes struct names. Replace them with fixed
        // names, so that renaming a struct does not invalidate saved links.
        let frozen_names = [
            (type_name::<view::PendingFlush>(), "Flushing"),
            (type_name::<view::FetchRecency>(), "Heard"),
            (type_name::<view::FollowerState>(), "Progress"),
            (type_name::<view::DelayedProduce>(), "Waiting"),
        ];

        let mut controller = view.controller.clone();
        // Reset these two fields to the values that are omitted below, so that the hash ignores
        // them.
        let images = std::iter::once(&mut controller.image).chain(&mut controller.old);
        for history in images.filter_map(|image| image.history.as_mut()) {
            (history.horizon, history.is_choice_pending) = Default::default();
        }

        let mut text = format!(
            "{:?} ControllerView {{ image: {:?}, last_broker_epoch: {}, old: {:?} }}",
            view.brokers, controller.image, controller.last_broker_epoch, controller.old
        );
        for (path, frozen) in frozen_names {
            if let Some(name) = path.rsplit(':').next().filter(|name| *name != frozen) {
                text = text.replace(&format!("{name} {{"), &format!("{frozen} {{"));
            }
        }

        // Omit the newer fields wherever a former release had the same state without them, to match
        // the hashes in saved links.
        for newer in [
            ", assignment: None",
            ", flushes_appends: false, flushed: 0, doubts_log_start: false",
            ", had_unclean_election: false",
            ", had_unclean_election: true",
            ", checks: None, objection: None",
            ", history: None",
            ", snapshot: None, late_report: None",
            ", epoch_starts: []",
            ", horizon: Horizon { oldest: 0, chosen: None, forgettable: None }",
            ", is_choice_pending: false",
        ] {
            text = text.replace(newer, "");
        }
        Self::of_text(&text)
    }

    fn of_text(text: &str) -> Self {
        let hash = fnv1a(text);
        // XOR in the hash's upper half, which varies most among short, similar texts.
        let hash = hash ^ (hash >> 32);
        // Each digit encodes six bits.
        Self(std::array::from_fn(|digit| DIGITS[(hash >> (6 * digit)) as usize & 63]))
    }

    /// Extends the fingerprint of a path by this step.
    pub(crate) fn after(self, path: u64) -> u64 {
        // FNV-1a, seeded with the path so far.
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        self.0.iter().fold(path.wrapping_add(0xcbf2_9ce4_8422_2325), mix)
    }

    /// Returns the value of the `way` parameter for this path.
    pub fn encode(path: &[Self]) -> String {
        path.iter().map(Self::to_string).collect()
    }

    /// The inverse of [`Self::encode`].
    pub fn parse(link: &str) -> Result<Vec<Self>, String> {
        let is_whole = link.len().is_multiple_of(WIDTH);
        // Equivalent to `DIGITS.contains`, but faster on long paths.
        let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if !is_whole || !link.bytes().all(is_digit) {
            return Err("the link is damaged: its path is truncated or has invalid characters; \
                        copy it again"
                .to_owned());
        }

        let (codes, _) = link.as_bytes().as_chunks::<WIDTH>();
        Ok(codes.iter().copied().map(Self).collect())
    }
}

impl fmt::Display for StepCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Write all digits in one call, because a page with a long path prints hundreds of codes.
        f.write_str(str::from_utf8(&self.0).expect("digits are ASCII"))
    }
}

/// The text that is hashed for an action. It is a stored format and never shown: rewording it
/// breaks saved links, which is why it is separate from the action's `Display`.
fn link_key(action: Action) -> String {
    let if_broken = |connection: Connection| {
        if connection == Connection::Broken { " (on a connection that broke)" } else { "" }
    };
    match action {
        Action::Produce { broker, acks } => {
            format!("client produces to b{broker}, acks={}", acks.as_str())
        }
        Action::DeliverFetch { from, to, connection } => {
            format!("b{from}'s fetch reaches b{to}{}", if_broken(connection))
        }
        Action::DeliverFetchAnswer { from, to } => format!("b{from}'s answer reaches b{to}"),
        Action::Verdict { broker } => format!("b{broker} answers waiting produces"),
        Action::ApplyMetadata { broker, records: 1 } => {
            format!("b{broker} applies the next metadata record")
        }
        Action::ApplyMetadata { broker, records } => {
            format!("b{broker} applies {records} metadata records as one")
        }
        Action::LagCheck { broker } => format!("b{broker} checks for lag and finds it"),
        Action::DeliverAlterPartition { from, connection } => {
            format!("b{from}'s ISR proposal reaches the controller{}", if_broken(connection))
        }
        Action::DeliverAlterPartitionAnswer { to } => {
            format!("the controller's answer reaches b{to}")
        }
        Action::Crash { broker } => format!("b{broker}'s process dies"),
        Action::PowerLoss { broker, keep } => {
            format!("b{broker} loses power and keeps {keep} records")
        }
        Action::Restart { broker } => format!("b{broker} restarts and registers"),
        Action::Fence { broker } => format!("controller fences b{broker}"),
        Action::Unfence { broker } => format!("controller unfences b{broker}"),
        Action::Move { to } => format!("controller moves the leadership to b{to}"),
        Action::Checkpoint { broker } => format!("b{broker} checkpoints its high watermark"),
        Action::FenceRunning { broker } => {
            format!("controller fences b{broker}, which runs on")
        }
        Action::ShutDown { broker } => format!("b{broker} begins a controlled shutdown"),
        Action::Stop { broker } => format!("b{broker} stops cleanly"),
        Action::Reset { one: CONTROLLER, other } => {
            format!("the connection between b{other} and the controller breaks")
        }
        Action::Reset { one, other } => {
            format!("the connections between b{one} and b{other} break")
        }
        Action::Resend { broker } => format!("b{broker} sends its ISR proposal again"),
        Action::ChangeMinIsr { to } => format!("min.insync.replicas is set to {to}"),
        Action::TimeOut { broker } => format!("b{broker}'s waiting produces time out"),
        Action::Truncate { broker } => format!("b{broker} cuts its log as it was told"),
        Action::Tick { broker } => format!("b{broker}'s shrink task runs"),
        Action::ClockJump => "more than the lag limit passes".into(),
        Action::ClockSetback => "the clock is set back".into(),
        Action::DeleteRecords { broker, to } => {
            format!("b{broker} deletes its records below offset {to}")
        }
        Action::ControllerFailover => {
            "another controller takes over, and the old one does not know it".into()
        }
        Action::AskOldController { from } => {
            format!("b{from}'s ISR proposal reaches the old controller")
        }
        Action::StepDown => "the old controller learns of the new one".into(),
        Action::Flush { broker } => format!("b{broker} begins to flush its log"),
        Action::Reassign { to } => format!("reassign {to}"),
        Action::Send { broker, value } => format!("send {value} to b{broker}"),
        // Saved links have this text from format 2.
        Action::ElectByLogs => "b0's shrink task runs".into(),
        newer => serde_json::to_string(&newer).expect("an action is plain data"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_round_trips() {
        let codes = [Action::Crash { broker: 1 }, Action::ClockJump].map(StepCode::of);
        let link = StepCode::encode(&codes);
        assert_eq!((link.len(), StepCode::parse(&link)), (2 * WIDTH, Ok(codes.to_vec())));
        assert!(StepCode::parse(&link[1..]).is_err());
        assert!(StepCode::parse("ab/=").is_err());
    }

    #[test]
    fn step_codes_do_not_collide() {
        let mut known = std::collections::BTreeMap::new();
        for broker in 1..=5 {
            let keeps = (0..=20).map(|keep| Action::PowerLoss { broker, keep });
            let reads = (1..=20).map(|records| Action::ApplyMetadata { broker, records });
            let deletes = (1..=20).map(|to| Action::DeleteRecords { broker, to });
            let fetches = (1..=5).flat_map(|to| {
                use klog_trace::Connection::{Broken, Open};
                [
                    Action::DeliverFetch { from: broker, to, connection: Open },
                    Action::DeliverFetch { from: broker, to, connection: Broken },
                    Action::DeliverFetchAnswer { from: broker, to },
                    Action::Reset { one: broker, other: to },
                ]
            });
            let alone = [
                Action::Crash { broker },
                Action::Restart { broker },
                Action::Fence { broker },
                Action::FenceRunning { broker },
                Action::Unfence { broker },
                Action::ShutDown { broker },
                Action::Stop { broker },
                Action::Verdict { broker },
                Action::LagCheck { broker },
                Action::Tick { broker },
                Action::TimeOut { broker },
                Action::Resend { broker },
                Action::Checkpoint { broker },
                Action::Flush { broker },
                Action::Truncate { broker },
                Action::Move { to: broker },
            ];
            for action in keeps.chain(reads).chain(deletes).chain(fetches).chain(alone) {
                let other = known.insert(StepCode::of(action), action);
                assert!(other.is_none(), "{action} and {other:?}");
            }
        }
    }
}
