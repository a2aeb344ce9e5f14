//! Errors in rules that act only in large or old clusters. The stored traces must catch each.

use super::Change;

rows! {
    "one-start-kept" "impl/core/src/controller/starts.rs"
        "known.get_or_insert(horizon).kept = kept;" =>
        "known.get_or_insert(horizon).kept =
            if kept == KEPT_STARTS { NonZero::<u8>::MIN } else { kept };";
    "last-later-start" "impl/core/src/controller/starts.rs"
        "self.entries.iter().find(|(epoch, _)| *epoch > last_epoch)" =>
        "self.entries.iter().rfind(|(epoch, _)| *epoch > last_epoch)";
    "isr-always-full" "impl/core/src/controller/starts.rs"
        "self.partition.isr.len() == self.partition.replicas.len()" => "true";
    "start-always-committed" "impl/core/src/controller/starts.rs"
        "*start < log.hw" => "true";
    "fork-unnoticed" "impl/core/src/controller/starts.rs"
        "forks && horizon.is_some()" => "false";
    "never-outdated" "impl/core/src/controller/starts.rs"
        "self.is_outdated(log.last_epoch) && !self.is_choice_pending()" => "false";
    "chosen-epoch-ignored" "impl/core/src/controller/starts.rs"
        "last_epoch != self.chosen" => "true";

    "lost-history-ignored" "impl/core/src/controller/election.rs"
        "self.may_end_in_lost_history(log)" => "false";
    "outdated-log-elected" "impl/core/src/controller/election.rs"
        "self.is_outdated(log.last_epoch()) || self.was_given_up(log)" => "false";
    "deleted-front-ignored" "impl/core/src/controller/election.rs"
        "deletable.max(other.log_start()) < log.log_start().min(other.leo)" => "false";

    "hw-at-two-members" "impl/core/src/replica/leader.rs"
        "< min_isr as usize {" => "< (if $on { min_isr.min(2) } else { min_isr }) as usize {";
    "produce-at-two-members" "impl/core/src/replica/leader.rs"
        "self.maximal_isr < self.min_isr as usize" =>
        "self.maximal_isr < self.min_isr.min(2) as usize";
}
