//! Detects the format of each input file and passes the file to the matching reader.
//!
//! The readers add what they find to one `Sources`. Its `understood` counts the settings, brokers
//! and topics that were recognized, so a count that does not grow shows that a file had none.

mod affinity;
mod command;
mod compose;
mod container;
mod describe;
mod disk;
mod documents;
pub mod folder;
mod format;
mod hcl;
mod images;
mod kubernetes;
mod kustomize;
mod log;
mod mounts;
mod operators;
mod pods;
mod properties;
mod shell;
mod startup;
mod stateful_set;
mod terraform;
#[cfg(test)]
mod tests;
mod tree;
mod unread;
mod writers;
mod yaml;

use std::collections::BTreeSet;
use std::path::Path;

pub use terraform::files::remedy_if_omitted;

pub(super) use command::IN_CREATION;
pub(super) use startup::Startup;
pub(super) use tree::is_over_limit;
pub(super) use writers::Writers;

use super::evidence::{COMMAND_LINE, Fact};
use super::sources::Sources;
use disk::{Disk, Neighbours, absolute};
use properties::Reader;

/// A file of this size or larger is rejected.
pub const MAX_MIB: usize = 64;

/// The size limit for Terraform files, whose parser needs far more time and memory per byte.
const MAX_HCL_MIB: usize = 2;

pub const REMEDY: &str = "pass the running cluster's `kafka-topics --describe`, which is best, or \
                          the output of `helm template`, or flags such as --min.insync.replicas 2";

pub struct File {
    pub name: String,
    pub text: String,
}

enum Syntax {
    /// A properties file, or the output of one of Kafka's tools.
    Lines,
    Log,
    /// YAML or JSON.
    Yaml,
    Hcl,
    /// A format that is not read, with its name for the error message.
    Other(&'static str),
}

struct Input<'a> {
    file: &'a File,
    syntax: Syntax,
    /// The file's documents, if it is YAML or JSON.
    documents: Vec<tree::Node>,
}

/// Reads files that describe one cluster. All Terraform files are treated as one module.
/// `neighbours` gives the files that Compose or Kustomize would load with them.
pub fn read(files: &[File], neighbours: Neighbours<'_>) -> Result<Sources, String> {
    let disk = Disk::new(neighbours);
    let loaded = loaded_with(files, &disk);

    // All YAML is parsed first, because a resource can refer to one in another file.
    let mut inputs = Vec::new();
    for file in files.iter().chain(&loaded) {
        let syntax = syntax(file);
        let documents = match syntax {
            Syntax::Yaml => yaml::parse(file)?,
            _ => Vec::new(),
        };
        inputs.push(Input { file, syntax, documents });
    }
    let documents = || inputs.iter().flat_map(|input| &input.documents);

    let mut sources = Sources::default();
    sources.has_files = files.iter().any(|file| file.name != COMMAND_LINE);
    let mut kustomizations = documents().filter(|document| kustomize::is_kustomization(document));
    if let Some(why) = kustomizations.find_map(kustomize::need_to_render) {
        sources.doubt(Fact::Every, why);
        return Ok(sources);
    }

    // Compose comes first, because it says which of the other files are its own.
    let of_compose: Vec<_> =
        inputs.iter().flat_map(|one| documents::of_compose(&one.documents)).collect();
    compose::read(&mut sources, &of_compose, &disk)?;

    let mut resources = kubernetes::Resources::new(documents());
    let mut terraform_files = Vec::new();
    for input in &inputs {
        let File { name, text } = input.file;
        match input.syntax {
            Syntax::Hcl if text.len() >= MAX_HCL_MIB << 20 => {
                return Err(format!("{name}: the file is {MAX_HCL_MIB} MiB or more; split it"));
            }
            Syntax::Hcl => terraform_files.push(input.file),
            Syntax::Lines if disk.has_used(name) => {}
            _ => read_file(&mut sources, &mut resources, input, &disk)?,
        }
    }

    // These need all files: a listing may be cut off, a Terraform file may use the variables of
    // another, and the Kubernetes resources must belong to one cluster.
    describe::check_counts(&mut sources);
    terraform::read(&mut sources, &terraform_files)?;
    resources.finish(&mut sources)?;
    if let Some(first) = of_compose.first().filter(|_| sources.understood == 0) {
        return Err(no_setting(&first.place.file));
    }
    startup::finish(&mut sources);
    writers::finish(&mut sources);
    note_missing_nodes(&mut sources);
    Ok(sources)
}

/// Returns the files that were not given, and that Compose or Kustomize loads with those that were.
fn loaded_with(files: &[File], disk: &Disk<'_>) -> Vec<File> {
    let mut seen: BTreeSet<_> = files.iter().map(|file| absolute(Path::new(&file.name))).collect();
    let mut loaded = Vec::new();
    for File { name, .. } in files.iter().filter(|file| disk.has(Path::new(&file.name))) {
        let (_, own_name) = disk::folder_and_name(name);
        let overrides = compose::overrides_of(name).into_iter().map(|path| (path, ""));
        let kustomizations = kustomize::beside(name).map(|path| (path, own_name));

        // A kustomization counts only if it names the file.
        for (path, required) in overrides.chain(kustomizations) {
            if !seen.contains(&absolute(&path))
                && let Some(text) = disk.read(&path).filter(|text| text.contains(required))
            {
                seen.insert(absolute(&path));
                loaded.push(File { name: path.display().to_string(), text });
            }
        }
    }
    loaded
}

fn read_file(
    sources: &mut Sources,
    resources: &mut kubernetes::Resources,
    Input { file: File { name, text }, syntax, documents }: &Input<'_>,
    disk: &Disk<'_>,
) -> Result<(), String> {
    let understood_before = sources.understood;
    match syntax {
        Syntax::Other(kind) => return Err(refusal(name, kind)),
        Syntax::Yaml => documents::read(sources, resources, documents, disk)?,
        Syntax::Log => {
            let of_tools = log::read(sources, name, text)?;
            properties::read(sources, name, 1, &of_tools, Reader::Unknown)?;
        }
        Syntax::Lines | Syntax::Hcl => properties::read(sources, name, 1, text, Reader::of(name))?,
    }

    // A project or a folder of resources has files that do not concern Kafka.
    let is_part = documents.iter().any(|document| document.at(&["kind"]).is_some())
        || documents::of_compose(documents).next().is_some()
        || kustomize::is_named_so(name)
        || name.contains("compose.override.");
    if sources.understood > understood_before || is_part {
        return Ok(());
    }
    if text.contains('\0') {
        return Err(format!("{name}: this is not UTF-8 text; save it as that"));
    }
    Err(no_setting(name))
}

/// Notes the kinds of node that the cluster must have, and that no file describes.
fn note_missing_nodes(sources: &mut Sources) {
    if sources.has_only_controllers() {
        let why = "the files describe only controllers; add those of the brokers";
        sources.doubt(Fact::Further, why.to_owned());
    }

    let has_containers = sources.storage.is_some() || !sources.hazards.is_empty();
    if let Some(place) = sources.zookeeper.clone().filter(|_| has_containers)
        && !sources.has_zookeepers_storage
    {
        // The file that runs it may have further brokers.
        sources.add_brokers("other hosts", None, &place);
        let why = "no file shows the storage of this ZooKeeper; add the file that runs it";
        sources.doubt(Fact::Storage, format!("{place}: {why}"));
    }
}

fn no_setting(file: &str) -> String {
    format!("{file}: it has no setting such as min.insync.replicas=2; {REMEDY}")
}

fn refusal(place: &str, kind: &str) -> String {
    format!("{place}: {kind} is not read; {REMEDY}")
}

/// Detects a file's format, by its content where possible, because standard input has no file name.
fn syntax(file: &File) -> Syntax {
    let lines = properties::first_lines(&file.text, 1);
    let lines: Vec<&str> = lines.iter().map(|(_, line)| line.as_str()).collect();
    let first = lines.first().map_or("", |line| line.trim());
    let (_, extension) = file.name.rsplit_once('.').unwrap_or_default();

    let any_line = |test: fn(&str) -> bool| lines.iter().any(|line| test(line));
    let is_yaml =
        || (0..lines.len()).any(|index| is_nested(lines[index], lines.get(index + 1).copied()));

    // The first arm that matches wins, so the surest signs come first.
    match extension.to_lowercase().as_str() {
        "tf" | "tfvars" | "tofu" => Syntax::Hcl,
        "json" if file.name.to_lowercase().ends_with(".tfvars.json") => {
            Syntax::Other("Terraform's JSON syntax")
        }
        "hcl" if file.name.ends_with("terragrunt.hcl") => Syntax::Other("a Terragrunt file"),
        "toml" => Syntax::Other("TOML"),
        _ if log::is_log(&file.text) => Syntax::Log,
        _ if first.starts_with('<') => Syntax::Other("XML"),
        _ if begins_json(first) => Syntax::Yaml,
        _ if any_line(|line| !line.starts_with(' ') && opens_block(line)) => Syntax::Hcl,
        _ if is_yaml() => Syntax::Yaml,
        _ if any_line(|line| describe::is_heading(line.trim())) => Syntax::Lines,
        "yaml" | "yml" | "json" => Syntax::Yaml,
        "csv" | "tsv" => Syntax::Other("a table"),
        _ if any_line(opens_block) => Syntax::Hcl,
        _ if any_line(is_section) => Syntax::Other("TOML or INI with sections"),
        _ if lines.iter().skip(1).any(|line| *line == "---") => Syntax::Yaml,
        _ => Syntax::Lines,
    }
}

/// Whether the line begins a JSON object or array. A `[` could also begin a section or a timestamp.
fn begins_json(line: &str) -> bool {
    match line.strip_prefix('[') {
        Some(rest) => matches!(rest.trim().chars().next(), None | Some('{' | '"')),
        None => line.starts_with('{'),
    }
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "._-\"'".contains(c))
}

/// Whether the line opens a block, as in `resource "a" "b" {` or `config = {`.
fn opens_block(line: &str) -> bool {
    let Some((head, rest)) = line.split_once('{') else { return false };
    let head = if rest.is_empty() { head.trim_end_matches([' ', '=']) } else { head };
    !head.trim().is_empty() && head.split_whitespace().all(is_word)
}

/// Whether the line is a heading such as `[server]`.
fn is_section(line: &str) -> bool {
    let line = line.split('#').next().unwrap_or(line).trim();
    line.starts_with('[')
        && line.ends_with(']')
        && line.trim_matches(['[', ']']).split(' ').all(is_word)
}

/// Whether the line has YAML structure that a properties file would not have.
fn is_nested(line: &str, next: Option<&str>) -> bool {
    let item = line.trim().strip_prefix("- ");
    let Some((key, value)) = item.unwrap_or(line).split_once(':') else { return false };
    let key = key.trim();
    let value = value.trim();

    let indent = |line: &str| line.len() - line.trim_start().len();
    let has_child =
        next.is_some_and(|next| indent(next) > indent(line) || next.trim().starts_with("- "));
    let may_have_child =
        value.is_empty() || value.starts_with(['&', '#', '|', '>']) || item.is_some();

    is_word(key) && (key == "apiVersion" || value.starts_with('{') || (may_have_child && has_child))
}
