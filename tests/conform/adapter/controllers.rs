//! The controller that proposals are for, and the one before it that does not know it.

use std::borrow::Cow;
use std::sync::OnceLock;

use klog::node::Standing;
use klog::types::BrokerId;
use klog_trace::action::{CONTROLLER, Node as Id};
use klog_trace::{Connection, ControllerView};

use super::bag::{Channel, InFlight};
use super::fault::Fault;
use super::route::Answering;
use super::{Cluster, Seen, Storage, observe};
use klog_trace::message::Kind;

/// What was found out about a controller as it is.
#[derive(Default)]
pub(super) struct Notes {
    /// The fingerprint of its whole state.
    pub whole: OnceLock<u64>,
    /// What it shows while there is no other.
    alone: OnceLock<ControllerView>,
}

impl<D: Storage> Cluster<D> {
    /// The controller judges a proposal that came on this kind of connection.
    pub(super) fn judge(
        &mut self,
        message: &InFlight,
        connection: Connection,
        seen: &mut Seen,
    ) -> Result<(), Fault> {
        let sender = BrokerId(message.envelope.from.into());
        self.controller.receive(sender, &message.frame, &mut self.controller_out)?;
        self.route_controller_answer(Answering { request: message, connection }, seen)
    }

    /// Another controller takes over with all that is committed, which here is all there is.
    pub(super) fn fail_over(&mut self) -> Result<(), Fault> {
        if self.old_controller.is_some() {
            return Err(Fault::not_enabled("there is an old controller already"));
        }
        let mut old = self.controller.clone();
        old.replace();
        self.old_controller = Some(old);
        Ok(())
    }

    /// The oldest proposal of a broker reaches the old controller.
    pub(super) fn ask_old_controller(&mut self, from: Id, seen: &mut Seen) -> Result<(), Fault> {
        let nobody = || Fault::not_enabled("there is no old controller");
        let mut old = self.old_controller.take().ok_or_else(nobody)?;
        let (to, connection, kind) = (CONTROLLER, Connection::Open, Kind::AlterPartition);
        let nothing = || Fault::not_enabled(format!("no proposal of b{from} is on its way"));
        let channel = Channel { from, to, connection, kind };
        let message = self.bag.pop(channel).ok_or_else(nothing)?;
        old.receive(BrokerId(from.into()), &message.frame, &mut self.controller_out)?;
        self.old_controller = Some(old).filter(|old| old.standing() != Standing::Resigned);
        self.route_controller_answer(Answering { request: &message, connection }, seen)
    }

    /// The old controller learns of the new one.
    pub(super) fn step_down(&mut self) -> Result<(), Fault> {
        let nobody = || Fault::not_enabled("there is no old controller");
        self.old_controller.take().map(drop).ok_or_else(nobody)
    }

    /// The complete state of the controller.
    pub fn observe_controller(&self) -> Result<ControllerView, Fault> {
        self.controller_view().map(Cow::into_owned)
    }

    /// The same, to look at.
    pub(crate) fn controller_view(&self) -> Result<Cow<'_, ControllerView>, Fault> {
        let old = self.old_controller.as_deref();
        let view = || observe::controller_view(&self.controller, old);
        let noted = &self.controller.notes().alone;
        if old.is_some() {
            return view().map(Cow::Owned);
        }
        if noted.get().is_none() {
            // Many clusters have the same one.
            let view = view()?;
            noted.get_or_init(|| view);
        }
        Ok(Cow::Borrowed(noted.get().expect("it was just noted")))
    }
}
