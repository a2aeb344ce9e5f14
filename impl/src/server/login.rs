//! The SASL exchange that starts each connection on a SASL listener.

use std::io::{self, ErrorKind};
use std::time::Duration;

use serde_json::json;

use super::admin;
use super::frames::{Reader, frame_bytes, invalid};
use super::requester::Requester;
use super::shared::Shared;
use crate::security::scram::{Challenge, Mechanism, Users};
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
    let mut login = Login { shared, challenge: None, is_bare: false };
    for _ in 0..MAX_FRAMES {
        let mut frame = Vec::new();
        reader.read_until(&mut frame, 4, deadline).await?;
        wire::next_frame(&frame, MAX_BYTES).map_err(|_| invalid(NOT_YET))?;
        let end = frame_bytes(&frame);
        reader.read_until(&mut frame, end, deadline).await?;
        let (response, outcome) = login.take(&frame);
        let written = shared.host.until(deadline, reader.socket.write_all(&response)).await;
        written.ok_or(ErrorKind::TimedOut)??;
        if let Some(user) =
            outcome.inspect_err(|_| _ = shared.metrics.failed_logins.inc()).map_err(invalid)?
        {
            return Ok(user);
        }
    }
    Err(invalid(NOT_YET))
}

const NOT_YET: &str = "the client has not logged in, and this listener requires SASL";
const WRONG: &str = "the name or the password is wrong, or librdkafka is older than 2.6.1";

struct Login<'a> {
    shared: &'a Shared,
    challenge: Option<Challenge>,
    /// Whether tokens arrive as raw frames, as they do after SaslHandshake version 0.
    is_bare: bool,
}

/// The authenticated user, `None` while the login continues, or the reason why it failed.
type Outcome = Result<Option<String>, &'static str>;

impl Login<'_> {
    fn take(&mut self, frame: &[u8]) -> (Vec<u8>, Outcome) {
        if self.is_bare {
            let (token, outcome) = self.step(&frame[4..]);
            let length = (token.len() as u32).to_be_bytes();
            return (
                outcome.as_ref().map(|_| [&length, &token[..]].concat()).unwrap_or_default(),
                outcome,
            );
        }
        let (header, request) = match RequestBody::decode(frame) {
            Ok(decoded) => decoded,
            Err(error) => {
                return admin::unsupported(frame, error)
                    .map_or((Vec::new(), Err(NOT_YET)), |response| (response, Ok(None)));
            }
        };
        let wire::Header { version, correlation_id: id, .. } = header;
        let from = Requester { shared: self.shared, version, id, listener: "" };
        match request {
            RequestBody::ApiVersions(_) => {
                (from.response(&admin::api_versions(ErrorCode::None)), Ok(None))
            }
            RequestBody::SaslHandshake(it) if self.challenge.is_none() => {
                self.begin(from, it.mechanism)
            }
            RequestBody::SaslAuthenticate(it) if self.challenge.is_some() => {
                let (token, outcome) = self.step(it.token);
                let error = outcome
                    .as_ref()
                    .map_or(ErrorCode::SaslAuthenticationFailed, |_| ErrorCode::None);
                let (error_message, token) = (outcome.clone().err(), &token[..]);
                let response = wire::SaslAuthenticateResponse {
                    error,
                    error_message,
                    token,
                    session_lifetime_ms: 0,
                };
                (from.response(&response), outcome)
            }
            _ => (Vec::new(), Err(NOT_YET)),
        }
    }

    fn begin(&mut self, from: Requester<'_>, asked: &str) -> (Vec<u8>, Outcome) {
        let settings = &self.shared.settings;
        let mechanisms = settings.mechanisms.iter().copied().map(Mechanism::name).collect();
        let Some(&mechanism) = settings.mechanisms.iter().find(|it| it.name() == asked) else {
            let error = ErrorCode::UnsupportedSaslMechanism;
            let response = from.response(&wire::SaslHandshakeResponse { error, mechanisms });
            return (response, Err("the mechanism is not in sasl.enabled.mechanisms"));
        };
        match users(self.shared) {
            Ok(users) => {
                if let Some(why) = &users.complaint {
                    self.shared.warn_seldom("users-unreadable", json!({}), why);
                }
                self.challenge = Some(Challenge::new(mechanism, users));
            }
            Err(why) => {
                self.shared.warn_seldom("users-unreadable", json!({}), &why);
                return (Vec::new(), Err("the users file cannot be read"));
            }
        }
        self.is_bare = from.version == 0;
        (
            from.response(&wire::SaslHandshakeResponse { error: ErrorCode::None, mechanisms }),
            Ok(None),
        )
    }

    fn step(&mut self, token: &[u8]) -> (Vec<u8>, Outcome) {
        let next = self.challenge.as_mut().and_then(|it| it.step(token));
        next.map_or((Vec::new(), Err(WRONG)), |(token, user)| (token, Ok(user)))
    }
}

fn users(shared: &Shared) -> Result<Users, String> {
    Users::read(shared.settings.users_file.as_ref().expect("a listener has SASL"))
}
