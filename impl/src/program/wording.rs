//! Puts the errors of the operating system in plain words, as the program prints them.
//!
//! It works on text, because such errors arrive inside the messages of many modules. The model
//! does not depend on the broker, and has the same words in traces/src/usage.rs.

use std::io::{self, ErrorKind};

/// Messages of Rust's standard library, and what they mean to a user.
const LIBRARY_MESSAGES: [(&str, &str); 6] = [
    ("invalid digit found in string", "write a whole number"),
    ("cannot parse integer from empty string", "write a whole number"),
    ("number too large to fit in target type", "the number is too large"),
    ("number too small to fit in target type", "the number is too small"),
    ("stream did not contain valid UTF-8", "not UTF-8 text"),
    ("failed to fill whole buffer", "the data ends too early"),
];

/// Rewords every error of the operating system or the standard library in a message.
pub fn in_plain_words(message: &str) -> String {
    let mut plain = message.to_owned();

    // Rust prints such an error as `No such file or directory (os error 2)`. The number gives that
    // whole text again, so that it can be replaced.
    for rest in message.split("(os error ").skip(1) {
        let Some(Ok(code)) = rest.split(')').next().map(str::parse) else { continue };
        let error = io::Error::from_raw_os_error(code);
        plain = plain.replace(&error.to_string(), &meaning(&error));
    }
    for (original, meant) in LIBRARY_MESSAGES {
        plain = plain.replace(original, meant);
    }

    // The resolver's reason differs from system to system, and ends where the next clause begins.
    while let Some((before, rest)) = plain.split_once("failed to lookup address information") {
        let after = rest.trim_start_matches(|letter| !";,)\"\n".contains(letter));
        plain = format!("{before}the host name cannot be resolved{after}");
    }
    plain
}

fn meaning(error: &io::Error) -> String {
    let meant = match error.kind() {
        ErrorKind::NotFound => "it does not exist",
        ErrorKind::IsADirectory => "it is a folder, not a file",
        ErrorKind::NotADirectory => "a file is where the path needs a folder",
        ErrorKind::AlreadyExists => "a file of that name is in the way",
        ErrorKind::DirectoryNotEmpty => "the folder is not empty",
        ErrorKind::InvalidFilename => "the name is too long",
        ErrorKind::PermissionDenied => "you do not have permission",
        ErrorKind::ReadOnlyFilesystem => "the disk is read-only",
        ErrorKind::StorageFull => "the disk is full",
        ErrorKind::QuotaExceeded => "your disk quota is used up",
        ErrorKind::FileTooLarge => "the file would exceed the size limit",
        ErrorKind::AddrInUse => "the port is in use",
        ErrorKind::AddrNotAvailable => "this machine does not have that address",
        ErrorKind::ConnectionRefused => "nothing listens on that port",
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => "the other end has closed",
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => "the host cannot be reached",
        ErrorKind::TimedOut => "there was no response in time",
        _ => {
            let text = error.to_string().to_lowercase();
            return text.split(" (os error").next().unwrap_or_default().to_owned();
        }
    };
    meant.to_owned()
}
