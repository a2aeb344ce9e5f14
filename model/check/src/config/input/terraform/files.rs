//! Decides in which order the files of a Terraform module apply, and warns about those that may not
//! have the intended effect.

use std::collections::BTreeSet;

use crate::config::input::File;
use crate::config::input::hcl::Parsed;
use crate::names::shown;

/// Warns about each variable that a `.tfvars` file sets but no file declares. If its name is
/// misspelled, the intended variable keeps its default.
pub fn undeclared_variables(files: &[Parsed]) -> Vec<String> {
    let blocks = files.iter().flat_map(|file| file.body.get_blocks("variable"));
    let declared: BTreeSet<_> = blocks.filter_map(|it| Some(it.labels.first()?.as_str())).collect();
    let mut warnings = Vec::new();
    for file in files {
        for it in file.body.attributes().filter(|it| !declared.contains(it.key.as_str())) {
            let (place, name) = (file.place(it), shown(it.key.as_str()));
            warnings.push(format!("{place}: no given file declares `{name}`; check its spelling"));
        }
    }
    warnings
}

/// Sorts the files in the order in which Terraform loads them. The last value of a variable wins.
pub fn in_order<'a>(files: &[&'a File]) -> impl Iterator<Item = &'a File> {
    let mut files = files.to_vec();
    files.sort_by_key(|it| Loading::of(it.name.rsplit(['/', '\\']).next().unwrap_or_default()));
    files.into_iter()
}

/// The order in which Terraform loads files of variables: `terraform.tfvars`, then the
/// `.auto.tfvars` files by name, then the files that are given with `-var-file`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Loading<'a> {
    First,
    ByName(&'a str),
    OnRequest,
}

impl<'a> Loading<'a> {
    pub fn of(file_name: &'a str) -> Self {
        match file_name {
            "terraform.tfvars" => Self::First,
            name if name.ends_with(".auto.tfvars") => Self::ByName(name),
            _ => Self::OnRequest,
        }
    }
}
