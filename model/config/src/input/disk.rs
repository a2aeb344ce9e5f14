//! Reads the files that lie beside the given ones, or to which those refer.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{self, Path, PathBuf};

/// Returns the text of a file, an empty text for a folder, and `None` if there is neither.
pub type Neighbours<'a> = &'a dyn Fn(&Path) -> Option<String>;

pub struct Disk<'a> {
    neighbours: Neighbours<'a>,
    used: RefCell<BTreeSet<PathBuf>>,
}

impl<'a> Disk<'a> {
    pub fn new(neighbours: Neighbours<'a>) -> Self {
        Self { neighbours, used: RefCell::default() }
    }

    /// Reads a file on behalf of another, after which it is not read as a file of its own.
    pub fn read(&self, path: &Path) -> Option<String> {
        self.used.borrow_mut().insert(absolute(path));
        (self.neighbours)(path)
    }

    pub fn has(&self, path: &Path) -> bool {
        (self.neighbours)(path).is_some()
    }

    pub fn has_used(&self, name: &str) -> bool {
        self.used.borrow().contains(&absolute(Path::new(name)))
    }
}

pub fn absolute(path: &Path) -> PathBuf {
    path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Returns the folder of a file, which is empty for the current one, and the file's own name.
pub fn folder_and_name(file: &str) -> (&Path, &str) {
    let path = Path::new(file);
    let name = path.file_name().and_then(|name| name.to_str());
    (path.parent().unwrap_or(Path::new("")), name.unwrap_or(file))
}

/// Returns a path as a word of a shell's command.
pub fn as_word(path: &Path) -> String {
    let path = path.to_string_lossy();
    let path = if path.is_empty() { "." } else { &path };
    shlex::try_quote(path).map_or_else(|_| "PATH".to_owned(), String::from)
}
