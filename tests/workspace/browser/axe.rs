//! The checks of axe-core, which are ten times as large as the page.

use std::path::Path;

use crate::packages::from_npm;

/// The script. None, with the reason printed, only if there is no network to fetch it.
pub fn source(target: &Path) -> Option<String> {
    from_npm(target, "axe-core", "4.14.1", "axe.min.js")
}
