//! Connection security with Kafka's setting names: TLS through rustls, SASL/SCRAM through rsasl.
//!
//! This file has the settings. `stream.rs` is a socket with or without TLS, and [`scram`] has the
//! users and both sides of a login.

pub mod scram;
mod stream;

pub(crate) use stream::Stream;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use sha2::{Digest as _, Sha256};

use crate::properties;
use scram::{Login, Mechanism};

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
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Credentials {
    keystore: Option<PathBuf>,
    truststore: Option<PathBuf>,
    pub mechanism: Mechanism,
    pub username: Option<String>,
    password: Option<String>,
}

/// Omits the password.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("username", &self.username).finish_non_exhaustive()
    }
}

/// A client's security settings. The default is PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    pub(crate) tls: Option<Arc<ClientConfig>>,
    pub(crate) login: Option<Login>,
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
            "sasl.password" => self.password = Some(value.to_owned()),
            "sasl.jaas.config" => {
                let option = |name: &str| {
                    let rest = value.split_once(&format!(" {name}="))?.1;
                    let quote = rest.chars().next().filter(|it| ['"', '\''].contains(it))?;
                    Some(rest[1..].split_once(quote)?.0.to_owned())
                };
                (self.username, self.password) = (option("username"), option("password"));
                if self.username.is_none() || self.password.is_none() {
                    return Some(Err("write a username and a password, each in quotes".into()));
                }
            }
            _ => return None,
        }
        Some(Ok(()))
    }

    pub fn dialer(&self, protocol: Protocol) -> Result<Dialer, String> {
        let login = || match (&self.username, &self.password) {
            (Some(user), Some(password)) => Login::new(self.mechanism, user, password),
            _ => Err("SASL needs a login; add sasl.username and sasl.password".to_owned()),
        };
        let tls = protocol.has_tls.then(|| self.client()).transpose()?;
        Ok(Dialer { tls, login: protocol.has_sasl.then(login).transpose()? })
    }

    pub fn client(&self) -> Result<Arc<ClientConfig>, String> {
        let builder =
            ClientConfig::builder_with_provider(ring()).with_safe_default_protocol_versions();
        let builder = builder.expect(VERSIONS).with_root_certificates(self.roots()?);
        if self.keystore.is_none() {
            return Ok(Arc::new(builder.with_no_client_auth()));
        }
        self.with_key(|chain, key| builder.with_client_auth_cert(chain, key))
    }

    pub fn server(&self, auth: ClientAuth) -> Result<Arc<ServerConfig>, String> {
        let verifier =
            || self.roots().map(|it| WebPkiClientVerifier::builder_with_provider(it, ring()));
        let verifier = match auth {
            ClientAuth::None => Ok(WebPkiClientVerifier::no_client_auth()),
            ClientAuth::Requested => verifier()?.allow_unauthenticated().build(),
            ClientAuth::Required => verifier()?.build(),
        };
        let verifier = verifier.map_err(|error| format!("ssl.truststore.location: {error}"))?;
        let builder =
            ServerConfig::builder_with_provider(ring()).with_safe_default_protocol_versions();
        let builder = builder.expect(VERSIONS).with_client_cert_verifier(verifier);
        self.with_key(|chain, key| builder.with_single_cert(chain, key))
    }

    /// Checks that a peer with the same truststore would accept our certificate for `host`.
    pub fn check_own(&self, host: &str) -> Result<(), String> {
        let (place, _, chain) = certificates("ssl.keystore.location", self.keystore.as_deref())?;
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
        Ok(self.roots()?.roots.iter().any(|it| theirs.roots.contains(it)))
    }

    /// Returns the SHA-256 fingerprint of the keystore's first certificate.
    pub fn fingerprint(&self) -> Option<String> {
        Some(fingerprint(&certificates("", self.keystore.as_deref()).ok()?.2[0]))
    }

    fn with_key<T>(
        &self,
        build: impl FnOnce(Chain, PrivateKeyDer<'static>) -> Result<T, rustls::Error>,
    ) -> Result<Arc<T>, String> {
        let (place, pem, chain) = certificates("ssl.keystore.location", self.keystore.as_deref())?;
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
            .map_err(|_| format!("{place} has no private key; add it, without a password"))?;
        let unfit = |error| format!("{place}: {error}; put the key's own certificate first");
        build(chain, key).map(Arc::new).map_err(unfit)
    }

    fn roots(&self) -> Result<Arc<RootCertStore>, String> {
        let (place, _, all) = certificates("ssl.truststore.location", self.truststore.as_deref())?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(all);
        let none = || format!("{place} has no valid certificate; add your CA's certificate");
        (!roots.is_empty()).then(|| Arc::new(roots)).ok_or_else(none)
    }
}

pub(crate) fn fingerprint(certificate: &[u8]) -> String {
    format!("{:x}", Sha256::digest(certificate))
}

const VERSIONS: &str = "ring has TLS 1.2 and 1.3";

#[expect(deprecated, reason = "it has no post-quantum key exchange; aws-lc takes minutes to build")]
fn ring() -> Arc<rustls::crypto::CryptoProvider> {
    rustls::crypto::ring::default_provider().into()
}

type Chain = Vec<CertificateDer<'static>>;

/// Reads a PEM file. Returns `name=path` for error messages, the text, and the certificates.
fn certificates(name: &str, path: Option<&Path>) -> Result<(String, String, Chain), String> {
    let path = path.ok_or_else(|| format!("TLS needs {name}; name a PEM file"))?;
    let place = format!("{name}={}", path.display());
    let pem = properties::text(path).map_err(|why| format!("{name}: {why}; name a PEM file"))?;
    let chain: Result<Chain, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match chain {
        Ok(chain) if !chain.is_empty() => Ok((place, pem, chain)),
        _ => Err(format!("{place} has no PEM certificate; add one")),
    }
}

impl Dialer {
    /// Reads a Kafka client's properties file, ignoring settings that are not about security.
    pub fn read(file: &Path) -> Result<Self, String> {
        let (mut credentials, mut protocol) = (Credentials::default(), Protocol::default());
        for (line, name, value) in properties::parse(&properties::read(file)?) {
            let set = match &*name {
                "security.protocol" => Protocol::parse(&value).map(|it| protocol = it),
                "sasl.mechanism" => Mechanism::parse(&value).map(|it| credentials.mechanism = it),
                _ => credentials.set(&name, &value).unwrap_or(Ok(())),
            };
            set.map_err(|why| format!("{}:{line}: {name}: {why}", file.display()))?;
        }
        credentials.dialer(protocol).map_err(|why| format!("{}: {why}", file.display()))
    }
}
