//! Reads the services of Docker Compose files. Where Compose would merge in another file, nothing
//! is guessed: the answer is to check the output of `docker compose config`.

mod project;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog_settings::{Secret, quoting};

use super::container::{Container, Named, Platform, release_of};
use super::disk::Disk;
use super::mounts::{Content, Keeps, Mount};
use super::properties::has_role;
use super::tree::{Node, Value};
use super::{images, unread};
use crate::config::evidence::Fact;
use crate::config::quoting::quoted_setting;
use crate::config::sources::{Sources, Stated};
use project::Project;
pub use project::overrides_of;

/// The fields of a service that can change a verdict.
const DECIDING: [&str; 14] = [
    "image",
    "build",
    "entrypoint",
    "command",
    "environment",
    "env_file",
    "volumes",
    "volumes_from",
    "tmpfs",
    "configs",
    "secrets",
    "extends",
    "deploy",
    "scale",
];

struct Service<'a> {
    name: &'a str,
    node: &'a Node,
    project: &'a Project<'a>,
}

/// Reads these documents, which may be for one host or for several.
pub fn read(sources: &mut Sources, documents: &[&Node], disk: &Disk<'_>) -> Result<(), String> {
    let projects: Vec<_> = documents.iter().map(|one| Project::new(one, documents, disk)).collect();
    let mut services = Vec::new();
    for project in &projects {
        project.note_unread_files(sources);
        for (name, node) in project.services()? {
            services.push(Service { name, node, project });
        }
    }

    let mut by_name = BTreeMap::<&str, &Service<'_>>::new();
    let mut quorum = Quorum::default();
    for service in &services {
        let first = *by_name.entry(service.name).or_insert(service);
        let is_repeated = !std::ptr::eq(first, service);
        if let Some(why) = service.merging(is_repeated.then_some(first))? {
            sources.understood += 1;
            sources.doubt(Fact::Every, why);
            return Ok(());
        }
    }

    for service in &services {
        let Service { name, node, project } = service;
        let is_repeated = !std::ptr::eq(by_name[name], service);
        let name = quoting::name(name);
        let name = if is_repeated { format!("{name} of {}", node.place.file) } else { name };

        let resolve = |text: &str| project.resolve(text);
        let container = service.container(name, &resolve)?;
        service.note_mentions(sources, &container);
        let Some(settings) = container.read(sources)? else { continue };

        quorum.add(&settings, service);
        if has_role("broker", settings.get("process.roles")) {
            sources.add_brokers(&container.name, service.scale().as_deref(), &node.place);
        }
    }

    quorum.finish(sources);
    if projects.iter().any(Project::has_used_default) {
        sources.require("the shell that starts Compose sets none of the file's variables");
    }
    Ok(())
}

/// The controllers that the nodes name, and those that the files have.
#[derive(Default)]
struct Quorum {
    /// The length and the place of the longest list.
    named: Option<(usize, String)>,
    found: usize,
}

impl Quorum {
    fn add(&mut self, settings: &Named, service: &Service<'_>) {
        if has_role("controller", settings.get("process.roles")) {
            self.found += service.scale().and_then(|count| count.parse().ok()).unwrap_or(1);
        }
        if let Some(list) = settings.get("controller.quorum.voters") {
            let count = list.exposed().map_or(0, |list| list.matches('@').count());
            self.named = self.named.take().max(Some((count, list.place.clone())));
        }
    }

    /// Files with fewer controllers than are named describe only some of the hosts.
    fn finish(self, sources: &mut Sources) {
        if let Some((_, place)) = self.named.filter(|(named, _)| *named > self.found) {
            let why = "some of these controllers are in no file; add the files of the other hosts";
            sources.doubt(Fact::Further, format!("{place}: {why}"));
            sources.add_brokers("other hosts", None, &place);
        }
    }
}

impl<'a> Service<'a> {
    /// Says why Compose makes a node from more than this definition, if it does. `other` is an
    /// earlier definition with the same name.
    fn merging(&self, other: Option<&Self>) -> Result<Option<String>, String> {
        let Self { node, project, .. } = self;
        let place = &node.place;
        let command = &project.command;
        if node.at(&["extends"]).is_some() {
            return Ok(Some(format!("{place}: this service extends another; {command}")));
        }
        let Some(other) = other.filter(|other| other.decides() && self.decides()) else {
            return Ok(None);
        };

        let no_variables = |_: &str| None;
        let one = self.container(self.name.to_owned(), &no_variables)?;
        let another = other.container(self.name.to_owned(), &no_variables)?;
        let id = |container: &Container<'_>| {
            let id = container.variable("node.id").or(container.variable("broker.id"));
            id.and_then(|id| id.value.clone().ok()).filter(|_| container.image.is_some())
        };
        let is_other_host = id(&one).zip(id(&another)).is_some_and(|(one, another)| one != another);

        let is_merged = (one.runs_node() || another.runs_node()) && !is_other_host;
        let file = &other.node.place.file;
        Ok(is_merged.then(|| format!("{place}: {file} defines this service too; {command}")))
    }

    fn decides(&self) -> bool {
        self.node.map().map_or(true, |map| DECIDING.iter().any(|field| map.contains_key(*field)))
    }

    /// Returns how many containers the service runs, if the file determines that.
    fn scale(&self) -> Option<String> {
        if self.node.text_at(&["deploy", "mode"]) == Some("global") {
            return None;
        }

        match self.node.at(&["scale"]).or(self.node.at(&["deploy", "replicas"])) {
            Some(count) => self.project.resolve(count.text().ok()?),
            None => Some("1".to_owned()),
        }
    }

    fn container<'c>(
        &self,
        name: String,
        resolve: &'c dyn Fn(&str) -> Option<String>,
    ) -> Result<Container<'c>, String>
    where
        'a: 'c,
    {
        let &Self { node, project, .. } = self;
        let mut fields = node.map().into_iter().flatten();
        if let Some((_, stray)) = fields.find(|(field, _)| field.starts_with("KAFKA_")) {
            let place = &stray.place;
            return Err(format!("{place}: Compose has no such field; move it to environment"));
        }

        let variables = node.at(&["environment"]).map_or(Ok(Vec::new()), environment)?;
        let variables = variables.into_iter().map(|(name, stated)| {
            let stated = project.substituted(stated, images::is_deciding(&name));
            (name, stated)
        });
        let (image, release) = self.image();
        Ok(Container {
            name,
            place: &node.place,
            platform: Platform::Compose { has_hostname: node.at(&["hostname"]).is_some() },
            image,
            release,
            commands: ["entrypoint", "command"].iter().filter_map(|at| node.at(&[at])).collect(),
            resolve,
            variables: variables.collect(),
            unread_variables: self.unread_variables(),
            mounts: self.mounts(),
            template: Vec::new(),
            is_scaled: self.scale().is_some_and(|count| count != "0" && count != "1"),
            disk: project.disk,
        })
    }

    /// Returns the reference of the image, unless it is built, and its release.
    fn image(&self) -> (Option<String>, Stated) {
        let Self { node, project, .. } = self;
        let Some(image) = node.at(&["image"]).filter(|_| node.at(&["build"]).is_none()) else {
            return (None, release_of(&Stated::new("", &node.place.to_string())));
        };

        // Even with a variable that is not known, the rest may name the image or its release.
        let written = image.stated();
        let resolved = project.substituted(written.clone(), true);
        let reference = resolved.exposed().or(written.exposed()).map(str::to_owned);
        let as_written = Some(release_of(&written)).filter(|release| release.value.is_ok());
        (reference, as_written.unwrap_or_else(|| release_of(&resolved)))
    }

    /// Returns the place of each `env_file`, with its text if it was found.
    fn files_of_variables(&self) -> impl Iterator<Item = (&'a Node, Option<String>)> {
        let project = self.project;
        self.node.list("env_file").map(move |entry| {
            let path = entry.at(&["path"]).unwrap_or(entry).text().ok();
            (entry, path.and_then(|path| project.file(path)))
        })
    }

    /// Says which `env_file` may set a variable that decides. Its values are left to Compose.
    fn unread_variables(&self) -> Option<String> {
        let may_decide = |text: &String| project::names_in(text).any(images::is_deciding);
        let (Node { place, .. }, _) =
            self.files_of_variables().find(|(_, text)| text.as_ref().is_none_or(may_decide))?;
        Some(format!("{place}: this env_file may have settings; {}", self.project.command))
    }

    /// A producer may have its `acks` in an `env_file`, and a hook may change a topic.
    fn note_mentions(&self, sources: &mut Sources, container: &Container<'_>) {
        for hook in ["healthcheck", "post_start"].iter().filter_map(|at| self.node.at(&[at])) {
            unread::node(sources, hook);
        }
        for (Node { place, .. }, text) in self.files_of_variables() {
            if !container.runs_node() && text.as_deref().and_then(unread::mentioned).is_some() {
                let why = format!("{place}: this env_file has settings; {}", self.project.command);
                sources.doubt(Fact::Further, why);
            }
        }
    }

    fn mounts(&self) -> Vec<Mount> {
        let Self { node, project, .. } = self;
        let mount = |entry: &Node, target: Option<&str>, (keeps, content)| {
            let place = entry.place.clone();
            let unknown =
                || format!("{place}: the path of this mount is not known; {}", project.command);
            let target = target.and_then(|path| project.resolve(path)).map(PathBuf::from);
            Mount { target: target.ok_or_else(unknown), place, keeps, content }
        };
        let empty = || (Keeps::Nothing, Content::Empty);

        let mut mounts = Vec::new();
        for entry in node.list("volumes") {
            let (source, target) = source_and_target(entry, project);
            let is_in_memory = entry.text_at(&["type"]) == Some("tmpfs");
            let volume = source.filter(|_| !is_in_memory).map(|source| project.volume(&source));
            mounts.push(mount(entry, target.as_deref(), volume.unwrap_or_else(empty)));
        }
        for entry in node.list("tmpfs") {
            let target = entry.text().ok().and_then(|text| text.split(':').next());
            mounts.push(mount(entry, target, empty()));
        }
        for entry in node.list("volumes_from") {
            let why = format!("{}: these volumes are not read; list them here", entry.place);
            let of_other = mount(entry, None, (Keeps::Own, Content::Unknown));
            mounts.push(Mount { target: Err(why), ..of_other });
        }
        for (field, folder) in [("configs", "/"), ("secrets", "/run/secrets")] {
            for entry in node.list(field) {
                let source = entry.at(&["source"]).unwrap_or(entry).text().unwrap_or_default();
                let target = Path::new(folder).join(entry.text_at(&["target"]).unwrap_or(source));
                let content = project.config(field, source);
                mounts.push(mount(entry, target.to_str(), (Keeps::Nothing, content)));
            }
        }
        mounts
    }
}

/// Reads a mount in its short or its long form. An anonymous volume has no source.
fn source_and_target(mount: &Node, project: &Project<'_>) -> (Option<String>, Option<String>) {
    let Ok(text) = mount.text() else {
        let subpath = mount.text_at(&["volume", "subpath"]).unwrap_or_default();
        let source = mount.text_at(&["source"]).map(|source| match subpath {
            "" => source.to_owned(),
            _ => format!("{source}/{subpath}"),
        });
        return (source, mount.text_at(&["target"]).map(str::to_owned));
    };

    // The source may have colons of its own, in a variable or after the letter of a drive.
    let text = project.resolve(text).unwrap_or_else(|| text.to_owned());
    let (source, rest) = match text.rfind(":/") {
        Some(colon) => (Some(text[..colon].to_owned()), &text[colon + 1..]),
        None => (None, text.as_str()),
    };
    let target = rest.split(':').next().filter(|target| target.starts_with('/'));
    // A mount whose target is a variable still has a source.
    (source.or(target.is_none().then(|| text.clone())), target.map(str::to_owned))
}

/// Reads environment variables from a map, or from a list of `NAME=value` items.
pub fn environment(node: &Node) -> Result<Vec<(String, Stated)>, String> {
    let variable = |name: &str, value: Option<Result<&str, String>>, Node { place, .. }: &Node| {
        // Compose takes the value of a variable that has none from the shell.
        let unset =
            || Err(format!("{place}: {} has no value here; write one", quoted_setting(name)));
        let value = value.unwrap_or_else(unset).map(Secret::from);
        (name.trim().to_owned(), Stated { value, ..Stated::new("", &place.to_string()) })
    };

    let mut variables = Vec::new();
    if let Value::List(items) = node.value() {
        for item in items {
            let text = item.text()?;
            variables.push(match text.split_once('=') {
                Some((name, value)) => variable(name, Some(Ok(value)), item),
                None => variable(text, None, item),
            });
        }
    } else {
        for (name, value) in node.map()? {
            variables.push(variable(name, (!value.is_null()).then(|| value.text()), value));
        }
    }
    Ok(variables)
}
