//! Text that cannot be printed.

use std::fmt;

/// A value from a user's settings, which may be a password or contain one.
///
/// It can be neither displayed nor serialized, and `Debug` omits the text:
///
/// ```compile_fail,E0277
/// println!("{}", klog_settings::Secret::from("hunter2"));
/// ```
///
/// A message quotes what a parser has made of the value, such as [`Secret::number`].
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Secret(String);

impl Secret {
    /// Returns the text, for a parser or for a login. It must not get into a message.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns the value if it is a whole number.
    pub fn number(&self) -> Option<i64> {
        self.0.trim().parse().ok()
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
}
