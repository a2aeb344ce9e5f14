//! `check list models`: the other public models of Kafka's ISR replication, compared with this one.
//!
//! Each statement about a model is based on the commit that its entry names. The TLC figures come
//! from our own runs on two cores. `model/tests/engine/kip320.rs` asserts the first model's
//! figures.

pub struct PublicModel {
    pub repository: &'static str,
    pub source: &'static str,
    pub has: &'static str,
    pub lacks: &'static str,
    pub figures: &'static str,
}

pub const MODELS: &[PublicModel] = &[
    PublicModel {
        repository: "hachikuji/kafka-specification",
        source: "TLA+, Apache-2.0, d68782b of 2020-01-02",
        has: "modules from truncation to the HW up to KIP-320, stale leaders, late metadata; \
              asynchronous ISR changes in a separate module",
        lacks: "fetches as messages, crashes, data loss, min ISR, acks, ELR, broker epochs, \
                liveness",
        figures: "Kip320 (3 replicas, 2 offsets, 2 records, epochs 0 to 2) has 737,794 states, in \
                  TLC and in our engine",
    },
    PublicModel {
        repository: "divijvaidya/kafka-specification",
        source: "TLA+, a fork of the first, e9334cb of 2023-07-19",
        has: "tiered storage, a log start offset, retention, truncation while fetching",
        lacks: "fetches and ISR changes as messages; many parts are marked as open",
        figures: "none published",
    },
    PublicModel {
        repository: "Vanlightly/kafka-tlaplus",
        source: "3.5 and KIP-966; TLA+, MIT, 823615e of 2025-01-24",
        has: "messages in flight, stale leaders, AlterPartition, broker epochs, fencing, ELR, loss \
              of a whole log, seven liveness properties, and reassignment",
        lacks: "lost responses, a clock, controller failover, controlled shutdown",
        figures: "3 brokers, min ISR 2, 1 record, 1 power loss, 1 fence: TLC had over 2.18 million \
                  states after 270 s, unfinished. Shortest counterexamples in 3.5 without one \
                  guard: joining at the HW 8 steps, partition epoch 9, maximal ISR 11, broker \
                  epoch 13, epoch start none in 240 s. Its KIP-966 properties here: \
                  LeaderCompleteness is committed-survives, LeaderCandidateCompleteness \
                  candidates-complete, LogMatching logs-match, ConsistentRead consistent-read with \
                  committed-survives; ValidControllerIsrAndElr and the ISR half of \
                  ReplicationQuorumSuperset are isr-sound; that a reassignment completes, and a \
                  write is answered and reaches every replica, is no-fair-livelock. These hold \
                  within the guarantee under plain-isr, exhausted without symmetry, in reassign \
                  (157,684 states), put-back (202,206 states) and reassign-twice (16,683 states). \
                  Not checked as such: NoCommittedRecordLostGlobally, MinIsrRecoveryQuorum, the \
                  other liveness properties. TLC was not run on these bounds",
    },
    PublicModel {
        repository: "krabka-io/krabka-broker",
        source: "stateright, Apache-2.0, read at 1c2894e and nearby commits",
        has: "steps that call the broker's own functions, some proved with Creusot; ELR; separate \
              models of failover, reassignment and producer retries",
        lacks: "in its replication model: messages in flight, stale leaders, a HW per replica, \
                unclean restarts, liveness",
        figures: "published: 898,023 states for 3 brokers with ELR and logs up to 3, exhausted",
    },
    PublicModel {
        repository: "cmu-soda/kafka-alloy",
        source: "Alloy 6, MIT, 8693c69 of 2024-04-18",
        has: "topics, partitions, consumer groups, crashes, one liveness property",
        lacks: "ISR, HW, epochs, a controller: a write reaches all replicas in one step",
        figures: "published: bounded to 10 steps, scopes 2 to 5",
    },
    PublicModel {
        repository: "ocadaruma/kafka-spec",
        source: "TLA+, no licence found, d0d48b4 of 2022-06-19",
        has: "unclean election by the newest log, a constant min ISR",
        lacks: "messages, stale leaders, loss of data in a crash",
        figures: "published: one run of 1,581,401 states, to a counterexample",
    },
];

pub const ONLY_HERE: &str = "Covered here, and found in none of those models: a power loss that \
    destroys part of a log, an ISR change of unknown outcome, a change of min ISR, a deposed \
    controller, and replay against real code. The other models were read at the commits above, \
    and may have changed since.";
