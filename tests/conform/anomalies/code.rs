//! What clients see of the real code: real frames in, and what comes back.

use klog_trace::action::Node;
use klog_trace::trace::Bounds;
use klog_trace::{Action, BrokerView, ClientAnswer, Ghost, Told, Trace};

use super::consumers::{Answer, Clients, Step};
use super::history::History;
use crate::adapter::{Cluster, Fault, Idle, Storage};

/// Kafka's `OFFSET_OUT_OF_RANGE`.
const OUT_OF_RANGE: i16 = 1;

/// Clients of a real cluster.
#[derive(Clone, Debug)]
pub struct Watch {
    clients: Clients,
    /// What the nodes show, by which it is known who leads, and whether too much went wrong.
    told: Told,
    /// Steps after which they looked.
    looked: usize,
}

impl Watch {
    /// Nobody has looked at this new cluster.
    pub fn new<D: Storage>(cluster: &Cluster<D>, bounds: &Bounds) -> Result<Self, Fault> {
        let brokers = (1..=cluster.brokers()).map(|id| shown(cluster, id));
        let told = Told {
            brokers: brokers.collect::<Result<_, _>>()?,
            controller: cluster.observe_controller()?,
            policy: bounds.policy(),
            ghost: Ghost::default(),
        };
        Ok(Self { clients: Clients::default(), told, looked: 0 })
    }

    /// The clients take part in the step that the cluster took last, unless more has gone wrong
    /// than is promised to survive.
    pub fn look<D: Storage>(
        &mut self,
        cluster: &mut Cluster<D>,
        action: Action,
        answers: &[ClientAnswer],
    ) -> Result<(), Fault> {
        if self.clients.is_over() {
            return Ok(());
        }
        let before = self.told.clone();
        for id in (1..=cluster.brokers()).filter(|id| cluster.may_have_changed(*id)) {
            self.told.brokers[usize::from(id) - 1] = shown(cluster, id)?;
        }
        self.told.controller = cluster.observe_controller()?;
        self.told.remember(action, &before, answers);
        let produced = u8::try_from(cluster.produced()).unwrap_or(u8::MAX);
        let step = Step { action, answers, produced };
        let poll = |broker, from| poll(cluster, broker, from);
        self.clients.look(step, &self.told, poll)?;
        self.looked += usize::from(!self.clients.is_over());
        Ok(())
    }

    /// After how many steps they looked.
    pub fn looked(&self) -> usize {
        self.looked
    }

    /// What they saw.
    pub fn history(&self) -> &History {
        &self.clients.history
    }
}

/// What a broker shows, but for the produces that wait there: who holds these is of no interest
/// here, and is only counted for the few of a trace.
fn shown<D: Storage>(cluster: &Cluster<D>, id: Node) -> Result<BrokerView, Fault> {
    Ok(BrokerView { waiting: Vec::new(), ..cluster.observe(id)? })
}

fn poll<D: Storage>(cluster: &mut Cluster<D>, broker: Node, from: u8) -> Result<Answer, Fault> {
    let answer = cluster.poll(broker, from)?;
    match answer.error {
        0 => Ok(Answer::Records((from..).zip(answer.values).collect())),
        OUT_OF_RANGE => Ok(Answer::OutOfRange(answer.log_start)),
        error => {
            let what =
                format!("b{broker} leads, and answers a consumer's fetch with error {error}");
            Err(Fault::Hidden(what))
        }
    }
}

/// What clients see when the real code takes the steps of this trace, on disks of the kind `D`.
/// `begin` is called when the partition is set up. An error names the step.
pub fn history<D: Storage>(trace: &Trace, begin: impl FnOnce()) -> Result<History, String> {
    let bounds = &trace.header.bounds;
    let at = |step: usize| move |fault: Fault| format!("step {step}: {fault}");
    let mut cluster = Cluster::<D>::new(bounds).map_err(at(0))?;
    let mut watch = Watch::new(&cluster, bounds).map_err(at(0))?;
    begin();
    for step in &trace.steps {
        let seen = cluster.apply(step, Idle::AsTold).and_then(|seen| {
            watch.look(&mut cluster, step.action, &seen.answers)?;
            cluster.discard(&step.discarded)
        });
        seen.map_err(at(step.step))?;
    }
    Ok(watch.clients.history)
}
