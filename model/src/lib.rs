//! The replication protocol: its [`rules`], and the [`broker`] and [`controller`] that apply them.
//!
//! A [`Protocol`] is a [`RuleSet`] plus any faults and custom rules. `klog` has the rules that
//! `klog serve` runs, and [`releases`] has those of Kafka.
//! [`actor_model`] runs the actors in stateright's own `ActorModel`.
//!
//! Read `rules.rs` first, which lists every decision of the protocol. To add a rule, append a row
//! to `rules!` there. To add a fault, append an entry to `faults!` in `fault.rs`. CONTRIBUTING.md
//! lists what else each of them needs.

#![cfg_attr(not(test), forbid(clippy::disallowed_methods))]

pub mod actor_model;
pub mod broker;
pub mod controller;
pub mod epoch;
pub mod fault;
pub mod goal;
mod history;
mod implied;
pub mod mutants;
pub mod node;
pub mod order;
pub mod producers;
pub mod proposed;
pub mod releases;
pub mod rules;
mod symmetry;

use std::fmt;
use std::sync::Arc;

pub use klog_trace::Acks;
pub use klog_trace::bounds::Bounds;
use klog_trace::view::Policy;
pub use klog_trace::{FULL_KLOG, KLOG, PLAIN};
use klog_trace::{RuleSet, Safeguards};

pub use crate::fault::Fault;
pub use crate::history::former::{FORMER_RULES, KAFKA_RECOVERY};
pub use crate::history::ladder::{FORMER, KAFKA, KAFKA_ALONE, LADDER, Version};
use crate::rules::{Asked, RuleInfo, Rules};

/// A named set of rules.
#[derive(Clone, Debug)]
pub struct Protocol {
    /// The label of the version that the protocol is based on, whatever has been added since. No
    /// rule depends on it.
    pub name: String,
    /// Every broken rule, those of the named version included.
    pub faults: Vec<Fault>,
    /// Custom rules, which apply after the faults.
    pub own: Vec<CustomRules>,
    /// The [names](Self::fault_names) of the faults and custom rules that `name` stands for.
    pub inherited: Vec<String>,
    /// See [`Self::rule_set`].
    base: RuleSet,
    /// Whether a fault or a custom rule leaves the safeguards in force.
    keeps_safeguards: bool,
    /// Whether the safeguards are off only because of a fault or a custom rule.
    has_yielded_safeguards: bool,
    /// See [`Self::noting`].
    asked: Option<Arc<Asked>>,
}

/// A user-defined change to the rules, with its name; see [`Protocol::with_own`].
#[derive(Clone)]
pub struct CustomRules {
    name: String,
    replace: Arc<dyn Fn(&mut Rules) + Send + Sync>,
}

impl fmt::Debug for CustomRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CustomRules({})", self.name.trim_start_matches("own:"))
    }
}

/// Describes [`Protocol::plain`] in a list of protocols.
pub const ABOUT_PLAIN: &str =
    "klog without epoch starts and objections; the base of faults and rules";

/// Describes [`Protocol::full_klog`] in a list of protocols.
pub const ABOUT_FULL_KLOG: &str =
    "klog, which keeps its epoch starts and objections under a fault or a rule";

impl Protocol {
    /// The rules that `klog serve` runs. A fault or a custom rule takes away the safeguards, which
    /// could mask it, and so changes [`Self::plain`]. They stay if a change is to one of their own
    /// rules, and in [`Self::full_klog`].
    pub fn klog() -> Self {
        Self {
            name: KLOG.into(),
            faults: Vec::new(),
            own: Vec::new(),
            inherited: Vec::new(),
            base: RuleSet::KLOG,
            keeps_safeguards: false,
            has_yielded_safeguards: false,
            asked: None,
        }
    }

    /// `full-klog`, which is `klog` with all its rules even after a fault or a custom rule.
    pub fn full_klog() -> Self {
        Self { name: FULL_KLOG.into(), keeps_safeguards: true, ..Self::klog() }
    }

    /// `plain-isr`, which is `klog` without the [`Safeguards`].
    pub fn plain() -> Self {
        Self::klog().with_safeguards(Safeguards::Off)
    }

    /// [`Self::klog`] with these rules broken.
    pub fn klog_with(faults: &[Fault]) -> Self {
        Self::klog().with_faults(faults)
    }

    /// Sets when the safeguards are in force. `klog` and `plain-isr` differ in nothing else, so
    /// those labels change with them.
    ///
    /// The safeguards are the recorded epoch starts and the replicas' objections to their leader.
    /// Those that are `Always` in force also stay when a fault or a custom rule is added.
    #[must_use]
    pub fn with_safeguards(mut self, safeguards: Safeguards) -> Self {
        self.base.safeguards = safeguards;
        self.has_yielded_safeguards = false;
        if safeguards == Safeguards::Always {
            self.keeps_safeguards = true;
        }

        match (self.name.as_str(), self.base.has_safeguards()) {
            (KLOG | FULL_KLOG, false) => self.name = PLAIN.into(),
            (PLAIN, true) => self.name = KLOG.into(),
            _ => {}
        }
        self
    }

    /// Turns the safeguards on if there is a budget of wrong disks, even one of 0. A wrong disk has
    /// lost records without its broker knowing it. With `None`, the protocol stays as it is.
    #[must_use]
    pub fn facing(self, wrong_disks: Option<u8>) -> Self {
        let safeguards = self.base.facing(wrong_disks).safeguards;
        self.with_safeguards(safeguards)
    }

    /// Decides whether the safeguards are in force after a change. They could mask it, so they are
    /// turned off, unless the protocol is meant to keep them or the change is to one of them.
    fn after_a_change(self) -> Self {
        let is_klog = self.base.has_safeguards() || self.has_yielded_safeguards;
        if self.keeps_safeguards || !is_klog {
            return self;
        }
        if self.changed_safeguard().is_some() {
            return Self { keeps_safeguards: true, ..self.with_safeguards(Safeguards::WithElr) };
        }
        Self { has_yielded_safeguards: true, ..self.with_safeguards(Safeguards::Off) }
    }

    /// Gives the protocol another label, which stands for all of its rules so far. The rules stay
    /// the same.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        let inherited = self.fault_names();
        Self { name: name.into(), inherited, has_yielded_safeguards: false, ..self }
    }

    /// Adds these faults, skipping any that the protocol already has.
    #[must_use]
    pub fn with_faults(mut self, faults: &[Fault]) -> Self {
        for fault in faults {
            if !self.faults.contains(fault) {
                self.faults.push(*fault);
            }
        }
        if faults.is_empty() { self } else { self.after_a_change() }
    }

    /// Returns the protocol without the faults that fail this test.
    #[must_use]
    pub fn keeping(&self, is_kept: impl FnMut(&Fault) -> bool) -> Self {
        let mut protocol = self.clone();
        protocol.faults.retain(is_kept);
        protocol
    }

    /// Adds custom rules. [`Self::rules`] calls `replace` each time, after the faults and any
    /// earlier custom rules.
    ///
    /// Reports, traces and checkpoints list the change as `own:NAME` among the faults. They
    /// identify it by name only, so a changed rule needs a new name. The suite has no expected
    /// result for custom rules.
    ///
    /// # Panics
    ///
    /// Panics unless the name consists of lower-case letters, digits and dashes.
    #[must_use]
    pub fn with_own(
        self,
        name: &str,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        let fits = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
        assert!(!name.is_empty() && name.bytes().all(fits), "`{name}`: use a-z, 0-9 and -");
        self.with_custom(format!("own:{name}"), move |rules| implied::apply(rules, &replace))
    }

    /// Like [`Self::with_own`], but identifies the rule by its source text: `own:(TEXT)`.
    #[must_use]
    pub fn with_own_text(
        self,
        text: &str,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        self.with_custom(format!("own:({text})"), move |rules| implied::apply(rules, &replace))
    }

    pub(crate) fn with_custom(
        mut self,
        name: String,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        self.own.push(CustomRules { name, replace: Arc::new(replace) });
        self.after_a_change()
    }

    /// Returns the same rules as `plain-isr` plus changes, so that each change can be removed.
    #[must_use]
    pub fn based_on_klog(&self) -> Self {
        Self { faults: self.faults.clone(), own: self.own.clone(), ..Self::plain() }
    }

    /// Whether the protocol's name stands for this fault.
    pub fn inherits(&self, fault: Fault) -> bool {
        self.inherited.iter().any(|name| name == fault.info().name)
    }

    /// The policy by which the properties judge this protocol (rule BR7).
    pub fn policy(&self, bounds: &Bounds) -> Policy {
        bounds.policy_under(self.faults.iter().map(|fault| fault.info().name))
    }

    /// Whether no rule of the version of `klog` that the protocol is based on is broken or
    /// replaced.
    pub fn is_correct(&self) -> bool {
        self.without_former_rules().faults.is_empty() && self.own.is_empty()
    }

    /// Whether the named version promises that one surviving copy of a record suffices. One that
    /// elects the last known leader does not.
    pub fn promises_one_copy(&self) -> bool {
        !self.inherits(Fault::ElectLastKnownLeader)
    }

    /// Returns the rules in force: the correct ones, changed by the faults and then the custom
    /// rules.
    pub fn rules(&self) -> Rules {
        let mut rules = Rules::correct();
        for fault in &self.faults {
            (fault.info().replace)(&mut rules);
        }
        for own in &self.own {
            (own.replace)(&mut rules);
        }
        rules.asked.clone_from(&self.asked);
        rules
    }

    /// Returns the same protocol, whose rules note in `asked` that they were asked.
    #[must_use]
    pub fn noting(&self, asked: &Arc<Asked>) -> Self {
        Self { asked: Some(Arc::clone(asked)), ..self.clone() }
    }

    /// Returns the names of the rules that the faults and custom rules replace.
    pub fn replaced_rules(&self) -> Vec<&'static str> {
        self.rules().replaced()
    }

    /// Like [`Self::replaced_rules`], for only what has been [added](Self::added).
    pub fn changed_rules(&self) -> Vec<&'static str> {
        let mut changes = self.keeping(|fault| !self.inherits(*fault));
        changes.own.retain(|own| !self.inherited.contains(&own.name));
        changes.replaced_rules()
    }

    /// Returns a [changed rule](Self::changed_rules) that only the safeguards ask.
    pub fn changed_safeguard(&self) -> Option<&'static str> {
        let mut changed = self.changed_rules().into_iter();
        changed.find(|rule| Rules::info(rule).is_some_and(RuleInfo::is_safeguard))
    }

    /// Returns the names of the faults, then those of the custom rules as `own:NAME`.
    pub fn fault_names(&self) -> Vec<String> {
        let faults = self.faults.iter().map(|fault| fault.info().name.to_owned());
        faults.chain(self.own.iter().map(|own| own.name.clone())).collect()
    }

    /// Returns the [names](Self::fault_names) of what has been added to the named version.
    pub fn added(&self) -> Vec<String> {
        let mut names = self.fault_names();
        names.retain(|name| !self.inherited.contains(name));
        names
    }
}
