//! Reads the files and folders that `check config` is given.
//!
//! A file that is named is always read. In a folder, a file's name gives it a `Role`: Terraform
//! loads it with its module, or only on request, or it is a *candidate* whose text decides whether
//! it concerns Kafka.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use klog_config::evidence::Fact;
use klog_config::input::folder::{Relevance, Role, names_kafka, relevance, role};
use klog_config::input::{self, File, MAX_MIB, REMEDY};
use klog_terminal::exit::UsageError;
use klog_terminal::screen::listed;

use super::assignments;

/// How many files and folders of one subfolder are looked at, to tell whether it concerns Kafka.
const MOST_ENTRIES: usize = 500;

#[derive(Default)]
pub struct Found {
    pub files: Vec<File>,
    /// What was left out, and could change the answer.
    pub doubts: Vec<(Fact, String)>,
    /// Where the files are, as the user would write it.
    paths: Vec<PathBuf>,
    /// The same places without links, so that no file is read twice.
    resolved: BTreeSet<PathBuf>,
}

/// Reads each file, and the files of each folder that concern Kafka.
pub fn read(paths: &[&Path]) -> Result<Found, UsageError> {
    let mut found = Found::default();
    let names_variables = paths.iter().any(|path| role_of(path) == Role::OnRequest);
    for path in paths {
        if path.is_dir() && path.as_os_str() != "-" {
            found.add_folder(path, names_variables)?;
        } else {
            found.add(path, read_file(path)?);
        }
    }

    // A subfolder may be named after its parent.
    for folder in paths.iter().filter(|path| path.is_dir()) {
        for subfolder in found.unread_subfolders(folder) {
            let remedy = "name the subfolder too, or name only the files beside it";
            let why = format!("{subfolder}: this subfolder has Kafka's settings; {remedy}");
            found.doubts.push((Fact::Further, why));
        }
    }
    found.doubt_omitted_files();
    Ok(found)
}

/// Returns the text of a file to which a given one refers. A folder counts as an empty file.
pub fn neighbour(path: &Path) -> Option<String> {
    if path.is_dir() {
        return Some(String::new());
    }
    path.is_file().then(|| read_file(path).ok()).flatten().map(|file| file.text)
}

impl Found {
    fn add(&mut self, path: &Path, file: File) {
        if self.resolved.insert(resolved(path)) {
            self.paths.push(path.to_owned());
            self.files.push(file);
        }
    }

    /// Adds the files of a folder. Like Terraform and kubectl, reads no subfolder, which may be for
    /// another cluster. `names_variables` says whether the user has named a `.tfvars` file that
    /// Terraform loads only on request.
    fn add_folder(&mut self, folder: &Path, names_variables: bool) -> Result<(), UsageError> {
        let entries = entries(folder).map_err(|error| unreadable(folder, &error))?;
        let mut has_settings = false;
        let mut refusals = Vec::new();
        for path in entries.iter().filter(|path| path.is_file()) {
            let file = match role_of(path) {
                Role::OfModule => read_file(path)?,
                Role::Candidate => match candidate(path) {
                    Ok(Some(file)) => file,
                    Ok(None) => continue,
                    Err(why) => {
                        refusals.push(why);
                        continue;
                    }
                },
                Role::OnRequest if !names_variables => {
                    let cause = "Terraform loads this file only on request, so it was not read";
                    let name = path.display();
                    let remedy = format!("name {name} too, or name only the .tf files");
                    self.doubts.push((Fact::Every, format!("{name}: {cause}; {remedy}")));
                    continue;
                }
                Role::OnRequest | Role::Other => continue,
            };
            has_settings = true;
            self.add(path, file);
        }

        if has_settings {
            self.doubts.extend(refusals.into_iter().map(|why| (Fact::Further, why)));
            return Ok(());
        }
        let subfolders = self.unread_subfolders(folder);
        let remedy = match subfolders.len() {
            0 => REMEDY.to_owned(),
            count => format!("name a subfolder, such as {}", listed(&subfolders[..count.min(3)])),
        };
        let empty = format!("{}: no file in this folder has Kafka's settings", folder.display());
        Err(refusals.into_iter().next().unwrap_or(format!("{empty}; {remedy}")))
    }

    /// Returns the subfolders that have a file with Kafka's settings that was not read.
    fn unread_subfolders(&self, folder: &Path) -> Vec<String> {
        let subfolders = entries(folder).unwrap_or_default().into_iter();
        let unread = subfolders.filter(|path| path.is_dir() && self.has_unread_settings(path));
        unread.map(|path| path.display().to_string()).collect()
    }

    fn has_unread_settings(&self, folder: &Path) -> bool {
        let mut to_visit = vec![folder.to_owned()];
        for _ in 0..MOST_ENTRIES {
            let Some(path) = to_visit.pop() else { break };
            if path.is_dir() {
                to_visit.extend(entries(&path).unwrap_or_default());
            } else if !self.resolved.contains(&resolved(&path)) && concerns_kafka(&path) {
                return true;
            }
        }
        false
    }

    /// Notes the files that Terraform would load with those that were read.
    fn doubt_omitted_files(&mut self) {
        let is_terraform =
            |path: &&PathBuf| path.extension().is_some_and(|end| end == "tf" || end == "tofu");
        let folders: BTreeSet<_> =
            self.paths.iter().filter(is_terraform).filter_map(|path| path.parent()).collect();

        for path in folders.into_iter().flat_map(entries).flatten() {
            if let Some(remedy) = input::remedy_if_omitted(file_name(&path))
                && !self.resolved.contains(&resolved(&path))
            {
                let cause = "Terraform loads this file, but it was not read";
                self.doubts.push((Fact::Every, format!("{}: {cause}; {remedy}", path.display())));
            }
        }
    }
}

/// Lists what a folder has, by name, without what is hidden.
fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let prefix = if folder == Path::new(".") { Path::new("") } else { folder };
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder.join("."))? {
        paths.push(prefix.join(entry?.file_name()));
    }
    paths.retain(|path| !file_name(path).starts_with('.'));
    paths.sort();
    Ok(paths)
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn role_of(path: &Path) -> Role {
    role(file_name(path))
}

fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Returns the file if it concerns Kafka, or the reason why it cannot be read although it may.
fn candidate(path: &Path) -> Result<Option<File>, UsageError> {
    let file = read_file(path)?;
    match relevance(&file) {
        Relevance::Read => Ok(Some(file)),
        Relevance::Refused(why) => Err(why),
        Relevance::Unrelated => Ok(None),
    }
}

fn concerns_kafka(path: &Path) -> bool {
    let may_have_settings = matches!(role_of(path), Role::OfModule | Role::Candidate);
    let file = (may_have_settings && path.is_file()).then(|| read_file(path));
    file.is_some_and(|file| file.is_ok_and(|file| names_kafka(&file)))
}

fn read_file(path: &Path) -> Result<File, UsageError> {
    let name = path.display().to_string();
    let input: Box<dyn Read> = match path.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(fs::File::open(path).map_err(|error| unreadable(path, &error))?),
    };

    let mut bytes = Vec::new();
    let limit = MAX_MIB << 20;
    let size = input.take(limit as u64).read_to_end(&mut bytes);
    if size.map_err(|error| unreadable(path, &error))? == limit {
        return Err(format!("{name}: the file is {MAX_MIB} MiB or more; describe fewer topics"));
    }

    Ok(File { name, text: klog_settings::decode(&bytes) })
}

fn unreadable(path: &Path, error: &io::Error) -> UsageError {
    let name = path.display().to_string();
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::InvalidFilename => {
            assignments::no_such_file(&name)
        }
        ErrorKind::PermissionDenied => {
            format!("{name}: you may not read this; change its permissions, or name a copy")
        }
        _ => format!("{name}: this cannot be read as a file; name a file or a folder of settings"),
    }
}
