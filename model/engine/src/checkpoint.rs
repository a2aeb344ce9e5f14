//! The checkpoint format: the state of a search at the end of a level, in a folder of three files.
//!
//! `fingerprints` has 8 bytes per state. `links` has 6: the predecessor's index in the previous
//! level, and the index of the action that it took. Both files are append-only, little-endian and
//! in discovery order.
//!
//! `manifest` is text: the identity of the search, all counts and hits, and the size and checksums
//! of each level. It is replaced atomically once the other files are synced. Bytes beyond what it
//! lists belong to an incomplete level and are ignored.
//!
//! The states themselves are not stored. Resuming regenerates them by following the links.

use std::fmt::Write as _;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::disk::{AppendFile, DiskError, Quota};
use crate::options::OptionsError;
use crate::outcome::{Counts, Hit};
use crate::predecessors::{Link, Links};
use crate::search::erased::DynSpace;
use crate::space::{Goal, GoalKind};

/// Where and how often a search saves its progress for [`crate::resume`].
///
/// A checkpoint takes 14 bytes per state and covers all complete levels. It is also written when
/// the search ends, for whatever reason. The space must be
/// [repeatable](crate::Space::is_repeatable).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The checkpoint's folder. It is created if it is missing, and left in place afterwards.
    pub folder: PathBuf,
    /// Names the model and its configuration. Resuming requires the same identity.
    pub identity: String,
    /// Write at the end of a level if this many levels were completed since the last write.
    pub levels: Option<u32>,
    /// Write at the end of a level if this much time has passed since the last write.
    pub time: Option<Duration>,
    /// Simulates a full disk after this many bytes, for tests.
    pub quota: Option<u64>,
}

impl Checkpoint {
    /// Creates a checkpoint that is written to this folder once a minute, and when the search ends.
    pub fn to(folder: impl Into<PathBuf>, identity: impl Into<String>) -> Self {
        let time = Some(Duration::from_secs(60));
        Self { folder: folder.into(), identity: identity.into(), levels: None, time, quota: None }
    }
}

/// Why a checkpoint cannot be resumed.
#[expect(missing_docs, reason = "the names say it")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResumeError {
    /// The options are invalid.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The options name no checkpoint.
    #[error("no checkpoint was given; name the checkpoint's folder")]
    Unnamed,
    /// The folder has no manifest.
    #[error("{}: there is no checkpoint; search without resuming", file.display())]
    Missing { file: PathBuf },
    /// The checkpoint has another format version.
    #[error("{}: format {got:?} is not {expected:?}; use the version that wrote it, or start over",
        file.display())]
    Version { file: PathBuf, expected: String, got: String },
    /// A file is corrupt. `what` names the damaged part.
    #[error("{}: {what} is damaged: {expected} expected, {got} found; \
        restore the folder from a copy, or start over", file.display())]
    Damaged { file: PathBuf, what: String, expected: String, got: String },
    /// The checkpoint belongs to another model, configuration or seed. `expected` is this search's
    /// value of `what`, and `got` is the checkpoint's.
    #[error("{}: it belongs to another search: {what} is {got} there and {expected} here; \
        resume with the original settings, or start over", file.display())]
    Foreign { file: PathBuf, what: String, expected: String, got: String },
    /// The checkpoint already exceeds this search's limit on levels or states.
    #[error("{}: it has {got} {what}, the limit is {limit}; raise the limit, or start over",
        file.display())]
    Beyond { file: PathBuf, what: &'static str, limit: u64, got: u64 },
    /// The user interrupted the search while the checkpoint was loading. The checkpoint is
    /// unchanged.
    #[error("{}: interrupted while loading the checkpoint; resume again", file.display())]
    Interrupted { file: PathBuf },
    /// There is not enough memory to load the checkpoint.
    #[error("{}: no memory for its states; spill, or resume on a larger machine", file.display())]
    Memory { file: PathBuf },
    /// An I/O operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

const FINGERPRINTS: &str = "fingerprints";
const LINKS: &str = "links";
const MANIFEST: &str = "manifest";
/// The next manifest, until it is renamed into place.
const NEW_MANIFEST: &str = "manifest.new";

const FINGERPRINT_BYTES: usize = size_of::<u64>();

/// Bytes that are hashed and appended at a time.
const PENDING_BYTES: usize = 32 * 1024;

/// Writes a checkpoint during a search.
pub struct CheckpointWriter {
    folder: PathBuf,
    /// The manifest is due after this many levels, or after this much time.
    every_levels: Option<u32>,
    every_time: Option<Duration>,
    quota: Quota,
    header: Header,
    fingerprints: Column,
    links: Column,
    /// The number of states so far in the level being discovered.
    states_in_level: u64,
    levels: Vec<LevelSummary>,
    /// The snapshot of the last complete level, unless it has been written.
    latest: Option<Snapshot>,
    /// How many levels the manifest on disk has, and when it was written.
    written_levels: usize,
    written_at: Instant,
}

impl CheckpointWriter {
    /// Starts a checkpoint in a folder that has none.
    pub fn begin(checkpoint: &Checkpoint, header: Header) -> Result<Self, DiskError> {
        let folder = &checkpoint.folder;
        fs::create_dir_all(folder).map_err(|e| DiskError::new(folder, "create the folder", &e))?;
        let manifest = folder.join(MANIFEST);
        if manifest.exists() {
            let cause = io::Error::other("there is one already");
            let error = DiskError::new(&manifest, "begin a checkpoint", &cause);
            return Err(DiskError { remedy: "resume it, or name another folder", ..error });
        }

        for name in [FINGERPRINTS, LINKS, NEW_MANIFEST] {
            ensure_unused(folder, name)?;
        }
        let create = |name| open(&folder.join(name), IfMissing::Create);
        let files = [create(FINGERPRINTS)?, create(LINKS)?];
        Self::new(checkpoint, header, files, Vec::new())
    }

    /// Continues a checkpoint, truncating any incomplete level.
    pub fn resume(
        checkpoint: &Checkpoint,
        header: Header,
        saved: CheckpointReader,
    ) -> Result<Self, DiskError> {
        let (files, levels) = saved.into_parts();
        Self::new(checkpoint, header, files, levels)
    }

    fn new(
        checkpoint: &Checkpoint,
        header: Header,
        [fingerprints, links]: [File; 2],
        levels: Vec<LevelSummary>,
    ) -> Result<Self, DiskError> {
        let states: u64 = levels.iter().map(|level| level.states).sum();
        // All files count against one quota, with which tests simulate a full disk.
        let quota = Quota::new(checkpoint.quota);

        // Cuts a file back to the complete levels, and appends from there.
        let column = |file: File, record_bytes: usize, name, what| {
            let path = checkpoint.folder.join(name);
            let len = states * record_bytes as u64;
            truncate(&file, len).map_err(|e| DiskError::new(&path, "truncate it", &e))?;
            Ok(Column::new(file, len, path, what, quota.clone()))
        };
        Ok(Self {
            folder: checkpoint.folder.clone(),
            every_levels: checkpoint.levels,
            every_time: checkpoint.time,
            header,
            fingerprints: column(fingerprints, FINGERPRINT_BYTES, FINGERPRINTS, "fingerprints")?,
            links: column(links, Links::BYTES, LINKS, "links")?,
            quota: quota.clone(),
            states_in_level: 0,
            latest: None,
            written_levels: levels.len(),
            written_at: Instant::now(),
            levels,
        })
    }

    /// Appends a state to the level being discovered.
    pub fn push(&mut self, fingerprint: u64, link: Link) -> Result<(), DiskError> {
        self.states_in_level += 1;
        self.fingerprints.push(&fingerprint.to_le_bytes())?;
        self.links.push(&link.encode())
    }

    /// Completes the level being discovered, and writes the manifest if it is due.
    pub fn close(&mut self, snapshot: Snapshot) -> Result<(), DiskError> {
        let states = std::mem::take(&mut self.states_in_level);
        let fingerprints = self.fingerprints.close()?;
        let links = self.links.close()?;
        self.levels.push(LevelSummary { states, fingerprints, links });
        self.latest = Some(snapshot);

        let unwritten = self.levels.len() - self.written_levels;
        let is_due = self.every_levels.is_some_and(|levels| unwritten >= levels as usize)
            || self.every_time.is_some_and(|time| self.written_at.elapsed() >= time);
        if is_due { self.write() } else { Ok(()) }
    }

    /// Syncs the data files and writes the manifest, unless it is up to date.
    pub fn write(&mut self) -> Result<(), DiskError> {
        let Some(snapshot) = &self.latest else { return Ok(()) };
        // The data must be durable first, so that no manifest lists a level that a crash has lost.
        self.fingerprints.file.sync()?;
        self.links.file.sync()?;

        let text = self.header.render(snapshot, &self.levels);
        replace_manifest(&self.folder, text.as_bytes(), &self.quota)?;

        self.latest = None;
        self.written_levels = self.levels.len();
        self.written_at = Instant::now();
        Ok(())
    }

    /// Deletes the checkpoint because the space's fingerprints may differ between runs. Returns the
    /// error to report.
    pub fn abandon(self) -> DiskError {
        for name in [MANIFEST, FINGERPRINTS, LINKS] {
            // A failed removal is harmless, because resuming validates any files that remain.
            let _ = fs::remove_file(self.folder.join(name));
        }
        let cause = io::Error::other("unequal components of its states have equal hashes");
        let error = DiskError::new(&self.folder, "keep a checkpoint of this model", &cause);
        DiskError { remedy: "make `Hash` cover every field that `Eq` compares", ..error }
    }

    /// Memory in use, in bytes.
    pub fn bytes(&self) -> u64 {
        let columns = [&self.fingerprints, &self.links];
        let columns = columns.map(|column| column.file.bytes() + column.pending.capacity() as u64);
        columns.iter().sum::<u64>() + (self.levels.capacity() * size_of::<LevelSummary>()) as u64
    }
}

/// One of the two append-only files, with the running checksum of the level being discovered.
struct Column {
    file: AppendFile,
    hash: Box<Xxh3>,
    pending: Vec<u8>,
}

impl Column {
    fn new(file: File, from: u64, path: PathBuf, what: &'static str, quota: Quota) -> Self {
        let file = AppendFile::new(file, from, path, what, quota);
        Self {
            file,
            hash: Box::default(),
            pending: Vec::with_capacity(PENDING_BYTES + FINGERPRINT_BYTES),
        }
    }

    fn push(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.pending.extend_from_slice(bytes);
        if self.pending.len() >= PENDING_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), DiskError> {
        self.file.append(&self.pending)?;
        self.hash.update(&self.pending);
        self.pending.clear();
        Ok(())
    }

    /// Ends a level and returns its checksum.
    fn close(&mut self) -> Result<u64, DiskError> {
        self.flush()?;
        let hash = self.hash.digest();
        self.hash.reset();
        Ok(hash)
    }
}

/// Shortens a file to `len` bytes, if it is longer.
fn truncate(file: &File, len: u64) -> io::Result<()> {
    if file.metadata()?.len() > len {
        file.set_len(len)?;
    }
    Ok(())
}

/// Fails if writing this file would destroy data. Empty files, as left by a checkpoint that was
/// never completed, may be overwritten.
fn ensure_unused(folder: &Path, name: &str) -> Result<(), DiskError> {
    let path = folder.join(name);
    match fs::metadata(&path) {
        Ok(metadata) if metadata.len() > 0 => {
            let cause = io::Error::other("the file exists, but the folder has no manifest");
            let error = DiskError::new(&path, "begin a checkpoint", &cause);
            Err(DiskError { remedy: "name another folder, or remove it", ..error })
        }
        _ => Ok(()),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Create,
    Fail,
}

/// Opens a checkpoint file and locks it exclusively.
fn open(path: &Path, if_missing: IfMissing) -> Result<File, DiskError> {
    let may_create = if_missing == IfMissing::Create;
    let failed = |e: &io::Error| DiskError::new(path, "open it", e);
    let file = File::options().read(true).write(true).create(may_create).truncate(false).open(path);
    let file = file.map_err(|e| failed(&e))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => {
            let error = failed(&io::Error::other("another search uses it"));
            Err(DiskError { remedy: "wait for it, or name another folder", ..error })
        }
        // Checkpoints still work on a file system without locks.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// Replaces the manifest atomically.
fn replace_manifest(folder: &Path, text: &[u8], quota: &Quota) -> Result<(), DiskError> {
    let path = folder.join(MANIFEST);
    let new = folder.join(NEW_MANIFEST);
    let failed = |doing: &str, e: &io::Error| DiskError::new(&path, doing, e);

    let file = File::create(&new).map_err(|e| failed("create it", &e))?;
    let mut out = AppendFile::new(file, 0, new.clone(), "the manifest", quota.clone());
    let written = out.append(text).and_then(|()| out.sync());
    if written.is_err() {
        let _ = fs::remove_file(&new);
    }
    written?;

    fs::rename(&new, &path).map_err(|e| failed("replace it", &e))?;
    #[cfg(unix)]
    File::open(folder)
        .and_then(|folder| folder.sync_all())
        .map_err(|e| failed("sync its folder", &e))?;
    Ok(())
}

/// Bytes that are read at a time.
const BUFFER: usize = 64 * 1024;

/// A checkpoint whose manifest is intact and matches this search.
pub struct CheckpointReader {
    folder: PathBuf,
    fingerprints: File,
    links: File,
    pub snapshot: Snapshot,
    /// The complete levels.
    pub levels: Vec<LevelSummary>,
}

impl CheckpointReader {
    /// Reads the manifest, and checks that the data files are long enough.
    pub fn open(checkpoint: &Checkpoint, header: &Header) -> Result<Self, ResumeError> {
        let folder = checkpoint.folder.clone();
        let manifest = folder.join(MANIFEST);
        let bytes = fs::read(&manifest).map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => ResumeError::Missing { file: manifest.clone() },
            _ => DiskError::new(&manifest, "read it", &e).into(),
        })?;
        let (snapshot, levels) = header.read(&bytes, &manifest)?;

        let [fingerprints, links] = [FINGERPRINTS, LINKS].map(|name| {
            let path = folder.join(name);
            if path.exists() {
                return Ok(open(&path, IfMissing::Fail)?);
            }
            Err(ResumeError::Damaged {
                file: path,
                what: "the checkpoint".to_owned(),
                expected: "a file".to_owned(),
                got: "none".to_owned(),
            })
        });
        let saved = Self { folder, fingerprints: fingerprints?, links: links?, snapshot, levels };
        saved.validate(&manifest)?;
        Ok(saved)
    }

    /// Checks that the number of states is plausible, that every hit names a saved state, and that
    /// the data files hold all states.
    fn validate(&self, manifest: &Path) -> Result<(), ResumeError> {
        let states = self.levels.iter().try_fold(0_u64, |sum, level| sum.checked_add(level.states));
        // With this bound, the lengths of the files that are computed below cannot overflow.
        let states = states.filter(|states| (1..1 << 56).contains(states));
        let is_saved = |hit: &Hit| {
            let level = self.levels.get(hit.level as usize);
            level.is_some_and(|level| u64::from(hit.index) < level.states)
        };
        let are_hits_saved = self.snapshot.hits.iter().flatten().all(is_saved);
        let Some(states) = states.filter(|_| are_hits_saved) else {
            return Err(ResumeError::Damaged {
                file: manifest.to_owned(),
                what: "its list of levels".to_owned(),
                expected: "levels that contain every hit".to_owned(),
                got: format!("{} levels", self.levels.len()),
            });
        };

        let files = [
            (&self.fingerprints, FINGERPRINTS, FINGERPRINT_BYTES),
            (&self.links, LINKS, Links::BYTES),
        ];
        for (file, name, record_bytes) in files {
            let path = self.folder.join(name);
            let len = file.metadata().map_err(|e| DiskError::new(&path, "get its size", &e))?.len();
            if len < states * record_bytes as u64 {
                return Err(ResumeError::Damaged {
                    file: path,
                    what: "its length".to_owned(),
                    expected: format!("{} bytes", states * record_bytes as u64),
                    got: format!("{len}"),
                });
            }
        }
        Ok(())
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn manifest_path(&self) -> PathBuf {
        self.folder.join(MANIFEST)
    }

    pub fn fingerprints_path(&self) -> PathBuf {
        self.folder.join(FINGERPRINTS)
    }

    /// The fingerprints of a level, in order.
    pub fn fingerprints(
        &self,
        level: usize,
    ) -> Result<Records<'_, FINGERPRINT_BYTES>, ResumeError> {
        let checksum = self.levels[level].fingerprints;
        Records::new(&self.fingerprints, self.fingerprints_path(), &self.levels, level, checksum)
    }

    /// Reads the predecessor link of each state of a level, in order.
    pub fn links(&self, level: usize) -> Result<Records<'_, { Links::BYTES }>, ResumeError> {
        let path = self.folder.join(LINKS);
        let checksum = self.levels[level].links;
        Records::new(&self.links, path, &self.levels, level, checksum)
    }

    /// Returns the open data files and the level summaries, so that a writer can extend them.
    pub fn into_parts(self) -> ([File; 2], Vec<LevelSummary>) {
        ([self.fingerprints, self.links], self.levels)
    }
}

/// Reads the records of one level. The checksum is verified before the last one is returned.
pub struct Records<'a, const N: usize> {
    file: BufReader<&'a File>,
    path: PathBuf,
    level: usize,
    left: u64,
    hash: Box<Xxh3>,
    checksum: u64,
}

impl<'a, const N: usize> Records<'a, N> {
    fn new(
        file: &'a File,
        path: PathBuf,
        levels: &[LevelSummary],
        level: usize,
        checksum: u64,
    ) -> Result<Self, ResumeError> {
        let before: u64 = levels[..level].iter().map(|level| level.states).sum();
        let mut reader = BufReader::with_capacity(BUFFER, file);
        let sought = reader.seek(SeekFrom::Start(before * N as u64));
        sought.map_err(|e| DiskError::new(&path, "read it", &e))?;
        let left = levels[level].states;
        Ok(Self { file: reader, path, level, left, hash: Box::default(), checksum })
    }

    pub fn next(&mut self) -> Result<Option<[u8; N]>, ResumeError> {
        if self.left == 0 {
            return Ok(None);
        }

        let mut record = [0; N];
        let read = self.file.read_exact(&mut record);
        read.map_err(|e| DiskError::new(&self.path, "read it", &e))?;

        self.hash.update(&record);
        self.left -= 1;
        if self.left == 0 && self.hash.digest() != self.checksum {
            return Err(self.damaged(&hex(self.checksum), &hex(self.hash.digest())));
        }
        Ok(Some(record))
    }

    /// The error for corruption in this level.
    pub fn damaged(&self, expected: &str, got: &str) -> ResumeError {
        ResumeError::Damaged {
            file: self.path.clone(),
            what: format!("level {}", self.level),
            expected: expected.to_owned(),
            got: got.to_owned(),
        }
    }
}

impl Records<'_, FINGERPRINT_BYTES> {
    pub fn fingerprint(&mut self) -> Result<Option<u64>, ResumeError> {
        Ok(self.next()?.map(u64::from_le_bytes))
    }
}

impl Records<'_, { Links::BYTES }> {
    pub fn link(&mut self) -> Result<Option<Link>, ResumeError> {
        Ok(self.next()?.map(Link::decode))
    }
}

const NAME: &str = "levelwise checkpoint ";
/// Stands for a goal that was not hit.
const NONE: &str = "none";
const FORMAT: &str = "levelwise checkpoint 1";
/// How many characters of a file an error message quotes.
const EXCERPT: usize = 60;

/// The manifest lines that identify a search, as keys and values. They must match on resuming.
#[derive(Clone, Debug)]
pub struct Header {
    lines: Vec<(&'static str, String)>,
    goals: usize,
}

/// The manifest's entry for a complete level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelSummary {
    pub states: u64,
    /// The checksum of the level's part of `fingerprints`.
    pub fingerprints: u64,
    /// The checksum of the level's part of `links`.
    pub links: u64,
}

/// The counts and hits at the end of a level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub counts: Counts,
    /// The first hit of each goal.
    pub hits: Vec<Option<Hit>>,
}

/// Escapes a name to one line of ASCII.
fn escape(name: &str) -> String {
    name.escape_default().to_string()
}

/// Escapes and truncates file content for an error message.
fn excerpt(found: &str) -> String {
    let escaped = escape(found);
    match escaped.get(..EXCERPT) {
        Some(start) => format!("{start}..."),
        None => escaped,
    }
}

fn format_goal(goal: &Goal) -> String {
    let sort = match goal.sort {
        GoalKind::Always => "always",
        GoalKind::Sometimes => "sometimes",
        GoalKind::Tally => "tally",
    };
    format!("{sort} {}", escape(&goal.name))
}

impl Header {
    /// Creates the header of a search. `wanted` is the bit mask of the selected goals.
    pub fn new(space: &dyn DynSpace, wanted: u64, checkpoint: &Checkpoint) -> Self {
        let mut lines = vec![
            ("identity", escape(&checkpoint.identity)),
            ("seed", hex(space.seed())),
            ("wanted", hex(wanted)),
        ];
        let goals = space.goals();
        lines.extend(goals.iter().map(|goal| ("goal", format_goal(goal))));
        lines.extend(space.kinds().iter().map(|name| ("kind", escape(name))));
        lines.extend(space.guards().iter().map(|name| ("guard", escape(name))));
        Self { lines, goals: goals.len() }
    }

    /// Counts the lines that have this key.
    fn count(&self, what: &str) -> usize {
        self.lines.iter().filter(|(key, _)| *key == what).count()
    }

    pub fn render(&self, snapshot: &Snapshot, levels: &[LevelSummary]) -> String {
        let mut text = format!("{FORMAT}\n");
        for (what, value) in &self.lines {
            line(&mut text, what, value);
        }

        let Counts { generated, left_bounds, kinds, refused, tallies } = &snapshot.counts;
        line(&mut text, "generated", generated);
        line(&mut text, "left_bounds", left_bounds);
        for (what, counters) in [("kinds", kinds), ("refused", refused), ("tallies", tallies)] {
            let counters: Vec<String> = counters.iter().map(u64::to_string).collect();
            line(&mut text, what, counters.join(" "));
        }
        for hit in &snapshot.hits {
            line(&mut text, "hit", hit.map_or(NONE.to_owned(), format_hit));
        }
        for LevelSummary { states, fingerprints, links } in levels {
            line(&mut text, "level", format!("{states} {} {}", hex(*fingerprints), hex(*links)));
        }

        let checksum = xxh3_64(text.as_bytes());
        line(&mut text, "check", hex(checksum));
        text
    }

    /// Parses a manifest, and checks that its header matches `self`.
    pub fn read(
        &self,
        bytes: &[u8],
        file: &Path,
    ) -> Result<(Snapshot, Vec<LevelSummary>), ResumeError> {
        let text = verify(bytes, file)?;
        let mut lines = Lines { file, unread: text.lines(), number: 1 };
        // `verify` has checked the first line.
        lines.unread.next();
        // The manifest must repeat this search's header line by line. A difference means that
        // another search wrote it, because damage would have failed the checksum.
        for (what, expected) in &self.lines {
            let got = lines.raw()?;
            if got.split_once(' ') != Some((what, expected)) {
                return Err(ResumeError::Foreign {
                    file: file.to_owned(),
                    what: (*what).to_owned(),
                    expected: format!("{what} {expected}"),
                    got: got.to_owned(),
                });
            }
        }

        // The rest follows in the order of `render`: the counts, one hit per goal, and one line per
        // level up to the checksum. `left_bounds` counts the steps out of the model's bounds.
        let counts = Counts {
            generated: lines.value("generated", |value| value.parse().ok())?,
            left_bounds: lines.value("left_bounds", |value| value.parse().ok())?,
            kinds: lines.value("kinds", |value| counters(value, self.count("kind")))?,
            refused: lines.value("refused", |value| counters(value, self.count("guard")))?,
            tallies: lines.value("tallies", |value| counters(value, self.goals))?,
        };

        // The outer `Option` says whether the text is valid, and the inner whether there is a hit.
        let parse = |text: &str| if text == NONE { Some(None) } else { parse_hit(text).map(Some) };
        let hits = (0..self.goals).map(|_| lines.value("hit", parse));
        let hits = hits.collect::<Result<_, _>>()?;

        let mut levels = Vec::new();
        while lines.unread.clone().next().is_some_and(|line| !line.starts_with("check ")) {
            levels.push(lines.value("level", parse_level)?);
        }
        Ok((Snapshot { counts, hits }, levels))
    }
}

fn line(text: &mut String, what: &str, value: impl std::fmt::Display) {
    writeln!(text, "{what} {value}").expect("writing to a string cannot fail");
}

/// Verifies the format line and the final checksum line, and returns the text.
fn verify<'a>(bytes: &'a [u8], file: &Path) -> Result<&'a str, ResumeError> {
    let damaged = |what: &str, expected: String, got: String| ResumeError::Damaged {
        file: file.to_owned(),
        what: what.to_owned(),
        expected,
        got,
    };

    let first = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if first != FORMAT.as_bytes() {
        let expected = FORMAT.to_owned();
        let got = excerpt(&String::from_utf8_lossy(first));
        // Our name with another number is another version of the format. Anything else is damage.
        let version = got.strip_prefix(NAME).and_then(|version| version.parse::<u32>().ok());
        return Err(match version {
            Some(_) => ResumeError::Version { file: file.to_owned(), expected, got },
            None => damaged("its first line", expected, got),
        });
    }

    // The last line has a fixed length, and holds the checksum of everything before it.
    let last_line_bytes = format!("check {}\n", hex(0)).len();
    let (body, got) = bytes.split_at(bytes.len().saturating_sub(last_line_bytes));
    let expected = format!("check {}\n", hex(xxh3_64(body)));
    if got != expected.as_bytes() {
        let got = String::from_utf8_lossy(got);
        let got = got.lines().last().unwrap_or_default();
        return Err(damaged("its checksum", expected.trim_end().to_owned(), excerpt(got)));
    }
    std::str::from_utf8(bytes)
        .map_err(|e| damaged("its text", "UTF-8".to_owned(), escape(&e.to_string())))
}

/// The unread lines of a manifest. `number` is that of the line that was read last.
struct Lines<'a> {
    file: &'a Path,
    unread: std::str::Lines<'a>,
    number: usize,
}

impl<'a> Lines<'a> {
    fn raw(&mut self) -> Result<&'a str, ResumeError> {
        self.number += 1;
        self.unread.next().ok_or_else(|| self.parse_error("a line", "the end"))
    }

    /// Reads the next line, which must have the key `what`, and parses its value with `read`.
    fn value<T>(
        &mut self,
        what: &str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, ResumeError> {
        let line = self.raw()?;
        let value = line.split_once(' ').filter(|(name, _)| *name == what);
        value.and_then(|(_, value)| read(value)).ok_or_else(|| self.parse_error(what, line))
    }

    fn parse_error(&self, expected: &str, got: &str) -> ResumeError {
        ResumeError::Damaged {
            file: self.file.to_owned(),
            what: format!("line {}", self.number),
            expected: format!("`{expected}`"),
            got: format!("`{}`", excerpt(got)),
        }
    }
}

fn hex(number: u64) -> String {
    format!("{number:016x}")
}

fn parse_hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

/// Parses exactly `count` numbers that are separated by spaces.
fn counters(text: &str, count: usize) -> Option<Vec<u64>> {
    let all = text.split_terminator(' ').map(str::parse).collect::<Result<Vec<_>, _>>();
    all.ok().filter(|all| all.len() == count)
}

fn format_hit(hit: Hit) -> String {
    let ordinal = hit.ordinal.map_or("state".to_owned(), |ordinal| ordinal.to_string());
    format!("{} {} {ordinal}", hit.level, hit.index)
}

fn parse_hit(text: &str) -> Option<Hit> {
    let [level, index, ordinal] = text.split(' ').collect::<Vec<_>>().try_into().ok()?;
    let ordinal = if ordinal == "state" { None } else { Some(ordinal.parse().ok()?) };
    Some(Hit { level: level.parse().ok()?, index: index.parse().ok()?, ordinal })
}

fn parse_level(text: &str) -> Option<LevelSummary> {
    let [states, fingerprints, links] = text.split(' ').collect::<Vec<_>>().try_into().ok()?;
    let states = states.parse().ok().filter(|states| *states > 0 && *states <= u32::MAX.into())?;
    Some(LevelSummary { states, fingerprints: parse_hex(fingerprints)?, links: parse_hex(links)? })
}
