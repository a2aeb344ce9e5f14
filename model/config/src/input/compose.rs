//! Reads the services of Docker Compose files. Where Compose would merge in another file, nothing
//! is guessed: the answer is to check the output of `docker compose config`.

mod links;
mod project;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog_settings::{Secret, quoting};

use super::container::{Container, Platform, release_of};
use super::disk::Disk;
use super::mounts::{Content, Keeps, Mount};
use super::tree::{Node, Value};
use super::writers::Reach;
use super::{images, startup, unread};
use crate::domains::Domain;
use crate::evidence::Fact;
use crate::quoting::quoted_setting;
use crate::sources::{Sources, Stated};
use project::Project;
pub use project::overrides_of;

/// The fields of a service that are read.
const READ: &str = "image build entrypoint command environment env_file volumes volumes_from \
    tmpfs configs secrets extends deploy scale profiles read_only post_start pre_stop";

/// The fields that bear on neither the settings nor the data. Any field besides is doubted.
const HARMLESS: &str = "annotations attach blkio_config cap_add cap_drop cgroup cgroup_parent \
    container_name cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime \
    cpu_shares cpus cpuset depends_on dns dns_opt dns_search domainname expose external_links \
    extra_hosts group_add healthcheck hostname init ipc isolation label_file labels links logging \
    mac_address mem_limit mem_reservation mem_swappiness memswap_limit network_mode networks \
    oom_kill_disable oom_score_adj pid pids_limit platform ports privileged pull_policy restart \
    runtime security_opt shm_size stdin_open stop_grace_period stop_signal sysctls tty ulimits \
    user userns_mode uts working_dir";

const OF_MOUNTS: &str = "type source target read_only bind volume tmpfs consistency";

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
    for service in &services {
        let first = *by_name.entry(service.name).or_insert(service);
        let is_repeated = !std::ptr::eq(first, service);
        if let Some(why) = service.merging(is_repeated.then_some(first))? {
            sources.understood += 1;
            sources.doubt(Fact::Every, why);
            return Ok(());
        }
    }

    let mut members = Vec::new();
    for service in &services {
        let Service { name, project, .. } = service;
        let is_repeated = !std::ptr::eq(by_name[name], service);
        let name = quoting::name(name);
        let name = if is_repeated { format!("{name} of {}", project.host) } else { name };

        let resolve = |text: &str| project.resolve(text);
        let container = service.container(name, &resolve)?;
        service.note_mentions(sources, &container);
        if container.runs_node() {
            service.check_start(sources);
            members.push(links::Member::of(service, &container));
        }
        container.read(sources)?;
    }
    links::check(sources, &services, &members);

    if projects.iter().any(Project::has_used_default) {
        sources.require("the shell that starts Compose sets none of the file's variables");
    }
    Ok(())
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
        let is_other_host = project.is_apart_from(other.project)
            || id(&one).zip(id(&another)).is_some_and(|(one, another)| one != another);

        let is_merged = (one.runs_node() || another.runs_node()) && !is_other_host;
        let file = &other.node.place.file;
        Ok(is_merged.then(|| format!("{place}: {file} defines this service too; {command}")))
    }

    fn decides(&self) -> bool {
        self.node.map().is_err() || unread::unknown_fields(self.node, &[HARMLESS]).next().is_some()
    }

    /// Returns how many containers the service runs, if the file determines that.
    fn scale(&self) -> Option<usize> {
        if self.node.text_at(&["deploy", "mode"]) == Some("global") {
            return None;
        }

        match self.node.at(&["scale"]).or(self.node.at(&["deploy", "replicas"])) {
            Some(count) => self.project.resolve(count.text().ok()?)?.parse().ok(),
            None => Some(1),
        }
    }

    /// Doubts whatever may keep a node from starting as it is read.
    fn check_start(&self, sources: &mut Sources) {
        let Self { node, project, .. } = self;
        unread::fields(sources, node, &[READ, HARMLESS]);
        let mut doubt = |Node { place, .. }: &Node, why: &str| {
            sources.doubt(Fact::Start, format!("{place}: {why}"));
        };

        if let Some(mode) = node.at(&["network_mode"]).filter(|mode| mode.text() == Ok("none")) {
            doubt(mode, "this node cannot reach the others; give it a network");
        }
        for entry in node.list("volumes") {
            let Entry { source, .. } = Entry::of(entry, project);
            if source.is_some_and(|source| project.lacks_volume(&source)) {
                doubt(entry, "Compose does not know this volume; declare it under `volumes`");
            }
        }
        match node.list("profiles").next() {
            Some(_) if project.is_rendered() => sources.require("every node's profile is started"),
            Some(profile) => {
                let with_profile = "docker compose --profile NAME ";
                let command = project.command.replace("docker compose ", with_profile);
                let why = "this node starts only with its profile";
                doubt(profile, &format!("{why}; with the profiles that you start, {command}"));
            }
            None => {}
        }

        for entry in node.list("volumes") {
            unread::fields(sources, entry, &[OF_MOUNTS]);
        }
        let mut take = |what, Node { place, .. }: &Node, value: &str, count| {
            if let Some(value) = project.resolve(value) {
                let on_host = format!("{} {value}", project.host);
                startup::take(sources, what, on_host, count, &place.to_string());
            }
        };
        let count = self.scale().unwrap_or(1);
        if let Some(name) = node.at(&["container_name"]) {
            take("container name", name, name.text().unwrap_or_default(), count);
        }
        // A range of ports, and Swarm, can serve several containers of one service.
        for (entry, port) in node.list("ports").filter_map(|entry| Some((entry, published(entry)?)))
        {
            take("port of the host", entry, &port, count.min(1));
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
            hooks: self.hooks(),
            resolve,
            variables: variables.collect(),
            unread_variables: self.unread_variables(),
            mounts: self.mounts(),
            template: Vec::new(),
            read_only: node.at(&["read_only"]).filter(|field| field.may_be_true()),
            count: self.scale(),
            counted_at: &node.place,
            domains: Vec::from_iter(self.host()),
            disk: project.disk,
        })
    }

    /// Returns the host of the service's containers, unless Swarm chooses it.
    fn host(&self) -> Option<Domain> {
        let Some(placement) = self
            .node
            .at(&["deploy", "placement"])
            .filter(|placement| placement.map().is_ok_and(|rules| !rules.is_empty()))
        else {
            return Some(Domain::ComposeHost(self.project.host.clone()));
        };
        let rules = placement.list("constraints").filter_map(|rule| rule.text().ok());
        let mut equal = rules.filter_map(|rule| rule.split_once("=="));
        let (_, host) =
            equal.find(|(name, _)| ["node.hostname", "node.id"].contains(&name.trim()))?;
        Some(Domain::Host(host.trim().to_owned()))
    }

    fn hooks(&self) -> Vec<(&'a Node, Reach)> {
        let hooks = self.node.list("post_start").chain(self.node.list("pre_stop"));
        let hooks = hooks.map(|hook| (hook.at(&["command"]).unwrap_or(hook), Reach::Mounts));
        let probe = self.node.at(&["healthcheck", "test"]);
        hooks.chain(probe.map(|probe| (probe, Reach::Arguments))).collect()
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

    /// A producer may have its `acks` in an `env_file`.
    fn note_mentions(&self, sources: &mut Sources, container: &Container<'_>) {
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
            Mount { target: target.ok_or_else(unknown), place, keeps, content, is_read_only: false }
        };
        let empty = || (Keeps::Nothing, Content::Empty);

        let mut mounts = Vec::new();
        let mut add_volumes = |owner: &Node, is_read_only: bool| {
            for entry in owner.list("volumes") {
                let Entry { source, target, is_writable } = Entry::of(entry, project);
                let volume = match entry.text_at(&["type"]) {
                    Some("tmpfs" | "image") => None,
                    _ => source.as_ref().map(|source| project.volume(source)),
                };
                let is_read_only = is_read_only
                    || !is_writable
                    || source.is_some_and(|source| project.is_read_only(&source));
                let mount = mount(entry, target.as_deref(), volume.unwrap_or_else(empty));
                mounts.push(Mount { is_read_only, ..mount });
            }
        };
        add_volumes(node, false);
        let mut unread = None;
        for entry in node.list("volumes_from") {
            let text = entry.text().unwrap_or_default();
            let (name, mode) = text.split_once(':').unwrap_or((text, ""));
            let other = project.services().ok().and_then(|services| services.get(name));
            match other.filter(|other| other.at(&["volumes_from"]).is_none()) {
                Some(other) => add_volumes(other, mode == "ro"),
                None => unread = Some(entry),
            }
        }
        if let Some(entry) = unread {
            let why = format!("{}: these volumes are not read; list them here", entry.place);
            let of_other = mount(entry, None, (Keeps::Unknown(why.clone()), Content::Unknown));
            mounts.push(Mount { target: Err(why), ..of_other });
        }
        for entry in node.list("tmpfs") {
            let target = entry.text().ok().and_then(|text| text.split(':').next());
            mounts.push(mount(entry, target, empty()));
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

/// An item of a service's `volumes`.
struct Entry {
    /// An anonymous volume has none.
    source: Option<String>,
    target: Option<String>,
    is_writable: bool,
}

impl Entry {
    /// Reads the short or the long form.
    fn of(mount: &Node, project: &Project<'_>) -> Self {
        let Ok(text) = mount.text() else {
            let subpath = mount.text_at(&["volume", "subpath"]).unwrap_or_default();
            let source = mount.text_at(&["source"]).map(|source| match subpath {
                "" => source.to_owned(),
                _ => format!("{source}/{subpath}"),
            });
            let target = mount.text_at(&["target"]).map(str::to_owned);
            let is_writable = !mount.at(&["read_only"]).is_some_and(Node::may_be_true);
            return Self { source, target, is_writable };
        };

        // The source may have colons of its own, in a variable or after the letter of a drive.
        let text = project.resolve(text).unwrap_or_else(|| text.to_owned());
        let (source, rest) = match text.rfind(":/") {
            Some(colon) => (Some(text[..colon].to_owned()), &text[colon + 1..]),
            None => (None, text.as_str()),
        };
        let (target, modes) = rest.split_once(':').unwrap_or((rest, ""));
        let target = target.starts_with('/').then(|| target.to_owned());
        let is_writable = !modes.split(',').any(|mode| mode == "ro" || mode.contains('$'));
        // A mount whose target is a variable still has a source.
        let source = source.or(target.is_none().then(|| text.clone()));
        Self { source, target, is_writable }
    }
}

/// Returns the port of the host in an item of `ports`, with its address, if it is one fixed port.
fn published(entry: &Node) -> Option<String> {
    let (address, port) = match entry.text() {
        Ok(text) => {
            let (of_host, _of_container) = text.rsplit_once(':')?;
            of_host.rsplit_once(':').unwrap_or(("", of_host))
        }
        Err(_) => (entry.text_at(&["host_ip"]).unwrap_or_default(), entry.text_at(&["published"])?),
    };
    let is_udp = entry.mentions("/udp") || entry.text_at(&["protocol"]) == Some("udp");
    (port.parse::<u16>().is_ok_and(|port| port > 0) && !is_udp).then(|| format!("{address}:{port}"))
}

/// Reads environment variables from a map, or from a list of `NAME=value` items.
pub fn environment(node: &Node) -> Result<Vec<(String, Stated)>, String> {
    let variable = |name: &str, value: Option<Result<&str, String>>, Node { place, .. }: &Node| {
        // Compose takes the value of a variable that has none from the shell.
        let unset =
            || Err(format!("{place}: {} has no value here; write one", quoted_setting(name)));
        let value = value.unwrap_or_else(unset).map(Secret::from);
        (name.trim_start().to_owned(), Stated { value, ..Stated::new("", &place.to_string()) })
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
