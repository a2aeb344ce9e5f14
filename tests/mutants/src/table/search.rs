//! Errors in the steps, the erasures and the views of the model's search.

use super::Change;

rows! {
    "always-reachable" "model/search/src/system/step.rs"
        "before.is_reachable(n)" => "true";

    "never-broken" "model/search/src/system/transport.rs"
        "on == Connection::Broken" => "false";

    "no-resets" "model/search/src/symbolic/controller.rs"
        "budgets.has(Budget::Resets)" => "false";
    "proposal-always-open" "model/search/src/symbolic/controller.rs"
        "proposal.connection == Connection::Open" => "true";
    "no-restart" "model/search/src/symbolic/controller.rs"
        "action == Action::Restart { broker: n }" => "false";
    "snapshot-unnoted" "model/search/src/symbolic/controller.rs"
        "control.with_snapshot.set(broker, has_snapshot)" => "()";

    "queue-unchanged" "model/search/src/symbolic/queue.rs"
        "now != first" => "false";
    "queue-always-cut" "model/search/src/symbolic/queue.rs"
        "!cut.is_empty()" => "true";

    "epoch-unchanged" "model/search/src/symbolic/broker.rs"
        "before.role.epoch() != after.role.epoch()" => "false";
    "condition-ignored" "model/search/src/symbolic/broker.rs"
        "condition.holds(broker)" => "true";

    "history-without-log" "model/search/src/symbolic/history.rs"
        "copy.log.clone_from(&broker.log)" => "()";

    "erase-awaited-start" "model/search/src/system/unread.rs"
        "history.awaits_start &= is_elected" => "history.awaits_start = false";
    "erase-reliance" "model/search/src/system/unread.rs"
        "relied_on(&self.actor, whole).contains(&n)" => "false";
    "erase-unsettled-replica" "model/search/src/system/unread.rs"
        "whole.is_settled_replica(n)" => "true";
    "erase-newer-image" "model/search/src/system/unread.rs"
        "image.partition_epoch > newest" => "false";
    "erase-told-change" "model/search/src/system/unread.rs"
        "std::mem::replace(&mut cached, told) != cached" => "false";
    "erase-caught-up" "model/search/src/system/unread.rs"
        "heard.caught_up && !is_noticed" => "true";
    "erase-restart" "model/search/src/system/unread.rs"
        "(has_restarted || lags)" => "true";

    "view-without-leader" "model/search/src/symbolic/views.rs"
        "seen.leader = whole.leader;" => "()";
    "view-without-leader-epoch" "model/search/src/symbolic/views.rs"
        "seen.leader_epoch = whole.leader_epoch;" => "()";
    "view-without-assignment" "model/search/src/symbolic/views.rs"
        "seen.assignment.clone_from(&whole.assignment);" => "()";
    "view-without-deletable" "model/search/src/symbolic/views.rs"
        "seen.deletable = whole.deletable;" => "()";
    "view-without-isr" "model/search/src/symbolic/views.rs"
        "seen.isr = [&whole.isr[..], &whole.elr].concat();" => "()";
    "view-without-epoch" "model/search/src/symbolic/views.rs"
        "seen.epoch = whole.epoch;" => "()";
    "view-without-life" "model/search/src/symbolic/views.rs"
        "seen.life = whole.life;" => "()";
    "view-without-log" "model/search/src/symbolic/views.rs"
        "seen.log.clone_from(&whole.log);" => "()";
    "view-without-log-start" "model/search/src/symbolic/views.rs"
        "seen.log_start = whole.log_start;" => "()";
    "view-without-hw" "model/search/src/symbolic/views.rs"
        "        seen.hw = whole.hw;" => "()";
    "view-without-epochs" "model/search/src/symbolic/views.rs"
        "seen.epochs.clone_from(&whole.epochs);" => "()";
    "view-without-objection" "model/search/src/symbolic/views.rs"
        "seen.objection = whole.objection;" => "()";
    "view-without-role" "model/search/src/symbolic/views.rs"
        "seen.role = role_for_reads(partition, &whole.role);" => "()";
    "view-without-broker-epoch" "model/search/src/symbolic/views.rs"
        "seen.broker_epoch = whole.broker_epoch" => "()";
    "view-without-maximal-isr" "model/search/src/symbolic/views.rs"
        "*maximal = maximal_isr(isr, pending.as_ref());" => "()";
    "view-without-waiting" "model/search/src/symbolic/views.rs"
        "seen.waiting.clone_from(&whole.waiting);" => "()";
}
