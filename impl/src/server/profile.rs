//! Announces a broker's profile (its topic defaults, inter-broker listener and identity) to the
//! cluster, and warns when the brokers' defaults differ.

use std::sync::Arc;

use serde_json::json;

use super::error::ServerError;
use super::metadata::{CommandV2, Metadata, Profile};
use super::session::insist;
use super::settings::{Settings, TopicSetting};
use super::shared::Shared;

/// Collects the settings that this broker announces to the cluster. Call this before the startup
/// waits for the quorum. The certificate file may be renewed during that wait, and would then
/// differ from the certificate in use.
pub fn of(settings: &Settings) -> Profile {
    let listener = &settings.listeners[0];
    let credentials = settings.security_of(listener).0;
    Profile {
        rack: settings.rack.clone(),
        defaults: settings.defaults(),
        listener: listener.name.clone(),
        user: credentials.username.clone(),
        certificate: credentials.fingerprint(),
    }
}

/// Writes this broker's rack, topic defaults and identity to the metadata. This precedes
/// registration, so that no log is opened with the defaults of an earlier run.
pub async fn announce(shared: &Shared, profile: &Profile) -> Result<(), ServerError> {
    if let Some(command) = news(shared, profile) {
        insist(shared, &command).await?.ok();
    }
    Ok(())
}

/// Announces this broker's settings again whenever the metadata lacks them. That happens after an
/// upgrade to metadata version 2, or when an earlier incarnation's announcement is committed late.
pub async fn keep(shared: Arc<Shared>, profile: Profile) -> Result<(), ServerError> {
    let (mut said, mut seen) = (Vec::new(), 0);
    while shared.runs_after(shared.settings.heartbeat_interval).await {
        if let Some(command) = news(&shared, &profile) {
            shared.propose(&command).await.ok();
        }
        let metadata = shared.metadata();
        if std::mem::replace(&mut seen, metadata.index) < metadata.index {
            let lines: Vec<_> = disagreements(&metadata).collect();
            for line in lines.iter().filter(|it| !said.contains(*it)) {
                shared.warn("defaults-differ", json!({}), line);
            }
            said = lines;
        }
    }
    Ok(())
}

fn news(shared: &Shared, profile: &Profile) -> Option<CommandV2> {
    let (metadata, broker) = (shared.metadata(), shared.settings.node_id);
    (metadata.version() >= 2 && metadata.profile(broker) != Some(profile))
        .then(|| CommandV2::Announce { broker, profile: profile.clone() })
}

fn disagreements(metadata: &Metadata) -> impl Iterator<Item = String> {
    TopicSetting::all().filter(|it| it.0.has_effect).filter_map(|(setting, name)| {
        let opinions = Some(metadata.opinions(setting)).filter(|it| it.len() > 1)?;
        let each =
            opinions.iter().map(|(value, brokers)| format!("{value} on broker {}", brokers[0]));
        let (name, each) = (name?, each.collect::<Vec<_>>().join(" and "));
        let value =
            metadata.defaults()[1].get(setting.name).map_or(setting.default, String::as_str);
        Some(format!("{name} is {each}; {value} is in effect until all brokers agree"))
    })
}
