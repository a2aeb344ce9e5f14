//! Fixed bugs of the broker. Each mutant removes a fix, and has a regression that must then fail.

use super::Change;

rows! {
    "log-start-within-a-diverged-batch" "impl/core/src/replica/follower.rs"
        "leader_start == Some(end)" => "false";
    "log-start-within-a-diverged-batch" "impl/core/src/replica/follower.rs"
        "leader_start == Some(log.leo)" => "false";

    "acknowledged-on-own-disk" "impl/storage/src/data/acknowledged.rs"
        "root.system().memory()?" => "(if $on { root.root().to_owned() } else { $was })";

    "voter-trusts-its-disk" "impl/quorum/src/note.rs"
        "-> Comparison {" => "$was if $on { return Comparison::Reached; }";

    "hole-in-unflushed-records" "impl/storage/src/data/folder.rs"
        "|| survey.is_hole" => "$was && !$on";

    "fetch-over-its-limit" "impl/src/server/steps/exchange.rs"
        "fn fit(&mut self) {" => "$was if $on { return; }";

    "leader-behind-a-one-way-cut" "impl/quorum/src/sessions.rs"
        "committed } = progress;" => "$was if $on { return Ok(()); }";

    "controller-that-nobody-reaches" "impl/quorum/src/election.rs"
        "unreached >= UNREACHED" => "false";

    "no-election-on-slow-disks" "impl/quorum/src/network.rs"
        "self.network.election_timeout.max(election_backoff::LONGEST)" =>
        "self.network.election_timeout * 3 / 10";
    "no-election-on-slow-disks" "impl/quorum/src/election_backoff.rs"
        "flush: Duration) {" => "$was if $on { return; }";

    "quorum-in-the-first-folder" "impl/src/server/shared/voter.rs"
        "folders.next()" => "$was.filter(|_| !$on)";

    "overtaken-first-batch" "impl/src/server/metadata.rs"
        "*other == checksum" => "$on || $was";
    "overtaken-first-batch" "impl/src/server/shared/first_batches.rs"
        "lowest == 0" => "false";

    "late-heartbeat-dropped" "impl/quorum/src/network.rs"
        "self.beat(request, option.hard_ttl()).await" =>
        "call(peer.clone(), request.into(), &[], option.hard_ttl()).await";

    "full-brokers-take-turns" "impl/src/server/replication/disk_space.rs"
        "!needs(image, me)" => "image.isr.len() > 1";
    "full-brokers-take-turns" "impl/src/server/steps/hosted/disk_space.rs"
        "!(may_delete || may_compact || is_needed)" => "false";

    "epoch-without-its-last-batch" "impl/storage/src/log/cleaner.rs"
        "self.epoch_starts.contains(&offsets.end)" => "false";

    "leader-copies-without-room" "impl/src/server/steps/hosted/disk_space.rs"
        "self.has_room_to_apply(&image.partition, notice)" => "true";

    "log-ends-in-a-gap" "impl/storage/src/log.rs"
        "self.fill_up_to(offset)?;" =>
        "let rolled = self.roll(offset);
        self.fence_on_error(rolled)?;";

    "heartbeat-despite-a-hang" "impl/src/server/cluster/session.rs"
        "shared.health.may_send_heartbeats()" => "true";

    "evicted-batch-compacted" "impl/src/server/steps/hosted/maintenance.rs"
        "producers.evicted_offsets()" => "Vec::new()";

    "overtaken-after-compaction" "impl/src/server/steps/shard.rs"
        "partition.would_skip(bytes, options.acks)" => "false";
}
