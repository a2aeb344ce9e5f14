//! Metadata version 7, in which a broker must prove to another which broker it is.
//!
//! The proof is a *token*, which is derived from the random incarnation numbers that the two have
//! registered with. Those are secret: no response, metric or log may show them.
//!
//! The version also gives older topics the default min ISR, unless a partition has two replicas.

use serde::{Deserialize, Serialize};

use super::Metadata;
use crate::process_log::Recorder;
use crate::security::fingerprint;
use crate::types::BrokerId;

/// A command of metadata version 7. A proposer may retry one whose outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CommandV7 {
    /// Upgrades the cluster to metadata version 7.
    Begin,
}

impl Metadata {
    pub(super) fn apply_v7(&mut self, CommandV7::Begin: CommandV7, recorder: Option<&Recorder>) {
        self.version = self.version.max(7);
        self.end_former_min_isr(recorder);
    }

    /// Whether every broker runs a release that sends its token.
    pub(crate) fn demands_tokens(&self) -> bool {
        self.version >= 7
    }

    /// Returns the token that `sender` shows to `receiver`, if both are registered. It is of no use
    /// at any other broker, or once either has registered again.
    pub(crate) fn token(&self, sender: BrokerId, receiver: BrokerId) -> Option<String> {
        let (senders, _) = self.advertised.get(&sender)?;
        let (receivers, _) = self.advertised.get(&receiver)?;
        Some(fingerprint(format!("{sender} {senders} {receiver} {receivers}").as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Command;
    use super::*;

    /// Returns the token of broker 1 for `receiver`, in a cluster with these incarnations.
    fn token_for(receiver: i32, incarnations: [u64; 3]) -> Option<String> {
        let mut metadata = Metadata::default();
        for (id, incarnation) in (1..).zip(incarnations) {
            let (listeners, clean_shutdown) = Default::default();
            let register =
                Command::Register { broker: BrokerId(id), incarnation, listeners, clean_shutdown };
            metadata.apply(id as u64, register, None).unwrap();
        }
        metadata.token(BrokerId(1), BrokerId(receiver))
    }

    #[test]
    fn a_token_lasts_until_its_sender_or_its_receiver_registers_again() {
        let token = token_for(2, [10, 20, 30]);
        assert_eq!(token_for(2, [10, 20, 31]), token);
        assert_ne!(token_for(2, [11, 20, 30]), token, "as in a copy of the cluster");
        assert_ne!(token_for(2, [10, 21, 30]), token);
        assert_ne!(token_for(3, [10, 20, 30]), token);
        assert_eq!(token_for(4, [10, 20, 30]), None);
    }
}
