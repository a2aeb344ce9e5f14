//! What a Compose file takes from its surroundings: variables, volumes and other files.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::evidence::Fact;
use crate::input::disk::{Disk, absolute, as_word, folder_and_name};
use crate::input::mounts::{Content, Keeps};
use crate::input::properties::is_temporary;
use crate::input::tree::{MAX_DEPTH, Node};
use crate::sources::{Sources, Stated};

const IS_VARIABLE: &str = "this has a variable that .env or the shell may set";

/// The files that a plain `docker compose up` loads.
const MAIN: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
const OVERRIDES: [&str; 4] = [
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yaml",
    "docker-compose.override.yml",
];

/// Returns the files that Compose loads together with this one, if they exist.
pub fn overrides_of(file: &str) -> Vec<PathBuf> {
    let (folder, name) = folder_and_name(file);
    let others = if MAIN.contains(&name) { &OVERRIDES[..] } else { &[] };
    others.iter().map(|other| folder.join(other)).collect()
}

/// Returns the names of the variables that a file such as `.env` may set.
pub fn names_in(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| {
        let name = line.trim().trim_start_matches("export ").split(['=', ':']).next()?.trim();
        (!name.starts_with('#')).then_some(name)
    })
}

pub struct Project<'a> {
    document: &'a Node,
    /// This document and the others that were given.
    documents: &'a [&'a Node],
    pub disk: &'a Disk<'a>,
    /// `None` if the text was piped in or pasted, so that nothing is known of its neighbours.
    folder: Option<&'a Path>,
    /// A name for the machine on which the services run. Each document may be for another.
    pub host: String,
    /// The variables that `.env` sets.
    set_in_env: BTreeSet<String>,
    /// How many mounts have each source.
    users: BTreeMap<&'a str, usize>,
    /// The remedy for whatever only Compose can work out.
    pub command: String,
    has_used_default: Cell<bool>,
}

impl<'a> Project<'a> {
    pub fn new(document: &'a Node, documents: &'a [&'a Node], disk: &'a Disk<'a>) -> Self {
        let file = &*document.place.file;
        let folder = disk.has(Path::new(file)).then(|| folder_and_name(file).0);
        let env = folder.and_then(|folder| disk.read(&folder.join(".env"))).unwrap_or_default();

        let mut users = BTreeMap::new();
        let services =
            document.at(&["services"]).and_then(|all| all.map().ok()).into_iter().flatten();
        for mount in services.flat_map(|(_, service)| service.list("volumes")) {
            let source = mount.text_at(&["source"]).or(mount.text().ok()).unwrap_or_default();
            *users.entry(source.split(':').next().unwrap_or(source)).or_default() += 1;
        }

        let of_file = || documents.iter().filter(|other| *other.place.file == *file);
        let number = 1 + of_file().take_while(|other| !std::ptr::eq(**other, document)).count();
        Self {
            document,
            documents,
            disk,
            folder,
            host: if of_file().count() > 1 {
                format!("{file} ({number})")
            } else {
                file.to_owned()
            },
            set_in_env: names_in(&env).map(str::to_owned).collect(),
            users,
            command: format!("run `{} | check config -`", rendering(folder, documents)),
            has_used_default: Cell::new(false),
        }
    }

    pub fn services(&self) -> Result<&'a BTreeMap<String, Node>, String> {
        self.document.at(&["services"]).map_or(Ok(const { &BTreeMap::new() }), Node::map)
    }

    /// Whether the text is the output of `docker compose config`, which names the project and
    /// writes every mount in its long form.
    pub fn is_rendered(&self) -> bool {
        let services = self.services().into_iter().flatten();
        let mut mounts = services.flat_map(|(_, service)| service.list("volumes"));
        self.folder.is_none()
            && self.document.at(&["name"]).is_some()
            && mounts.all(|mount| mount.map().is_ok())
    }

    /// Whether each is a whole project, so that Compose does not merge them.
    pub fn is_apart_from(&self, other: &Self) -> bool {
        let is_main = |one: &Self| MAIN.contains(&folder_and_name(&one.document.place.file).1);
        (self.is_rendered() && other.is_rendered())
            || (is_main(self) && is_main(other) && self.folder != other.folder)
    }

    /// Notes the files that Compose loads besides those that were given.
    pub fn note_unread_files(&self, sources: &mut Sources) {
        let place = &self.document.place;
        let cause = match self.document.at(&["include"]) {
            Some(Node { place, .. }) => format!("{place}: this includes other files"),
            None if self.set_in_env.contains("COMPOSE_FILE")
                && MAIN.contains(&folder_and_name(&place.file).1) =>
            {
                format!("{}: .env chooses other files with COMPOSE_FILE", place.file)
            }
            None => return,
        };
        sources.understood += 1;
        sources.doubt(Fact::Every, format!("{cause}; {}", self.command));
    }

    pub fn has_used_default(&self) -> bool {
        self.has_used_default.get()
    }

    /// Replaces the variables in a value with their defaults. `decides` says whether the verdict
    /// can depend on the value.
    pub fn substituted(&self, stated: Stated, decides: bool) -> Stated {
        let Some(text) = stated.exposed().filter(|text| text.contains('$')) else { return stated };
        let place = &stated.place;

        // A default that decides nothing is no condition of the verdict.
        let had_used_default = self.has_used_default();
        let resolved = self.resolve(text);
        if !decides {
            self.has_used_default.set(had_used_default);
        }

        match resolved {
            Some(value) => Stated::new(&value, &format!("{place}, a variable's default")),
            None => Stated::unknown(format!("{place}: {IS_VARIABLE}; {}", self.command), place),
        }
    }

    /// Replaces each `${NAME:-default}` and `${NAME-default}` with its default. Returns `None` if
    /// the text has a variable without a default, or one that `.env` may set.
    pub fn resolve(&self, text: &str) -> Option<String> {
        // Replace the last variable first, so that one within a default is gone before the outer.
        let mut text = text.to_owned();
        for _ in 0..MAX_DEPTH {
            let Some((before, rest)) = text.rsplit_once('$') else { return Some(text) };
            let (inner, after) = rest.strip_prefix('{')?.split_once('}')?;
            let operator = inner.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
            let default = operator.strip_prefix(":-").or(operator.strip_prefix('-'))?;

            let name = &inner[..inner.len() - operator.len()];
            if self.folder.is_none() || self.set_in_env.contains(name) {
                return None;
            }
            self.has_used_default.set(true);
            text = format!("{before}{default}{after}");
        }
        None
    }

    /// Returns the path of a file to which the document refers, if that can be told.
    fn path(&self, written: &str) -> Option<PathBuf> {
        let path = PathBuf::from(self.resolve(written)?);
        if path.is_absolute() { Some(path) } else { Some(self.folder?.join(path)) }
    }

    pub fn file(&self, written: &str) -> Option<String> {
        self.disk.read(&self.path(written)?)
    }

    /// Returns a field of the named volume with which a mount's source begins.
    fn field_of_volume(&self, source: &str, path: &[&str]) -> Option<&'a str> {
        let name = source.split('/').next().unwrap_or(source);
        let documents = [self.document].into_iter().chain(self.documents.iter().copied());
        documents.filter_map(|one| one.at(&["volumes", name])).find_map(|one| one.text_at(path))
    }

    /// Whether the source of a mount is a named volume that no file declares.
    pub fn lacks_volume(&self, source: &str) -> bool {
        let name = source.split('/').next().unwrap_or(source);
        let mut declared = self.documents.iter().filter_map(|one| one.at(&["volumes"]));
        !is_of_host(source)
            && !declared.any(|all| all.map().map_or(true, |all| all.contains_key(name)))
    }

    /// Whether the source of a mount is a volume that its driver makes read-only.
    pub fn is_read_only(&self, source: &str) -> bool {
        let options = self.field_of_volume(source, &["driver_opts", "o"]);
        options.is_some_and(|options| options.split(',').any(|option| option.trim() == "ro"))
    }

    /// Describes the source of a mount, which is a named volume or a path of the host.
    pub fn volume(&self, source: &str) -> (Keeps, Content) {
        let option = |name| self.field_of_volume(source, &["driver_opts", name]);
        let is_bound = option("o").is_some_and(|options| options.contains("bind"));
        let on_host =
            |path: &str| Keeps::Source(Path::new(&self.host).join(path.trim_matches('/')));

        let device = option("device").filter(|_| is_bound || option("type") == Some("none"));
        if let Some(source) = device.or(is_of_host(source).then_some(source)) {
            let keeps = match self.resolve(source) {
                Some(path) if is_temporary(&path) => {
                    Keeps::AtRisk("the host may clear this folder; mount another folder")
                }
                Some(path) => on_host(&path),
                None => Keeps::Unknown(format!("{IS_VARIABLE}; {}", self.command)),
            };
            return (keeps, self.path(source).map_or(Content::Unknown, Content::OfHost));
        }

        let name = source.split('/').next().unwrap_or(source);
        let keeps = match (self.field_of_volume(source, &["driver"]), option("type")) {
            (_, Some("tmpfs" | "ramfs")) => return (Keeps::Nothing, Content::Empty),
            (None | Some("local"), None) => {
                let own_name = self.field_of_volume(source, &["name"]).unwrap_or(name);
                on_host(&source.replacen(name, own_name, 1))
            }
            _ => Keeps::Unknown(
                "the driver of this volume is not known; make sure that each node has a lasting \
                 disk of its own"
                    .into(),
            ),
        };
        (keeps, self.content_of_volume(name))
    }

    /// A named volume is empty at first, unless it exists already or another service fills it.
    fn content_of_volume(&self, name: &str) -> Content {
        let is_shared = self.users.get(name).is_some_and(|count| *count > 1);
        let is_external = self.document.at(&["volumes", name, "external"]).is_some();

        if is_external || is_shared { Content::Unknown } else { Content::Empty }
    }

    /// Returns what an entry under `configs` or `secrets` holds.
    pub fn config(&self, field: &str, name: &str) -> Content {
        if let Some(text) = self.document.at(&[field, name, "content"]) {
            return Content::Files(vec![(PathBuf::new(), text.clone())]);
        }
        let file = self.document.text_at(&[field, name, "file"]).and_then(|file| self.path(file));
        file.map_or(Content::Unknown, Content::OfHost)
    }
}

fn is_of_host(source: &str) -> bool {
    source.starts_with(['/', '.', '~']) || source.contains([':', '$'])
}

/// Returns a command that prints these documents as Compose reads them. Those of several folders
/// are for several hosts, and only all of them together are a cluster.
fn rendering(folder: Option<&Path>, documents: &[&Node]) -> String {
    let folders = documents.iter().map(|document| folder_and_name(&document.place.file).0);
    let folders: BTreeSet<&Path> = folders.filter(|_| folder.is_some()).collect();
    let options: Vec<_> = folders.iter().map(|folder| options(folder, documents)).collect();

    if options.len() < 2 {
        return format!("docker compose {}config", options.concat());
    }
    if options.iter().all(|options| !options.starts_with("-f ")) {
        let words: Vec<_> = folders.iter().map(|folder| as_word(folder)).collect();
        let each = r#"docker compose --project-directory "$host" config; echo ---"#;
        return format!("for host in {}; do {each}; done", words.join(" "));
    }
    let commands = options.iter().map(|options| format!("docker compose {options}config;"));
    format!("{{ {} }}", commands.collect::<Vec<_>>().join(" echo ---; "))
}

/// Returns the options with which `docker compose` loads these documents, each followed by a blank.
fn options(folder: &Path, documents: &[&Node]) -> String {
    let files = documents.iter().map(|document| &*document.place.file);
    let mut files: Vec<&str> = files
        .filter(|file| absolute(&folder_and_name(file).0.join(".")) == absolute(&folder.join(".")))
        .collect();
    files.sort_by_key(|file| !MAIN.contains(&folder_and_name(file).1));
    files.dedup();

    let is_default =
        |file: &&str| MAIN.iter().chain(&OVERRIDES).any(|name| *name == folder_and_name(file).1);
    if !files.iter().all(is_default) {
        return files.iter().map(|file| ["-f ", &as_word(Path::new(file)), " "].concat()).collect();
    }
    match as_word(folder).as_str() {
        "." => String::new(),
        folder => format!("--project-directory {folder} "),
    }
}
