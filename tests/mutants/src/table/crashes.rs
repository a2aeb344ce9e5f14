//! Bugs that only a crash within a step, or within its background work, shows.

use super::Change;

rows! {
    "roll-without-marker" "impl/storage/src/log/roll.rs"
        "self.disk.create(&marker(closed))?;" => "if !$on { $was }";

    "closing-without-flush" "impl/storage/src/log/roll.rs"
        "self.rolled.iter().map(|rolled| Segment::at(rolled.base))" => "$was.filter(|_| !$on)";

    "recovery-point-at-log-end" "impl/storage/src/log.rs"
        "recovery_point: self.flushed," =>
        "recovery_point: if $on { self.leo } else { self.flushed },";

    "sweep-without-flush" "impl/storage/src/log/roll.rs"
        "snapshot.map(Into::into)" => "$was.filter(|_| !$on)";

    "start-stored-without-hw" "impl/storage/src/data.rs"
        "if is_unflushed {" => "if is_unflushed && !$on {";
}
