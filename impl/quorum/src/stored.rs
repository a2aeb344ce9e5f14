//! Reads a member's folder at startup, and decides how far it can be believed.
//!
//! | file | if it is damaged or missing |
//! |---|---|
//! | `log`, `snapshot` | both are set aside, and the member starts as an empty one |
//! | `folder-ids` | the folder counts as restored from a copy |
//! | `catching-up` | `folder-ids` says the same |
//! | `cluster` | the committed commands name the cluster again |
//!
//! `folder-ids` holds a random id for the folder and the position that it has reached, and is read
//! into a [`Memory`]. `origin` shows that `folder-ids` has existed, and reveals a copy by its age.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, OnceLock};

use crate::cluster::ClusterId;
use crate::config::Config;
use crate::encoding::invalid;
use crate::folder::{
    CATCHING_UP, CLUSTER, Folder, IDS, LOG, ORIGIN, RESTORED, SNAPSHOT, is_damage,
};
use crate::folder_ids::Memory;
use crate::log::Log;
use crate::machine::Image;
use crate::messages::Doubt;
use crate::note::{Comparison, Note};
use crate::position::Position;
use crate::{bookmark, scope};

/// The state that is read from a member's folder.
pub struct Stored {
    pub log: Log,
    pub image: Option<Image>,
    pub cluster: ClusterId,
    pub memory: Memory,
    pub note: Note,
    /// Whether the note shows that the folder has forgotten nothing.
    pub is_verified: bool,
    /// Whether the operator has removed `catching-up`, to accept the loss of most voters.
    pub accepts_loss: bool,
    /// Whether the folder has belonged to a cluster.
    pub has_history: bool,
    /// One line for each damaged file, with what was done about it.
    pub warnings: Vec<String>,
}

/// Locks the member's folder and reads it. A missing log is created.
pub fn open(config: &Config) -> io::Result<(Folder, Stored)> {
    let files = scope::current(|scope| scope.host.files());
    let folder = Folder::open(files.clone(), &config.folder)?;
    let mut warnings = Vec::new();
    let cluster = read_cluster(&folder, config.cluster.clone(), &mut warnings)?;

    // The image is the snapshot. If it or the log is damaged, the member starts without both.
    let (log, image) = match read_raft(&folder, config, &mut warnings) {
        Err(damage) if is_damage(&damage) => {
            warnings.push(set_aside(&folder, config, &damage)?);
            (None, None)
        }
        read => read?,
    };
    let log = match log {
        Some(log) => log,
        None => Log::create(&folder, config.id, voters(config))?,
    };

    let mut position = log.position();
    // A snapshot that was just installed can be ahead of the log.
    position.last = position.last.max(image.as_ref().map(|image| image.last.into()));
    // The member is verified if the folder has reached the note, and so has forgotten nothing.
    // After a reboot there is no note, and the member must first ask the other voters. Only a
    // verified member keeps its note. Any other erases it until it has caught up, or its next start
    // would count as verified.
    let mut note = Note::open(files.clone(), config, position)?;
    let bookmark = config.bookmark.as_deref().filter(|path| files.exists(path));
    let had_entries = bookmark.map_or(0, |path| bookmark::read(&*files, path));
    let memory = read_memory(&folder, position, &note, had_entries, &mut warnings)?;
    let is_verified = note.compare(memory.folder()) == Comparison::Reached;
    note.keep_for(is_verified.then(|| memory.folder()))?;

    // The member itself clears the doubt in `folder-ids` before it removes `catching-up`. If only
    // that file is gone, the operator has removed it, which is a way to accept the loss of most
    // voters.
    let accepts_loss = memory.doubt().is_some() && !folder.has(CATCHING_UP)?;
    // A new quorum would take the id of the caller's data, and pass for that data's cluster.
    let has_history = folder.has(CLUSTER)? || (bookmark.is_some() && config.cluster.is_some());
    let stored = Stored {
        log,
        image,
        cluster,
        memory,
        note,
        is_verified,
        accepts_loss,
        has_history,
        warnings,
    };
    Ok((folder, stored))
}

fn voters(config: &Config) -> BTreeSet<u64> {
    config.voters.keys().copied().collect()
}

/// Reads a file that holds no vote and no entry. Damage adds a warning, and yields `None`.
fn read_small(
    folder: &Folder,
    name: &str,
    warnings: &mut Vec<String>,
) -> io::Result<Option<Vec<u8>>> {
    match folder.read(name) {
        Err(damage) if is_damage(&damage) => {
            warnings.push(format!("{damage}; it will be written anew"));
            Ok(None)
        }
        read => read,
    }
}

fn read_cluster(
    folder: &Folder,
    expected: Option<String>,
    warnings: &mut Vec<String>,
) -> io::Result<ClusterId> {
    let stored = read_small(folder, CLUSTER, warnings)?;
    let stored = stored.map(|body| String::from_utf8_lossy(&body).into_owned());
    if let (Some(stored), Some(expected)) = (&stored, &expected)
        && stored != expected
    {
        return Err(invalid(format!(
            "{}: it belongs to cluster {stored:?}, and log.dirs belong to cluster {expected:?}; \
             name the folders of one broker",
            folder.path().display()
        )));
    }

    let id = match stored.or(expected) {
        Some(id) => OnceLock::from(id),
        None => OnceLock::new(),
    };
    Ok(ClusterId(Arc::new(id)))
}

/// Reads the log and the snapshot. A new folder has neither.
fn read_raft(
    folder: &Folder,
    config: &Config,
    warnings: &mut Vec<String>,
) -> io::Result<(Option<Log>, Option<Image>)> {
    let image = Image::recover(folder)?;
    // These files are created after the log.
    let is_used = image.is_some() || folder.has(ORIGIN)? || folder.has(IDS)?;
    if is_used && !folder.has(LOG)? {
        return Err(folder.damage(LOG, "missing"));
    }
    let log = Log::recover(folder, config.id, &voters(config), image.as_ref(), warnings)?;
    Ok((log, image))
}

/// Renames the log and the snapshot, and returns a warning about that. The only voter refuses
/// instead, because no other voter has a copy.
fn set_aside(folder: &Folder, config: &Config, damage: &io::Error) -> io::Result<String> {
    if config.voters.keys().eq([&config.id]) {
        return Err(invalid(format!(
            "{damage}, and this is the only voter; restore this file's folder from a backup. If \
             observers run, move it away instead, start this broker, and run `klog quorum recover`"
        )));
    }

    folder.replace(CATCHING_UP, &[])?;
    folder.set_aside(SNAPSHOT)?;
    folder.set_aside(LOG)?;
    Ok(format!(
        "{damage}; the metadata is set aside as *.damaged, and will be copied from the other voters"
    ))
}

/// Reads the folder's id, and finds out whether the member must catch up. `had_entries` is the
/// count in the bookmark.
fn read_memory(
    folder: &Folder,
    position: Position,
    note: &Note,
    had_entries: u64,
    warnings: &mut Vec<String>,
) -> io::Result<Memory> {
    // The folder is an older copy if it is behind the position in `folder-ids`, the bookmark or the
    // note. It counts as one if it has lost `folder-ids`. So does any copy, unless the note shows
    // that it is complete.
    let had_origin = folder.has(ORIGIN)?;
    let stored = read_small(folder, IDS, warnings)?;
    let memory = Memory::read(stored.as_deref())?;
    let has_new_files = memory.replace_created(folder.created(ORIGIN));
    let is_behind = !memory.fits(position) || position.entries() < had_entries;
    let is_copy = match stored {
        Some(_) => match note.compare(memory.folder()) {
            Comparison::Reached => is_behind,
            Comparison::Behind => true,
            Comparison::Unknown => is_behind || has_new_files,
        },
        // The first release had neither file.
        None => had_origin || folder.has(IDS)?,
    };

    // A doubt from an earlier start stays. It is taken from the marker's content, or else from
    // `folder-ids`. An unreadable marker still shows that the member has not caught up.
    let marker_body = read_small(folder, CATCHING_UP, warnings)?;
    let has_marker = folder.has(CATCHING_UP)?;
    let mut doubt = match (marker_body, memory.doubt()) {
        (Some(body), _) if body == RESTORED => Some(Doubt::Restored),
        (Some(_), _) => Some(Doubt::Empty),
        (None, Some(remembered)) => Some(remembered),
        (None, None) if has_marker => Some(Doubt::Empty),
        (None, None) => None,
    };
    if doubt.is_none() && is_copy {
        folder.replace(CATCHING_UP, RESTORED)?;
        doubt = Some(Doubt::Restored);
    }

    // A folder in doubt gets a new id at each start, so that no id outlives the state that it stood
    // for. A folder without `folder-ids` gets its first id.
    if doubt.is_some() || stored.is_none() {
        memory.renew(doubt)?;
        folder.replace(IDS, &memory.to_bytes())?;
    }
    if !had_origin {
        folder.replace(ORIGIN, &[])?;
        memory.replace_created(folder.created(ORIGIN));
    }
    Ok(memory)
}
