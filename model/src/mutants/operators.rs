//! The mutation operators, for each type that a rule takes or returns.
//!
//! Each type numbers its mutations from 0, and a compound type has those of its parts, one after
//! the other. A type also lists some *small* values, on which a mutated rule is compared with the
//! correct one.

use std::any::Any;
use std::sync::LazyLock;

use klog_trace::action::{Acks, Node};
use klog_trace::view::{
    BrokerState, DelayedProduce, FetchRecency, FollowerState, Outcome, Proposal, Session,
};
use klog_trace::{EpochStart, Record};

use crate::rules::leader::{EpochEnd, epoch_end};
use crate::rules::{
    Admission, Candidate, DivergenceAction, FENCED_LEADER_EPOCH, FetchCheck, Holding, HwFacts,
    INELIGIBLE_REPLICA, INVALID_REQUEST, INVALID_UPDATE_VERSION, IsrChange, Join, LastResponse,
    LeaderLog, NOT_CONTROLLER, NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    NOT_LEADER_OR_FOLLOWER, OFFSET_OUT_OF_RANGE, ProposalFacts, ProposalStatus, STALE_BROKER_EPOCH,
    Standing, UNKNOWN_LEADER_EPOCH,
};

/// A type with a fixed, numbered set of mutations.
pub trait Mutate: Clone {
    /// The number of mutations.
    const COUNT: usize;

    /// The names of the mutations, as suffixes to the name of a value: `/none`, `.hw/zero`.
    fn names() -> Vec<String>;

    /// Applies the mutation with this index. The result may equal the original value.
    #[must_use]
    fn changed(self, mutation: usize) -> Self;

    /// Returns small sample values of this type, enough to tell two different rules apart.
    fn small() -> Vec<Self>;

    /// Copies an argument, for the mutant that returns this argument instead of the rule's result.
    /// Returns `None` for a type that cannot be used as a result.
    fn owned(&self) -> Option<Box<dyn Any>> {
        None
    }
}

/// Whether an argument of type `A` can be returned as a result of type `R`.
pub fn can_return<A: Mutate, R: 'static>() -> bool {
    A::small().first().and_then(Mutate::owned).is_some_and(|value| value.is::<R>())
}

/// Applies one selected mutation to one of several values, such as a rule's arguments. The
/// mutations are numbered across all the values, starting with those of the first value.
#[derive(Clone, Copy, Debug)]
pub struct Selector(Option<usize>);

impl Selector {
    /// Selects the mutation with this number.
    pub fn new(mutation: usize) -> Self {
        Self(Some(mutation))
    }

    /// Moves past the next `count` mutations. If the selected mutation is one of them, returns its
    /// position among them.
    fn among(&mut self, count: usize) -> Option<usize> {
        let mutation = self.0.take()?;
        if mutation < count {
            return Some(mutation);
        }
        self.0 = Some(mutation - count);
        None
    }

    /// Moves past one mutation: the one that makes the rule return `argument` as its result. If
    /// that mutation is selected, returns the argument.
    pub fn instead<A: Mutate, R: 'static>(&mut self, argument: &A) -> Option<R> {
        self.among(1)?;
        argument.owned()?.downcast().ok().map(|value| *value)
    }

    /// Returns the value, mutated if the selected mutation belongs to it.
    pub fn change<T: Mutate>(&mut self, value: T) -> T {
        match self.among(T::COUNT) {
            Some(mutation) => value.changed(mutation),
            None => value,
        }
    }
}

/// Returns the names of a type's mutations, each prefixed with `site`, the mutated value's name.
pub fn names_at<T: Mutate>(site: &str) -> impl Iterator<Item = String> {
    T::names().into_iter().map(move |mutation| format!("{site}{mutation}"))
}

fn named<const N: usize>(names: [&str; N]) -> Vec<String> {
    names.map(|name| format!("/{name}")).to_vec()
}

/// Implements [`Mutate`] for each of these number types, as in `numbers! { u8 usize }`.
macro_rules! numbers {
    ($($kind:ident)*) => {$(
        impl Mutate for $kind {
            const COUNT: usize = 3;

            fn names() -> Vec<String> {
                named(["one-more", "one-less", "zero"])
            }

            fn changed(self, mutation: usize) -> Self {
                [self.saturating_add(1), self.saturating_sub(1), 0][mutation]
            }

            fn small() -> Vec<Self> {
                (0..=3).collect()
            }

            fn owned(&self) -> Option<Box<dyn Any>> {
                Some(Box::new(*self))
            }
        }
    )*};
}

numbers! { u8 usize }

impl Mutate for bool {
    const COUNT: usize = 3;

    fn names() -> Vec<String> {
        named(["not", "true", "false"])
    }

    fn changed(self, mutation: usize) -> Self {
        [!self, true, false][mutation]
    }

    fn small() -> Vec<Self> {
        vec![false, true]
    }
}

/// Mutates a Kafka error code. The mutation `other` replaces it with another error that the same
/// request can return.
impl Mutate for i16 {
    const COUNT: usize = 2;

    fn names() -> Vec<String> {
        named(["zero", "other"])
    }

    fn changed(self, mutation: usize) -> Self {
        let other = match self {
            OFFSET_OUT_OF_RANGE => NOT_LEADER_OR_FOLLOWER,
            NOT_LEADER_OR_FOLLOWER => OFFSET_OUT_OF_RANGE,
            NOT_ENOUGH_REPLICAS => NOT_ENOUGH_REPLICAS_AFTER_APPEND,
            NOT_ENOUGH_REPLICAS_AFTER_APPEND => NOT_ENOUGH_REPLICAS,
            INVALID_REQUEST => INVALID_UPDATE_VERSION,
            NOT_CONTROLLER | UNKNOWN_LEADER_EPOCH => FENCED_LEADER_EPOCH,
            STALE_BROKER_EPOCH => INELIGIBLE_REPLICA,
            INVALID_UPDATE_VERSION => STALE_BROKER_EPOCH,
            INELIGIBLE_REPLICA => INVALID_REQUEST,
            same => same,
        };
        [0, other][mutation]
    }

    fn small() -> Vec<Self> {
        // Success, and Kafka's codes for the errors that the rules take or return.
        vec![0, 1, 3, 6, 19, 20, 41, 42, 55, 74, 75, 77, 95, 100, 107, 108]
    }
}

impl<T: Mutate> Mutate for Option<T> {
    const COUNT: usize = 1 + T::COUNT;

    fn names() -> Vec<String> {
        named(["none"]).into_iter().chain(T::names()).collect()
    }

    fn changed(self, mutation: usize) -> Self {
        match mutation {
            0 => None,
            _ => self.map(|value| value.changed(mutation - 1)),
        }
    }

    fn small() -> Vec<Self> {
        std::iter::once(None).chain(T::small().into_iter().map(Some)).collect()
    }
}

impl<T: Mutate, E: Mutate> Mutate for Result<T, E> {
    const COUNT: usize = T::COUNT + E::COUNT;

    fn names() -> Vec<String> {
        names_at::<T>(".ok").chain(names_at::<E>(".err")).collect()
    }

    fn changed(self, mutation: usize) -> Self {
        match mutation.checked_sub(T::COUNT) {
            None => self.map(|value| value.changed(mutation)),
            Some(mutation) => self.map_err(|error| error.changed(mutation)),
        }
    }

    fn small() -> Vec<Self> {
        let errors = E::small().into_iter().map(Err);
        T::small().into_iter().map(Ok).chain(errors).collect()
    }
}

impl<A: Mutate, B: Mutate> Mutate for (A, B) {
    const COUNT: usize = A::COUNT + B::COUNT;

    fn names() -> Vec<String> {
        names_at::<A>(".first").chain(names_at::<B>(".second")).collect()
    }

    fn changed(self, mutation: usize) -> Self {
        let mut selector = Selector::new(mutation);
        (selector.change(self.0), selector.change(self.1))
    }

    fn small() -> Vec<Self> {
        let pairs_with = |a: A| B::small().into_iter().map(move |b| (a.clone(), b));
        A::small().into_iter().flat_map(pairs_with).collect()
    }
}

/// A type that provides sample lists of its values, for rules that take a slice or vector.
pub trait SmallLists: Clone + 'static {
    /// The small values of slices and vectors of this type.
    const LISTS: &'static [&'static [Self]];
}

impl SmallLists for u8 {
    const LISTS: &'static [&'static [Self]] =
        &[&[], &[1], &[2], &[3], &[1, 2], &[1, 3], &[2, 3], &[1, 2, 3]];
}

impl SmallLists for (u8, Option<u8>) {
    const LISTS: &'static [&'static [Self]] =
        &[&[], &[(1, None)], &[(1, Some(1))], &[(1, Some(1)), (2, Some(2))], &[(2, Some(3))]];
}

const fn start(epoch: u8, offset: u8) -> EpochStart {
    EpochStart { epoch, offset }
}

impl SmallLists for EpochStart {
    const LISTS: &'static [&'static [Self]] = &[
        &[],
        &[start(0, 0)],
        &[start(1, 0)],
        &[start(1, 1)],
        &[start(0, 0), start(1, 1)],
        &[start(0, 0), start(2, 1)],
        &[start(0, 0), start(2, 2)],
        &[start(1, 0), start(2, 1)],
        &[start(1, 0), start(3, 2)],
        &[start(0, 0), start(1, 1), start(2, 2)],
        &[start(0, 0), start(1, 1), start(3, 2)],
    ];
}

const fn record(epoch: u8, value: u8) -> Record {
    Record { epoch, value }
}

impl SmallLists for Record {
    const LISTS: &'static [&'static [Self]] = &[
        &[],
        &[record(0, 0)],
        &[record(1, 0)],
        &[record(0, 0), record(1, 1)],
        &[record(1, 0), record(1, 1)],
        &[record(1, 0), record(2, 1)],
        &[record(0, 0), record(1, 1), record(2, 2)],
    ];
}

impl<T: SmallLists> Mutate for &[T] {
    const COUNT: usize = 3;

    fn names() -> Vec<String> {
        named(["empty", "without-first", "without-last"])
    }

    fn changed(self, mutation: usize) -> Self {
        shortened(self, mutation)
    }

    fn small() -> Vec<Self> {
        T::LISTS.to_vec()
    }

    fn owned(&self) -> Option<Box<dyn Any>> {
        Some(Box::new(self.to_vec()))
    }
}

fn shortened<T>(list: &[T], mutation: usize) -> &[T] {
    let without_first = &list[list.len().min(1)..];
    let without_last = &list[..list.len().saturating_sub(1)];
    [&[][..], without_first, without_last][mutation]
}

impl<T: SmallLists> Mutate for Vec<T> {
    const COUNT: usize = <&[T]>::COUNT;

    fn names() -> Vec<String> {
        <&[T]>::names()
    }

    fn changed(self, mutation: usize) -> Self {
        self[..].changed(mutation).to_vec()
    }

    fn small() -> Vec<Self> {
        T::LISTS.iter().map(|list| list.to_vec()).collect()
    }

    fn owned(&self) -> Option<Box<dyn Any>> {
        Some(Box::new(self.clone()))
    }
}

/// Runs a block for every combination of small values of the variables.
///
/// `for_small!([hw: u8, leo: u8,] { .. })` is
/// `for hw in u8::small() { for leo in u8::small() { .. } }`.
macro_rules! for_small {
    ([] $body:block) => { $body };
    ([$name:ident: $kind:ty, $($rest:tt)*] $body:block) => {
        for $name in <$kind as $crate::mutants::operators::Mutate>::small() {
            $crate::mutants::operators::for_small!([$($rest)*] $body)
        }
    };
}

pub(crate) use for_small;

/// Implements [`Mutate`] for a struct, field by field.
///
/// `fields! { EpochStart { epoch: u8, offset: u8, } }` gives it the three mutations of `epoch`, and
/// then the three of `offset`, with names such as `.epoch/zero`. Its small values are all pairs of
/// small numbers. Any functions after the fields are copied into the `impl`.
macro_rules! fields {
    ($kind:ident $(<$life:lifetime>)? { $($field:ident: $of:ty,)* } $($more:tt)*) => {
        impl $(<$life>)? Mutate for $kind $(<$life>)? {
            const COUNT: usize = 0 $(+ <$of>::COUNT)*;

            #[inline]
            fn names() -> Vec<String> {
                let names = std::iter::empty();
                $(let names = names.chain(names_at::<$of>(concat!(".", stringify!($field))));)*
                names.collect()
            }

            fn changed(self, mutation: usize) -> Self {
                let mut selector = Selector::new(mutation);
                $(let $field = selector.change(self.$field);)*
                Self { $($field),* }
            }

            fn small() -> Vec<Self> {
                let mut all = Vec::new();
                for_small!([$($field: $of,)*] { all.push(Self { $($field),* }); });
                all
            }

            $($more)*
        }
    };
}

/// Implements [`Mutate`] for an enum, whose mutations replace it with each listed value.
///
/// The entry `"fenced" = Self::Fenced` is the mutation `/fenced`, whose result is always
/// `Self::Fenced`. The listed values are also the small ones.
macro_rules! variants {
    ($kind:ident { $($name:literal = $value:expr,)* }) => {
        impl Mutate for $kind {
            const COUNT: usize = Self::VALUES.len();

            fn names() -> Vec<String> {
                [$(concat!("/", $name)),*].map(String::from).to_vec()
            }

            fn changed(self, mutation: usize) -> Self {
                Self::VALUES[mutation]
            }

            fn small() -> Vec<Self> {
                Self::VALUES.to_vec()
            }
        }

        impl Variants for $kind {
            const VALUES: &'static [Self] = &[$($value),*];
        }
    };
}

/// Implements [`Mutate`] for a type that has small values but no mutations. In
/// `unchanged! { &EpochEnd: vec![&epoch_end] }`, the list is what `small` returns.
macro_rules! unchanged {
    ($kind:ty: $small:expr) => {
        impl Mutate for $kind {
            const COUNT: usize = 0;

            fn names() -> Vec<String> {
                Vec::new()
            }

            fn changed(self, _: usize) -> Self {
                self
            }

            fn small() -> Vec<Self> {
                $small
            }
        }
    };
}

/// The values that an enum is changed to.
trait Variants: Sized + 'static {
    const VALUES: &'static [Self];
}

fields! { EpochStart { epoch: u8, offset: u8, } }
fields! { BrokerState { epoch: u8, state: Session, } }
fields! { DelayedProduce { offset: u8, value: u8, epoch: u8, } }
fields! { FetchRecency { caught_up: bool, previous: Option<u8>, } }
fields! {
    FollowerState {
        broker: Node, leo: Option<u8>, broker_epoch: Option<u8>, heard: Option<FetchRecency>,
    }
    fn owned(&self) -> Option<Box<dyn Any>> {
        Some(Box::new(*self))
    }
}
fields! { Join { follower: FollowerState, known: BrokerState, hw: u8, epoch_start: u8, } }
fields! {
    HwFacts<'a> {
        follower: FollowerState, maximal: &'a [Node], known: Option<BrokerState>, caught_up: bool,
    }
}
fields! {
    IsrChange<'a> {
        isr: &'a [Node], elr: &'a [Node], target: &'a [Node], unclean: &'a [Node], min_isr: u8,
    }
}
fields! {
    ProposalFacts {
        sender_lives: bool, epochs_are_known: bool, epoch_is_current: bool, sender_leads: bool,
        version_is_current: bool, sender_is_member: bool, members_are_active: bool,
        members_live: bool,
    }
}
fields! { Candidate { in_isr: bool, in_elr: bool, isr_is_empty: bool, is_active: bool, } }
fields! { LeaderLog<'a> { cache: &'a [EpochStart], leo: u8, epoch_end: &'a EpochEnd, } }

variants! {
    Session {
        "active" = Self::Active, "fenced" = Self::Fenced, "shutting-down" = Self::ShuttingDown,
    }
}
variants! { Acks { "none" = Self::None, "leader" = Self::Leader, "all" = Self::All, } }
variants! {
    Admission {
        "append" = Self::Append, "refuse" = Self::Refuse(NOT_ENOUGH_REPLICAS),
        "append-and-refuse" = Self::AppendAndRefuse(NOT_ENOUGH_REPLICAS_AFTER_APPEND),
    }
}
variants! {
    FetchCheck {
        "good" = Self::Good, "diverging" = Self::Diverging(EpochStart { epoch: 0, offset: 0 }),
        "out-of-range" = Self::OutOfRange, "refused" = Self::Refused(NOT_LEADER_OR_FOLLOWER),
    }
}
variants! {
    LastResponse { "none" = Self::None, "changed" = Self::Changed, "empty" = Self::Empty, }
}
variants! {
    DivergenceAction {
        "cut-at-once" = Self::CutAtOnce, "cut-later-at-0" = Self::CutLater(0),
        "cut-later-at-1" = Self::CutLater(1),
    }
}
variants! {
    ProposalStatus { "void" = Self::Void, "unknown" = Self::Unknown, "again" = Self::Again, }
}

variants! {
    Standing {
        "last-leader" = Self::LastLeader, "last-known-elr" = Self::LastKnownElr,
        "outside" = Self::Outside,
    }
}

/// The last leader's log and one other, in either order. One of the two is longer.
static ELECTIONS: LazyLock<Vec<[Holding; 2]>> = LazyLock::new(|| {
    let log = |replica, standing, records| Holding::new(replica, standing, vec![Some(0); records]);
    let mut elections = Vec::new();
    for standing in [Standing::LastKnownElr, Standing::Outside] {
        for records in [0, 2] {
            elections.push([log(1, Standing::LastLeader, 1), log(2, standing, records)]);
            elections.push([log(1, standing, records), log(2, Standing::LastLeader, 1)]);
        }
    }
    elections
});

impl Mutate for &[Holding] {
    const COUNT: usize = <&[u8]>::COUNT;

    fn names() -> Vec<String> {
        <&[u8]>::names()
    }

    fn changed(self, mutation: usize) -> Self {
        shortened(self, mutation)
    }

    fn small() -> Vec<Self> {
        ELECTIONS.iter().map(|logs| &logs[..]).collect()
    }
}

static PROPOSALS: LazyLock<Vec<Proposal>> = LazyLock::new(|| {
    let open_proposal = |isr| Proposal { isr, outcome: Outcome::Open };
    Vec::small().into_iter().map(open_proposal).collect()
});

// `epoch_end` is a separate rule, and is mutated separately.
unchanged! { &EpochEnd: vec![&epoch_end] }
// A proposal is not mutated, only the `Option` that holds it.
unchanged! { &Proposal: PROPOSALS.iter().collect() }
