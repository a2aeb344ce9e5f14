//! Reads the text files that a user names: settings, users and certificates.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

const MAX_BYTES: u64 = 1 << 20;

/// Reads a settings file with [`text`]. The error is a one-line message with a remedy.
pub fn read(path: &Path) -> Result<String, String> {
    text(path).map_err(|why| format!("{why}; name a file of settings"))
}

/// The text of a file in UTF-8, in Latin-1, or in UTF-16 with a byte order mark.
#[expect(clippy::disallowed_methods, reason = "a program reads its settings")]
pub fn text(path: &Path) -> Result<String, String> {
    let shown = path.display();
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {shown}: {error}"))?;

    let text = klog_settings::decode(&bytes);
    if bytes.len() as u64 > MAX_BYTES || text.contains('\0') {
        return Err(format!("{shown} is not UTF-8 text of at most 1 MiB"));
    }
    Ok(text)
}
