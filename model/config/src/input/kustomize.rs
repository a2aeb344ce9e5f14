//! Notices when Kustomize changes the manifests, so that only its output can be checked.

use std::path::{Path, PathBuf};

use super::disk::{as_word, folder_and_name};
use super::tree::Node;

const FILES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// The fields that leave the settings of every resource as they are.
const HARMLESS: [&str; 7] =
    ["apiVersion", "kind", "metadata", "namespace", "resources", "labels", "commonLabels"];

pub fn is_named_so(file: &str) -> bool {
    FILES.contains(&folder_and_name(file).1)
}

/// Returns the paths at which a kustomization of this manifest may lie.
pub fn beside(manifest: &str) -> [PathBuf; 3] {
    FILES.map(|name| folder_and_name(manifest).0.join(name))
}

pub fn is_kustomization(document: &Node) -> bool {
    is_named_so(&document.place.file) || document.text_at(&["kind"]) == Some("Kustomization")
}

/// Says why the manifests must be rendered, unless this only lists files that lie beside it.
pub fn need_to_render(document: &Node) -> Option<String> {
    let mut fields = document.map().into_iter().flatten();
    let change = fields.find(|(name, _)| !HARMLESS.contains(&name.as_str()));

    let is_beside = |resource: &&Node| {
        let name = resource.text().unwrap_or_default().trim_start_matches("./");
        let ending = Path::new(name).extension().and_then(|ending| ending.to_str());
        !name.contains('/') && matches!(ending, Some("yaml" | "yml" | "json"))
    };
    let elsewhere = document.list("resources").find(|resource| !is_beside(resource));

    let Node { place, .. } = change.map(|(_, field)| field).or(elsewhere)?;
    let folder = as_word(folder_and_name(&place.file).0);
    let remedy = format!("run `kubectl kustomize {folder} | check config -`");
    Some(format!("{place}: Kustomize changes or adds resources; {remedy}"))
}
