//! The configuration of a node, with Kafka's keys.
//!
//! Precedence, highest first: `-X key=value`, `OTTLA_*` variables, `KAFKA_*` variables (mapped as Kafka's container images
//! do), the configuration file, what `ottla format` stored, the default. [`Settings`] keeps all values, so that
//! `ottla config explain` can show where they come from.

pub mod bucket;
pub mod cluster;
pub(crate) mod environment;
mod images;
pub mod machine;
pub mod node_config;
pub mod security;

mod providers;
pub(crate) mod zookeeper;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use admin::arguments::key_value;
use admin::exit::{self, Failure};
use admin::output::{Lines, indented, lines};
use admin::settings_file::read_entries;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use metadata::configs::validate::{self, Problem, base_name};
use metadata::configs::{self, Scope};
use text::properties::Entry;

/// The file in the data directory in which `ottla format` stores the first voters.
pub(crate) const FORMATTED_FILE: &str = "cluster.properties";

/// The options of every command that reads a node's configuration.
#[derive(Clone, Debug, Default, Args)]
pub struct Sources {
    /// Configuration file: Kafka's server.properties, or a TOML file with the same keys.
    #[arg(
        long,
        env = "OTTLA_CONFIG",
        hide_env_values = true,
        value_name = "FILE"
    )]
    config: Option<PathBuf>,
    /// A setting. Takes precedence over environment variables and the file.
    #[arg(short = 'X', value_name = "KEY=VALUE", value_parser = key_value)]
    settings: Vec<(String, String)>,
}

impl Sources {
    pub fn has_file(&self) -> bool {
        self.config.is_some()
    }

    pub(crate) fn file(&self) -> Option<&Path> {
        self.config.as_deref()
    }

    /// The same options with this file, if there is one.
    pub fn with_file(&self, path: Option<&PathBuf>) -> Sources {
        Sources {
            config: path.or(self.config.as_ref()).cloned(),
            settings: self.settings.clone(),
        }
    }

    pub fn of_file(path: &Path) -> Sources {
        Sources {
            config: Some(path.to_owned()),
            settings: Vec::new(),
        }
    }

    /// The same options for another process.
    pub fn arguments(&self) -> Vec<String> {
        let file = self
            .config
            .iter()
            .map(|file| format!("--config={}", file.display()));
        let settings = self
            .settings
            .iter()
            .map(|(key, value)| format!("-X{key}={value}"));
        file.chain(settings).collect()
    }

    /// Reads the whole configuration. `options` are the values of options like `--data`; they take precedence over
    /// everything else.
    pub fn gather(&self, options: &[(&str, Option<String>)]) -> Result<Settings> {
        self.given(options)?.completed()
    }

    /// The same without what the data directory says.
    pub fn given(&self, options: &[(&str, Option<String>)]) -> Result<Settings> {
        let mut command_line = self.settings.clone();
        for (key, value) in options {
            command_line.extend(value.clone().map(|value| ((*key).to_owned(), value)));
        }
        environment::read(std::env::vars_os())
            .and_then(|variables| {
                Settings::gather(self.config.as_deref(), variables, &command_line)
            })
            .map_err(exit::configuration)
    }
}

/// Where a value is set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// With the number of the line.
    File(PathBuf, usize),
    /// An environment variable.
    Environment(String),
    CommandLine,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File(path, line) => write!(f, "{}:{line}", path.display()),
            Origin::Environment(name) => write!(f, "environment variable {name}"),
            Origin::CommandLine => f.write_str("command line"),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// All values of each key. The last one has the highest precedence.
    values: BTreeMap<String, Vec<(Origin, String)>>,
    is_in_image: bool,
    /// About variables and mounts that are no keys.
    warnings: Vec<String>,
    /// SCRAM users that variables give to a new cluster, with their passwords.
    pub first_users: Vec<(String, ::security::Secret)>,
}

impl Settings {
    pub fn gather(
        file: Option<&Path>,
        variables: impl IntoIterator<Item = (String, String)>,
        command_line: &[(String, String)],
    ) -> Result<Settings> {
        let variables = BTreeMap::from_iter(variables);
        let mut settings = Settings {
            is_in_image: variables.contains_key(images::ROOT),
            ..Settings::default()
        };
        let mounted = images::mounted_file(&variables);
        if let Some(path) = file.or(mounted.as_deref()) {
            for Entry { line, key, value } in read_entries(path)? {
                settings.add(Origin::File(path.to_path_buf(), line), key, value);
            }
        }
        for (variable, key, value) in environment::settings(variables.clone()) {
            settings.add(Origin::Environment(variable), key, value);
        }
        for (key, value) in command_line {
            settings.add(Origin::CommandLine, key.clone(), value.clone());
        }
        providers::resolve(&mut settings, &variables)?;
        images::translate(&mut settings, &variables)?;
        Ok(settings)
    }

    /// These settings and what the data directory says.
    pub(crate) fn completed(&self) -> Result<Settings> {
        let mut settings = self.clone().with_formatted().map_err(exit::configuration)?;
        images::add_defaults(&mut settings);
        Ok(settings)
    }

    /// Adds what `ottla format` stored, with the lowest precedence.
    fn with_formatted(mut self) -> Result<Settings> {
        let path = node_config::log_dir(&self).map(|dir| dir.join(FORMATTED_FILE));
        if let Some(path) = path.ok().filter(|path| path.exists()) {
            for Entry { line, key, value } in read_entries(&path)? {
                let values = self.values.entry(key).or_default();
                values.insert(0, (Origin::File(path.clone(), line), value));
            }
        }
        // Storage reports a file that cannot be read. The node restores a damaged one from its copy.
        let node_id_in = |path: PathBuf| {
            let mut entries = read_entries(&path).ok()?.into_iter();
            let id = entries.find(|it| it.key == "node.id" && it.value.parse::<i32>().is_ok())?;
            Some((path, id))
        };
        if self.get("node.id").or(self.get("broker.id")).is_none()
            && let Ok(dir) = node_config::log_dir(&self)
            && let Some((path, id)) = ["meta.properties", "meta.properties.copy"]
                .into_iter()
                .find_map(|name| node_id_in(dir.join(name)))
        {
            self.add(Origin::File(path, id.line), id.key, id.value);
        }
        Ok(self)
    }

    /// Adds a value that takes precedence over those before it. As in Kafka, spaces around it do not count.
    pub fn add(&mut self, origin: Origin, key: String, mut value: String) {
        value = value.trim().to_owned();
        self.values.entry(key).or_default().push((origin, value));
    }

    /// The value in effect.
    pub fn get(&self, key: &str) -> Option<&str> {
        let (_, value) = self.values.get(key)?.last()?;
        Some(value)
    }

    /// All values of a key, highest precedence first.
    pub fn layers(&self, key: &str) -> impl Iterator<Item = &(Origin, String)> {
        self.values.get(key).into_iter().flatten().rev()
    }

    /// The value in effect of every key.
    pub fn effective(&self) -> BTreeMap<String, String> {
        let last = |values: &[(Origin, String)]| values.last().map(|(_, value)| value.clone());
        self.values
            .iter()
            .filter_map(|(key, values)| Some((key.clone(), last(values)?)))
            .collect()
    }

    /// Checks every key. Returns warnings: about keys that have no effect, and about unknown keys if `lenient`.
    ///
    /// # Errors
    /// A value is invalid, or a key is unknown. Unknown names in the environment are only warnings: variables such as
    /// `KAFKA_BROKERS` belong to other programs.
    pub fn check(&self, lenient: bool) -> Result<Vec<String>> {
        let settings = self.effective();
        let mut warnings = self.warnings.clone();
        let mut errors = Vec::new();
        let mut has_unknown = false;
        for problem in validate::file(&settings) {
            if node_config::OWN_KEYS.contains(&problem.key.as_str()) {
                continue;
            }
            let text = self.describe(&problem);
            let origins = self.layers(&problem.key);
            let may_ignore = !security::is_security_key(&problem.key);
            let is_environment = |(origin, _): &(Origin, String)| matches!(origin, Origin::Environment(name) if may_ignore || !name.starts_with("OTTLA_"));
            if problem.is_unknown
                && ((lenient && may_ignore) || origins.into_iter().all(is_environment))
            {
                warnings.push(format!("ignored: {text}"));
            } else {
                has_unknown |= problem.is_unknown && may_ignore;
                errors.push(text);
            }
        }
        for key in settings.keys().filter(|key| security::is_secret(key)) {
            if self
                .layers(key)
                .any(|(origin, _)| *origin == Origin::CommandLine)
            {
                errors.push(format!("{key} is a secret, and other users can see the command line: put it into the file of --config"));
            }
        }
        if !errors.is_empty() {
            let next = match has_unknown {
                true => "correct or remove the key; `--lenient` ignores unknown keys",
                false => {
                    "correct the value; `ottla config explain KEY` shows which values are valid"
                }
            };
            bail!(Lines(lines!(
                "invalid configuration:{}\nnext: {next}",
                indented(errors)
            )));
        }
        warnings.extend(node_config::ignored_values(self));
        let without_effect = validate::without_effect(&settings);
        warnings.extend(without_effect.iter().map(|problem| self.describe(problem)));
        Ok(warnings)
    }

    /// Where the value in effect is set.
    pub fn origin(&self, key: &str) -> Option<&Origin> {
        Some(&self.layers(key).next()?.0)
    }

    /// Adds to an error in which lines of the files the keys are set that it names.
    pub(crate) fn locate(&self, error: anyhow::Error) -> anyhow::Error {
        let text = lines!("{error:#}");
        let (what, next) = text.split_at(text.find("\nnext: ").unwrap_or(text.len()));
        let words = what.split(|it: char| !it.is_alphanumeric() && !"._-".contains(it));
        let place = |key: &str| match self.origin(key)? {
            origin @ Origin::File(..) if !what.contains(&format!("(from {origin})")) => {
                Some(lines!("\n  {key} is set in {origin}"))
            }
            _ => None,
        };
        let places: BTreeSet<_> = words.filter_map(place).collect();
        match exit::of(&error) {
            Some(exit) if !places.is_empty() => {
                Failure::lines(exit, format!("{what}{}{next}", String::from_iter(places))).into()
            }
            _ => error,
        }
    }

    /// A problem, and where its key is set.
    fn describe(&self, problem: &Problem) -> String {
        match self.layers(&problem.key).next() {
            Some((Origin::File(path, line), value)) if is_stray(&problem.key, value) => format!(
                "line {line} of {} has an unknown key and no value; it is not shown, because it can be a password",
                path.display()
            ),
            Some((origin, _)) => format!("{} (from {origin})", problem.message),
            None => problem.message.clone(),
        }
    }
}

/// Whether this can be a password on a line of its own, which is read as a key. Base64 can end with `=`.
pub fn is_stray(key: &str, value: &str) -> bool {
    value.trim_matches('=').is_empty()
        && configs::find(Scope::Broker, base_name(key)).is_none()
        && !node_config::OWN_KEYS.contains(&key)
}

/// A file with one value, such as a password.
fn read_text(path: &Path) -> Result<String> {
    let read = || anyhow::Ok(text::decode(&std::fs::read(path)?)?);
    read().with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_names_are_errors_unless_they_come_from_the_environment() {
        let variables = ["KAFKA_BROKERS", "KAFKA_LIBS", "KAFKA_NUM_PARTITIONS"];
        let variables = variables.map(|name| (name.to_owned(), "3".to_owned()));
        let option = ("log.retention.hour".to_owned(), "3".to_owned());
        let settings = Settings::gather(None, variables.clone(), &[]).unwrap();
        let warnings = settings.check(false).unwrap().join("\n");
        assert_eq!(warnings.matches("ignored: ").count(), 2, "{warnings}");
        assert!(warnings.contains("KAFKA_BROKERS") && warnings.contains("KAFKA_LIBS"));
        let settings = Settings::gather(None, variables, &[option]).unwrap();
        let error = settings.check(false).unwrap_err().to_string();
        assert!(error.contains("log.retention.hours"), "{error}");
        assert!(!error.contains("brokers"), "{error}");
        assert_eq!(settings.check(true).unwrap().len(), 3);
    }
}
