//! Works out the settings with which a container's node starts.
//!
//! A later source overrides an earlier one: the image's defaults, a mounted file, the environment
//! variables, and then `--override` in the command.

use std::path::Path;

use super::{Container, DECIDING, IN_ENVIRONMENT, Named};
use crate::evidence::{Fact, RUNNING, Spot, Target};
use crate::input::command::{self, Command};
use crate::input::images::{self, LOG_DIRS, OFFSETS_REPLICAS};
use crate::input::mounts::{self, Lookup, Mount};
use crate::input::{properties, startup};
use crate::quoting::quoted;
use crate::settings::is_acks;
use crate::sources::{Sources, Stated, completed};

impl Container<'_> {
    /// Returns the settings that the node starts with. Those that decide a verdict are all there,
    /// if only as a default or as the reason why they are not known. `count` containers have them.
    pub(super) fn settings(
        &self,
        sources: &mut Sources,
        command: Command,
        count: usize,
    ) -> Result<Named, String> {
        let place = self.place;
        let image = self.known_image();
        // A command that starts Kafka itself skips the image's script.
        let is_direct = command.file.is_some();
        let mut unread = command.unread.or_else(|| self.unread_in_image(is_direct));

        let path = command.file.as_deref().or(image.and_then(|image| image.file));
        let file = path.map_or(Lookup::Absent, |path| mounts::file(self, Path::new(path)));
        let mut settings = Named::new();
        let mut spot_of_file = None;
        let mut untraced = None;
        match file {
            Lookup::Found { file, first_line, text } => {
                settings.extend(properties::pairs(&file, first_line, &text)?);
                let place =
                    if first_line > 1 { format!("{file}: line {first_line}") } else { file };
                spot_of_file = Some(Target::new("", &place));
            }
            Lookup::Unknown(why) => unread = unread.or(Some(why)),
            Lookup::Absent if is_direct => {
                let why = "the properties file of this command is not in the files";
                untraced = Some(format!("{place}: {why}; add an --override for each setting"));
            }
            Lookup::Absent if image.is_none() => {
                let why = "the defaults of this image are not known";
                untraced = Some(format!("{place}: {why}; add a variable for each setting"));
            }
            Lookup::Absent => {}
        }

        let has_file = spot_of_file.is_some();
        if !has_file && !self.template.is_empty() && (unread.is_some() || untraced.is_some()) {
            settings.extend(self.template.iter().cloned());
            unread
                .get_or_insert(format!("{place}: its properties file cannot be traced; {RUNNING}"));
        }

        let is_replaced = has_file && image.is_some_and(|image| image.file_replaces_variables);
        let uses_variables = !is_replaced && (!is_direct || unread.is_some());
        if uses_variables {
            settings.extend(self.settings_from_variables(sources, &command.exported));
            unread = unread.or_else(|| self.unread_variables.clone());
        }
        settings.extend(command.overrides);

        let spot = |name: &str| match &spot_of_file {
            Some(file) if !uses_variables => Spot::new(name, "", file.clone()),
            None if is_direct => {
                Spot::new(name, command::BY_OVERRIDE, Target::new(&self.name, place))
            }
            _ => {
                Spot::new(&self.variable_for(name), IN_ENVIRONMENT, Target::new(&self.name, place))
            }
        };
        match &unread {
            Some(why) => sources.doubt(Fact::Further, why.clone()),
            None => startup::check_containers(sources, &settings, count),
        }
        if !is_direct {
            self.check_writable(sources);
        }
        self.add_defaults(sources, &mut settings, unread.or(untraced), has_file, spot);
        Ok(settings)
    }

    /// Gives a value to each setting that is left out. `unknown` says why that cannot be done.
    fn add_defaults(
        &self,
        sources: &mut Sources,
        settings: &mut Named,
        unknown: Option<String>,
        has_file: bool,
        spot: impl Fn(&str) -> Spot,
    ) {
        let place = self.place.to_string();
        let mut add = |name: &str, stated: Stated| {
            let default = Stated { is_default: true, ..stated.at(spot(name)) };
            settings.entry(name.to_owned()).or_insert(default);
        };

        if let Some(why) = unknown {
            for name in DECIDING {
                add(name, Stated::unknown(why.clone(), &place));
            }
        } else if let Some(image) = self.known_image().filter(|_| !has_file) {
            for (name, value) in image.defaults {
                add(name, Stated::new(value, &format!("{place}, the image's default")));
            }
        }

        let kafkas = completed(Vec::new(), |name| Stated::default_of(name, &place));
        for (name, default) in kafkas {
            add(&name, default);
        }
        let folder = settings.get("log.dir").cloned().unwrap_or_else(|| {
            let default = Stated::new("/tmp/kafka-logs", &format!("{place}, Kafka's default"));
            Stated { is_default: true, ..default.at(spot(LOG_DIRS)) }
        });
        settings.entry(LOG_DIRS.to_owned()).or_insert(folder);

        // The images that are made for one broker also give the transaction log one replica.
        let defaults = self.known_image().map_or(&[][..], |image| image.defaults);
        let is_unset = |name| settings.get(name).is_some_and(|stated: &Stated| stated.is_default);
        if !has_file
            && defaults.contains(&(OFFSETS_REPLICAS, "1"))
            && ["transaction.state.log.replication.factor", "transaction.state.log.min.isr"]
                .into_iter()
                .any(is_unset)
        {
            sources
                .require("no producer uses transactions (the image keeps one copy of their log)");
        }
        for name in ["process.roles", "metadata.log.dir"] {
            if let Some(Stated { value: Err(why), .. }) = settings.get(name) {
                sources.doubt(Fact::Further, why.clone());
            }
        }
    }

    /// The image's script fails unless it can write the node's settings.
    fn check_writable(&self, sources: &mut Sources) {
        let Some(folder) = self.known_image().and_then(|image| image.writes) else { return };
        let forbidding = match mounts::innermost(&self.mounts, Path::new(folder)) {
            Some((mount, ..)) => mount.is_read_only.then_some(&mount.place),
            None => self.read_only.map(|field| &field.place),
        };
        if let Some(place) = forbidding {
            let why = format!("the image cannot write its settings; make {folder} writable");
            sources.doubt(Fact::Start, format!("{place}: {why}"));
        }
    }

    /// Says which mount or variable changes what the image's script does, if one does.
    fn unread_in_image(&self, is_direct: bool) -> Option<String> {
        let image = self.known_image().filter(|_| !is_direct);
        let hooks = image.map_or(&[][..], |image| image.hooks);
        let hook = self.variables.iter().find(|(name, _)| hooks.contains(&name.as_str()));
        if let Some((_, Stated { place, .. })) = hook {
            return Some(format!("{place}: what this variable does is not read; {RUNNING}"));
        }

        let Mount { place, .. } = self.mounts.iter().find(|mount| match image {
            Some(image) => image.own_files.iter().any(|path| mount.may_change(Path::new(path))),
            None => !is_direct && mount.may_have_settings(),
        })?;
        Some(format!("{place}: this mount may change the settings; {RUNNING}"))
    }

    /// Converts the variables to settings as the image does, and warns of those that it ignores.
    /// The command replaces those that it has `exported`.
    fn settings_from_variables(&self, sources: &mut Sources, exported: &[String]) -> Named {
        let image = self.known_image();
        let mut settings = Named::new();
        let mut by_alias = Named::new();
        for (variable, stated) in self.variables.iter().filter(|(name, _)| !exported.contains(name))
        {
            if image.is_none() && !images::is_for_shell(variable) && images::is_deciding(variable) {
                let why =
                    "a shell does not see this variable; write only letters and _ in its name";
                sources.doubt(Fact::Further, format!("{}: {why}", stated.place));
            }
            let unprefixed =
                variable.strip_prefix("KAFKA_CFG_").or(variable.strip_prefix("KAFKA_"));
            let meant = unprefixed.map(images::dotted);
            let setting = match image {
                Some(image) => image.setting(variable),
                None => meant.clone().map(|name| (name, false)),
            };

            if let Some(meant) = meant.filter(|meant| images::is_deciding(meant))
                && setting.as_ref().is_none_or(|(name, is_alias)| *name != meant && !is_alias)
                && self.variables.iter().all(|(other, _)| *other != self.variable_for(&meant))
                && meant != "create.topics"
            {
                sources.ignore(&stated.place, Some(&quoted(&self.variable_for(&meant))));
            }

            let stated = stated.clone().written(variable, IN_ENVIRONMENT, &self.name);
            match setting {
                Some((name, _)) if is_acks(&name) => None,
                Some((name, true)) => by_alias.insert(name, stated),
                Some((name, false)) => settings.insert(name, stated),
                None => None,
            };
        }

        if image.is_none() {
            sources.require("the image makes a setting of each KAFKA_ variable");
        }
        settings.extend(by_alias);
        // Some images take the id from the output of a command.
        if self.variables.iter().any(|(name, _)| name.ends_with("_ID_COMMAND")) {
            settings.retain(|name, _| !startup::IDS.contains(&name.as_str()));
        }
        settings
    }

    /// Returns the variable that sets a setting. An unknown image gets the prefix that it has now.
    fn variable_for(&self, setting: &str) -> String {
        let is_like_bitnami =
            || self.variables.iter().any(|(name, _)| name.starts_with("KAFKA_CFG_"));
        let prefix = match self.known_image().and_then(|image| image.prefix) {
            Some(prefix) => prefix,
            None if is_like_bitnami() => "KAFKA_CFG_",
            None => "KAFKA_",
        };
        images::variable(prefix, setting)
    }
}
