//! The model's faults, written a second time in the real code. A mutant has its fault's name. Write
//! it from the fault's description (`check list faults`), and not from the model's code.

use super::Change;

rows! {
    // ---- Divergence and truncation ----

    "truncate-to-hw" "impl/core/src/replica/metadata.rs"
        "self.role = Role::Follower;\n" =>
        "$was let leader = self.registration.as_ref().and_then(|known| known.leader);
        if $on && leader.is_some() && self.log.hw < self.log.leo {
            self.log.truncate(self.log.hw, effects);
        }\n";
    "truncate-to-hw" "impl/core/src/replica/leader.rs"
        "if let Some(last) = fetch.last_fetched_epoch {" =>
        "if let Some(last) = fetch.last_fetched_epoch.filter(|_| !$on) {";

    "truncate-without-leader" "impl/core/src/replica/metadata.rs"
        "self.role = Role::Follower;\n" =>
        "$was let leader = self.registration.as_ref().and_then(|known| known.leader);
        if $on && leader.is_none() && self.log.hw < self.log.leo {
            self.log.truncate(self.log.hw, effects);
        }\n";

    "stale-log-start" "impl/core/src/controller.rs"
        "safeguards.had_unclean_election = true;" => "safeguards.had_unclean_election = !$on;";

    "obey-any-leader" "impl/core/src/replica/objection.rs"
        "let checks = self.checks?;" => "let checks = self.checks.filter(|_| !$on)?;";
    "obey-any-leader" "impl/core/src/replica/metadata.rs"
        "self.has_lost_its_log()" => "$was && !$on";
    "obey-any-leader" "impl/core/src/controller/recovery.rs"
        "is_empty && self.had_records()" => "$was && !$on";

    "unrecorded-epoch-start" "impl/core/src/controller/starts.rs"
        "if let Some(history) = self.history_mut()" => "$was.filter(|_| !$on)";
    "unrecorded-epoch-start" "impl/core/src/controller.rs"
        "pub fn step(&mut self, input: ControllerInput, effects: &mut Vec<ControllerEffect>) {" =>
        "$was
        if let Some(history) = self.history_mut().filter(|_| $on) {
            history.starts = None;
        }";

    "forgotten-epoch-start" "impl/core/src/controller/starts.rs"
        "horizon.forgettable = committed.map(|(epoch, _)| *epoch);" =>
        "$was
        if $on {
            *horizon = Horizon::new(horizon.kept);
            self.entries.drain(..surplus);
        }";
    "forgotten-epoch-start" "impl/core/src/controller/starts.rs"
        "starts.begun < self.unclean_epoch()" => "$was && !$on";
    "forgotten-epoch-start" "impl/core/src/controller/starts.rs"
        "forks && horizon.is_some()" => "$was && !$on";
    "forgotten-epoch-start" "impl/core/src/controller/election.rs"
        "self.horizon().is_some() && is_older" => "$was && !$on";

    "epoch-lookup-exact" "impl/core/src/replica/leader.rs"
        "log.epochs.end_offset_for_peer(last, log.leo)" =>
        "log.epochs.end_offset_for_peer(last, log.leo).map(|_| {
            let later = log.epochs.entries().iter().find(|entry| entry.0 > last);
            (last, later.map_or(log.leo, |entry| entry.1))
        })";
    "epoch-lookup-exact" "impl/core/src/replica/leader.rs"
        "self.log.epochs.end_offset_for_peer(epoch, self.log.leo)" =>
        "$was.map(|right| {
            let later = self.log.epochs.entries().iter().find(|entry| entry.0 > epoch);
            let exact = (epoch, later.map_or(self.log.leo, |entry| entry.1));
            if $on { exact } else { right }
        })";

    "lookup-below-first-undefined" "impl/core/src/replica/leader.rs"
        "let Some((epoch, end)) = log.epochs.end_offset_for_peer(last, log.leo) else {" =>
        "let has_epoch = log.epochs.entries().first().is_some_and(|first| first.0 <= last);
        if $on && !has_epoch { return FetchCheck::OutOfRange; }
        $was";

    "no-epoch-entry-without-records" "impl/core/src/replica/log_state.rs"
        "if self.epochs.assign(epoch, self.leo) == CacheChange::Changed {" =>
        "if !$on && self.epochs.assign(epoch, self.leo) == CacheChange::Changed {";
    "no-epoch-entry-without-records" "impl/core/src/replica/log_state.rs"
        "let base = self.leo;\n" =>
        "$was if $on && self.epochs.assign(epoch, base) == CacheChange::Changed {
            self.store_epochs(StoreWhen::BeforeNext, effects);
        }\n";

    "keep-trailing-entry" "impl/core/src/replica/log_state.rs"
        "if to < self.leo {" =>
        "if $on && to >= self.leo { return; } $was";

    "t5-uses-leader-end" "impl/core/src/replica/follower.rs"
        "offset.min(own_leo)" =>
        "{
            let has_epoch = own_epochs.entries().iter().any(|entry| entry.0 == epoch);
            if $on && !has_epoch { end.min(own_leo) } else { $was }
        }";

    "forget-last-fetched-epoch" "impl/core/src/replica/follower.rs"
        "match (response.error, response.diverging) {" =>
        "let is_empty = (response.error, response.diverging) == (ErrorCode::None, None)
            && response.batches.is_empty();
        $was";
    "forget-last-fetched-epoch" "impl/core/src/replica/follower.rs"
        "_ => {}
        }
        self.send_fetch(effects);" =>
        "$was if let (true, Some(ReplicaEffect::SendFetch { fetch, .. })) =
            ($on && is_empty, effects.last_mut())
        {
            fetch.last_fetched_epoch = None;
        }";

    // The file keeps the truncated bytes until the next append.
    "truncation-not-durable" "impl/storage/src/log.rs"
        "disk.truncate(&segment.log_name, position)?;
        disk.sync_file(&segment.log_name)?;" =>
        "if !$on || several { $was }";
    "truncation-not-durable" "impl/storage/src/log.rs"
        "self.disk.append(&segment.log_name, bytes)?;" =>
        "if $on { self.disk.truncate(&segment.log_name, segment.bytes)?; } $was";

    "stale-checkpoint" "impl/storage/src/log.rs"
        "if to < self.checkpointed_end" => "$was && !$on";
    "stale-checkpoint" "impl/storage/src/data.rs"
        "self.checkpoint(logs)?;\n        for disk" =>
        "if !$on { self.checkpoint(logs)?; } for disk";

    "elect-past-emptied-log" "impl/core/src/controller/former.rs"
        "let doubts_longer = self.safeguards.is_some()" => "$was && !$on";

    "flush-result-without-epoch" "impl/storage/src/log.rs"
        "self.flushes.iter_mut().for_each(|flush| flush.1 = flush.1.min(self.leo));" =>
        "if !$on { $was }";

    "start-over-out-of-range" "impl/core/src/replica/follower.rs"
        "ends_before_start || is_empty_above_start" => "$on || $was";

    "stay-out-of-range" "impl/core/src/replica/follower.rs"
        "let Some(start) = leader_start" => "$was.filter(|_| !$on)";

    "delete-past-hw" "impl/core/src/replica/log_state.rs"
        "to > self.hw" => "to > self.leo";

    // The follower adopts the leader's high watermark and then truncates, in one step. A test sees
    // only the final high watermark, which the truncation has capped at the new LEO.
    "hw-before-truncation" "impl/core/src/replica/follower.rs"
        "(ErrorCode::None, Some(diverging)) => self.reconcile(diverging, effects)," =>
        "(ErrorCode::None, Some(diverging)) => {
            let leader_hw = response.hw.unwrap_or(self.log.start).min(self.log.leo);
            if $on { self.log.hw = self.log.hw.max(leader_hw); }
            self.reconcile(diverging, effects);
        }";

    // ---- Fencing by leader epoch and broker epoch ----

    "unfenced-fetch" "impl/core/src/replica/leader.rs"
        "check_epoch(current_epoch, local)" => "$was.filter(|_| !$on)";

    "unfenced-fetch-reply" "impl/core/src/replica/follower.rs"
        "&& partition.leader == Some(from)
            && request.current_epoch == Some(partition.leader_epoch)" =>
        "&& ($on || partition.leader == Some(from)
            && request.current_epoch == Some(partition.leader_epoch))";

    "unfenced-fetch-reply" "impl/core/src/replica/follower.rs"
        "first.epoch >= newest" => "($on || first.epoch >= newest)";

    "unfenced-truncation" "impl/core/src/replica/follower.rs"
        "let Some(epoch) = self.epoch_if_current(from, request) else {" =>
        "let truncates = $on && self.role == Role::Follower && request.offset == self.log.leo;
        if let (true, ErrorCode::None, Some(diverging)) =
            (truncates, response.error, response.diverging)
        {
            self.reconcile(diverging, effects);
            return self.send_fetch(effects);
        }
        $was";

    "append-higher-epoch-from-reply" "impl/core/src/replica/follower.rs"
        "batch.epoch > epoch" => "!$on && $was";

    "skip-reconcile-same-leader" "impl/core/src/replica/metadata.rs"
        "let (known, isr) = split(image);
        let epoch" =>
        "if let (true, Role::Follower, Some(known)) = ($on, &self.role, &mut self.registration)
            && known.leader.is_some()
            && known.leader == image.leader
        {
            known.partition_epoch = image.partition_epoch;
            return;
        }
        $was";

    "diverging-fetch-counts-as-ack" "impl/core/src/replica/leader.rs"
        "if is_readable" => "if (is_readable || $on && diverging.is_some())";

    "out-of-range-counts-as-ack" "impl/core/src/replica/leader.rs"
        "let is_readable =" =>
        "if let (true, FetchPass::Arrival(now_ms), Some(follower)) =
            ($on && error == ErrorCode::OffsetOutOfRange, pass, fetch.replica_id)
        {
            self.update_follower_progress(now_ms, follower, &fetch, effects);
        }
        $was";

    "refused-fetch-counts-as-ack" "impl/core/src/replica/leader.rs"
        "effects.push(fetch_error(request, error));" =>
        "if let (true, FetchPass::Arrival(now_ms), Some(follower)) = ($on, pass, fetch.replica_id) {
            self.update_follower_progress(now_ms, follower, &fetch, effects);
        }
        $was";

    "failed-read-updates-progress" "impl/core/src/replica/leader.rs"
        "let (error, diverging) = match self.check_fetch(&fetch) {" =>
        "let fails = $on && !matches!(self.check_fetch(&fetch), FetchCheck::Readable);
        if let (true, Role::Leader(leader), Some(id)) = (fails, &mut self.role, fetch.replica_id)
            && let Some(progress) = leader.isr.followers.get_mut(&id)
        {
            progress.leo = None;
        }
        $was";

    "no-broker-epoch-fence-on-progress" "impl/core/src/replica/leader.rs"
        "if self.has_stale_broker_epoch(" => "if !$on && self.has_stale_broker_epoch(";

    "keep-follower-leo-on-re-election" "impl/core/src/replica/metadata.rs"
        "let isr = IsrState::new(self.id, replicas, isr, now_ms);" =>
        "let mut isr = IsrState::new(self.id, replicas, isr, now_ms);
        if let (true, Role::Leader(before)) = ($on, &self.role) {
            for (id, progress) in &mut isr.followers {
                let known = before.isr.followers.get(id).copied();
                *progress = known.unwrap_or(*progress);
            }
        }";
    "keep-progress-of-non-isr" "impl/core/src/replica/metadata.rs"
        "self.role = Role::Leader(Leader::new(self.log.leo, isr));" =>
        "let mut isr = isr;
        if let (true, Role::Leader(before)) = ($on, &self.role) {
            let members = isr.membership.committed().clone();
            for (id, progress) in isr.followers.iter_mut().filter(|(id, _)| !members.contains(id)) {
                let known = before.isr.followers.get(id).copied();
                *progress = known.unwrap_or(*progress);
            }
        }
        $was";

    // ---- ISR membership and AlterPartition ----

    "isr-instead-of-maximal-isr-expand" "impl/core/src/replica/isr.rs"
        "if let Self::Pending { proposal, .. } = self {" =>
        "if let (false, Self::Pending { proposal, .. }) = ($on, self) {";

    "isr-instead-of-maximal-isr-shrink" "impl/core/src/replica/isr.rs"
        "let mut all = self.committed().clone();" =>
        "$was if $on && matches!(self, Self::Pending { .. }) { all.clear(); }";

    "equal-partition-epoch-cancels-pending" "impl/core/src/replica/metadata.rs"
        "if image.partition_epoch <= known.partition_epoch" =>
        "if image.partition_epoch < known.partition_epoch
            || !$on && image.partition_epoch == known.partition_epoch";

    "join-isr-at-hw-only" "impl/core/src/replica/isr.rs"
        "leo >= floor.epoch_start" => "($on || leo >= floor.epoch_start)";

    "join-isr-by-lag-time-only" "impl/core/src/replica/isr.rs"
        "!has_reached_floor" => "!$on && $was";

    "join-isr-while-fenced" "impl/core/src/replica/isr.rs"
        "broker.state == BrokerState::Active" => "($on || $was)";
    "join-isr-while-fenced" "impl/core/src/controller.rs"
        "b.state == BrokerState::Active &&" => "($on || b.state == BrokerState::Active) &&";

    // The leader reads the follower's LEO before the new incarnation's fetch arrives, and the
    // follower's broker epoch afterwards.
    "eligibility-in-two-reads" "impl/core/src/replica/leader.rs"
        "let change = leader.isr.observe(" =>
        "let read = leader.isr.followers.get(&follower).copied();
        $was";
    "eligibility-in-two-reads" "impl/core/src/replica/leader.rs"
        "leader.isr.expand_isr(follower, &self.brokers, floor)" =>
        "{
            let mut isr = leader.isr.clone();
            if let (Some(now), Some(read)) = (isr.followers.get_mut(&follower), read)
                && now.broker_epoch != read.broker_epoch
            {
                now.leo = read.leo;
            }
            isr.expand_isr(follower, &self.brokers, floor)
        }";

    "join-isr-before-forgetting" "impl/core/src/replica/leader.rs"
        "if fetch.log_start >= self.log.start" =>
        "if ($on || fetch.log_start >= self.log.start)";
    "join-isr-before-forgetting" "impl/core/src/replica/follower.rs"
        "end != self.log.hw" => "!$on && $was";
    "join-isr-before-forgetting" "impl/core/src/replica/follower.rs"
        "self.log.is_empty() && to < self.log.start" => "!$on && $was";
    "join-isr-before-forgetting" "impl/core/src/replica/follower.rs"
        "self.log.is_empty() && start < self.log.leo" => "!$on && $was";

    "stale-broker-epoch-rejoins" "impl/core/src/controller.rs"
        "epoch.is_none_or(|epoch| epoch == b.epoch)" => "true";

    "alter-partition-unchecked-partition-epoch" "impl/core/src/controller.rs"
        "request.partition_epoch >= current.partition_epoch" => "true";

    "slot-freed-by-metadata" "impl/core/src/replica/leader.rs"
        "new_isr: &BTreeSet<BrokerId>, effects: &mut Vec<ReplicaEffect>) {
        if" => "$was !$on &&";

    "proposal-replaced-while-open" "impl/core/src/replica/isr.rs"
        "let Membership::Committed { isr } = &self.membership else {
            return None;
        };
        let progress" =>
        "let (Membership::Committed { isr } | Membership::Pending { isr, .. }) = &self.membership;
        if !$on && matches!(self.membership, Membership::Pending { .. }) {
            return None;
        }
        let progress";

    "revert-on-unknown-outcome" "impl/core/src/replica/leader.rs"
        "AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica) => std::mem::take(isr)," =>
        "$was
        AlterPartitionResponse::Refused(error) if $on && is_ambiguous(error) => {
            std::mem::take(isr)
        }";

    "revert-on-lost-answer" "impl/core/src/replica/leader.rs"
        "AlterPartitionResponse::Refused(_) | AlterPartitionResponse::Lost => return," =>
        "AlterPartitionResponse::Lost if $on => std::mem::take(isr),
        $was";

    "reply-matched-by-nothing" "impl/core/src/replica/leader.rs"
        "if proposal != request {" => "if !$on && proposal != request {";

    "refusal-without-epoch" "impl/core/src/controller.rs"
        "if error == ErrorCode::IneligibleReplica {" =>
        "if !$on && error == ErrorCode::IneligibleReplica {";

    "newer-proposal-is-invalid" "impl/core/src/controller.rs"
        "request.leader_epoch <= current.leader_epoch" => "true";
    "newer-proposal-is-invalid" "impl/core/src/controller.rs"
        "request.partition_epoch <= current.partition_epoch" => "true";

    // A replaced controller fails to commit its change and resigns, but responds anyway.
    "accepted-before-committed" "impl/src/node/controller.rs"
        "::Resigned;" =>
        "$was
        if $on && let Some(ControllerEffect::AnswerAlterPartition { answer, .. }) = effects.last()
            && matches!(answer, AlterPartitionResponse::Accepted { .. })
        {
            return Some(answer.clone());
        }";
    "accepted-before-committed" "impl/src/server/cluster/session.rs"
        "let mut all = Vec::new();" =>
        "$was
        let leads = shared.quorum.leader() == Some(shared.settings.node_id.0 as u64);
        let accepting = ($on && leads).then(|| shared.metadata());";
    "accepted-before-committed" "impl/src/server/cluster/session.rs"
        "_ => vec![AlterPartitionResponse::Lost; all.len()]," =>
        "_ if accepting.is_some() => {
            let mut own = (*accepting.unwrap()).clone();
            let all = all.iter().map(|(_, it)| (it.partition, it.request.clone())).collect();
            let applied = own.apply(own.index + 1, Command::AlterPartitions(all), None);
            let Ok(Reply::Altered(responses)) = applied else { unreachable!() };
            let is_sent = |it: &_| matches!(it, AlterPartitionResponse::Accepted { .. });
            let sent = responses.into_iter().map(|it| Some(it).filter(is_sent));
            sent.map(|it| it.unwrap_or(AlterPartitionResponse::Lost)).collect()
        }
        $was";
    "refused-before-committed" "impl/src/node/controller.rs"
        "::Resigned;" =>
        "$was
        if $on && let Some(ControllerEffect::AnswerAlterPartition { answer, .. }) = effects.last()
            && matches!(answer, AlterPartitionResponse::Refused(_))
        {
            return Some(answer.clone());
        }";
    "refused-before-committed" "impl/src/server/cluster/session.rs"
        "let mut all = Vec::new();" =>
        "$was
        let leads = shared.quorum.leader() == Some(shared.settings.node_id.0 as u64);
        let refusing = ($on && leads).then(|| shared.metadata());";
    "refused-before-committed" "impl/src/server/cluster/session.rs"
        "_ => vec![AlterPartitionResponse::Lost; all.len()]," =>
        "_ if refusing.is_some() => {
            let mut own = (*refusing.unwrap()).clone();
            let all = all.iter().map(|(_, it)| (it.partition, it.request.clone())).collect();
            let applied = own.apply(own.index + 1, Command::AlterPartitions(all), None);
            let Ok(Reply::Altered(responses)) = applied else { unreachable!() };
            let is_sent = |it: &_| matches!(it, AlterPartitionResponse::Refused(_));
            let sent = responses.into_iter().map(|it| Some(it).filter(is_sent));
            sent.map(|it| it.unwrap_or(AlterPartitionResponse::Lost)).collect()
        }
        $was";

    "resend-with-fresh-broker-epochs" "impl/core/src/replica/leader.rs"
        "fn resend_proposal(&mut self, effects: &mut Vec<ReplicaEffect>) {" =>
        "$was
        if let (true, Role::Leader(leader)) = ($on && self.in_flight.is_none(), &mut self.role) {
            let now = leader.isr.clone();
            if let Membership::Pending { proposal, outcome: Outcome::Open, .. } =
                &mut leader.isr.membership
            {
                let members = proposal.isr.iter().map(|member| member.0).collect();
                proposal.isr = now.with_epochs(&members, self.config.broker_epoch);
            }
        }";

    // ---- High watermark ----

    "hw-under-min-isr" "impl/core/src/replica/leader.rs"
        "if committed_isr" => "if !$on && committed_isr";

    "min-isr-of-maximal-isr" "impl/core/src/replica/leader.rs"
        "leader.isr.membership.committed().len()" => "leader.isr.membership.maximal().len()";

    "checkpoint-past-log-end" "impl/core/src/replica/log_state.rs"
        "hw_checkpoint.unwrap_or(start).clamp(start, leo)" =>
        "hw_checkpoint.unwrap_or(start).max(start)";
    "checkpoint-past-log-end" "impl/storage/src/data/folder.rs"
        "known.clamp(log.start(), log.leo())" => "known.max(log.start())";
    "checkpoint-past-log-end" "impl/storage/src/data.rs"
        "|opened| (&mut opened.log, opened.high_watermark)" =>
        "|opened| {
            let end = if $on { opened.log.leo() } else { opened.high_watermark };
            (&mut opened.log, opened.high_watermark.min(end))
        }";

    "hw-goes-back" "impl/core/src/replica/leader.rs"
        "self.log.hw.max(hw)" => "hw";

    "new-leader-raises-hw-to-leo" "impl/core/src/replica/metadata.rs"
        "self.log.begin_epoch(epoch, effects);" =>
        "$was if $on { self.log.hw = self.log.leo; }";

    "hw-over-all-replicas" "impl/core/src/replica/isr.rs"
        "counted.remove(&self.leader);" =>
        "if $on { counted.extend(self.followers.keys()); } $was";

    "no-hw-update-on-isr-confirm" "impl/core/src/replica/leader.rs"
        "let committed = match response {" =>
        "let is_accepted = matches!(response, AlterPartitionResponse::Accepted { .. });
        $was";
    "no-hw-update-on-isr-confirm" "impl/core/src/replica/leader.rs"
        "leader.isr.membership = Membership::Committed { isr: committed };" =>
        "$was if $on && is_accepted { return; }";
    "no-hw-after-revert" "impl/core/src/replica/leader.rs"
        "leader.isr.membership = Membership::Committed { isr: committed };
        self.recompute_hw(now_ms);" =>
        "if $on && !is_accepted {
            leader.isr.membership = Membership::Committed { isr: committed };
            return;
        }
        $was";

    "no-hw-on-eligibility-change" "impl/core/src/replica/metadata.rs"
        "PartitionUpdate::Ignored => {}" => "PartitionUpdate::Ignored if $on => return, $was";
    "no-hw-on-eligibility-change" "impl/core/src/replica/leader.rs"
        "self.propose(&isr, effects);
        }
        self.recompute_hw(now_ms);" =>
        "self.propose(&isr, effects);
        }
        if !$on { self.recompute_hw(now_ms); }";

    "wait-for-ineligible-follower" "impl/core/src/replica/isr.rs"
        "&& is_eligible(progress, brokers.get(id));" =>
        "&& ($on || is_eligible(progress, brokers.get(id)));";

    "clock-regression-counts-as-fresh" "impl/core/src/replica/isr.rs"
        "(cutoff..=now_ms).contains(&stamp)" => "stamp >= cutoff";
    "clock-regression-counts-as-fresh" "impl/core/src/replica/isr.rs"
        "self.last_fetch_ms = self.last_fetch_ms.filter(|&stamp| stamp <= now_ms);
        self.last_caught_up_ms = self.last_caught_up_ms.filter(|&stamp| stamp <= now_ms);" =>
        "if !$on { $was }";

    // ---- Responses to producers and consumers ----

    "acknowledge-on-append" "impl/core/src/replica/leader.rs"
        "match acks {" => "match (if $on && acks == -1 { 1 } else { acks }) {";

    // Only a leader stores delayed produces, so the next three mutants need a place for them while
    // the replica has another role. It is empty unless one of them is enabled.
    "waiters-survive-lost-leadership" "impl/core/src/replica.rs"
        "pub struct Replica {" => "$was pub kept: leader::DelayedProduces,";
    "waiters-survive-lost-leadership" "impl/core/src/replica.rs"
        "doubts_log_start: false," => "$was kept: BTreeMap::new(),";
    "waiters-survive-lost-leadership" "impl/core/src/replica.rs"
        "ref in_flight," => "$was kept: _,";
    "waiters-survive-lost-leadership" "impl/core/src/replica/metadata.rs"
        "Leader::new(self.log.leo, isr)" =>
        "Leader { waiting: std::mem::take(&mut self.kept), ..$was }";

    "waiters-survive-lost-leadership" "impl/core/src/replica/metadata.rs"
        "self.registration = Some(known);
        if self.role == Role::Failed {" =>
        "if let (true, Role::Leader(before)) = ($on, &mut self.role) {
            self.kept.append(&mut before.waiting);
        }
        $was";

    "re-election-continues-leadership" "impl/core/src/replica/metadata.rs"
        "self.fail_produces(ErrorCode::NotLeaderOrFollower, effects);" =>
        "if let (true, Role::Leader(before)) = ($on && leads, &mut self.role) {
            self.kept.append(&mut before.waiting);
        }
        $was";

    "acknowledge-by-follower-hw" "impl/core/src/replica/metadata.rs"
        "let replicas = known.replicas.clone();" =>
        "$was
        if let (true, Role::Leader(before)) = ($on, &mut self.role) {
            self.kept.append(&mut before.waiting);
        }";
    "acknowledge-by-follower-hw" "impl/core/src/replica/leader.rs"
        "pub(super) fn complete_produces(&mut self, effects: &mut Vec<ReplicaEffect>) {" =>
        "$was
        let hw = self.log.hw;
        self.kept.retain(|&request, delayed| {
            let (error, base_offset) = (ErrorCode::None, Some(delayed.base));
            let is_due = $on && delayed.required <= hw;
            effects.extend(is_due.then_some(ReplicaEffect::AnswerProduce {
                request,
                error,
                base_offset,
            }));
            !is_due
        });";
    "acknowledge-by-follower-hw" "impl/src/server/steps/hosted.rs"
        "leader.is_some_and(|leader| leader.waiting.values().any(|it| it.required <= hw))" =>
        "$was || $on && self.replica().kept.values().any(|delayed| delayed.required <= hw)";

    "check-min-isr-not-before-append" "impl/core/src/replica/leader.rs"
        "effects.push(produce_error(request, error));" =>
        "if let (true, Some(partition)) =
            ($on && error == ErrorCode::NotEnoughReplicas, &self.registration)
        {
            self.log.append(request, records, partition.leader_epoch, effects);
        }
        $was";

    "serve-consumer-past-hw" "impl/core/src/replica/leader.rs"
        "Isolation::HighWatermark => self.log.hw," =>
        "Isolation::HighWatermark => if $on { self.log.leo } else { self.log.hw },";

    "end-offset-below-epoch-start" "impl/core/src/replica/leader.rs"
        "log.hw < leader.epoch_start" => "!$on && log.hw < leader.epoch_start";
    "coordinator-loads-to-hw" "impl/core/src/replica/leader.rs"
        "self.log.hw == self.log.leo" => "($on || $was)";
    "retry-appended-again" "impl/src/partition/producers.rs"
        "Ok(Some(first.offsets.clone()))" => "Ok(None)";
    "retry-acknowledged-at-once" "impl/core/src/replica/leader.rs"
        "leader.waiting.insert(retry.request, delayed);" =>
        "effects.push(ReplicaEffect::AnswerProduce {
            request: retry.request,
            error: ErrorCode::None,
            base_offset: Some(base),
        });";
    "sequence-gap-accepted" "impl/src/partition/producers.rs"
        "new.sequences.0 == expected" => "$was || $on && new.sequences.0 > expected";

    // Not a bug: disables the invariant checks, to show what another mutant goes on to do.
    "unwatched" "impl/core/src/replica.rs"
        "fn assert_invariants(&self) {" => "$was if $on { return; }";
    "unwatched" "impl/core/src/replica.rs"
        "fn assert_delayed(&self, requests: impl RangeBounds<RequestId>) {"
        => "$was if $on { return; }";
    "unwatched" "impl/core/src/controller.rs"
        "fn assert_invariants(&self) {" => "$was if $on { return; }";

    // ---- Controller: elections, ELR and registration ----

    "elect-outside-isr" "impl/core/src/controller.rs"
        "candidates.contains(id) && is_active(id)" => "is_active(id)";
    // Such an election is announced as unclean.
    "elect-outside-isr" "impl/core/src/controller.rs"
        "elr.remove(&leader);" =>
        "if let Some(safeguards) = self.safeguards.as_mut().filter(|_| $on) {
            safeguards.had_unclean_election |= !elr.contains(&leader);
        }
        $was";

    "unclean-counts-as-clean" "impl/core/src/controller.rs"
        "let clean = clean_shutdown == Some(old.epoch);" =>
        "let clean = $on || clean_shutdown == Some(old.epoch);";

    "resume-epoch-after-restart" "impl/core/src/controller.rs"
        "if old.state != BrokerState::Fenced {
                return" =>
        "if $on && old.state != BrokerState::Fenced {
                let epoch = BrokerEpoch(self.last_epoch.0 + 1);
                self.last_epoch = epoch;
                self.brokers.insert(broker, BrokerImage { epoch, ..old });
                return Ok(epoch);
            }
            $was";
    // Without this row, a restarted broker would end its old session before it registers, and the
    // mutation above would never run.
    "resume-epoch-after-restart" "impl/src/server/cluster/session.rs"
        "old.filter(|old| old.state != BrokerState::Fenced)" => "None";

    "no-epoch-bump-on-unclean-restart" "impl/core/src/controller.rs"
        "self.partition.last_leader = self.last_known_leader(leader);" =>
        "let led_last = self.partition.last_leader;
        $was";
    "no-epoch-bump-on-unclean-restart" "impl/core/src/controller.rs"
        "if leader != old" =>
        "if leader != old && !($on && leader.is_some() && leader == led_last)";
    "no-epoch-bump-on-unclean-restart" "impl/core/src/replica/metadata.rs"
        "image.leader_epoch == last && leads" => "!$on && $was";

    "last-replica-standing-without-elr" "impl/core/src/controller.rs"
        "if self.elr == Elr::Off || isr.len() >= self.min_isr() {" =>
        "if $on || self.elr == Elr::Off || isr.len() >= self.min_isr() {";
    "last-replica-standing-without-elr" "impl/core/src/controller.rs"
        "if isr.is_empty() && self.elr == Elr::Off {" =>
        "if isr.is_empty() && $on { isr.clone_from(&self.partition.isr); }
        $was";

    "isr-written-empty" "impl/core/src/controller.rs"
        "isr.clone_from(&self.partition.isr);" => "if !$on { $was }";

    "elect-inactive-last-leader" "impl/core/src/controller.rs"
        "no_candidates && is_active(id)" => "no_candidates && ($on || is_active(id))";
    "elect-inactive-last-leader" "impl/core/src/controller.rs"
        "!self.waits_for_logs()" => "true";

    "elect-last-known-leader" "impl/core/src/controller/recovery.rs"
        "self.recovery.is_some() &&" => "!$on && self.recovery.is_some() &&";

    "await-only-last-known-elr" "impl/core/src/controller/recovery.rs"
        "self.unreported().is_empty()" =>
        "self.recovery.iter().all(|it| it.members.iter().all(|id| it.reports.contains_key(id)))";

    "elect-highest-epoch" "impl/core/src/controller/former.rs"
        "let last_leader =" =>
        "if $on {
            let newest = self.reported().min_by_key(|log| Reverse((log.last_epoch(), log.leo)))?;
            return Some((newest.broker, true));
        }
        $was";

    "elect-longest-log" "impl/core/src/controller/former.rs"
        "let (known, mut longer)" =>
        "if $on { return Some((self.reported().min_by_key(|log| Reverse(log.leo))?.broker, true)); }
        $was";

    "elect-within-last-known-elr" "impl/core/src/controller/former.rs"
        "log.leo > base.leo" => "false";

    "elr-kept-on-min-isr-change" "impl/core/src/controller.rs"
        "self.partition.elr.clear();" => "if !$on { $was }";

    "elr-cleared-without-leader" "impl/core/src/controller.rs"
        "self.partition.leader.is_some() || self.safeguards.is_none()" => "$was || $on";

    "min-isr-change-without-epoch" "impl/core/src/controller.rs"
        "if self.partition.leader.is_some() || self.safeguards.is_none() {
            self.partition.elr.clear();
        }
        self.bump_partition_epoch();" =>
        "let counted = self.partition.partition_epoch;
        $was
        if $on { self.partition.partition_epoch = counted; }";

    // ---- Reassignment ----

    "replacement-drops-added-replicas" "impl/core/src/controller/reassignment.rs"
        "adding.extend(" =>
        "let mut present = present;
        if $on { present.retain(|id| !adding.remove(id)); }
        $was";

    "removal-without-leader-epoch" "impl/core/src/controller.rs"
        "|| drops {" => "|| drops && !$on {";

    "reassignment-without-flush" "impl/core/src/controller.rs"
        "if self.safeguards.is_none() ||" => "$was $on ||";

    "reassignment-without-flush" "impl/core/src/controller/reassignment.rs"
        "None if self.safeguards.is_some()" => "$was && !$on";

    "reassignment-without-flush" "impl/core/src/controller/reassignment.rs"
        "if self.safeguards.is_none() ||" => "$was $on ||";

    "complete-without-whole-target" "impl/core/src/controller/reassignment.rs"
        "isr.contains(id) || removing.contains(id)" =>
        "$was || $on && !self.reassignment.adding.contains(id) && !isr.is_subset(removing)
            && self.reassignment.adding.len() >= removing.len()";

    // ---- Behaviour observed in Kafka 4.4 that klog does not share ----

    "no-hw-on-min-isr-change" "impl/core/src/replica/metadata.rs"
        "let brokers_changed = self.brokers != brokers;" =>
        "$was
        let new_min = partition.min_isr;
        let old_min = self.registration.as_ref().map_or(new_min, |known| known.min_isr);
        let mut is_late = $on && new_min < old_min;";
    "hw-before-min-isr-rises" "impl/core/src/replica/metadata.rs"
        "self.recompute_hw(now_ms);" =>
        "is_late |= $on && new_min > old_min;
        match &mut self.registration {
            Some(known) if is_late => {
                let applied = std::mem::replace(&mut known.min_isr, old_min);
                self.recompute_hw(now_ms);
                self.registration.iter_mut().for_each(|known| known.min_isr = applied);
            }
            _ => { $was }
        }";

    "min-isr-change-forgets-last-leader" "impl/core/src/controller.rs"
        "self.partition.min_isr = min_isr;" =>
        "$was if $on { self.partition.last_leader = None; }";

    "stale-fetch-counts-while-fenced" "impl/core/src/replica/leader.rs"
        "effects.push(fetch_error(request, ErrorCode::NotLeaderOrFollower));
                return;" =>
        "let state = self.brokers.get(&follower).map(|broker| broker.state);
        if !$on || state != Some(super::io::BrokerState::Fenced) { $was }";

    "answer-hw-before-progress" "impl/core/src/replica/leader.rs"
        "let (error, diverging) = match" => "let old_hw = $on.then_some(self.log.hw); $was";
    "answer-hw-before-progress" "impl/core/src/replica/leader.rs"
        "Some(self.log.hw)" => "old_hw";

    "follower-hw-falls" "impl/core/src/replica/follower.rs"
        "self.log.hw.max(leader_hw)" => "self.log.start.max(leader_hw)";

    "fenced-fetcher-stops" "impl/core/src/replica/follower.rs"
        "match (response.error, response.diverging) {" =>
        "$was (ErrorCode::FencedLeaderEpoch, _) if $on => return,";

    "unknown-partition-before-metadata" "impl/core/src/replica/leader.rs"
        "let local = self.registration.as_ref().map(|partition| partition.leader_epoch);" =>
        "$was if $on && local.is_none() { return Some(ErrorCode::UnknownTopicOrPartition); }";
}
