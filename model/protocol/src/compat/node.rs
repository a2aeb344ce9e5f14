//! The closed actors. They recover as Kafka does, because the release kept klog's recovery outside
//! the actors.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `to_open` and `released`
//! convert between the two. `today` is the module with the open items.

use std::borrow::Cow;
use std::hint::black_box;
use std::sync::Arc;

use klog_terms::compat::action::{Acks, Node};
use klog_terms::compat::assignment::BrokerSet;
use klog_terms::compat::bounds::{Bounds, Clock};
use klog_terms::compat::view::Policy;
use klog_terms::compat::{
    BrokerView, ClientResponse, ControllerView, Image, Message, Released, released,
};
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Command, Id, Out};

use super::rules::Rules;
pub use crate::node::{Client, LastImage, id, node};
use crate::{Protocol, node as today};

pub use Outbox as Sends;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    Peer(Arc<Message>),
    Metadata(Arc<Image>),
    Produce {
        to: Node,
        acks: Acks,
        value: u8,
    },
    Answer(ClientResponse),
    Verdict,
    LagCheck,
    Crash,
    PowerLoss {
        keep: u8,
    },
    Stop,
    Restart,
    Register {
        marker: Option<u8>,
    },
    Registered {
        epoch: u8,
    },
    Fence {
        broker: Node,
    },
    Unfence {
        broker: Node,
    },
    Move {
        to: Node,
    },
    ShutDown {
        broker: Node,
    },
    ChangeMinIsr {
        to: u8,
    },
    Checkpoint,
    Disconnected {
        from: Node,
    },
    Resend,
    TimeOut,
    Truncate,
    DeleteRecords {
        to: u8,
    },
    Flush,
    Tick,
    ClockJump,
    ClockSetback,
    /// No open event corresponds to this one, so no actor takes it.
    CountFrom {
        oldest: u8,
    },
    TakeOver,
    AskOld(Arc<Message>),
    StepDown,
    Delta(LastImage, Arc<Image>),
    Reassign {
        to: BrokerSet,
    },
    Send {
        value: u8,
    },
}

/// Implements the conversions between the closed and the open `Event`. It takes the variants whose
/// fields are the same in both, and itself handles the three that differ.
///
/// The entry `Fence { broker }` becomes the arm `Self::Fence { broker } => today::Event::Fence {
/// broker }` in `to_open`, and its mirror image in `from_open`.
macro_rules! same_events {
    ($($variant:ident $({ $($field:ident),* })? $(($($item:ident),*))?,)*) => {
        impl Released for Event {
            type Open = today::Event;

            #[inline]
            fn to_open(&self) -> today::Event {
                match self.clone() {
                    $(Self::$variant $({ $($field),* })? $(($($item),*))? =>
                        today::Event::$variant $({ $($field),* })? $(($($item),*))?,)*
                    Self::Metadata(image) => today::Event::Metadata(image.to_open()),
                    Self::Delta(last, image) => today::Event::Delta(last, image.to_open()),
                    Self::CountFrom { .. } => panic!("no actor takes {self:?}"),
                }
            }

            #[inline]
            fn from_open(open: &today::Event) -> Self {
                match open.clone() {
                    $(today::Event::$variant $({ $($field),* })? $(($($item),*))? =>
                        Self::$variant $({ $($field),* })? $(($($item),*))?,)*
                    today::Event::Metadata(image) => Self::Metadata(released(&image)),
                    today::Event::Delta(last, image) => Self::Delta(last, released(&image)),
                    _ => panic!("{open:?} is newer than the closed `Event`"),
                }
            }
        }
    };
}

same_events! {
    Peer(value), Produce { to, acks, value }, Answer(value), Verdict, LagCheck,
    Crash, PowerLoss { keep }, Stop, Restart, Register { marker }, Registered { epoch },
    Fence { broker }, Unfence { broker }, Move { to }, ShutDown { broker }, ChangeMinIsr { to },
    Checkpoint, Disconnected { from }, Resend, TimeOut, Truncate, DeleteRecords { to }, Flush, Tick,
    ClockJump, ClockSetback, TakeOver, AskOld(value), StepDown, Reassign { to },
    Send { value },
}

klog_terms::closed! {
    #[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
    pub enum NodeState for today::NodeState {
        Controller(controller: ControllerView as open),
        Broker(broker: BrokerView as open),
        Client(client: Client),
    }
}

#[derive(Clone, Debug)]
pub struct NodeActor {
    pub rules: Rules,
    pub min_isr: u8,
    pub policy: Policy,
    pub clock: Clock,
    pub brokers: Node,
}

pub type Outbox = Out<NodeActor>;

impl NodeActor {
    /// Returns the open actor with the same settings and rules.
    #[inline]
    #[doc(hidden)]
    pub fn opened(&self) -> today::NodeActor {
        let &Self { min_isr, clock, brokers, .. } = self;
        let Policy { elr, unclean } = self.policy;

        // Start from the open rules that recover as Kafka does, and install each closed rule that
        // is not the correct one. Rules are compared by their addresses, and `black_box` keeps the
        // optimizer from giving one function two of those.
        let mut rules = Protocol::former_klog().rules();
        self.rules.install(&black_box(Rules::correct()), &mut rules);

        let bounds = Bounds { brokers, min_isr, clock, elr, unclean, ..Bounds::NOTHING };
        today::NodeActor::new(rules, &bounds)
    }
}

/// Runs open code, and passes on what it sends.
#[inline]
pub(super) fn sending<R>(out: &mut Outbox, run: impl FnOnce(&mut today::Outbox) -> R) -> R {
    let mut sends = today::Outbox::new();
    let result = run(&mut sends);
    for command in sends {
        if let Command::Send(to, event) = command {
            out.send(to, released(&event));
        }
    }
    result
}

impl Actor for NodeActor {
    type Msg = Event;
    type Timer = ();
    type State = NodeState;
    type Storage = ();
    type Random = ();

    #[inline]
    fn on_start(&self, me: Id, _: &Option<()>, out: &mut Outbox) -> NodeState {
        released(&sending(out, |out| self.opened().on_start(me, &None, out)))
    }

    #[inline]
    fn on_msg(
        &self,
        me: Id,
        state: &mut Cow<'_, NodeState>,
        src: Id,
        event: Event,
        out: &mut Outbox,
    ) {
        let mut opened = Cow::Owned(state.to_open());
        sending(out, |out| self.opened().on_msg(me, &mut opened, src, event.to_open(), out));
        *state = Cow::Owned(released(&*opened));
    }
}

impl LastImage {
    /// [`Self::in_image`] for a closed image.
    #[inline]
    pub fn of(image: &Image) -> Self {
        Self::in_image(&image.to_open())
    }
}

impl Client {
    /// [`Self::react`] for a closed event.
    #[inline]
    pub fn on_event(&mut self, event: &Event, out: &mut Outbox) {
        if !matches!(event, Event::CountFrom { .. }) {
            sending(out, |out| self.react(&event.to_open(), out));
        }
    }
}

pub mod controller {
    use klog_terms::compat::action::Node;
    use klog_terms::compat::{ControllerView, Released as _, released};

    use super::{Event, NodeActor, Outbox, sending};
    use crate::controller as today;

    #[inline]
    pub fn initial(actor: &NodeActor) -> ControllerView {
        released(&today::initial(&actor.opened()))
    }

    #[expect(clippy::needless_pass_by_value, reason = "the released signature")]
    #[inline]
    pub fn on_event(
        actor: &NodeActor,
        controller: &mut ControllerView,
        src: Node,
        event: Event,
        out: &mut Outbox,
    ) {
        let mut opened = controller.to_open();
        sending(out, |out| {
            today::on_event(&actor.opened(), &mut opened, src, event.to_open(), out);
        });
        *controller = released(&opened);
    }
}
