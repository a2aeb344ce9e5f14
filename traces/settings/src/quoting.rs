//! Decides what a message may quote of a user's text that is no value: a name, or an argument.
//!
//! A mistake can put a value where a name belongs, as in `sasl.password:hunter2`. So only the name
//! at the start of such a text is quoted.

use std::ffi::OsString;

/// What stands for the text that is not quoted.
pub const HIDDEN: &str = "...";

/// The most characters that are quoted.
const MAX_CHARS: usize = 80;

/// The last words of the names of passwords and keys.
const SECRET_WORDS: [&str; 9] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "jaas.config",
    "jaas_config",
    "user.info",
    "user_info",
    "keystore.key",
];

fn is_of_name(character: char) -> bool {
    character.is_alphanumeric() || "._-".contains(character)
}

/// Returns the name with which a text begins, such as that of a topic or a field.
pub fn name(text: &str) -> String {
    let end = text.find(|character| !is_of_name(character) && !"/[]".contains(character));
    cut(text, end.unwrap_or(text.len()))
}

/// Like [`name`], for a setting. The name of a password ends with its last word, even if the `=`
/// after it is missing.
pub fn setting(text: &str) -> String {
    let end = text.find(|character| !is_of_name(character)).unwrap_or(text.len());
    cut(text, end_of_secret_name(&text[..end]).unwrap_or(end))
}

fn cut(text: &str, end: usize) -> String {
    let kept: String = text[..end].chars().take(MAX_CHARS).collect();
    if kept.len() < text.len() { kept + HIDDEN } else { kept }
}

/// Returns where the first name of a password in this text ends.
pub fn end_of_secret_name(text: &str) -> Option<usize> {
    let text = text.to_ascii_lowercase();
    SECRET_WORDS.iter().filter_map(|word| Some(text.find(word)? + word.len())).min()
}

/// Returns a command line without its passwords, for a parser whose errors quote arguments.
///
/// A password follows its name, and lasts until the next flag, since it may have unquoted blanks.
pub fn arguments(words: &[OsString]) -> Vec<OsString> {
    let mut is_in_password = false;
    let mut is_after_name = false;

    // The first word is the program's path.
    let mut quoted = words[..words.len().min(1)].to_vec();
    for word in words.iter().skip(1) {
        let text = word.to_string_lossy();
        let is_password = is_after_name || (is_in_password && !text.starts_with("--"));
        let end = end_of_secret_name(&text);
        is_in_password = is_password || end.is_some();
        is_after_name = end.is_some_and(|end| ["", "=", ":"].contains(&text[end..].trim()));

        quoted.push(match end {
            _ if is_password => HIDDEN.into(),
            Some(end) if !is_after_name => format!("{}={HIDDEN}", &text[..end]).into(),
            _ => without_login(&text).map_or_else(|| word.clone(), OsString::from),
        });
    }
    quoted
}

/// Hides the login in an address such as `alice:hunter2@host:9092`, if it has one.
fn without_login(address: &str) -> Option<String> {
    let (before, host) = address.rsplit_once('@')?;
    let (user, _) = before.split_once(':')?;
    Some(format!("{user}:{HIDDEN}@{host}"))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::{arguments, name, setting};

    #[test]
    fn only_a_name_is_quoted() {
        assert_eq!(name("passwords-2[eu]"), "passwords-2[eu]");
        assert_eq!(name("orders token: x"), "orders...");
        assert_eq!(setting("min.insync.replica"), "min.insync.replica");
        assert_eq!(setting("ssl.key.password"), "ssl.key.password");
        assert_eq!(setting("api.token:x"), "api.token...");
        assert_eq!(setting("KAFKA_SSL_KEY_PASSWORDx"), "KAFKA_SSL_KEY_PASSWORD...");
    }

    #[test]
    fn a_command_line_loses_its_passwords_and_nothing_else() {
        for (typed, expected) in [
            ("/secret/klog --set a.b=1 x", "/secret/klog --set a.b=1 x"),
            ("klog --set sasl.password:x y --port z", "klog --set sasl.password=... ... --port z"),
            ("klog --password --x --port z", "klog --password ... --port z"),
            ("klog alice:x@y@host:1 1@host:1", "klog alice:...@host:1 1@host:1"),
        ] {
            let words: Vec<OsString> = typed.split(' ').map(OsString::from).collect();
            assert_eq!(arguments(&words).join(" ".as_ref()), expected);
        }
    }
}
