//! What a message may quote of a user's settings. Messages end up in the logs of builds.
//!
//! A value is a `Secret`, which cannot be printed. The readers quote names only, with [`quoted`].

use klog_settings::Secret;
use klog_settings::quoting::{self, HIDDEN};
use klog_verify::names::shown;

/// Returns a name, without any value that a mistake has joined to it.
pub fn quoted(name: &str) -> String {
    shown(&quoting::name(name))
}

/// Like [`quoted`], for the name of a setting or a variable.
pub fn quoted_setting(name: &str) -> String {
    shown(&quoting::setting(name))
}

/// Returns the value of one of the flags, none of which takes a password.
pub fn quoted_flag(value: &str) -> String {
    if Secret::from(value).has_setting() { HIDDEN.to_owned() } else { shown(value) }
}
