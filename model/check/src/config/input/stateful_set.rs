//! Reads the brokers of a Kubernetes `StatefulSet`, with the `ConfigMap`s that they use.

use std::collections::BTreeMap;
use std::path::Path;

use super::container::{
    Container, Named, OF_BROKERS, holds_settings, is_image_of_broker, log_folder_of,
};
use super::tree::Node;
use super::{properties, unread};
use crate::config::quoting::quoted_setting;
use crate::config::sources::{Sources, Stated};

/// The `ConfigMap`s of all files, by name.
pub type ConfigMaps = BTreeMap<String, Node>;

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

/// Reads the set, and returns whether it runs a broker or a controller.
pub fn read(sources: &mut Sources, node: &Node, config_maps: &ConfigMaps) -> Result<bool, String> {
    let Some(pod) = node.at(&POD) else { return Ok(false) };
    let set = StatefulSet { node, pod, config_maps };
    let name = node.text_at(&["metadata", "name"]).unwrap_or("the StatefulSet");

    // A pod has one broker. Any container after it is a sidecar.
    let mut containers = pod.list("containers");
    while let Some(container) = containers.next() {
        let mounted = if is_sidecar(container) { Named::new() } else { set.mounted_settings()? };
        let has_file = !mounted.is_empty();
        let variables = set.variables(container)?;
        // A variable that only supplies a value to an argument or another variable is no setting.
        let is_setting = |(name, _): &(String, Stated)| {
            name.starts_with("KAFKA_") || !is_expanded(container, name)
        };
        let described = Container {
            name,
            place: &container.place,
            image: container.at(&["image"]).map(Node::stated),
            commands: ["command", "args"]
                .iter()
                .filter_map(|field| container.at(&[field]))
                .collect(),
            resolve: &|text| with_variable(text, &variables),
            variables: variables.iter().filter(|variable| is_setting(variable)).cloned().collect(),
            mounted,
        };
        // `None` means that this container runs neither a broker nor a controller.
        let Some(settings) = described.read(sources)? else { continue };

        if !properties::is_controller(settings.get("process.roles")) {
            sources.add_brokers(name, node.text_at(&["spec", "replicas"]), &node.place);
        }
        set.warn_of_unread(sources, container, has_file);
        set.add_storage(sources, container, &settings);
        for other in containers.chain(pod.list("initContainers")) {
            unread::node(sources, other);
        }
        return Ok(true);
    }
    Ok(false)
}

/// Whether a resource of another kind, such as a `Deployment`, seems to run a broker.
pub fn may_run_broker(node: &Node) -> bool {
    let mut containers =
        node.at(&POD).or(node.at(&["spec"])).into_iter().flat_map(|pod| pod.list("containers"));
    containers.any(|container| container.text_at(&["image"]).is_some_and(is_image_of_broker))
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
        self.config_maps.get(name?)?.at(&["data"])
    }

    /// Returns the names of the `ConfigMap`s that the pod has as volumes.
    fn volumes_of_config_maps(&self) -> impl Iterator<Item = &Node> {
        self.pod.list("volumes").filter_map(|volume| volume.at(&["configMap", "name"]))
    }

    /// Returns the settings of each broker's properties file in the pod's `ConfigMap`s.
    fn mounted_settings(&self) -> Result<Named, String> {
        let mut settings = Named::new();
        for data in self.volumes_of_config_maps().filter_map(|name| self.data(name.text().ok())) {
            for (_, file) in data.map()?.iter().filter(|(name, _)| name.ends_with(".properties")) {
                // A block scalar starts on the line after its `|`.
                let pairs = properties::pairs(&file.place.file, file.place.line + 1, file.text()?)?;
                if pairs.iter().any(|(name, _)| OF_BROKERS.contains(&name.as_str())) {
                    settings.extend(pairs);
                }
            }
        }
        Ok(settings)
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
                let why = format!(
                    "{place}: {} has no value in these files; write one",
                    quoted_setting(name)
                );
                Stated { value: Err(why), place: place.to_string() }
            };
            let literal = variable.text_at(&["value"]);
            if let Some(expanded) = literal.and_then(|text| with_variable(text, &variables)) {
                stated.value = Ok(expanded.into());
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

    /// Warns of what may configure the broker, but was not read. `has_file` says whether a mounted
    /// properties file was read.
    fn warn_of_unread(&self, sources: &mut Sources, container: &Node, has_file: bool) {
        let is_absent =
            |name: Option<&str>| name.is_none_or(|name| !self.config_maps.contains_key(name));
        let variables = container
            .list("envFrom")
            .filter(|from| is_absent(from.text_at(&["configMapRef", "name"])));
        let volumes = self.volumes_of_config_maps().filter(|name| is_absent(name.text().ok()));
        let is_of_settings =
            |mount: &&Node| mount.text_at(&["mountPath"]).is_some_and(holds_settings);
        let mounts =
            container.list("volumeMounts").filter(|mount| !has_file && is_of_settings(mount));
        for Node { place, .. } in variables.chain(volumes).chain(mounts) {
            sources.warn(format!(
                "{place}: settings may come from here, but are not in these files; pass them too"
            ));
        }

        for data in self.volumes_of_config_maps().filter_map(|name| self.data(name.text().ok())) {
            let files = data.map().into_iter().flatten();
            for (_, file) in files.filter(|(name, _)| !has_file || !name.ends_with(".properties")) {
                unread::node(sources, file);
            }
        }
    }

    /// Records whether the broker's logs are lost with its pod, or that this is unknown.
    fn add_storage(&self, sources: &mut Sources, container: &Node, settings: &Named) {
        let mounts: Vec<&Node> = container.list("volumeMounts").collect();
        let is_on_persistent_volume = |folder: &str| {
            let folder = Path::new(folder.trim());
            let enclosing = mounts.iter().filter(|mount| folder.starts_with(mount_path(mount)));
            let innermost = enclosing.max_by_key(|mount| mount_path(mount).len());
            innermost.is_some_and(|mount| self.is_persistent(mount))
        };

        let stated = settings.get("log.dirs").or(settings.get("log.dir"));
        let folders = match stated {
            Some(stated) => stated.exposed(),
            None => container.text_at(&["image"]).and_then(log_folder_of),
        };
        if folders.is_some_and(|list| list.split(',').all(is_on_persistent_volume)) {
            return;
        }

        // A variable hides the real folder, and a command may replace the image's default.
        let place = &container.place;
        let has_command = ["command", "args"].iter().any(|field| container.at(&[field]).is_some());
        let is_certain =
            folders.is_some_and(|list| !list.contains('$')) && (stated.is_some() || !has_command);
        if !is_certain && mounts.iter().any(|mount| self.is_persistent(mount)) {
            let why = format!("{place}: it is not known whether log.dirs is on the volume");
            sources.unknown_storage = Some(why);
            return;
        }

        let roles = settings.get("process.roles").and_then(Stated::exposed);
        sources.add_ephemeral(
            &format!("{place}, no persistent volume has the logs"),
            roles.unwrap_or("broker"),
        );
    }

    /// Whether the mounted volume outlives its pod.
    fn is_persistent(&self, mount: &Node) -> bool {
        let name = mount.text_at(&["name"]);
        let mut claims =
            self.node.at(&["spec"]).into_iter().flat_map(|spec| spec.list("volumeClaimTemplates"));
        if claims.any(|claim| claim.text_at(&["metadata", "name"]) == name) {
            return true;
        }

        let mut volumes = self.pod.list("volumes");
        volumes.any(|volume| volume.text_at(&["name"]) == name && has_persistent_kind(volume))
    }
}

/// Besides its name, a volume has a field that is named after its kind.
fn has_persistent_kind(volume: &Node) -> bool {
    let ephemeral = ["emptyDir", "ephemeral", "configMap", "secret", "projected", "downwardAPI"];
    let fields = volume.map().into_iter().flatten().map(|(field, _)| field.as_str());
    fields.filter(|field| *field != "name").any(|kind| !ephemeral.contains(&kind))
}

fn mount_path(mount: &Node) -> &str {
    mount.text_at(&["mountPath"]).unwrap_or("?")
}
