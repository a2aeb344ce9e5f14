//! Decides in which order the files of a Terraform module apply, and warns about those that may not
//! have the intended effect.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{self, PathBuf};

use crate::evidence::Fact;
use crate::input::File;
use crate::input::hcl::Parsed;
use crate::quoting::quoted;
use crate::sources::Sources;

/// The order in which Terraform loads files of variables: `terraform.tfvars`, then the
/// `.auto.tfvars` files by name, then the files that are given with `-var-file`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Loading {
    First,
    ByName(String),
    OnRequest,
}

impl Loading {
    /// Classifies a file in the module's own folder.
    fn of(file_name: &str) -> Self {
        match file_name {
            "terraform.tfvars" => Self::First,
            name if name.ends_with(".auto.tfvars") => Self::ByName(name.to_owned()),
            _ => Self::OnRequest,
        }
    }
}

/// Whether Terraform loads the variables in this file without being asked to.
pub fn is_loaded(file_name: &str) -> bool {
    Loading::of(file_name) != Loading::OnRequest
}

/// Returns a remedy if Terraform would load this file from the module's folder, and leaving the
/// file out could change the result unnoticed.
pub fn remedy_if_omitted(file_name: &str) -> Option<&'static str> {
    match file_name.rsplit_once('.')? {
        (stem, "json") if is_loaded(stem) => Some("convert it to .tfvars and name that"),
        (stem, "json") if matches!(stem.rsplit_once('.'), Some((_, "tf" | "tofu"))) => {
            Some("convert it to .tf and name that")
        }
        (stem, "tf" | "tofu") if stem.rsplit('_').next() == Some("override") => {
            Some("merge it into the files that it overrides")
        }
        _ => is_loaded(file_name).then_some("name it too"),
    }
}

/// Parses the files, and sorts them as Terraform does. The last value of a variable wins.
pub fn parse(sources: &mut Sources, files: &[&File]) -> Result<Vec<Parsed>, String> {
    let mut files = files.iter().map(|file| Parsed::new(file)).collect::<Result<Vec<_>, _>>()?;

    // Terraform loads a file by its name only from the module's own folder.
    let module = module_folder(&files)?;
    let loading = |file: &Parsed| match file.name.rsplit(['/', '\\']).next() {
        Some(name) if module.is_none() || folder(file) == module => Loading::of(name),
        _ => Loading::OnRequest,
    };
    files.sort_by_cached_key(loading);

    let requested = files.iter().filter(|file| loading(file) == Loading::OnRequest);
    sources
        .doubts
        .extend(overridden_variables(requested).into_iter().map(|why| (Fact::Every, why)));
    check_declarations(sources, &files);
    Ok(files)
}

/// Returns the folder of the files that have blocks, other than standard input. A second folder is
/// an error, because a child module would be checked with its defaults instead of its caller's
/// arguments.
fn module_folder(files: &[Parsed]) -> Result<Option<PathBuf>, String> {
    let has_blocks = |file: &&Parsed| file.body.blocks().next().is_some();
    let mut files = files.iter().filter(has_blocks).filter(|file| &*file.name != "-");
    let Some(first) = files.next() else { return Ok(None) };

    match files.find(|file| folder(file) != folder(first)) {
        None => Ok(folder(first)),
        Some(Parsed { name, .. }) => Err(format!(
            "{name}: it is in another module than {}; check one module at a time, with its \
             arguments in a .tfvars file",
            first.name
        )),
    }
}

fn folder(file: &Parsed) -> Option<PathBuf> {
    let folder = path::absolute(&*file.name).ok()?.parent()?.to_owned();
    Some(folder.canonicalize().unwrap_or(folder))
}

/// Warns about each value that fails to set its variable, because the name is misspelled or the
/// file is not a `.tfvars` file.
fn check_declarations(sources: &mut Sources, files: &[Parsed]) {
    let Sources { warnings, plain_names, .. } = sources;
    let variables = files.iter().flat_map(|file| file.body.get_blocks("variable"));
    let declared: BTreeSet<&str> =
        variables.filter_map(|variable| Some(variable.labels.first()?.as_str())).collect();

    for file in files {
        for attribute in file.body.attributes() {
            if !declared.contains(attribute.key.as_str()) {
                let place = file.place(attribute);
                let name = quoted(attribute.key.as_str());
                warnings.insert(format!(
                    "{place}: no given file declares `{name}`; check its spelling"
                ));
            }
        }
    }

    for (name, place) in plain_names.iter().filter(|(name, _)| declared.contains(name.as_str())) {
        let name = quoted(name);
        warnings.insert(format!("{place} does not set var.{name}; only a .tfvars file does"));
    }
}

/// Describes each variable that these files set to different values. They may belong to different
/// environments, of which only the last would be checked.
fn overridden_variables<'a>(files: impl Iterator<Item = &'a Parsed>) -> Vec<String> {
    let mut latest = BTreeMap::new();
    let mut conflicts = Vec::new();
    for file in files {
        for attribute in file.body.attributes() {
            let place = file.place(attribute);
            let earlier = latest.insert(attribute.key.as_str(), (place.clone(), &attribute.value));
            if let Some((earlier_place, earlier_value)) = earlier
                && *earlier_value != attribute.value
            {
                let remedy = "name the files of one environment, and set each variable once";
                conflicts.push(format!("{place}: this overrides {earlier_place}; {remedy}"));
            }
        }
    }
    conflicts
}
