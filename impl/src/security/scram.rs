//! SCRAM (RFC 5802, KIP-84): the users file, and both sides of a login.
//!
//! Each line of the file has a user name, `=`, and one secret per mechanism in the format of RFC
//! 5803: `SCRAM-SHA-256$iterations:salt$StoredKey:ServerKey`.

use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use klog_settings::properties::{Malformed, Property};
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::mechanisms::scram::properties::ScramStoredPassword;
use rsasl::mechanisms::scram::tools::{derive_keys, hash_password};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig, SASLServer, Session, SessionError};
use rsasl::property::{AuthId, AuthzId};
use rsasl::validate::{Validate, Validation, ValidationError};
use sha2::digest::core_api::BlockSizeUser;
use sha2::digest::{Digest, FixedOutputReset};
use sha2::{Sha256, Sha512};

use crate::properties;

/// The minimum iteration count that Kafka's clients accept.
const ITERATIONS: u32 = 4096;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mechanism {
    Sha256,
    #[default]
    Sha512,
}

impl Mechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    pub fn parse(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|known| known.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| "write SCRAM-SHA-256 or SCRAM-SHA-512".to_owned())
    }

    fn for_rsasl(self) -> &'static Mechname {
        Mechname::parse(self.name().as_bytes()).expect("it is the RFC's name")
    }
}

// ---- The users file ----

/// Returns a line of the users file for this name and password, with a new salt.
#[expect(clippy::disallowed_methods, reason = "a salt must be random")]
pub fn user_line(name: &str, password: &str) -> Result<String, String> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._@-".contains(c);
    if !(1..=255).contains(&name.len()) || !name.chars().all(is_legal) {
        return Err("write a name of 1 to 255 letters, digits, `.`, `_`, `@` or `-`".to_owned());
    }
    // Kafka's clients disagree on how to normalise characters outside printable ASCII.
    if password.is_empty() || !password.chars().all(|c| c == ' ' || c.is_ascii_graphic()) {
        return Err("write a password of printable ASCII to standard input".to_owned());
    }

    let mut salt = [0; 24];
    getrandom::fill(&mut salt).map_err(|error| format!("cannot get random bytes: {error}"))?;

    let secrets = Mechanism::ALL.map(|mechanism| {
        let keys = match mechanism {
            Mechanism::Sha256 => keys::<Sha256>(password, &salt),
            Mechanism::Sha512 => keys::<Sha512>(password, &salt),
        };
        format!("{}${ITERATIONS}:{}${keys}", mechanism.name(), BASE64.encode(salt))
    });
    Ok(format!("{name}={}", secrets.join(",")))
}

/// Derives `StoredKey:ServerKey` from a password, with each key in Base64.
fn keys<D>(password: &str, salt: &[u8]) -> String
where
    D: Digest + BlockSizeUser + FixedOutputReset + Clone + Sync,
{
    let mut salted = sha2::digest::Output::<D>::default();
    hash_password::<D>(password.as_bytes(), ITERATIONS, salt, &mut salted);
    let (client_key, server_key) = derive_keys::<D>(&salted);
    let stored_key = D::digest(client_key);
    format!("{}:{}", BASE64.encode(stored_key), BASE64.encode(server_key))
}

/// One user's stored credential for one mechanism.
#[derive(Clone)]
struct Secret {
    user: String,
    mechanism: Mechanism,
    iterations: u32,
    salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

/// The contents of a users file.
#[derive(Clone)]
pub(crate) struct Users {
    secrets: Vec<Secret>,
    /// The error for the first malformed line. Such a line locks out only the user that it names.
    pub complaint: Option<String>,
}

impl Users {
    pub fn read(file: &Path) -> Result<Self, String> {
        const REMEDY: &str = "`klog scram-user NAME` prints a valid line";
        let text = properties::text(file).map_err(|why| format!("{why}; {REMEDY}"))?;

        let mut users = Self { secrets: Vec::new(), complaint: None };
        for property in klog_settings::properties::parse(&text) {
            let (line, user, secrets) = match property {
                Ok(Property { line, name, value, .. }) => (line, name, value),
                Err(Malformed { line }) => (line, String::new(), "".into()),
            };
            // A user's last line wins, so appending a line changes the password.
            users.secrets.retain(|secret| secret.user != user);

            let secrets = secrets.expose().split(',');
            let parsed: Option<Vec<_>> =
                secrets.map(|secret| Secret::parse(&user, secret.trim())).collect();
            if let Some(secrets) = parsed {
                users.secrets.extend(secrets);
            } else if users.complaint.is_none() {
                let complaint = format!("{}:{line}: invalid user entry; {REMEDY}", file.display());
                users.complaint = Some(complaint);
            }
        }
        Ok(users)
    }
}

impl Secret {
    fn parse(user: &str, text: &str) -> Option<Self> {
        let parts: Vec<_> = text.split(['$', ':']).collect();
        let [mechanism, iterations, salt, stored_key, server_key] = parts[..] else { return None };
        Some(Self {
            user: user.to_owned(),
            mechanism: Mechanism::parse(mechanism).ok()?,
            iterations: iterations.parse().ok()?,
            salt: BASE64.decode(salt).ok()?,
            stored_key: BASE64.decode(stored_key).ok()?,
            server_key: BASE64.decode(server_key).ok()?,
        })
    }
}

// ---- The broker's side ----

/// The rsasl hook that returns the user name once the client has proved that it knows the password.
struct Proved;

impl Validation for Proved {
    /// The authenticated user.
    type Value = Option<String>;
}

impl SessionCallback for Users {
    /// Gives rsasl the stored secret of the user who is logging in, if there is one.
    fn callback(
        &self,
        session: &SessionData,
        context: &Context<'_>,
        request: &mut Request<'_>,
    ) -> Result<(), SessionError> {
        let user = context.get_ref::<AuthId>();
        let mechanism = session.mechanism().mechanism.as_str();
        let secret = self.secrets.iter().find(|secret| {
            Some(secret.user.as_str()) == user && secret.mechanism.name() == mechanism
        });

        if let Some(Secret { iterations, salt, stored_key, server_key, .. }) = secret {
            let password = ScramStoredPassword::new(*iterations, salt, stored_key, server_key);
            request.satisfy::<ScramStoredPassword<'_>>(&password)?;
        }
        Ok(())
    }

    /// Accepts a user who has proved the password, unless it asks to act as another user.
    fn validate(
        &self,
        _: &SessionData,
        context: &Context<'_>,
        validate: &mut Validate<'_>,
    ) -> Result<(), ValidationError> {
        let user = context.get_ref::<AuthId>();
        let acts_as = context.get_ref::<AuthzId>();
        let acts_as_itself = acts_as.is_none() || acts_as == user;
        let proved = if acts_as_itself { user.map(str::to_owned) } else { None };
        validate.with::<Proved, _>(|| Ok(proved)).map(drop)
    }
}

/// One client's attempt to log in.
pub(crate) struct Challenge(Session<Proved>);

impl Challenge {
    pub fn new(mechanism: Mechanism, users: Users) -> Self {
        let config = SASLConfig::builder().with_defaults().with_callback(users);
        let server = config
            .and_then(|config| SASLServer::new(config).start_suggested(mechanism.for_rsasl()));
        Self(server.expect("both mechanisms are built in"))
    }

    /// Processes a client token. Returns the next server token, and the user name once the login
    /// has succeeded. Returns `None` if the login failed.
    pub fn step(&mut self, token: &[u8]) -> Option<(Vec<u8>, Option<String>)> {
        let Self(session) = self;
        let mut reply = Vec::new();
        let state = session.step(Some(token), &mut reply).ok()?;
        if !state.is_finished() {
            return Some((reply, None));
        }

        // The exchange can finish without a user, if `validate` above has rejected the login.
        let user = session.validation().flatten()?;
        Some((reply, Some(user)))
    }
}

// ---- The client's side ----

#[derive(Clone)]
pub(crate) struct Login {
    pub mechanism: Mechanism,
    config: Arc<SASLConfig>,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.mechanism.name())
    }
}

impl Login {
    pub fn new(mechanism: Mechanism, user: &str, password: &str) -> Result<Self, String> {
        let config = SASLConfig::with_credentials(None, user.to_owned(), password.to_owned());
        // The library's error may quote the password.
        let config = config.map_err(|_| "SCRAM cannot use this login; write printable ASCII")?;
        Ok(Self { mechanism, config })
    }

    /// Logs in, and authenticates the broker too. `exchange` sends a token and returns the
    /// broker's.
    pub fn run<E>(
        &self,
        mut exchange: impl FnMut(&[u8]) -> Result<Vec<u8>, E>,
        failed: impl Fn(String) -> E,
    ) -> Result<(), E> {
        let started =
            SASLClient::new(self.config.clone()).start_suggested(&[self.mechanism.for_rsasl()]);
        let mut session = started.map_err(|error| failed(error.to_string()))?;

        let mut broker_token = None;
        loop {
            let mut own_token = Vec::new();
            let state = session.step(broker_token.as_deref(), &mut own_token);
            if state.map_err(|error| failed(error.to_string()))?.is_finished() {
                return Ok(());
            }
            broker_token = Some(exchange(&own_token)?);
        }
    }
}
