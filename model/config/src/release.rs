//! Decides which release of Kafka runs, and what follows from that.

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_trace::Safeguards;
use klog_verify::names::{self, shown};

use super::evidence::{Step, Target};
use super::groups::{ASSUMED, Flags};
use super::quoting::quoted;
use super::settings::{Key, has_elr};
use super::sources::{Features, Sources, Stated, safety};
use super::versions::{self, Mode, Version, WITH_ELR_BY_DEFAULT, WITH_UNCLEAN_KRAFT};

pub const UPGRADE: &str = "upgrade to Kafka 4.1 or later";
const MIGRATE: &str = "migrate from ZooKeeper to KRaft, under Kafka 3.9";
/// Raises the metadata version, and with it every feature.
const FINALIZE: &str =
    "run `kafka-features.sh --bootstrap-server HOST:9092 upgrade --release-version 4.1`";
pub const ENABLE_ELR: &str = "run `kafka-features.sh --bootstrap-server HOST:9092 upgrade \
                              --feature eligible.leader.replicas.version=1`";
pub const WITHOUT_ELR: &str = "without the ELR, a broker that lost records can lead";

pub struct Release {
    pub protocol: Protocol,
    /// The release as the user or the files name it. Several releases share one `protocol`.
    pub name: String,
    /// The faults that `--protocol` adds.
    pub added: Vec<Fault>,
    /// `None` if the release is assumed, or has a name such as `kafka-4.x`.
    pub version: Option<Version>,
    pub place: Option<String>,
    pub mode: Mode,
}

impl Release {
    /// Returns the release that `--protocol` names, or else the oldest in the files.
    pub fn of(sources: &Sources, flags: &Flags<'_>) -> Result<Self, String> {
        let release_with = |protocol: Protocol, name: &str, version, place| {
            // The ELR exists only with KRaft. For an older release, the files may show ZooKeeper.
            let mode = if has_elr(&protocol) { Mode::Kraft } else { sources.mode() };
            Self { protocol, name: shown(name), added: Vec::new(), version, place, mode }
        };

        if let Some(typed) = flags.protocol {
            let (protocol, added) = with_added_faults(typed)?;
            let place = Some(flags.place.to_owned());
            return Ok(Self { added, ..release_with(protocol, typed, version(typed), place) });
        }

        // An unreadable release sorts first, so its error is reported.
        let version_of = |release: &&Stated| release.exposed().and_then(version);
        let Some(stated @ Stated { place, .. }) = sources.releases.iter().min_by_key(version_of)
        else {
            // No file names a release. Assume the newest that the files could be for.
            let place = sign_of_kafka_3(sources, flags)
                .map(|sign| format!("{ASSUMED} to be 3.9, the last release with {sign}"));
            let name = if place.is_some() { "3.9" } else { "4.4" };
            return Ok(release_with(names::protocol(name)?, name, None, place));
        };

        let name = quoted(stated.exposed().unwrap_or_default());
        // A rung is the name of the protocol that stands for a range of releases.
        let Some(protocol) = names::rung(&name).and_then(Protocol::by_name) else {
            let release = match version(&name) {
                Some(_) => format!("Kafka `{name}`"),
                None => "this version of Kafka".to_owned(),
            };
            return Err(format!("{place}: no rules are known for {release}; pass --protocol"));
        };
        Ok(release_with(protocol, &name, version(&name), Some(format!("{place} (Kafka {name})"))))
    }

    fn is_before(&self, first: Version) -> bool {
        self.version.is_some_and(|version| version < first)
    }

    pub fn has_elr_by_default(&self) -> bool {
        has_elr(&self.protocol) && !self.is_before(WITH_ELR_BY_DEFAULT)
    }

    /// Whether this release has a KRaft mode that never elects uncleanly by itself.
    pub fn kraft_ignores_unclean(&self) -> bool {
        self.is_before(WITH_UNCLEAN_KRAFT) && !self.is_before(Version(2, 8, 0))
    }

    /// Returns the steps that turn the ELR on, in their order. The list is empty if only flags keep
    /// it off.
    pub fn steps_to_elr(&self, sources: &Sources, flags: &Flags<'_>) -> Vec<Step> {
        let is_old = |release: &&Stated| {
            release.exposed().and_then(version).is_some_and(|own| own < WITH_ELR_BY_DEFAULT)
        };
        let old = sources.releases.iter().filter(is_old).filter(|_| flags.protocol.is_none());
        let mut targets: Vec<_> = old.map(|release| Target::new("", &release.place)).collect();
        if targets.is_empty() && !has_elr(&self.protocol) {
            targets.push(Target::default());
        }

        let mut steps = Vec::new();
        if let Some(place) = &sources.zookeeper {
            let reason =
                "Kafka 4 cannot read the topics in ZooKeeper, and only a migration keeps them";
            steps.push(Step::new(MIGRATE, reason, Target::new("", place)));
        }
        let reason = match self.mode {
            Mode::Unknown if !sources.has_operator => {
                format!("{WITHOUT_ELR}. With ZooKeeper, first migrate under 3.9")
            }
            _ if sources.has_operator => format!("{WITHOUT_ELR}. Upgrade the operator first"),
            _ => WITHOUT_ELR.to_owned(),
        };
        steps.extend(targets.into_iter().map(|target| Step::new(UPGRADE, &reason, target)));
        steps.extend(sources.steps_to_elr.iter().cloned());
        if steps.iter().all(|step| step.action == ENABLE_ELR) {
            return steps;
        }

        // Strimzi raises the metadata version by itself, but no other feature.
        steps.retain(|step| step.action != ENABLE_ELR);
        let (action, reason) = if sources.has_operator {
            (ENABLE_ELR, "the operator leaves the ELR off in a cluster that has run")
        } else {
            (FINALIZE, "only that turns the ELR on in a cluster that has run. It cannot be undone")
        };
        steps.push(Step::new(action, reason, Target::default()));
        steps
    }

    pub fn features(&self, sources: &Sources, flags: &Flags<'_>) -> Features {
        Features {
            has_elr: stated_elr(sources, flags).unwrap_or(self.has_elr_by_default()),
            brokers_impose_default: !has_elr(&self.protocol) || self.is_before(Version(4, 3, 0)),
        }
    }
}

/// Returns the protocol as `--protocol` and the Explorer's links spell it.
pub fn spelling(protocol: &Protocol) -> String {
    [vec![protocol.name.clone()], protocol.added()].concat().join("+")
}

/// Parses `--protocol`, which may add only the faults that a setting can add.
fn with_added_faults(typed: &str) -> Result<(Protocol, Vec<Fault>), String> {
    let Protocol { name, mut faults, own, .. } = names::protocol(typed)?;
    let refusal = "--protocol accepts no such faults or rules here; try them with `check run`";

    // The reductions that these searches need are known to be sound only without epoch starts.
    let plain = Protocol::by_name(&name).ok_or(refusal)?.with_safeguards(Safeguards::Off);
    // What remains was added by the user. `own` has the custom rules.
    faults.retain(|fault| !plain.faults.contains(fault));

    let is_of_setting = |fault: &Fault| !plain.is_correct() && versions::can_add(*fault);
    if !own.is_empty() || !faults.iter().all(is_of_setting) {
        return Err(refusal.to_owned());
    }
    Ok((plain, faults))
}

/// Reads the first two numbers of a name such as `kafka-3.9`, as the last version of that release.
fn version(name: &str) -> Option<Version> {
    let words = name.split('+').next()?.split(|c: char| !c.is_ascii_digit());
    let mut numbers = words.filter_map(|word| word.parse().ok());
    Some(Version(numbers.next()?, numbers.next()?, u32::MAX))
}

/// Whether the ELR is on, if a flag or a file says so.
fn stated_elr(sources: &Sources, flags: &Flags<'_>) -> Option<bool> {
    let flag = flags.values.get(&Key::Elr).map(|typed| Stated::new(typed, flags.place));
    let stated = flag.as_ref().or(sources.elr())?;
    Some(safety(Key::Elr, stated) == Some(1))
}

/// Names something in the files that Kafka 4 does not have, with its place.
fn sign_of_kafka_3(sources: &Sources, flags: &Flags<'_>) -> Option<String> {
    if let Some(place) = &sources.zookeeper {
        return Some(format!("ZooKeeper ({place})"));
    }
    let pin = sources.versions.sign_of_kafka_3()?;
    if stated_elr(sources, flags) == Some(true) {
        return None;
    }
    Some(format!("{} ({})", pin.name, pin.stated.place))
}
