//! Reads the nodes of a Kubernetes `StatefulSet`, with the `ConfigMap`s and volumes that they use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog_settings::quoting;

use super::command::{self, START, TOOLS};
use super::container::{Container, OF_NODES, Platform, release_of};
use super::disk::Disk;
use super::mounts::{Content, Keeps, Mount, NEW_FOLDER, changes_with_pod, note_removals};
use super::tree::Node;
use super::{images, properties, unread};
use crate::config::evidence::RUNNING;
use crate::config::quoting::{quoted, quoted_setting};
use crate::config::sources::{Sources, Stated};

/// The `ConfigMap`s and `Secret`s of all files, by their kind and name.
pub type ConfigMaps = BTreeMap<(&'static str, String), Node>;

pub const CONFIG_MAP: &str = "ConfigMap";
pub const SECRET: &str = "Secret";

const POD: [&str; 3] = ["spec", "template", "spec"];

struct StatefulSet<'a> {
    node: &'a Node,
    pod: &'a Node,
    config_maps: &'a ConfigMaps,
}

/// Returns the names of the `ConfigMap`s that the pods use as volumes or for their variables.
pub fn config_maps_of(node: &Node) -> Vec<&str> {
    let Some(pod) = node.at(&POD) else { return Vec::new() };
    let mounted = pod.list("volumes").filter_map(|volume| volume.text_at(&["configMap", "name"]));
    let variable_sources = pod.list("containers").flat_map(|container| container.list("envFrom"));
    mounted
        .chain(variable_sources.filter_map(|from| from.text_at(&["configMapRef", "name"])))
        .collect()
}

/// A key of a `ConfigMap` from which a variable takes its value.
pub struct KeyRef<'a> {
    pub config_map: &'a str,
    pub key: &'a str,
}

/// Returns the keys of `ConfigMap`s whose values are read as settings.
pub fn keys_of(node: &Node) -> Vec<KeyRef<'_>> {
    let mut keys = Vec::new();
    for container in node.at(&POD).into_iter().flat_map(|pod| pod.list("containers")) {
        let is_read = |variable: &&Node| {
            let name = variable.text_at(&["name"]).unwrap_or_default();
            name.starts_with("KAFKA_") || is_expanded(container, name)
        };
        keys.extend(container.list("env").filter(is_read).filter_map(key_ref));
    }
    keys
}

fn key_ref(variable: &Node) -> Option<KeyRef<'_>> {
    let reference = variable.at(&["valueFrom", "configMapKeyRef"])?;
    Some(KeyRef { config_map: reference.text_at(&["name"])?, key: reference.text_at(&["key"])? })
}

/// Whether Kubernetes puts this variable into an argument or into one of Kafka's variables.
fn is_expanded(container: &Node, name: &str) -> bool {
    let is_of_kafka = |variable: &&Node| {
        variable.text_at(&["name"]).is_some_and(|name| name.starts_with("KAFKA_"))
    };
    let values =
        container.list("env").filter(is_of_kafka).filter_map(|variable| variable.at(&["value"]));
    let mut texts = values.chain(container.list("command")).chain(container.list("args"));
    texts.any(|text| text.mentions(&format!("$({name})")))
}

/// Reads the set, and returns whether it runs a broker, a controller or ZooKeeper.
pub fn read(
    sources: &mut Sources,
    node: &Node,
    config_maps: &ConfigMaps,
    disk: &Disk<'_>,
) -> Result<bool, String> {
    let Some(pod) = node.at(&POD) else { return Ok(false) };
    let set = StatefulSet { node, pod, config_maps };
    let name = quoting::name(node.text_at(&["metadata", "name"]).unwrap_or("StatefulSet"));
    let count = node.at(&["spec", "replicas"]);

    // A pod has one node, in the container with a known image if there is one.
    let mut containers: Vec<&Node> = pod.list("containers").collect();
    containers.sort_by_key(|one| (known_image(one).is_none(), is_sidecar(one)));
    let Some((container, sidecars)) = containers.split_first() else { return Ok(false) };

    let variables = set.variables(container)?;
    // A variable that only supplies a value to an argument or another variable is no setting.
    let is_setting =
        |(name, _): &&(String, Stated)| name.starts_with("KAFKA_") || !is_expanded(container, name);
    let described = Container {
        name,
        place: &container.place,
        platform: Platform::Kubernetes,
        image: container.text_at(&["image"]).map(str::to_owned),
        release: release_of(&container.at(&["image"]).unwrap_or(container).stated()),
        commands: commands(container),
        resolve: &|text| with_variable(text, &variables),
        variables: variables.iter().filter(is_setting).cloned().collect(),
        unread_variables: set.unread_variables(container),
        mounts: container.list("volumeMounts").map(|mount| set.mount(mount)).collect(),
        template: set.template()?,
        is_scaled: count.is_some_and(|count| !matches!(count.text(), Ok("0" | "1"))),
        disk,
    };
    if !described.runs_node() {
        return Ok(false);
    }

    sources.understood += 1;
    if let Some(settings) = described.read(sources)?
        && properties::has_role("broker", settings.get("process.roles"))
    {
        let brokers = count.map_or(Some("1"), |count| count.text().ok());
        sources.add_brokers(&described.name, brokers, &count.unwrap_or(node).place);
    }

    for init in pod.list("initContainers") {
        let mounts: Vec<_> = init.list("volumeMounts").map(|mount| set.mount(mount)).collect();
        let command = command::read(sources, &commands(init), None, &|_| None, &described.name);
        note_removals(sources, &mounts, &command);
    }
    let hooks = container.at(&["lifecycle"]);
    for other in sidecars.iter().copied().chain(pod.list("initContainers")).chain(hooks) {
        unread::node(sources, other);
    }
    let is_script = |(name, _): &(&String, &Node)| !name.ends_with(".properties");
    for (_, file) in set.mounted_files().filter(is_script) {
        unread::node(sources, file);
    }
    Ok(true)
}

/// Returns the fields that replace the image's program and its arguments.
pub fn commands(container: &Node) -> Vec<&Node> {
    ["command", "args"].iter().filter_map(|field| container.at(&[field])).collect()
}

fn known_image(container: &Node) -> Option<&'static images::Image> {
    images::known(container.text_at(&["image"])?)
}

/// Whether a resource of another kind, such as a `Deployment`, seems to run a broker.
pub fn may_run_broker(node: &Node) -> bool {
    let is_id = |name: &str| {
        name.starts_with("KAFKA_") && (name.ends_with("_NODE_ID") || name.ends_with("_BROKER_ID"))
    };
    containers(node).any(|container| {
        let mut names = container.list("env").filter_map(|variable| variable.text_at(&["name"]));
        let is_of_kafka = known_image(container).is_some_and(|image| !image.is_zookeeper);
        !runs_tool(container) && (is_of_kafka || names.any(is_id))
    })
}

/// Returns the only container of a resource such as a `Job`, if it runs one of Kafka's tools.
pub fn tool_container(node: &Node) -> Option<&Node> {
    containers(node).next().filter(|only| containers(node).count() == 1 && runs_tool(only))
}

fn containers(node: &Node) -> impl Iterator<Item = &Node> {
    node.at(&POD).or(node.at(&["spec"])).into_iter().flat_map(|pod| pod.list("containers"))
}

fn runs_tool(container: &Node) -> bool {
    let mentions = |part| {
        container.list("command").chain(container.list("args")).any(|word| word.mentions(part))
    };
    TOOLS.into_iter().any(mentions) && !mentions(START)
}

/// Replaces a `$(NAME)` in an argument with the container's variable, as Kubernetes does.
fn with_variable(text: &str, variables: &[(String, Stated)]) -> Option<String> {
    let (before, rest) = text.split_once("$(")?;
    let (wanted, after) = rest.split_once(')')?;
    let (_, stated) = variables.iter().rfind(|(name, _)| name == wanted)?;
    Some(format!("{before}{}{after}", stated.exposed()?))
}

fn is_sidecar(container: &Node) -> bool {
    let image = container.text_at(&["image"]).unwrap_or_default();
    ["exporter", "proxy", "jmx"].iter().any(|word| image.contains(word))
}

impl StatefulSet<'_> {
    /// Returns the contents of the `ConfigMap` with this name.
    fn data(&self, name: Option<&str>) -> Option<&Node> {
        self.config_maps.get(&(CONFIG_MAP, name?.to_owned()))?.at(&["data"])
    }

    /// Returns the files of the `ConfigMap`s that the pod has as volumes.
    fn mounted_files(&self) -> impl Iterator<Item = (&String, &Node)> {
        let names = self.pod.list("volumes").map(|volume| volume.text_at(&["configMap", "name"]));
        names.filter_map(|name| self.data(name)?.map().ok()).flatten()
    }

    /// Returns the settings of a node in the pod's `ConfigMap`s, if exactly one file has some.
    fn template(&self) -> Result<Vec<(String, Stated)>, String> {
        let mut candidates = Vec::new();
        for (_, file) in self.mounted_files().filter(|(name, _)| name.ends_with(".properties")) {
            // A block scalar starts on the line after its `|`.
            let pairs = properties::pairs(&file.place.file, file.place.line + 1, file.text()?)?;
            let is_of_node = |name: &str| OF_NODES.contains(&name) || name == images::LOG_DIRS;
            if pairs.iter().any(|(name, _)| is_of_node(name)) {
                candidates.push(pairs);
            }
        }
        Ok(if candidates.len() == 1 { candidates.remove(0) } else { Vec::new() })
    }

    /// Returns the container's variables. A later one overrides an earlier one.
    fn variables(&self, container: &Node) -> Result<Vec<(String, Stated)>, String> {
        let mut variables = Vec::new();
        for from in container.list("envFrom") {
            let Some(data) = self.data(from.text_at(&["configMapRef", "name"])) else { continue };
            let prefix = from.text_at(&["prefix"]).unwrap_or_default();
            let pairs = data.pairs()?.into_iter();
            variables.extend(pairs.map(|(name, stated)| (format!("{prefix}{name}"), stated)));
        }

        for variable in container.list("env") {
            let place = &variable.place;
            let nameless = || format!("{place}: a variable needs `name` and `value`; write both");
            let name = variable.text_at(&["name"]).ok_or_else(nameless)?;

            let value = variable.at(&["value"]).or_else(|| self.referred_to(variable));
            let mut stated = if let Some(value) = value {
                value.stated()
            } else {
                let remedy = "add the file with its ConfigMap, or write the value";
                let why = format!(
                    "{place}: {} has no value in these files; {remedy}",
                    quoted_setting(name)
                );
                Stated::unknown(why, &place.to_string())
            };
            let literal = variable.text_at(&["value"]);
            if let Some(expanded) = literal.and_then(|text| with_variable(text, &variables)) {
                stated.value = Ok(expanded.into());
            }
            // A folder may have a part that differs from pod to pod.
            if stated.exposed().is_some_and(|text| text.starts_with("$(")) {
                let why = format!(
                    "{place}: this refers to a variable that is not known; write its value"
                );
                stated.value = Err(why);
            }
            variables.push((name.to_owned(), stated));
        }
        Ok(variables)
    }

    /// Returns the value that a variable takes from a `ConfigMap`.
    fn referred_to(&self, variable: &Node) -> Option<&Node> {
        let KeyRef { config_map, key } = key_ref(variable)?;
        self.data(Some(config_map))?.at(&[key])
    }

    /// Says which `envFrom` may set a variable that decides. The values of a `Secret` are not read.
    fn unread_variables(&self, container: &Node) -> Option<String> {
        container.list("envFrom").find_map(|from| {
            let place = &from.place;
            let (kind, name) = match from.text_at(&["secretRef", "name"]) {
                Some(name) => (SECRET, name),
                None => (CONFIG_MAP, from.text_at(&["configMapRef", "name"]).unwrap_or_default()),
            };
            let Some(source) = self.config_maps.get(&(kind, name.to_owned())) else {
                let remedy = format!("add the file with the {kind} {}", quoted(name));
                return Some(format!("{place}: this {kind} is in no file; {remedy}"));
            };

            let prefix = from.text_at(&["prefix"]).unwrap_or_default();
            let maps = ["data", "stringData"].iter().filter_map(|at| source.at(&[at])?.map().ok());
            let mut names = maps.flatten().map(|(name, _)| format!("{prefix}{name}"));
            let decides = kind == SECRET && names.any(|name| images::is_deciding(&name));
            decides.then(|| format!("{place}: this Secret has settings; {RUNNING}"))
        })
    }

    fn mount(&self, mount: &Node) -> Mount {
        let place = mount.place.clone();
        let name = mount.text_at(&["name"]);
        let subpath = mount.text_at(&["subPath"]).unwrap_or_default();
        let spec = self.node.at(&["spec"]).into_iter();
        let mut claims = spec.flat_map(|spec| spec.list("volumeClaimTemplates"));
        let volume = self.pod.list("volumes").find(|volume| volume.text_at(&["name"]) == name);

        let (keeps, content) = match volume {
            _ if mount.text_at(&["subPathExpr"]).is_some_and(changes_with_pod) => {
                (Keeps::Unknown(NEW_FOLDER.into()), Content::Empty)
            }
            _ if claims.any(|claim| claim.text_at(&["metadata", "name"]) == name) => {
                (Keeps::Own, Content::Empty)
            }
            Some(volume) => (keeps(volume, mount), self.content(volume, subpath)),
            None => {
                (Keeps::Unknown("no volume has this name; correct it".into()), Content::Unknown)
            }
        };
        let unknown = || format!("{place}: this mount has no path; write its mountPath");
        let target = mount.text_at(&["mountPath"]).map(PathBuf::from).ok_or_else(unknown);
        Mount { target, place, keeps, content }
    }

    /// Returns what a volume holds below `subpath` when the node starts.
    fn content(&self, volume: &Node, subpath: &str) -> Content {
        let name = volume.text_at(&["name"]);
        let mut mounts = self.pod.list("initContainers").flat_map(|init| init.list("volumeMounts"));
        let is_filled = mounts.any(|mount| mount.text_at(&["name"]) == name);
        if volume.map().is_ok_and(|kinds| kinds.contains_key("emptyDir")) && !is_filled {
            return Content::Empty;
        }

        let data =
            self.data(volume.text_at(&["configMap", "name"])).and_then(|data| data.map().ok());
        let Some(data) = data else { return Content::Unknown };
        let items = volume.at(&["configMap", "items"]).map(Node::items);
        let path_of = |key: &str| match items {
            Some(items) => {
                let item = items.iter().find(|item| item.text_at(&["key"]) == Some(key))?;
                item.text_at(&["path"]).map(PathBuf::from)
            }
            None => Some(PathBuf::from(key)),
        };
        let file = |(key, text): (&String, &Node)| {
            Some((path_of(key)?.strip_prefix(subpath).ok()?.to_owned(), text.clone()))
        };
        Content::Files(data.iter().filter_map(file).collect())
    }
}

/// Besides its name, a volume has a field that is named after its kind.
fn keeps(volume: &Node, mount: &Node) -> Keeps {
    let mut fields = volume.map().into_iter().flatten().map(|(field, _)| field.as_str());
    match fields.find(|field| *field != "name") {
        None
        | Some("emptyDir" | "ephemeral" | "configMap" | "secret" | "projected" | "downwardAPI") => {
            Keeps::Nothing
        }
        Some("persistentVolumeClaim") if mount.at(&["subPathExpr"]).is_some() => Keeps::Own,
        Some(kind @ "persistentVolumeClaim") => {
            let claim = Path::new(volume.text_at(&[kind, "claimName"]).unwrap_or_default());
            Keeps::Source(claim.join(mount.text_at(&["subPath"]).unwrap_or_default()))
        }
        Some(_) => Keeps::Unknown(
            "a pod that moves may not find this volume again; use volumeClaimTemplates".into(),
        ),
    }
}
