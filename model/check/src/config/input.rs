//! Detects the format of each input file and passes the file to the matching reader.
//!
//! The readers add what they find to one `Sources`. Its `understood` counts the settings, brokers
//! and topics that were recognized, so a count that does not grow shows that a file had none.

mod command;
mod compose;
mod container;
mod describe;
mod documents;
pub mod folder;
mod hcl;
mod kubernetes;
mod operators;
mod properties;
mod release;
mod stateful_set;
mod terraform;
#[cfg(test)]
mod tests;
mod tree;
mod unread;
mod yaml;

pub use terraform::files::remedy_if_omitted;

use super::sources::Sources;

/// A file of this size or larger is rejected.
pub const MAX_MIB: usize = 16;

/// The size limit for Terraform files, whose parser needs far more time and memory per byte.
const MAX_HCL_MIB: usize = 2;

use properties::Reader;

pub const REMEDY: &str = "pass the running cluster's `kafka-topics --describe`, which is best, or \
                          the output of `helm template`, or flags such as --min.insync.replicas 2";

pub struct File {
    pub name: String,
    pub text: String,
}

enum Syntax {
    /// A properties file, or the output of one of Kafka's tools.
    Lines,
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
pub fn read(files: &[File]) -> Result<Sources, String> {
    // All YAML is parsed first, because a Kubernetes resource can refer to one in another file.
    let mut inputs = Vec::new();
    for file in files {
        let syntax = syntax(file);
        let documents = match syntax {
            Syntax::Yaml => yaml::parse(file)?,
            _ => Vec::new(),
        };
        inputs.push(Input { file, syntax, documents });
    }
    let mut resources =
        kubernetes::Resources::new(inputs.iter().flat_map(|input| &input.documents));

    let mut sources = Sources::default();
    let mut terraform_files = Vec::new();
    for Input { file, syntax, documents } in &inputs {
        let File { name, text } = file;
        let understood_before = sources.understood;
        match syntax {
            Syntax::Lines => properties::read(&mut sources, name, 1, text, Reader::of(name))?,
            Syntax::Yaml => documents::read(&mut sources, &mut resources, documents)?,
            Syntax::Hcl if text.len() >= MAX_HCL_MIB << 20 => {
                return Err(format!("{name}: the file is {MAX_HCL_MIB} MiB or more; split it"));
            }
            Syntax::Hcl => {
                terraform_files.push(*file);
                continue;
            }
            Syntax::Other(kind) => return Err(refusal(name, kind)),
        }

        // A folder of Kubernetes resources has files that do not concern Kafka.
        let has_resource = documents.iter().any(|document| document.at(&["kind"]).is_some());
        if sources.understood == understood_before && !has_resource {
            if text.contains('\0') {
                return Err(format!("{name}: this is not UTF-8 text; save it as that"));
            }
            return Err(format!(
                "{name}: it has no setting such as min.insync.replicas=2; {REMEDY}"
            ));
        }
    }

    // These need all files: a listing may be cut off, a Terraform file may use the variables of
    // another, and the Kubernetes resources must belong to one cluster.
    describe::check_counts(&mut sources);
    terraform::read(&mut sources, &terraform_files)?;
    resources.finish(&mut sources)?;
    Ok(sources)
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
