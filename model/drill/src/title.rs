//! Says in a few words what happens in each stored drill.

const TITLES: &[(&str, &str)] = &[
    ("truncate-to-hw", "two leaders fail before a fetch"),
    ("last-replica-standing-without-elr", "the last replica loses its disk"),
    ("X1", "a leader skips an epoch"),
    ("truncate-to-hw+follower-hw", "a follower misses a leader change"),
    ("truncate-without-leader", "all crash, and one returns alone"),
    ("follower-hw", "a new leader is read, and freezes"),
    ("epoch-lookup-exact", "two leaders write at one offset"),
    ("X1-read", "a leader skips an epoch, and is read"),
    ("hw-under-min-isr", "a leader is read below min ISR"),
    ("new-leader-raises-hw-to-leo", "a new leader is read, and stops"),
    ("acknowledge-on-append", "a leader freezes during a write"),
    ("acknowledge-by-follower-hw", "a frozen leader returns to follow"),
    ("waiters-survive-lost-leadership", "a frozen leader returns to lead"),
    ("serve-consumer-past-hw", "a leader is read during a write"),
    ("elect-outside-isr", "the brokers stop one by one"),
    ("unclean-counts-as-clean", "an empty disk returns first"),
    ("resume-epoch-after-restart.replace-disk", "a leader reboots on a new disk"),
    ("resume-epoch-after-restart.drop-tail", "a leader reboots after a power loss"),
    ("elect-outside-isr.cut", "only a cut-off broker is left"),
    ("serve-consumer-past-hw.cut", "a cut-off leader is read"),
    ("waiters-survive-lost-leadership.cut", "a cut-off leader returns to lead"),
    ("acknowledge-by-follower-hw.cut", "a cut-off leader returns to follow"),
    ("acknowledge-on-append.cut", "a cut-off leader gets a write"),
    ("new-leader-raises-hw-to-leo.cut", "a re-elected leader is read alone"),
    ("hw-under-min-isr.cut", "a cut leaves a leader below min ISR"),
    ("outage", "all crash"),
    ("outage-lagging", "all crash while one lags"),
    ("outage-drop-tail", "all crash, and the last loses power"),
];

/// Returns the title of the stored drill with this name. The drills of one outage share a title,
/// because they differ only in the order of return.
pub fn title(name: &str) -> Option<&'static str> {
    let outage = name.trim_end_matches(['1', '2', '3']).strip_suffix('-');
    let name = outage.unwrap_or(name);
    TITLES.iter().find(|(known, _)| *known == name).map(|(_, title)| *title)
}
