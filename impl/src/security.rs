//! Connection security with Kafka's setting names: TLS through rustls, SASL/SCRAM through rsasl.
//!
//! This file has the settings. `jaas.rs` reads a login in Kafka's form, `stream.rs` is a socket
//! with or without TLS, and [`scram`] has the users and both sides of a login.

mod jaas;
pub mod scram;
pub(crate) mod secrets;
mod stream;

pub(crate) use stream::Stream;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog_settings::Secret;
use klog_settings::properties::{Malformed, Property};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use sha2::{Digest as _, Sha256};

use crate::properties;
use scram::{Login, Mechanism};
use secrets::{check_alone, unknown_name};

/// Kafka's `security.protocol`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Protocol {
    pub has_tls: bool,
    pub has_sasl: bool,
}

impl Protocol {
    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let (has_tls, has_sasl) = match &*name.to_uppercase() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => return Err("write PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".to_owned()),
        };
        Ok(Self { has_tls, has_sasl })
    }
}

/// Kafka's `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClientAuth {
    #[default]
    None,
    Requested,
    Required,
}

/// The keystore, truststore and SASL login of a broker or a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Credentials {
    keystore: Option<PathBuf>,
    truststore: Option<PathBuf>,
    pub mechanism: Mechanism,
    pub username: Option<String>,
    password: Option<Secret>,
}

/// A client's security settings. The default is PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    pub(crate) tls: Option<Arc<ClientConfig>>,
    pub(crate) login: Option<Login>,
    /// A note that lists what the client's file sets without effect.
    pub(crate) ignored: Option<String>,
}

impl Credentials {
    /// Applies a setting. Returns `None` if `name` is not a credential setting.
    pub fn set(&mut self, name: &str, value: &str) -> Option<Result<(), String>> {
        match name {
            "ssl.keystore.location" => self.keystore = Some(value.into()),
            "ssl.truststore.location" => self.truststore = Some(value.into()),
            "ssl.keystore.type" | "ssl.truststore.type" if value.eq_ignore_ascii_case("PEM") => {}
            "ssl.keystore.type" | "ssl.truststore.type" => {
                return Some(Err("klog reads only PEM; convert it with `openssl pkcs12`".into()));
            }
            "sasl.username" => self.username = Some(value.to_owned()),
            "sasl.password" => self.password = Some(value.into()),
            "sasl.jaas.config" => match jaas::login(value) {
                Ok((username, password)) => {
                    self.username = Some(username);
                    self.password = Some(password);
                }
                Err(why) => return Some(Err(why.to_owned())),
            },
            _ => return None,
        }
        Some(Ok(()))
    }

    /// Returns the settings for connecting to a listener that has this protocol.
    pub fn dialer(&self, protocol: Protocol) -> Result<Dialer, String> {
        let tls = if protocol.has_tls { Some(self.client()?) } else { None };
        let login = if protocol.has_sasl { Some(self.login()?) } else { None };
        Ok(Dialer { tls, login, ignored: None })
    }

    fn login(&self) -> Result<Login, String> {
        match (&self.username, &self.password) {
            (Some(user), Some(password)) => Login::new(self.mechanism, user, password.expose()),
            _ => Err("SASL needs a login; add sasl.username and sasl.password".to_owned()),
        }
    }

    /// Returns a client's TLS settings. It presents a certificate only if it has a keystore.
    pub fn client(&self) -> Result<Arc<ClientConfig>, String> {
        let builder =
            ClientConfig::builder_with_provider(ring()).with_safe_default_protocol_versions();
        let builder = builder.expect(VERSIONS).with_root_certificates(self.roots()?);
        if self.keystore.is_none() {
            return Ok(Arc::new(builder.with_no_client_auth()));
        }
        self.with_key(|chain, key| builder.with_client_auth_cert(chain, key))
    }

    /// Returns a listener's TLS settings. Client certificates are verified with the truststore.
    pub fn server(&self, auth: ClientAuth) -> Result<Arc<ServerConfig>, String> {
        let verifier_of = |roots| WebPkiClientVerifier::builder_with_provider(roots, ring());
        let verifier = match auth {
            ClientAuth::None => Ok(WebPkiClientVerifier::no_client_auth()),
            ClientAuth::Requested => verifier_of(self.roots()?).allow_unauthenticated().build(),
            ClientAuth::Required => verifier_of(self.roots()?).build(),
        };
        let verifier = verifier.map_err(|error| format!("ssl.truststore.location: {error}"))?;

        let builder =
            ServerConfig::builder_with_provider(ring()).with_safe_default_protocol_versions();
        let builder = builder.expect(VERSIONS).with_client_cert_verifier(verifier);
        self.with_key(|chain, key| builder.with_single_cert(chain, key))
    }

    /// Checks that a peer with the same truststore would accept our certificate for `host`.
    pub fn check_own(&self, host: &str) -> Result<(), String> {
        let PemFile { place, certificates: chain, .. } = self.read_keystore()?;
        // A host that is no valid name in TLS cannot be checked here.
        let Ok(name) = ServerName::try_from(host) else { return Ok(()) };

        let outcome = self.host_verifier()?.verify_server_cert(
            &chain[0],
            &chain[1..],
            &name,
            &[],
            UnixTime::now(),
        );
        outcome.map(drop).map_err(|error| {
            format!("{place}: {error}; have the truststore's CA sign a certificate for {host}")
        })
    }

    pub fn host_verifier(&self) -> Result<Arc<WebPkiServerVerifier>, String> {
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots()?, ring()).build();
        verifier.map_err(|error| format!("ssl.truststore.location: {error}"))
    }

    /// Whether the two truststores have a CA in common.
    pub fn shares_a_ca_with(&self, other: &Self) -> Result<bool, String> {
        let theirs = other.roots()?;
        Ok(self.roots()?.roots.iter().any(|root| theirs.roots.contains(root)))
    }

    /// Returns the SHA-256 fingerprint of the keystore's first certificate.
    pub fn fingerprint(&self) -> Option<String> {
        let keystore = self.read_keystore().ok()?;
        Some(fingerprint(&keystore.certificates[0]))
    }

    fn read_keystore(&self) -> Result<PemFile, String> {
        PemFile::read("ssl.keystore.location", self.keystore.as_deref())
    }

    /// Builds TLS settings from the keystore's certificate chain and private key.
    fn with_key<T>(
        &self,
        build: impl FnOnce(Chain, PrivateKeyDer<'static>) -> Result<T, rustls::Error>,
    ) -> Result<Arc<T>, String> {
        let PemFile { place, text, certificates } = self.read_keystore()?;
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|_| format!("{place} has no private key; add it, without a password"))?;
        match build(certificates, key) {
            Ok(config) => Ok(Arc::new(config)),
            Err(error) => Err(format!("{place}: {error}; put the key's own certificate first")),
        }
    }

    /// Returns the certificate authorities in the truststore.
    fn roots(&self) -> Result<Arc<RootCertStore>, String> {
        let PemFile { place, certificates, .. } =
            PemFile::read("ssl.truststore.location", self.truststore.as_deref())?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        if roots.is_empty() {
            return Err(format!("{place} has no valid certificate; add your CA's certificate"));
        }
        Ok(Arc::new(roots))
    }
}

pub(crate) fn fingerprint(certificate: &[u8]) -> String {
    format!("{:x}", Sha256::digest(certificate))
}

/// Why selecting the default TLS versions cannot fail.
const VERSIONS: &str = "ring has TLS 1.2 and 1.3";

#[expect(deprecated, reason = "it has no post-quantum key exchange; aws-lc takes minutes to build")]
fn ring() -> Arc<rustls::crypto::CryptoProvider> {
    rustls::crypto::ring::default_provider().into()
}

type Chain = Vec<CertificateDer<'static>>;

/// A keystore or a truststore.
struct PemFile {
    /// `setting=path`, for error messages.
    place: String,
    text: String,
    /// There is at least one.
    certificates: Chain,
}

impl PemFile {
    /// Reads the file at `path`, which is the value of the setting `name`.
    fn read(name: &str, path: Option<&Path>) -> Result<Self, String> {
        let path = path.ok_or_else(|| format!("TLS needs {name}; name a PEM file"))?;
        let place = format!("{name}={}", path.display());
        let text =
            properties::text(path).map_err(|why| format!("{name}: {why}; name a PEM file"))?;

        let parsed: Result<Chain, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        match parsed {
            Ok(certificates) if !certificates.is_empty() => Ok(Self { place, text, certificates }),
            _ => Err(format!("{place} has no PEM certificate; add one")),
        }
    }
}

impl Dialer {
    /// Reads a Kafka client's properties file. Only the settings about security have an effect.
    pub fn read(file: &Path) -> Result<Self, String> {
        let shown = file.display();
        let mut credentials = Credentials::default();
        let mut protocol = Protocol::default();
        let mut ignored = Vec::new();

        for property in klog_settings::properties::parse(&properties::read(file)?) {
            let Property { line, name, value, swallowed } = property
                .map_err(|Malformed { line }| format!("{shown}:{line}: {}", Malformed::MESSAGE))?;
            let quoted = unknown_name(&name, &value);
            let at_line = |why: String| match &quoted {
                Some(name) => format!("{shown}:{line}: {name}: {why}"),
                None => format!("{shown}:{line}: {why}"),
            };
            check_alone(&name, &value, swallowed).map_err(at_line)?;

            let text = value.expose().trim();
            match &*name {
                "security.protocol" => protocol = Protocol::parse(text).map_err(at_line)?,
                "sasl.mechanism" => {
                    credentials.mechanism = Mechanism::parse(text).map_err(at_line)?;
                }
                _ => match credentials.set(&name, text) {
                    Some(outcome) => outcome.map_err(at_line)?,
                    None => ignored.push(quoted.unwrap_or_else(|| format!("line {line}"))),
                },
            }
        }

        let mut dialer = credentials.dialer(protocol).map_err(|why| format!("{shown}: {why}"))?;
        if !ignored.is_empty() {
            let names = ignored.join(", ");
            dialer.ignored =
                Some(format!("{shown}: these settings have no effect in klog: {names}"));
        }
        Ok(dialer)
    }
}
