//! The closed inputs and effects that were released, as a facade over [`Replica::handle`].
//!
//! A *closed* enum is frozen as release 0.2 had it, so that programs which match on it still
//! compile. The *open* enums, [`ReplicaInput`] and [`ReplicaEffect`], can gain variants and fields.

use serde::{Deserialize, Serialize};

use crate::replica::Replica;
use crate::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, FetchRequest, FetchResponse,
    MetadataImage, Notice, OffsetSpec, ReadRange, ReplicaEffect, ReplicaInput, RequestId,
    StoreWhen,
};
use crate::replica::log_state::EpochCache;
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};

pub use crate::replica::io::AlterPartitionResponse as AlterPartitionAnswer;

/// Former name of [`FetchResponse`].
#[deprecated(note = "renamed to `FetchResponse`")]
pub type FetchAnswer = FetchResponse;

#[doc(hidden)]
impl Replica {
    /// [`Self::handle`] for the closed [`Input`] and [`Effect`].
    pub fn step(&mut self, input: Input, effects: &mut Vec<Effect>) {
        let mut open_effects = Vec::new();
        self.handle(input.into(), &mut open_effects);
        for effect in open_effects {
            // Dropping an effect could lose a write or a response without notice.
            effects.push(effect.try_into().expect("a released input has only released effects"));
        }
    }
}

#[doc(hidden)]
impl EpochCache {
    /// Former name of [`Self::end_offset_for_peer`].
    #[deprecated(note = "renamed to `end_offset_for_peer`")]
    pub fn answer_end_offset(&self, epoch: Epoch, leo: Offset) -> Option<(Epoch, Offset)> {
        self.end_offset_for_peer(epoch, leo)
    }
}

/// The inputs of release 0.2, which never grow. Each means what the [`ReplicaInput`] of the same
/// name means.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the open type documents each variant")]
pub enum Input {
    Metadata {
        now_ms: i64,
        image: MetadataImage,
    },
    Produce {
        now_ms: i64,
        request: RequestId,
        acks: i16,
        records: u32,
        timeout_ms: i32,
    },
    Fetch {
        now_ms: i64,
        request: RequestId,
        fetch: FetchRequest,
    },
    Reread {
        request: RequestId,
        fetch: FetchRequest,
    },
    FetchAnswer {
        now_ms: i64,
        from: BrokerId,
        request: FetchRequest,
        answer: FetchResponse,
    },
    FetchLost {
        from: BrokerId,
        request: FetchRequest,
    },
    EndOffset {
        request: RequestId,
        current_epoch: Option<Epoch>,
        epoch: Epoch,
    },
    ListOffset {
        request: RequestId,
        current_epoch: Option<Epoch>,
        wanted: OffsetSpec,
    },
    AlterPartitionAnswer {
        now_ms: i64,
        proposal: AlterPartitionRequest,
        answer: AlterPartitionResponse,
    },
    CompleteProduces {
        now_ms: i64,
    },
    CheckLag {
        now_ms: i64,
    },
    ResendProposal {
        now_ms: i64,
    },
    ExpireProduces {
        now_ms: i64,
    },
    AdvanceLogStart {
        to: Offset,
    },
    Flushed {
        upto: Offset,
    },
    AppendFailed,
    Retry {
        now_ms: i64,
        request: RequestId,
        base: Offset,
        records: u32,
        timeout_ms: i32,
    },
}

/// The effects of release 0.2, which never grow. Each means what the [`ReplicaEffect`] of the same
/// name means.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the open type documents each variant")]
pub enum Effect {
    Append {
        request: RequestId,
        base: Offset,
        epoch: Epoch,
    },
    AppendReplicated {
        batches: Vec<BatchShape>,
    },
    Truncate {
        to: Offset,
    },
    TruncateFully {
        start_at: Offset,
    },
    AdvanceLogStart {
        to: Offset,
    },
    StoreEpochs {
        entries: Vec<(Epoch, Offset)>,
        when: StoreWhen,
    },
    SendFetch {
        to: BrokerId,
        fetch: FetchRequest,
    },
    AnswerFetch {
        request: RequestId,
        error: ErrorCode,
        hw: Option<Offset>,
        log_start: Option<Offset>,
        diverging: Option<(Epoch, Offset)>,
        read: Option<ReadRange>,
    },
    AnswerProduce {
        request: RequestId,
        error: ErrorCode,
        base_offset: Option<Offset>,
    },
    AnswerEndOffset {
        request: RequestId,
        error: ErrorCode,
        end: Option<(Epoch, Offset)>,
    },
    AnswerListOffset {
        request: RequestId,
        error: ErrorCode,
        offset: Option<Offset>,
        epoch: Option<Epoch>,
    },
    SendAlterPartition(AlterPartitionRequest),
}

/// Generates the conversions between a closed enum and its open one, from the fields of each
/// variant. An open value that matches no row has no closed form, and is returned as the error.
///
/// Under `Effect <=> ReplicaEffect`, the row `Truncate { to };` adds one arm to each conversion:
///
/// ```text
/// Effect::Truncate { to } => ReplicaEffect::Truncate { to }          // in `from`
/// ReplicaEffect::Truncate { to } => Ok(Effect::Truncate { to })      // in `try_from`
/// ```
///
/// A new variant needs no row. If a variant gains a field, list its open fields after `as`, with
/// the value that the closed variant implies: `Flushed { upto } as { upto, epoch: None }`.
macro_rules! conversions {
    ($closed:ident <=> $open:ident; $($variant:ident $fields:tt $(as $open_fields:tt)?;)*) => {
        impl From<$closed> for $open {
            fn from(closed: $closed) -> Self {
                match closed {
                    $($closed::$variant $fields => {
                        variant!($open $variant $($open_fields)? $fields)
                    })*
                }
            }
        }

        impl TryFrom<$open> for $closed {
            type Error = $open;

            fn try_from(open: $open) -> Result<Self, $open> {
                match open {
                    $(variant!($open $variant $($open_fields)? $fields) => {
                        Ok($closed::$variant $fields)
                    })*
                    #[allow(unreachable_patterns, reason = "the open enum may have no more yet")]
                    newer => Err(newer),
                }
            }
        }
    };
}

/// A variant with the first of the given lists of fields, as a pattern or an expression.
///
/// `conversions!` passes a row's open fields, if it has any, and then its closed ones. So
/// `variant!(Open Grown { old, new: None } { old })` is `Open::Grown { old, new: None }`.
macro_rules! variant {
    ($enum:ident $variant:ident $fields:tt $($other:tt)?) => {
        $enum::$variant $fields
    };
}

conversions! {
    Input <=> ReplicaInput;

    Metadata { now_ms, image } as { now_ms, image, notice: Notice::NONE };
    Produce { now_ms, request, acks, records, timeout_ms };
    Fetch { now_ms, request, fetch };
    Reread { request, fetch };
    FetchAnswer { now_ms, from, request, answer };
    FetchLost { from, request };
    EndOffset { request, current_epoch, epoch };
    ListOffset { request, current_epoch, wanted };
    AlterPartitionAnswer { now_ms, proposal, answer };
    CompleteProduces { now_ms };
    CheckLag { now_ms };
    ResendProposal { now_ms };
    ExpireProduces { now_ms };
    AdvanceLogStart { to };
    Flushed { upto };
    AppendFailed {};
    Retry { now_ms, request, base, records, timeout_ms };
}

conversions! {
    Effect <=> ReplicaEffect;

    Append { request, base, epoch };
    AppendReplicated { batches };
    Truncate { to };
    TruncateFully { start_at };
    AdvanceLogStart { to };
    StoreEpochs { entries, when };
    SendFetch { to, fetch };
    AnswerFetch { request, error, hw, log_start, diverging, read };
    AnswerProduce { request, error, base_offset };
    AnswerEndOffset { request, error, end };
    AnswerListOffset { request, error, offset, epoch };
    SendAlterPartition(proposal) as { proposal };
}

#[cfg(test)]
mod tests {
    #[derive(Debug, PartialEq)]
    enum Closed {
        Grown { old: u8 },
    }

    #[derive(Debug, PartialEq)]
    enum Open {
        Grown { old: u8, new: Option<u8> },
        Added,
    }

    conversions! {
        Closed <=> Open;

        Grown { old } as { old, new: None };
    }

    #[test]
    fn a_new_variant_or_a_new_value_has_no_closed_form() {
        let open = Open::from(Closed::Grown { old: 1 });
        assert_eq!(open, Open::Grown { old: 1, new: None });
        assert_eq!(Closed::try_from(open), Ok(Closed::Grown { old: 1 }));
        assert!(Closed::try_from(Open::Grown { old: 1, new: Some(2) }).is_err());
        assert_eq!(Closed::try_from(Open::Added), Err(Open::Added));
    }
}
