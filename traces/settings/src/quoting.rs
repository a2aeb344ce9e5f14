//! Decides what a message may quote of a user's text that is no value: a name, or an argument.
//!
//! A mistake can put a value where a name belongs, as in `sasl.password:hunter2`. So only the name
//! at the start of such a text is quoted.

use std::ffi::OsString;

/// What stands for the text that is not quoted.
pub const HIDDEN: &str = "...";

/// The most characters that are quoted.
const MAX_CHARS: usize = 249;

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

/// The flags that take a setting.
const SETTING_FLAGS: [&str; 3] = ["--set", "--override", "--config"];

pub(crate) fn is_of_name(character: char) -> bool {
    character.is_alphanumeric() || "._-".contains(character)
}

/// Returns the name with which a text begins, such as that of a topic or a field. It may have a
/// variable, as in `${ENV}-orders`.
pub fn name(text: &str) -> String {
    let end = text.find(|next: char| next.is_whitespace() || "=:,;#@\"'".contains(next));
    cut(text, end.unwrap_or(text.len()))
}

/// Like [`name`], for a setting. The name of a password ends with its last word, even if the `=`
/// after it is missing.
pub fn setting(text: &str) -> String {
    cut(text, end_of_setting_name(text))
}

fn end_of_setting_name(text: &str) -> usize {
    let end = text.find(|character| !is_of_name(character)).unwrap_or(text.len());
    end_of_secret_name(&text[..end]).unwrap_or(end)
}

fn cut(text: &str, end: usize) -> String {
    let kept: String = text[..end].chars().take(MAX_CHARS).collect();
    if kept.len() < text.len() { kept + HIDDEN } else { kept }
}

/// Returns where the first name of a password in this text ends. `secret.key` goes on after its
/// word, and so does `secret.yaml`.
pub(crate) fn end_of_secret_name(text: &str) -> Option<usize> {
    let text = text.to_ascii_lowercase();
    let words = SECRET_WORDS.iter().flat_map(|word| text.match_indices(word));
    let ends = words.map(|(start, word)| start + word.len());
    ends.filter(|end| !text[*end..].starts_with(['.', '_', '/'])).min()
}

/// Hides what follows a password's name and `=` in an error, which may quote a misplaced argument.
pub fn without_passwords(error: &str) -> String {
    let mut hidden = String::new();
    let mut rest = error;
    while let Some(end) = end_of_secret_name(rest) {
        let (name, after) = rest.split_at(end);
        hidden += name;
        rest = after;

        if after.starts_with('=') {
            let ends = ["`", ": ", "; ", "\n"].iter().filter_map(|end| after.find(end));
            rest = &after[ends.min().unwrap_or(after.len())..];
            hidden.extend(["=", HIDDEN]);
        }
    }
    hidden + rest
}

/// Whether `quoted`, which an error would quote from this command line, may have a password.
///
/// A password follows its name, or the name of any setting. It lasts until the next flag, since it
/// may have blanks that the user has not put in quotes.
pub fn may_have_password(words: &[OsString], quoted: &str) -> bool {
    let mut is_in_value = false;
    let mut is_after_name = false;
    let mut is_after_flag = false;

    // The first word is the program's path.
    for word in words.iter().skip(1) {
        let word = word.to_string_lossy();
        let flag = word.split('=').next().filter(|flag| SETTING_FLAGS.contains(flag));
        let start_of_value = if is_after_name || (is_in_value && !word.starts_with("--")) {
            Some(0)
        } else if is_after_flag {
            Some(end_of_setting_name(&word))
        } else {
            let of_flag = flag.map(str::len).filter(|length| *length < word.len());
            of_flag.into_iter().chain(end_of_secret_name(&word)).chain(start_of_login(&word)).min()
        };

        let harmless = &word[..start_of_value.unwrap_or(word.len())];
        if word.contains(quoted) && !harmless.contains(quoted) {
            return true;
        }

        let rest = end_of_secret_name(&word).map(|end| word[end..].trim());
        is_after_name = matches!(rest, Some("" | "=" | ":"));
        is_after_flag = flag == Some(&word);
        is_in_value = start_of_value.is_some();
    }
    false
}

/// Returns where the password begins in an address such as `alice:hunter2@host:9092`.
fn start_of_login(address: &str) -> Option<usize> {
    address.rsplit_once('@')?.0.find(':')
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::{may_have_password, name, setting, without_passwords};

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
    fn an_error_keeps_all_but_the_password() {
        for (error, hidden) in [
            ("no drill `password=a b`; see --list", "no drill `password=...`; see --list"),
            ("sasl.password=x: it does not exist", "sasl.password=...: it does not exist"),
            ("secret.yaml: a password is missing", "secret.yaml: a password is missing"),
        ] {
            assert_eq!(without_passwords(error), hidden);
        }
    }

    #[test]
    fn the_passwords_of_a_command_line_are_told_from_its_other_words() {
        // `X` stands for a password, and `Y` for any other text.
        for line in [
            "--set api.token=a X --port Y",
            "--set=api.token=a X --Y",
            "--set Y X",
            "--port sasl.password:X --Y",
            "--password --X --Y",
            "alice:X@host:1 --voter Y@host:1",
            "secret.yaml secret/Y --password=X",
        ] {
            let words = ["/secret-XY"].into_iter().chain(line.split(' '));
            let words: Vec<OsString> = words.map(OsString::from).collect();
            assert!(may_have_password(&words, "X"), "{line}");
            assert!(!may_have_password(&words, "Y"), "{line}");
        }
    }
}
