//! Text that cannot be printed.

use std::fmt;

use crate::quoting;

/// A value from a user's settings, which may be a password or contain one.
///
/// It can be neither displayed nor serialized, and `Debug` omits the text:
///
/// ```compile_fail,E0277
/// println!("{}", klog_settings::Secret::from("hunter2"));
/// ```
///
/// A message quotes what a parser has made of the value, such as [`Secret::harmless`].
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Secret(String);

impl Secret {
    /// Returns the text, for a parser or for a login. It must not get into a message.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns the value if it is a whole number, a boolean or empty. A message about a known
    /// setting that is no password may quote that.
    pub fn harmless(&self) -> Option<&str> {
        let text = self.0.trim();
        let is_boolean = text.to_ascii_lowercase().parse::<bool>().is_ok();
        (text.is_empty() || is_boolean || text.parse::<i64>().is_ok()).then_some(text)
    }

    /// Whether the value has another setting within it, as in `east sasl.password=hunter2`.
    pub fn has_setting(&self) -> bool {
        let is_setting = |word: &str| {
            let (name, _) = word.trim_start_matches('#').split_once('=').unwrap_or_default();
            let is_lower_case = name.starts_with(|first: char| first.is_ascii_lowercase());
            is_lower_case && name.contains('.') && name.chars().all(quoting::is_of_name)
        };
        self.0.split_whitespace().skip(1).any(is_setting) || self.has_password()
    }

    /// The name of a password is known, so it needs no blank before it, and no `=` after it.
    fn has_password(&self) -> bool {
        let Some(end) = quoting::end_of_secret_name(&self.0) else { return false };
        let (name, rest) = self.0.split_at(end);
        let is_of_kafka = name.ends_with(".password") || name.ends_with(".jaas.config");
        rest.trim_start().starts_with('=') || (is_of_kafka && rest.starts_with([':', ' ', '\t']))
    }

    /// Returns the value without the white space around it, as Kafka's parsers take it.
    #[must_use]
    pub fn trimmed(&self) -> Self {
        self.0.trim().into()
    }

    /// Whether the value has no character.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::Secret;

    #[test]
    fn debug_omits_the_text() {
        assert_eq!(format!("{:?}", Some(Secret::from("hunter2"))), "Some(Secret(..))");
    }

    #[test]
    fn a_setting_within_a_value_is_found() {
        for text in ["a # sasl.password = x", "assl.key.password:x", "SECRET=x", "a api.token=x"] {
            assert!(Secret::from(text).has_setting(), "{text}");
        }
        for text in ["/secret/a.password", "SECRET://a:1", "/a.b=c", "CN=a, OU=b, OID.2.5=c"] {
            assert!(!Secret::from(text).has_setting(), "{text}");
        }
    }
}
