//! One event as a step of the model.

use klog_model::network::InFlight;
use klog_model::row::Row as _;
use klog_model::system::Shown;
use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::diff::diff;
use klog_trace::message::Kind;
use klog_trace::trace::Clock;
use klog_trace::{Action, BrokerView, ClientAnswer, ControllerView, Envelope, Message};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Judge, Place, Seen, Tried};
use crate::back::event::{Did, Says, Sent, Took};
use crate::back::join::{Run, ends_a_life, line_of, misread, name_of};
use crate::back::refusal::Why;

/// All that an event shows, for a comparison field by field.
#[derive(Serialize)]
struct Told<'s, V> {
    sent: Vec<(Node, &'s Message)>,
    answers: &'s [ClientAnswer],
    shows: &'s V,
}

/// What the model lets a process show in a step.
struct Expected<'s> {
    sent: Vec<(Node, &'s Message)>,
    answers: &'s [ClientAnswer],
}

impl Place {
    /// The next event of a process.
    pub(in crate::back) fn head<'r>(&self, run: &'r Run, process: Node) -> Option<&'r Did> {
        let next = self.next[usize::from(process)] as usize;
        run.log(process).events.get(next).map(|event| &event.did)
    }

    /// What has to happen first, in words.
    fn waits(&self, run: &Run, process: Node, took: Took, unread: usize) -> Option<String> {
        let next = |process: Node| self.next[usize::from(process)] as usize;
        match took {
            Took::Message { from, number } | Took::OldMessage { from, number } => {
                let (event, _) = run.log(from).sent(number)?;
                (next(from) <= event).then(|| {
                    format!("{} sends it later, in line {}", name_of(from), line_of(event))
                })
            }
            Took::Produce { number, .. } if number != self.produces + 1 => {
                Some(format!("produce {} of the clients is not there", self.produces + 1))
            }
            Took::Metadata { records } if unread < records.into() => {
                Some(format!("there are {unread} records to read"))
            }
            _ if took.is_meeting() => {
                let late = run.met(took).iter().find(|(other, at)| next(*other) != *at);
                late.filter(|late| late.0 != process).map(|(other, at)| {
                    format!("{} is not there before line {}", name_of(*other), line_of(*at))
                })
            }
            _ => None,
        }
    }

    /// Where everybody stands after an event.
    fn take(&mut self, run: &Run, process: Node, took: Took) {
        let nodes = self.next.len() as Node;
        match took {
            Took::Produce { .. } => self.produces += 1,
            Took::Disconnected { one, other, .. } => {
                for (from, to) in [(one, other), (other, one)] {
                    let at = self.next[usize::from(from)];
                    let line = self.line(from, to);
                    (line.broken, line.reset) = (at, at);
                }
            }
            Took::Registered { broker, .. } => {
                for &(other, at) in run.met(took) {
                    let line = self.line(other, broker);
                    line.reset = at as u32;
                    if !run.log(other).events[at].did.sent.is_empty() {
                        line.gone = at as u32;
                    }
                }
            }
            _ => {}
        }
        if ends_a_life(took) {
            let dead = if let Took::Heartbeat { broker, .. } = took { broker } else { process };
            let at = self.next[usize::from(dead)];
            (0..nodes).for_each(|to| self.line(dead, to).broken = at);
        }
        if took.is_meeting() {
            run.met(took).iter().for_each(|(other, _)| self.next[usize::from(*other)] += 1);
        } else {
            self.next[usize::from(process)] += 1;
        }
    }
}

impl<'a> Judge<'a> {
    /// Takes the next event of a process, if the model does.
    pub(in crate::back) fn try_event(
        &mut self,
        run: &Run,
        place: &mut Place,
        process: Node,
        seen: &mut Seen<'_, 'a>,
    ) -> Tried {
        let Some(Did { took, .. }) = place.head(run, process) else {
            return Tried::Later(Why::Waits("its log is at its end".to_owned()), None);
        };
        let unread = || self.walk.unread(process);
        let unread = if matches!(took, Took::Metadata { .. }) { unread() } else { 0 };
        if let Some(waits) = place.waits(run, process, *took, unread) {
            return Tried::Later(Why::Waits(waits), None);
        }
        let action = match self.action(run, place, process, *took) {
            Ok(action) => action,
            Err(why) => return Tried::Later(why, None),
        };
        let ControllerView { image, last_broker_epoch, .. } = self.walk.here().controller();
        if image.leader_epoch.max(image.partition_epoch).max(*last_broker_epoch) == u8::MAX {
            let what = "the model counts no further than 255; make a shorter run";
            return Tried::Never(Why::Impossible(what.to_owned()), Some(action));
        }
        if !self.walk.is_enabled(action) {
            return Tried::Later(Why::NotEnabled, Some(action));
        }
        if let Some(why) = self.misses(run, *took) {
            return Tried::Later(why, Some(action));
        }
        let shown = self.walk.try_step(action);
        let alone = [(process, place.next[usize::from(process)] as usize)];
        let present = if took.is_meeting() { run.met(*took) } else { &alone };
        for node in 0..run.logs.len() as Node {
            let event = present.iter().find(|one| one.0 == node).map(|one| one.1);
            let compared = match event {
                Some(event) => self.compare(run, (node, event), *took, &shown),
                None if self.walk.changes(node) => {
                    Err(Tried::Never(Why::Impossible(format!("{} changes", name_of(node))), None))
                }
                None => Ok(()),
            };
            match compared {
                Ok(()) => {}
                Err(Tried::Never(why, _)) => return Tried::Never(why, Some(action)),
                Err(other) => return other,
            }
        }
        seen(&self.walk, action, &shown);
        self.walk.go();
        place.take(run, process, *took);
        Tried::Taken
    }

    /// Who runs and does not see that a broker is there, or sees it and does not run.
    fn misses(&self, run: &Run, took: Took) -> Option<Why> {
        let Took::Registered { broker, .. } = took else { return None };
        let others = (1..run.logs.len() as Node).filter(|other| *other != broker);
        let sees = |other: Node| run.met(took).iter().any(|one| one.0 == other);
        let mut wrong = others.filter(|other| self.walk.is_up(*other) != sees(*other));
        wrong.next().map(|other| {
            let does =
                if sees(other) { "sees it and does not run" } else { "runs and does not see it" };
            Why::NotNext(format!("{} {does}", name_of(other)))
        })
    }

    /// The step of the model that an event would be.
    fn action(
        &self,
        run: &Run,
        place: &mut Place,
        process: Node,
        took: Took,
    ) -> Result<Action, Why> {
        let broker = process;
        Ok(match took {
            Took::Start => return Err(Why::Impossible("it has started already".to_owned())),
            Took::Message { from, number } => {
                return self.delivery(run, place, process, from, number);
            }
            Took::OldMessage { from, number } => {
                let asked = self.delivery(run, place, process, from, number)?;
                if asked != (Action::DeliverAlterPartition { from, connection: Connection::Open }) {
                    return Err(Why::NotNext("nobody hears the answer to it".to_owned()));
                }
                Action::AskOldController { from }
            }
            Took::Produce { acks, .. } => Action::Produce { broker, acks },
            Took::Metadata { records } => Action::ApplyMetadata { broker, records },
            Took::CompleteProduces => Action::Verdict { broker },
            Took::CheckLag if self.bounds.clock == Clock::Slow => Action::LagCheck { broker },
            Took::CheckLag => Action::Tick { broker },
            Took::ResendProposal => Action::Resend { broker },
            Took::ExpireProduces => Action::TimeOut { broker },
            Took::Checkpoint => Action::Checkpoint { broker },
            Took::Flush => Action::Flush { broker },
            Took::DeleteRecords { to } => Action::DeleteRecords { broker, to },
            Took::Crash => Action::Crash { broker },
            Took::PowerLoss { keep } => Action::PowerLoss { broker, keep },
            Took::Registered { broker, .. } => Action::Restart { broker },
            Took::Disconnected { one, other, .. } => Action::Reset { one, other },
            Took::Heartbeat { broker, says, .. } => match says {
                Says::CaughtUp => Action::Unfence { broker },
                Says::ShutsDown => Action::ShutDown { broker },
                Says::MayStop => Action::Stop { broker },
            },
            Took::ClockJump { .. } => Action::ClockJump,
            Took::ClockSetback { .. } => Action::ClockSetback,
            Took::SessionExpired { broker } if self.walk.is_up(broker) => {
                Action::FenceRunning { broker }
            }
            Took::SessionExpired { broker } => Action::Fence { broker },
            Took::Move { to } => Action::Move { to },
            Took::ChangeMinIsr { to } => Action::ChangeMinIsr { to },
            Took::TakeOver => Action::ControllerFailover,
            Took::StepDown => Action::StepDown,
        })
    }

    /// The step that reads this message, if it is the next one on its line.
    fn delivery(
        &self,
        run: &Run,
        place: &mut Place,
        to: Node,
        from: Node,
        number: u32,
    ) -> Result<Action, Why> {
        let (event, Sent { message, .. }) = run.log(from).sent(number).expect("it was looked up");
        let (kind, line, event) = (Kind::of(message), *place.line(from, to), event as u32);
        let is_answer = !kind.is_request();
        if event < line.gone || is_answer && event < line.reset {
            return Err(Why::NotNext("it was lost with its connection".to_owned()));
        }
        let broken = !is_answer && event < line.broken;
        let connection = if broken { Connection::Broken } else { Connection::Open };
        let mut there = self.walk.in_flight().filter(|m| {
            let Envelope { from: sender, to: receiver, .. } = m.envelope;
            (sender, receiver, m.connection, m.kind()) == (from, to, connection, kind)
        });
        match there.next() {
            Some(next) if next.envelope.message == *message => {}
            Some(next) => {
                let next = serde_json::to_string(&next.envelope.message).expect("plain data");
                return Err(Why::NotNext(format!("before it comes {next}")));
            }
            None => return Err(Why::NotNext("nothing is on its way there".to_owned())),
        }
        Ok(match kind {
            Kind::Fetch => Action::DeliverFetch { from, to, connection },
            Kind::FetchAnswer => Action::DeliverFetchAnswer { from, to },
            Kind::AlterPartition => Action::DeliverAlterPartition { from, connection },
            Kind::AlterPartitionAnswer => Action::DeliverAlterPartitionAnswer { to },
        })
    }

    /// Whether every process begins as the model does.
    pub(super) fn begin(&mut self, run: &Run, place: &mut Place) -> Result<(), (Node, Tried)> {
        let sent = self.walk.in_flight().map(|m| &m.envelope).collect();
        let shown = Shown { sent, answers: Vec::new() };
        for node in 0..run.logs.len() as Node {
            self.compare(run, (node, 0), Took::Start, &shown).map_err(|why| (node, why))?;
        }
        place.next.fill(1);
        Ok(())
    }

    /// Whether a process shows in its event what the model lets it show.
    fn compare(
        &mut self,
        run: &Run,
        (node, event): (Node, usize),
        took: Took,
        shown: &Shown<'a>,
    ) -> Result<(), Tried> {
        let did = &run.log(node).events[event].did;
        let its = shown.sent.iter().filter(|envelope| envelope.from == node);
        let mut sent: Vec<_> = its.map(|envelope| (envelope.to, &*envelope.message)).collect();
        if let (Took::Registered { broker, .. }, true) = (took, sent.is_empty()) {
            // Who sees that a broker is there again asks it again, if nothing of its former life is
            // to be read first.
            let between = |from, to, kind| {
                let is_it = move |m: &&InFlight| {
                    (m.envelope.from, m.envelope.to, m.kind()) == (from, to, kind)
                };
                self.walk.in_flight().filter(is_it)
            };
            if between(broker, node, Kind::FetchAnswer).next().is_none() {
                let asked = between(node, broker, Kind::Fetch);
                sent.extend(asked.map(|m| (broker, &*m.envelope.message)));
            }
        }
        let answers = if node == CONTROLLER { &[][..] } else { &shown.answers[..] };
        let expected = Expected { sent, answers };
        let said = || did.sent.iter().map(|sent| (sent.to, &*sent.message));
        let same = expected.sent.iter().copied().eq(said()) && expected.answers == did.answers;
        let text = self.texts.of(&self.walk, node);
        if same && text == run.log(node).shows(event) {
            return Ok(());
        }
        if node == CONTROLLER {
            Self::tell::<ControllerView>(run, (node, event), &expected, self.walk.next_controller())
        } else {
            Self::tell::<BrokerView>(run, (node, event), &expected, self.walk.next_broker(node))
        }
    }

    /// Where an event differs from what the model shows, if it does.
    fn tell<V: Serialize + DeserializeOwned + PartialEq>(
        run: &Run,
        (node, event): (Node, usize),
        expected: &Expected<'_>,
        state: &V,
    ) -> Result<(), Tried> {
        let log = run.log(node);
        let found: V = serde_json::from_str(log.shows(event))
            .map_err(|e| Tried::Unreadable(misread(&log.name, line_of(event), &e)))?;
        let did = &log.events[event].did;
        let sent = did.sent.iter().map(|sent| (sent.to, &*sent.message)).collect();
        let found = Told { sent, answers: &did.answers, shows: &found };
        let Expected { sent, answers } = expected;
        let expected = Told { sent: sent.clone(), answers, shows: state };
        match diff(&expected, &found) {
            all if all.is_empty() => Ok(()),
            all => Err(Tried::Never(Why::Differs(all), None)),
        }
    }
}
