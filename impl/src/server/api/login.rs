//! The SASL exchange that starts each connection on a SASL listener.
//!
//! A client may first send ApiVersions. It then sends SaslHandshake to choose a mechanism, and
//! exchanges SCRAM messages, which SASL calls *tokens*.

use std::io::{self, ErrorKind};
use std::time::Duration;

use serde_json::json;

use super::admin;
use super::request_context::Requester;
use crate::security::scram::{Challenge, Mechanism, Users};
use crate::server::shared::Shared;
use crate::server::shared::frames::{Reader, frame_bytes, invalid};
use crate::types::ErrorCode;
use crate::wire::{self, RequestBody};

/// The limits on the size and the number of frames before authentication.
const MAX_BYTES: u32 = 16 << 10;
const MAX_FRAMES: usize = 8;

/// Authenticates the client and returns its user name. The users file is read for each login, so
/// changing it needs no restart.
pub async fn demand(
    shared: &Shared,
    reader: &mut Reader,
    deadline: Duration,
) -> io::Result<String> {
    let mut login = Login { shared, challenge: None, has_raw_tokens: false };
    for _ in 0..MAX_FRAMES {
        let mut frame = Vec::new();
        reader.read_until(&mut frame, 4, deadline).await?;
        // This checks the length prefix, so that no memory is taken for an oversized frame.
        wire::next_frame(&frame, MAX_BYTES).map_err(|_| invalid(NOT_LOGGED_IN))?;
        let end = frame_bytes(&frame);
        reader.read_until(&mut frame, end, deadline).await?;

        let (response, outcome) = login.handle(&frame);
        let written = shared.host.until(deadline, reader.socket.write_all(&response)).await;
        written.ok_or(ErrorKind::TimedOut)??;

        match outcome {
            Outcome::Continues => {}
            Outcome::LoggedIn(user) => return Ok(user),
            Outcome::Failed(why) => {
                shared.metrics.failed_logins.inc();
                return Err(invalid(why));
            }
        }
    }
    Err(invalid(NOT_LOGGED_IN))
}

const NOT_LOGGED_IN: &str = "the client has not logged in, and this listener requires SASL";
const WRONG_PASSWORD: &str = "the name or the password is wrong, or librdkafka is older than 2.6.1";

struct Login<'a> {
    shared: &'a Shared,
    /// The SCRAM exchange, once the handshake has chosen a mechanism.
    challenge: Option<Challenge>,
    /// Whether tokens arrive as raw frames, as they do after SaslHandshake version 0.
    has_raw_tokens: bool,
}

/// The state of a login after a frame from the client.
enum Outcome {
    Continues,
    /// The client has authenticated as this user.
    LoggedIn(String),
    /// The login has failed for this reason.
    Failed(&'static str),
}

impl Login<'_> {
    /// Handles a frame, and returns the response. That is empty if the client gets none.
    fn handle(&mut self, frame: &[u8]) -> (Vec<u8>, Outcome) {
        if self.has_raw_tokens {
            return self.on_raw_token(&frame[4..]);
        }
        let (header, request) = match RequestBody::decode(frame) {
            Ok(decoded) => decoded,
            Err(error) => {
                // An ApiVersions request that is too new gets the list of supported versions, so
                // that the client can try again.
                return match admin::unsupported(frame, error) {
                    Some(response) => (response, Outcome::Continues),
                    None => (Vec::new(), Outcome::Failed(NOT_LOGGED_IN)),
                };
            }
        };

        let wire::Header { version, correlation_id: id, .. } = header;
        let requester = Requester { shared: self.shared, version, id, listener: "" };
        match request {
            RequestBody::ApiVersions(_) => {
                (requester.response(&admin::api_versions(ErrorCode::None)), Outcome::Continues)
            }
            // There is one handshake, and it comes before the tokens. Any other order fails the
            // login.
            RequestBody::SaslHandshake(request) if self.challenge.is_none() => {
                self.on_handshake(requester, request.mechanism)
            }
            RequestBody::SaslAuthenticate(request) if self.challenge.is_some() => {
                self.on_authenticate(requester, request.token)
            }
            _ => (Vec::new(), Outcome::Failed(NOT_LOGGED_IN)),
        }
    }

    fn on_handshake(
        &mut self,
        requester: Requester<'_>,
        mechanism_name: &str,
    ) -> (Vec<u8>, Outcome) {
        let enabled = &self.shared.settings.mechanisms;
        let mechanisms = enabled.iter().copied().map(Mechanism::name).collect();
        let Some(&mechanism) = enabled.iter().find(|mechanism| mechanism.name() == mechanism_name)
        else {
            let error = ErrorCode::UnsupportedSaslMechanism;
            let response = requester.response(&wire::SaslHandshakeResponse { error, mechanisms });
            return (response, Outcome::Failed("the mechanism is not in sasl.enabled.mechanisms"));
        };

        let users = match users(self.shared) {
            Ok(users) => users,
            Err(why) => {
                self.shared.warn_seldom("users-unreadable", json!({}), &why);
                return (Vec::new(), Outcome::Failed("the users file cannot be read"));
            }
        };
        // A malformed line locks out only the user that it names, so the login goes on.
        if let Some(why) = &users.complaint {
            self.shared.warn_seldom("users-unreadable", json!({}), why);
        }

        self.challenge = Some(Challenge::new(mechanism, users));
        self.has_raw_tokens = requester.version == 0;
        let response = wire::SaslHandshakeResponse { error: ErrorCode::None, mechanisms };
        (requester.response(&response), Outcome::Continues)
    }

    fn on_authenticate(&mut self, requester: Requester<'_>, token: &[u8]) -> (Vec<u8>, Outcome) {
        let (token, outcome) = self.step(token);
        let (error, error_message) = match outcome {
            Outcome::Failed(why) => (ErrorCode::SaslAuthenticationFailed, Some(why)),
            Outcome::Continues | Outcome::LoggedIn(_) => (ErrorCode::None, None),
        };
        let response = wire::SaslAuthenticateResponse {
            error,
            error_message,
            token: &token,
            session_lifetime_ms: 0,
        };
        (requester.response(&response), outcome)
    }

    fn on_raw_token(&mut self, token: &[u8]) -> (Vec<u8>, Outcome) {
        let (token, outcome) = self.step(token);
        // A raw frame has no field for an error, so a failure only closes the connection.
        if matches!(outcome, Outcome::Failed(_)) {
            return (Vec::new(), outcome);
        }
        let length = (token.len() as u32).to_be_bytes();
        ([&length, &token[..]].concat(), outcome)
    }

    /// Passes the client's token to the SCRAM exchange, and returns the server's token.
    fn step(&mut self, token: &[u8]) -> (Vec<u8>, Outcome) {
        match self.challenge.as_mut().and_then(|challenge| challenge.step(token)) {
            // The exchange names the user only after its last step, and returns `None` if it has
            // failed.
            Some((token, Some(user))) => (token, Outcome::LoggedIn(user)),
            Some((token, None)) => (token, Outcome::Continues),
            None => (Vec::new(), Outcome::Failed(WRONG_PASSWORD)),
        }
    }
}

fn users(shared: &Shared) -> Result<Users, String> {
    Users::read(shared.settings.users_file.as_ref().expect("a listener has SASL"))
}
