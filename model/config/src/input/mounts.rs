//! What a container's mounts hold, and whether a node's data outlives the container.

use std::path::{Component, Path, PathBuf};

use super::container::{Container, Named, Platform};
use super::images::{LOG_DIRS, ZOOKEEPERS_FOLDERS};
use super::properties::has_role;
use super::tree::{Node, Place};
use crate::domains::Domain;
use crate::evidence::{Danger, Fact, Hazard, Keeping, RUNNING, Step, Target};
use crate::quoting::quoted;
use crate::sources::{Sources, Stated};

pub const NEW_FOLDER: &str = "a new pod gets a new folder here; name the folder after the pod";

pub struct Mount {
    /// The path in the container, or why it is not known.
    pub target: Result<PathBuf, String>,
    pub place: Place,
    pub keeps: Keeps,
    pub content: Content,
    pub is_read_only: bool,
}

/// What becomes of the data in a mount when its container is replaced.
#[derive(Clone)]
pub enum Keeps {
    Nothing,
    /// Each container has a volume of its own, which is named after this.
    Own(PathBuf),
    /// Whoever mounts this source has the same volume.
    Source(PathBuf),
    /// The cause, and a remedy that moves the data.
    AtRisk(&'static str),
    /// The cause and the remedy.
    Unknown(String),
}

/// What a mount holds before the node starts.
#[derive(Clone)]
pub enum Content {
    Empty,
    /// A file or a folder of the machine on which the files are.
    OfHost(PathBuf),
    /// The files of a `ConfigMap`, by their paths within the mount.
    Files(Vec<(PathBuf, Node)>),
    Unknown,
}

pub enum Lookup {
    Found {
        file: String,
        first_line: usize,
        text: String,
    },
    Absent,
    /// Why it is not known, as `place: cause; remedy`.
    Unknown(String),
}

impl Mount {
    /// Whether it may replace this file or folder, or a part of it.
    pub fn may_change(&self, path: &Path) -> bool {
        let overlaps = |target: &PathBuf| overlap(path, target);
        !matches!(self.content, Content::Empty) && self.target.as_ref().map_or(true, overlaps)
    }

    /// Whether an image that is not known may read its settings from here.
    pub fn may_have_settings(&self) -> bool {
        let suggests_settings = |target: &PathBuf| {
            let name = target.file_name().unwrap_or_default().to_string_lossy();
            target == Path::new("/etc/kafka")
                || ["conf", "config", "kraft", "shared"].contains(&&*name)
                || (name.contains(".properties") && !name.contains("log4j"))
        };
        !matches!(self.content, Content::Empty)
            && self.target.as_ref().map_or(true, suggests_settings)
    }

    /// Returns a name that all mounts of this volume share, followed by the folder within it.
    pub fn volume(&self) -> Option<&Path> {
        match &self.keeps {
            Keeps::Own(volume) | Keeps::Source(volume) => Some(volume),
            Keeps::Nothing | Keeps::AtRisk(_) | Keeps::Unknown(_) => None,
        }
    }

    fn is_lasting(&self) -> bool {
        !matches!(self.keeps, Keeps::Nothing)
    }
}

/// Whether one of the paths lies within the other.
pub fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// Returns the mount that has this path, with its own path and the rest.
pub fn innermost<'m>(mounts: &'m [Mount], path: &Path) -> Option<(&'m Mount, &'m Path, PathBuf)> {
    let enclosing = mounts.iter().filter_map(|mount| {
        let target = mount.target.as_deref().ok()?;
        Some((mount, target, path.strip_prefix(target).ok()?.to_owned()))
    });
    enclosing.max_by_key(|(_, target, _)| target.components().count())
}

/// Looks for a file that is mounted at this path of the container.
pub fn file(container: &Container<'_>, path: &Path) -> Lookup {
    let Some((mount, _, rest)) = innermost(&container.mounts, path) else { return Lookup::Absent };
    let place = &mount.place;
    let unknown = format!("{place}: the settings that are mounted here were not found; {RUNNING}");

    // A volume that is mounted far above the file is meant for the data.
    let is_for_data = rest.components().count() > 1 && mount.is_lasting();

    match &mount.content {
        Content::Empty => Lookup::Absent,
        Content::Unknown if is_for_data => Lookup::Absent,
        Content::Unknown => Lookup::Unknown(unknown),
        Content::OfHost(source) => {
            let file: PathBuf = source.components().chain(rest.components()).collect();
            let is_folder = rest.components().count() == 1 && container.disk.has(source);
            match container.disk.read(&file) {
                Some(text) => {
                    let shown = file.strip_prefix(".").unwrap_or(&file).display().to_string();
                    Lookup::Found { file: shown, first_line: 1, text }
                }
                None if is_for_data || is_folder => Lookup::Absent,
                None => Lookup::Unknown(unknown),
            }
        }
        Content::Files(files) => match files.iter().find(|(name, _)| *name == rest) {
            // A block scalar starts on the line after its `|`.
            Some((_, node)) => node.text().map_or(Lookup::Unknown(unknown), |text| Lookup::Found {
                file: node.place.file.to_string(),
                first_line: node.place.line + 1,
                text: text.to_owned(),
            }),
            None => Lookup::Absent,
        },
    }
}

/// Whether a path has a variable that changes when a pod is replaced.
pub fn changes_with_pod(path: &str) -> bool {
    path.contains("UID)") || path.contains("IP)")
}

/// Records where the data of a broker, a controller or ZooKeeper is kept.
pub fn add_storage(sources: &mut Sources, container: &Container<'_>, settings: &Named) {
    let roles = settings.get("process.roles");
    let logs = &settings[LOG_DIRS];

    if container.known_image().is_some_and(|image| image.is_zookeeper) {
        // If the image's own folders are missing, `logs` says why.
        let folders = ZOOKEEPERS_FOLDERS.iter().filter_map(|name| settings.get(*name));
        for folder in folders.chain(Some(logs).filter(|logs| logs.value.is_err())) {
            add_folders(sources, container, folder, Danger::LostMetadata);
        }
        return;
    }

    let metadata = settings.get("metadata.log.dir");
    if has_role("broker", roles) {
        add_folders(sources, container, logs, Danger::LostLogs);
    } else if metadata.is_none() {
        add_folders(sources, container, logs, Danger::LostMetadata);
    }
    if let Some(metadata) = metadata.filter(|_| has_role("controller", roles)) {
        add_folders(sources, container, metadata, Danger::LostMetadata);
    }
}

fn add_folders(sources: &mut Sources, container: &Container<'_>, list: &Stated, danger: Danger) {
    let owner = Target::new(&container.name, container.place);
    let may_last = container.mounts.iter().any(Mount::is_lasting);
    let folders = match &list.value {
        Ok(folders) => folders.expose().split(',').map(str::trim),
        Err(why) if may_last => return sources.doubt(Fact::Storage, why.clone()),
        Err(_) => {
            sources.keep_by(keeping(container, None));
            return sources.add_hazard(danger, "mount a volume for the data of", owner);
        }
    };

    for folder in folders {
        if let Some((Mount { place, is_read_only: true, .. }, ..)) =
            innermost(&container.mounts, Path::new(folder))
        {
            let why = "a node cannot keep its data on a read-only volume; mount it for writing";
            sources.doubt(Fact::Start, format!("{place}: {why}"));
        }
        let hazards_before = sources.hazards.len();
        match fate(container, list, Path::new(folder)) {
            Fate::Kept(mount, rest) => add_folder(sources, container, mount, &rest),
            Fate::Unknown(why) if may_last => sources.doubt(Fact::Storage, why),
            Fate::AtRisk(why) => {
                sources.keep_by(keeping(container, Some(folder)));
                sources.doubt(Fact::Storage, why);
            }
            Fate::Unknown(_) | Fate::Lost => add_remedy(sources, container, list, folder, danger),
        }
        if sources.hazards.len() > hazards_before {
            sources.keep_by(keeping(container, Some(folder)));
        }
    }
}

/// Says how the data in this folder can be kept while it gets other storage.
fn keeping(container: &Container<'_>, folder: Option<&str>) -> Keeping {
    let mount = folder.and_then(|folder| innermost(&container.mounts, Path::new(folder)));
    let may_be_in_memory = mount.is_some_and(|(mount, ..)| !mount.is_lasting());
    match container.platform {
        Platform::Compose { .. } if !may_be_in_memory => Keeping::CopyFromContainers,
        _ => Keeping::AddNodes,
    }
}

/// Records that a node keeps its data in the folder `rest` of a volume.
fn add_folder(sources: &mut Sources, container: &Container<'_>, mount: &Mount, rest: &Path) {
    sources.storage.get_or_insert_with(|| mount.place.to_string());
    let Some(volume) = mount.volume() else { return };
    let folder = volume.join(rest);
    sources.writers.add_data(volume, folder.clone());

    if let (Platform::Kubernetes, Keeps::Source(_), Some(claim)) =
        (container.platform, &mount.keeps, volume.iter().next())
    {
        sources.place(&container.name).domains.insert(Domain::Volume(claim.display().to_string()));
    }
    // A variable gives each container a folder of its own.
    if matches!(mount.keeps, Keeps::Source(_)) && !folder.to_string_lossy().contains('$') {
        let is_scaled = container.count.is_some_and(|count| count > 1);
        sources.add_folder(folder, Target::new(&container.name, &mount.place), is_scaled);
    }
}

enum Fate<'m> {
    /// The mount, and the folder within it.
    Kept(&'m Mount, PathBuf),
    Lost,
    /// It may be lost, and the remedy moves it.
    AtRisk(String),
    Unknown(String),
}

/// Says what becomes of a folder when the container is replaced.
fn fate<'m>(container: &'m Container<'_>, list: &Stated, folder: &Path) -> Fate<'m> {
    let has_variable = folder.to_string_lossy().contains('$');
    let is_plain =
        folder.is_absolute() && folder.components().all(|part| part != Component::ParentDir);
    let found = innermost(&container.mounts, folder).filter(|_| is_plain);

    let Some((mount, target, rest)) = found.filter(|(mount, ..)| mount.is_lasting()) else {
        if let Some(why) = container.mounts.iter().find_map(|mount| mount.target.clone().err()) {
            return Fate::Unknown(why);
        }
        if !is_plain || (has_variable && !list.is_default) {
            let why = "it is not known whether this folder is on a volume; write its whole path";
            return Fate::Unknown(format!("{}: {why}", list.place));
        }
        return Fate::Lost;
    };

    let place = &mount.place;
    let hiding = declared_volume(container, folder).filter(|volume| !target.starts_with(volume));
    match (container.platform, hiding, &mount.keeps) {
        (Platform::Compose { .. }, Some(_), _) => Fate::Lost,
        (Platform::Kubernetes, Some(volume), _) => Fate::AtRisk(format!(
            "{place}: containerd hides this volume behind an empty one that the image declares; \
             mount the volume at {volume}"
        )),
        (Platform::Compose { has_hostname: false }, ..) if has_variable => Fate::Lost,
        _ if changes_with_pod(&folder.to_string_lossy()) => {
            Fate::AtRisk(format!("{place}: {NEW_FOLDER}"))
        }
        (.., Keeps::AtRisk(why)) => Fate::AtRisk(format!("{place}: {why}")),
        (.., Keeps::Unknown(why)) => Fate::Unknown(format!("{place}: {why}")),
        _ => Fate::Kept(mount, rest),
    }
}

/// Returns the folder around this one that the image declares as a volume.
fn declared_volume(container: &Container<'_>, folder: &Path) -> Option<&'static str> {
    container.known_image()?.volumes.iter().copied().find(|volume| folder.starts_with(volume))
}

/// Adds the steps that put a folder on a volume.
fn add_remedy(
    sources: &mut Sources,
    container: &Container<'_>,
    list: &Stated,
    folder: &str,
    danger: Danger,
) {
    // Use the folder that the image has prepared for a volume, because the node may not be allowed
    // to write to a new one elsewhere.
    let prepared = container.known_image().and_then(|image| image.volumes.first().copied());
    let around = declared_volume(container, Path::new(folder));
    let is_moved = list.is_default && (around.is_none() || folder.contains('$'));
    let path = around.or(prepared.filter(|_| is_moved)).unwrap_or(folder);

    let kind = match container.platform {
        Platform::Compose { .. } => "a named volume",
        Platform::Kubernetes => "a claim of volumeClaimTemplates",
    };
    let covering = innermost(&container.mounts, Path::new(if is_moved { path } else { folder }));
    if let Some((Mount { place, .. }, ..)) = covering.filter(|(mount, ..)| !mount.is_lasting()) {
        let action = format!("put {kind} on a disk in place of the temporary mount of");
        return sources.add_hazard(danger, &action, Target::new(&container.name, place));
    }

    // A volume that holds nothing yet was probably meant for the data.
    let is_spare = |mount: &&Mount| mount.is_lasting() && matches!(mount.content, Content::Empty);
    let volumes =
        container.mounts.iter().filter(is_spare).filter_map(|mount| mount.target.as_ref().ok());
    let spare = volumes.filter_map(|target| target.to_str()).find(|target| {
        *target == path || (is_moved && prepared.is_some() && target.contains("data"))
    });

    let path = spare.unwrap_or(path);
    let is_mounted = innermost(&container.mounts, Path::new(path))
        .is_some_and(|(mount, target, _)| mount.is_lasting() && target == Path::new(path));
    if !is_mounted {
        let action = format!("mount {kind} at {} for", quoted(path));
        let mut reason = danger.reason().to_owned();
        if container.platform != Platform::Kubernetes {
            reason += ". Declare it under `volumes`, and let the image's user own it";
        }
        let step = Step::new(&action, &reason, Target::new(&container.name, container.place));
        sources.hazards.push(Hazard { danger, step });
    }
    if let Some(spot) = list.spot.as_ref().filter(|_| is_mounted || (is_moved && path != folder)) {
        // The top of a claim has a folder `lost+found`, which Kafka refuses.
        let step = spot.step(&format!("{}/logs", quoted(path)), danger.reason());
        sources.hazards.push(Hazard { danger, step });
    } else if is_mounted {
        sources.add_hazard(
            danger,
            "move the data onto the volume of",
            Target::new(&container.name, container.place),
        );
    }
}
