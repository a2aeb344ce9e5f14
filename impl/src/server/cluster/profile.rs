//! Announces a broker's profile (its topic defaults, inter-broker listener and identity) to the
//! cluster, and warns when the brokers' defaults differ.
//!
//! The brokers must agree on a topic default before it takes effect.

use std::sync::Arc;

use serde_json::json;

use super::session::insist;
use crate::server::error::ServerError;
use crate::server::metadata::{CommandV2, Metadata, Profile};
use crate::server::settings::{Settings, TopicSetting};
use crate::server::shared::Shared;

/// Collects the settings that this broker announces to the cluster. Call this before the startup
/// waits for the quorum. The certificate file may be renewed during that wait, and would then
/// differ from the certificate in use.
pub fn from_settings(settings: &Settings) -> Profile {
    // The first listener is the inter-broker listener.
    let listener = &settings.listeners[0];
    let (credentials, _) = settings.security_of(listener);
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
    if let Some(command) = announcement(shared, profile) {
        insist(shared, &command).await?.ok();
    }
    Ok(())
}

/// Announces this broker's settings again whenever the metadata lacks them. That happens after an
/// upgrade to metadata version 2, or when an earlier incarnation's announcement is committed late.
pub async fn keep_announced(shared: Arc<Shared>, profile: Profile) -> Result<(), ServerError> {
    let mut warned = Vec::new();
    let mut checked_index = 0;
    while shared.runs_after(shared.settings.heartbeat_interval).await {
        if let Some(command) = announcement(&shared, &profile) {
            shared.propose(&command).await.ok();
        }

        let metadata = shared.metadata();
        // After each change of the metadata, log the disagreements that are new.
        if checked_index < metadata.index {
            let warnings = disagreements(&metadata);
            for warning in &warnings {
                if !warned.contains(warning) {
                    shared.warn("defaults-differ", json!({}), warning);
                }
            }
            warned = warnings;
        }
        checked_index = metadata.index;
    }
    Ok(())
}

/// Returns the command that announces `profile`. Returns `None` if the metadata has that profile
/// already, or is of a version without profiles.
fn announcement(shared: &Shared, profile: &Profile) -> Option<CommandV2> {
    let metadata = shared.metadata();
    let broker = shared.settings.node_id;
    if metadata.version() < 2 || metadata.profile(broker) == Some(profile) {
        return None;
    }
    Some(CommandV2::Announce { broker, profile: profile.clone() })
}

/// Returns a warning for each topic setting for which the brokers have different defaults.
fn disagreements(metadata: &Metadata) -> Vec<String> {
    let mut warnings = Vec::new();
    for (setting, broker_setting) in TopicSetting::all() {
        // Skip the settings that only a topic can have, and those that klog ignores.
        let Some(broker_setting) = broker_setting else { continue };
        if !setting.has_effect {
            continue;
        }
        // This groups the brokers by the default that each has announced.
        let brokers_by_value = metadata.opinions(setting);
        if brokers_by_value.len() <= 1 {
            continue;
        }

        let examples: Vec<_> = brokers_by_value
            .iter()
            .map(|(value, brokers)| format!("{value} on broker {}", brokers[0]))
            .collect();
        let examples = examples.join(" and ");
        // `agreed` has the defaults from the brokers' files that are in effect. Without an entry
        // there, the built-in default applies.
        let [_, agreed] = metadata.defaults();
        let value = metadata.value_in(agreed, setting);
        warnings.push(format!(
            "{broker_setting} is {examples}; {value} is in effect until all brokers agree"
        ));
    }
    warnings
}
