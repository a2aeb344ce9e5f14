//! Tells the settings that have a password from those that a message may name or quote.

use klog_settings::{Secret, quoting};

/// Says why a property cannot be used, if another setting has become part of its value.
pub fn check_alone(name: &str, value: &Secret, swallowed: Option<usize>) -> Result<(), String> {
    if let Some(line) = swallowed {
        return Err(format!("a backslash joins line {line} to it; remove that, or write `\\\\`"));
    }
    if value.has_setting() && !is_secret(name) {
        return Err("its value has another setting; put that on a line of its own".to_owned());
    }
    Ok(())
}

/// Whether a setting is for a password or a key, by its name.
pub fn is_secret(name: &str) -> bool {
    // This errs on the side of hiding, and `pas` also matches a misspelled `password`. Paths,
    // types, users and the names of mechanisms are no secrets.
    let name = name.to_lowercase();
    let fragments = ["pas", "jaas", "key", "sasl", "secret", ".config."];
    let is_suspect = fragments.iter().any(|fragment| name.contains(fragment));
    let endings = ["store.type", "store.location", "users.file", "sasl.username"];
    let is_harmless = endings.iter().any(|end| name.ends_with(end)) || name.contains("mechanism");
    is_suspect && !is_harmless
}

/// Returns what a message may quote of a name that is not known. A line that is no setting may be
/// the rest of a password, and is not quoted at all.
pub fn unknown_name(name: &str, value: &Secret) -> Option<String> {
    let is_plain = name.chars().all(|c| c.is_ascii_alphabetic() || "._-".contains(c));
    // Base64 may end with `==`.
    let has_value = !value.expose().trim_matches('=').is_empty();
    (is_plain && has_value && name.contains('.')).then(|| quoting::setting(name))
}
