//! Closes a broker's existing folders to the other users of the machine.
//!
//! What a broker creates is private from the start. A folder that an operator or Kafka has made may
//! be open, and may not even be the broker's alone: `log.dirs` can name `/tmp`, or a home folder.
//! The modes of data files stay as they are, because a changed file counts as restored.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::process_log;
use crate::server::settings::Settings;
use crate::storage::data::layout::{QUORUM_DIRECTORY, parse_directory};

/// The permissions of the group and of all other users.
const OF_OTHERS: u32 = 0o077;

/// The bit that marks a folder which several users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Returns a warning for each place that other users can still read.
pub fn close_folders(settings: &Settings) -> Vec<String> {
    let mut places = vec![settings.quorum_dir.clone()];
    for folder in settings.log_dirs.iter().filter(|folder| folder.is_dir()) {
        let (of_broker, others): (Vec<_>, Vec<_>) =
            subfolders(folder).into_iter().partition(|path| is_of_broker(path));
        let is_shared = mode(folder).is_ok_and(|mode| mode & STICKY != 0)
            || others.iter().any(|path| !path.ends_with("lost+found"));

        // A volume's root may belong to another user, who alone can change its mode.
        if is_shared || close(folder).is_err() {
            places.extend(of_broker);
        }
    }

    if let Some(folder) = &settings.process_logs {
        let logs = (1..).map(|nth| folder.join(process_log::file_name(settings.node_id, nth)));
        places.extend(logs.take_while(|log| log.exists()));
    }

    let warning = |place: &PathBuf| {
        let error = close(place).err().filter(|_| place.exists())?;
        let place = place.display();
        Some(format!("other users can read {place}: {error}; give it to the broker's user"))
    };
    places.iter().filter_map(warning).collect()
}

fn subfolders(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
}

/// Whether this is the quorum's directory or a partition's. `python-3` only has the name of one.
fn is_of_broker(directory: &Path) -> bool {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let mut files = fs::read_dir(directory).into_iter().flatten().flatten().peekable();
    let is_empty = files.peek().is_none();
    let has_segment = files.any(|file| file.path().extension().is_some_and(|end| end == "log"));

    let is_partition = parse_directory(&name).is_some() && (is_empty || has_segment);
    is_partition || name == QUORUM_DIRECTORY || name.ends_with(".klog-delete")
}

fn mode(path: &Path) -> io::Result<u32> {
    Ok(path.metadata()?.permissions().mode())
}

fn close(path: &Path) -> io::Result<()> {
    let mode = mode(path)?;
    if mode & OF_OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OF_OTHERS))
}
