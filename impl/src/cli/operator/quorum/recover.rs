//! The command `klog quorum recover`. It uses the quorum's ports, because no broker may be serving.
//!
//! After most voters have lost their disks, the quorum can elect no leader. The command asks a
//! voter what metadata each member still holds, and which member is the `source`, with the newest.
//! With `--accept-loss`, the quorum then continues from that copy.

use std::fmt::Write as _;
use std::path::PathBuf;

use klog_host::os::block_on;
use serde_json::json;

use crate::cli::operator::{Access, OperatorError, cell, shown, table};
use crate::server::command::sources;
use crate::server::settings::Settings;
use crate::server::{MetadataCopy, QuorumRecovery, RecoveryError, recover_quorum};

const RETENTION: &str =
    "Retention and compaction wait for an hour. Check the topics' settings before they resume.\n";

#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The settings of any broker, for the voters' addresses and the certificates. As in `klog
    /// serve`, environment variables such as KAFKA_NODE_ID take precedence
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Recover, and give up the changes that only the lost disks held
    #[arg(long)]
    accept_loss: bool,
}

impl Arguments {
    /// Runs the command. Returns whether most voters have their folders afterwards, and the output.
    pub(super) fn run(&self, access: &Access) -> Result<(bool, String), OperatorError> {
        let settings = self.settings().map_err(OperatorError::Refused)?;
        let host = klog_quorum::os_host()
            .map_err(|error| OperatorError::Refused(format!("cannot start a thread: {error}")))?;

        // This asks the first voter that responds. Nothing changes without `--accept-loss`.
        let outcome = block_on(recover_quorum(&settings, host, self.accept_loss));
        let recovery = outcome.map_err(|error| match error {
            RecoveryError::Refused(why) => OperatorError::Refused(shown(&why)),
            RecoveryError::Unavailable(why) => OperatorError::Unavailable(shown(&why)),
        })?;

        // There is no source if no majority was lost in the first place.
        let has_majority = recovery.is_done || recovery.source.is_none();
        Ok((has_majority, access.printed(text(&recovery), &json!(recovery))))
    }

    fn settings(&self) -> Result<Settings, String> {
        let reads_environment = true;
        let sources = sources(self.config.as_deref(), reads_environment)?;
        sources.settings().map_err(|error| match self.config {
            Some(_) => error.to_string(),
            None => "the environment has no broker's settings; add --config FILE".into(),
        })
    }
}

/// Formats the members' copies of the metadata, and what was done or can be done. A member that
/// does not respond has no `folder`.
fn text(recovery: &QuorumRecovery) -> String {
    let row = |copy: &MetadataCopy| {
        [
            copy.id.to_string(),
            if copy.is_voter { "voter" } else { "observer" }.to_owned(),
            copy.folder.unwrap_or("no response").to_owned(),
            cell(copy.epoch.as_slice()),
            cell(copy.log_end.as_slice()),
        ]
    };
    let head = ["broker", "role", "folder", "epoch", "log end"];
    let mut text = table(head, recovery.members.iter().map(row));

    let Some(source) = recovery.source else {
        return text + "No majority of the voters is lost, so there is nothing to recover.\n";
    };
    if recovery.is_done {
        return format!(
            "{text}The cluster continues from the metadata of broker {source}. Once the brokers \
             serve, `klog elect` shows the partitions that still wait.\n{RETENTION}"
        );
    }

    // A recovery is needed, but has not been asked for. Say what it would cost.
    for silent in recovery.members.iter().filter(|copy| copy.folder.is_none()) {
        let _ =
            writeln!(text, "Broker {} may have newer metadata; start it if you can.", silent.id);
    }
    let why = if recovery.members.iter().any(|copy| copy.is_voter && copy.folder.is_none()) {
        "The running voters cannot tell whether one of their disks went back"
    } else {
        "Most voters have lost metadata"
    };

    format!(
        "{text}{why}. With --accept-loss, the cluster continues from the \
         metadata of broker {source}.\nLater changes of topics and settings are then lost, and the \
         logs decide every partition's leader.\n{RETENTION}Nothing has been changed.\n"
    )
}
