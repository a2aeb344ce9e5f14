//! Answers that are read in the step that sends them, since they make their follower do nothing but
//! ask again (docs/decisions, 2).

use klog_trace::{Action, Connection};

use super::bag::Channel;
use super::route::Sent;
use super::{Cluster, Fault, Seen, Storage};
use klog_trace::message::Kind;

impl<D: Storage> Cluster<D> {
    /// Reads the answer just sent at once. That its follower does nothing but ask again is seen
    /// in the comparison after the step, in which it has not changed and has sent one fetch.
    pub(super) fn read_idle_answer(
        &mut self,
        action: Action,
        seen: &mut Seen,
    ) -> Result<(), Fault> {
        let channel = answered_on(action).filter(|channel| self.bag.only(*channel).is_some());
        let nothing = || Fault::not_enabled("there is no answer to read at once");
        let Channel { from, to, connection, kind } = channel.ok_or_else(nothing)?;
        seen.idle = Some(to);
        self.deliver((from, to, connection, kind), seen)
    }

    /// Whether the follower does nothing but ask again when it reads the answer just sent. Tried
    /// out on a twin.
    pub(super) fn is_idle(&self, action: Action) -> Result<bool, Fault> {
        let Some(channel) = answered_on(action) else { return Ok(false) };
        let Some(answer) = self.bag.only(channel) else { return Ok(false) };
        match self.take_in_twin(answer).as_deref() {
            Ok([Sent::ToNode(_, m)]) => {
                Ok(Kind::of(&m.envelope.message).is_request() && m.envelope.to == channel.from)
            }
            Ok(_) | Err(Fault::Hidden(_)) => Ok(false),
            Err(fault) => Err(fault.clone()),
        }
    }
}

/// The line on which the answer to a delivered fetch goes.
fn answered_on(action: Action) -> Option<Channel> {
    let Action::DeliverFetch { from, to, .. } = action else { return None };
    let (from, to) = (to, from);
    Some(Channel { from, to, connection: Connection::Open, kind: Kind::FetchAnswer })
}
