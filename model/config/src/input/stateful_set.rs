//! Reads the nodes of a Kubernetes `StatefulSet`, with the `ConfigMap`s and volumes that they use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog_settings::quoting;

use super::command::{START, TOOLS};
use super::container::{Container, OF_NODES, Platform, release_of};
use super::disk::Disk;
use super::mounts::{Content, Keeps, Mount, NEW_FOLDER, changes_with_pod};
use super::pods::check_quorum;
use super::tree::Node;
use super::writers::Reach;
use super::{affinity, images, properties, shell, unread};
use crate::evidence::{Fact, RUNNING};
use crate::quoting::{quoted, quoted_setting};
use crate::sources::{Sources, Stated};

/// The `ConfigMap`s and `Secret`s of all files, by their kind and name.
pub type ConfigMaps = BTreeMap<(&'static str, String), Node>;

pub const CONFIG_MAP: &str = "ConfigMap";
pub const SECRET: &str = "Secret";

const CLAIM: &str = "persistentVolumeClaim";
const POD: [&str; 3] = ["spec", "template", "spec"];

// The fields that are read, or that bear on neither settings nor data. Any other is doubted.
const OF_SETS: &str = "minReadySeconds ordinals persistentVolumeClaimRetentionPolicy \
    podManagementPolicy replicas revisionHistoryLimit selector serviceName template \
    updateStrategy volumeClaimTemplates";
const OF_PODS: &str = "affinity automountServiceAccountToken containers dnsConfig dnsPolicy \
    enableServiceLinks hostAliases hostIPC hostNetwork hostPID hostUsers hostname \
    imagePullSecrets initContainers nodeName nodeSelector os overhead preemptionPolicy priority \
    priorityClassName readinessGates resources restartPolicy runtimeClassName schedulerName \
    securityContext serviceAccount serviceAccountName setHostnameAsFQDN shareProcessNamespace \
    subdomain terminationGracePeriodSeconds tolerations topologySpreadConstraints volumes";
const OF_CONTAINERS: &str = "args command env envFrom image imagePullPolicy lifecycle \
    livenessProbe name ports readinessProbe resizePolicy resources securityContext startupProbe \
    stdin stdinOnce terminationMessagePath terminationMessagePolicy tty volumeMounts workingDir";
const OF_MOUNTS: &str =
    "mountPath mountPropagation name readOnly recursiveReadOnly subPath subPathExpr";
const OF_CLAIMS: &str =
    "accessModes resources selector storageClassName volumeAttributesClassName volumeMode";

/// A `StatefulSet`, or another resource whose pods may mount the volumes of one.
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

    // A pod has one node, in the container with a known image if there is one.
    let mut containers: Vec<&Node> = pod.list("containers").collect();
    containers.sort_by_key(|one| (known_image(one).is_none(), is_sidecar(one)));
    let Some((container, sidecars)) = containers.split_first() else { return Ok(false) };

    let runs_node = set.with_container(container, disk, |described| {
        let described = Container { template: set.template()?, ..described };
        if described.runs_node() {
            described.read(sources)?;
            check_quorum(sources, node, container, &described);
        }
        Ok(described.runs_node())
    })?;
    if !runs_node {
        return Ok(false);
    }

    sources.understood += 1;
    set.check_start(sources, container);
    for other in sidecars.iter().copied().chain(pod.list("initContainers")) {
        set.with_container(other, disk, |described| {
            described.read_as_helper(sources);
            Ok(())
        })?;
    }
    let is_script = |(name, _): &(&String, &Node)| !name.ends_with(".properties");
    for (_, file) in set.mounted_files().filter(is_script) {
        unread::node(sources, file);
    }
    Ok(true)
}

/// Notes what the pods of a resource that runs no node, such as a `Job`, may do to a node's volume.
pub fn note_writers(sources: &mut Sources, node: &Node, config_maps: &ConfigMaps) {
    let Some(pod) = pod_of(node) else { return };
    let set = StatefulSet { node, pod, config_maps };
    for container in pod.list("initContainers").chain(pod.list("containers")) {
        let commands = shell::commands(&commands(container), &|_| None);
        let of_templates = set.mounts(container).into_iter().filter_map(|mount| {
            Some(Mount { keeps: Keeps::Own(without_ordinal(mount.volume()?)?), ..mount })
        });
        let mounts: Vec<_> = of_templates.chain(set.mounts(container)).collect();
        sources.writers.add(&mounts, &commands, Reach::Mounts, &container.place);
    }
}

/// Returns what a volume is called in all pods of a set, if its claim ends with a pod's number.
fn without_ordinal(volume: &Path) -> Option<PathBuf> {
    let mut parts = volume.iter();
    let (name, ordinal) = parts.next()?.to_str()?.rsplit_once('-')?;
    ordinal.parse::<u32>().is_ok().then(|| Path::new(name).join(parts.as_path()))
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
    pod_of(node).into_iter().flat_map(|pod| pod.list("containers"))
}

fn pod_of(node: &Node) -> Option<&Node> {
    let owner = node.at(&["spec", "jobTemplate"]).unwrap_or(node);
    owner.at(&POD).or(owner.at(&["spec"]))
}

fn hooks(container: &Node) -> Vec<(&Node, Reach)> {
    let command = |path: &[&str]| container.at(path)?.at(&["exec", "command"]);
    let hooks = ["postStart", "preStop"].map(|hook| command(&["lifecycle", hook]));
    let probes = ["startupProbe", "livenessProbe", "readinessProbe"].map(|probe| command(&[probe]));

    let hooks = hooks.into_iter().flatten().map(|hook| (hook, Reach::Mounts));
    hooks.chain(probes.into_iter().flatten().map(|probe| (probe, Reach::Arguments))).collect()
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
    fn name(&self) -> &str {
        self.node.text_at(&["metadata", "name"]).unwrap_or("StatefulSet")
    }

    fn claims(&self) -> impl Iterator<Item = &Node> {
        self.node.at(&["spec"]).into_iter().flat_map(|spec| spec.list("volumeClaimTemplates"))
    }

    /// Describes one of the pod's containers to `read`.
    fn with_container<T>(
        &self,
        container: &Node,
        disk: &Disk<'_>,
        read: impl FnOnce(Container<'_>) -> Result<T, String>,
    ) -> Result<T, String> {
        let variables = self.variables(container)?;
        // A variable that only supplies a value to an argument or another variable is no setting.
        let is_setting = |(name, _): &&(String, Stated)| {
            name.starts_with("KAFKA_") || !is_expanded(container, name)
        };
        let count = self.node.at(&["spec", "replicas"]);
        let read_only = container.at(&["securityContext", "readOnlyRootFilesystem"]);
        read(Container {
            name: quoting::name(self.name()),
            place: &container.place,
            platform: Platform::Kubernetes,
            image: container.text_at(&["image"]).map(str::to_owned),
            release: release_of(&container.at(&["image"]).unwrap_or(container).stated()),
            commands: commands(container),
            hooks: hooks(container),
            resolve: &|text| with_variable(text, &variables),
            variables: variables.iter().filter(is_setting).cloned().collect(),
            unread_variables: self.unread_variables(container),
            mounts: self.mounts(container),
            template: Vec::new(),
            read_only: read_only.filter(|field| field.may_be_true()),
            count: count.map_or(Some(1), |count| count.text().ok()?.parse().ok()),
            counted_at: &count.unwrap_or(self.node).place,
            domains: affinity::domains(
                self.pod,
                self.node.at(&["spec", "template", "metadata", "labels"]),
            ),
            disk,
        })
    }

    /// Doubts whatever may keep the node in this container from running as it is read.
    fn check_start(&self, sources: &mut Sources, container: &Node) {
        let Some(spec) = self.node.at(&["spec"]) else { return };
        let mut parts = vec![(spec, OF_SETS), (self.pod, OF_PODS), (container, OF_CONTAINERS)];
        parts.extend(container.list("volumeMounts").map(|mount| (mount, OF_MOUNTS)));
        parts.extend(self.claims().filter_map(|claim| Some((claim.at(&["spec"])?, OF_CLAIMS))));
        for (part, known) in parts {
            unread::fields(sources, part, &[known]);
        }

        let held_back = spec.at(&["updateStrategy", "rollingUpdate", "partition"]);
        if let Some(Node { place, .. }) = held_back.filter(|count| count.text() != Ok("0")) {
            let why = "the pods below this number keep their former settings";
            sources.doubt(Fact::Further, format!("{place}: {why}; {RUNNING}"));
        }
        let policy = spec.at(&["persistentVolumeClaimRetentionPolicy"]);
        if policy
            .iter()
            .flat_map(|policy| policy.map())
            .flatten()
            .any(|(_, how)| how.mentions("Delete"))
        {
            sources.require("nobody deletes or shrinks the StatefulSet (its volumes go with it)");
        }
    }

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

    fn mounts(&self, container: &Node) -> Vec<Mount> {
        container.list("volumeMounts").map(|mount| self.mount(mount)).collect()
    }

    fn mount(&self, mount: &Node) -> Mount {
        let place = mount.place.clone();
        let name = mount.text_at(&["name"]);
        let subpath = mount.text_at(&["subPath"]).or(mount.text_at(&["subPathExpr"]));
        let subpath = subpath.unwrap_or_default();
        let claim = self.claims().find(|claim| claim.text_at(&["metadata", "name"]) == name);
        let volume = self.pod.list("volumes").find(|volume| volume.text_at(&["name"]) == name);

        let claim_at = |field| claim.and_then(|claim| claim.at(&["spec", field]));
        let switches = [Some(mount), volume.and_then(|volume| volume.at(&[CLAIM]))];
        let mut switches = switches.into_iter().filter_map(|owner| owner?.at(&["readOnly"]));
        let is_read_only = switches.any(Node::may_be_true)
            || claim_at("accessModes").is_some_and(|modes| !modes.mentions("Write"));

        let (keeps, content) = match volume {
            _ if changes_with_pod(subpath) => (Keeps::AtRisk(NEW_FOLDER), Content::Empty),
            _ if claim_at("volumeMode").is_some_and(|mode| mode.mentions("Block")) => {
                let why = "a block device cannot be mounted as a folder; remove the volumeMode";
                (Keeps::Unknown(why.into()), Content::Empty)
            }
            _ if claim.is_some() => {
                let claims = format!("{}-{}", name.unwrap_or_default(), self.name());
                (Keeps::Own(Path::new(&claims).join(subpath)), Content::Empty)
            }
            Some(volume) => (keeps(volume, subpath), self.content(volume, subpath)),
            None => {
                (Keeps::Unknown("no volume has this name; correct it".into()), Content::Unknown)
            }
        };
        let unknown = || format!("{place}: this mount has no path; write its mountPath");
        let target = mount.text_at(&["mountPath"]).map(PathBuf::from).ok_or_else(unknown);
        Mount { target, place, keeps, content, is_read_only }
    }

    /// Returns what a volume holds below `subpath` when the node starts.
    fn content(&self, volume: &Node, subpath: &str) -> Content {
        let name = volume.text_at(&["name"]);
        let mounts_it = |container: &&Node| {
            container.list("volumeMounts").any(|mount| mount.text_at(&["name"]) == name)
        };
        let containers = self.pod.list("initContainers").chain(self.pod.list("containers"));
        let is_filled = containers.filter(mounts_it).count() > 1;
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
fn keeps(volume: &Node, subpath: &str) -> Keeps {
    let mut fields = volume.map().into_iter().flatten().map(|(field, _)| field.as_str());
    match fields.find(|field| *field != "name") {
        None
        | Some("emptyDir" | "ephemeral" | "configMap" | "secret" | "projected" | "downwardAPI") => {
            Keeps::Nothing
        }
        Some(CLAIM) => {
            let claim = volume.text_at(&[CLAIM, "claimName"]).unwrap_or_default();
            Keeps::Source(Path::new(claim).join(subpath))
        }
        Some(_) => Keeps::AtRisk(
            "a pod that moves may not find this volume again; use volumeClaimTemplates",
        ),
    }
}
