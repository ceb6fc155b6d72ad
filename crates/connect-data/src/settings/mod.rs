//! The settings of connectors and other plugins: their definition, their validation, and their values.
//!
//! ```
//! use ottla_connect_data::{Config, Definition, Setting};
//!
//! let definition = Definition::new([
//!     Setting::string("topic", "The topic to write to.").required(),
//!     Setting::int("batch.size", "The most records in a batch.").range(1, 10_000).default(500),
//! ]);
//! let config = Config::from([("batch.sise".to_owned(), "9".to_owned())]);
//! assert_eq!(
//!     definition.parse(&config).unwrap_err().to_string(),
//!     "topic: This setting is required.\n\
//!      batch.sise: This setting is unknown. Did you mean batch.size?"
//! );
//! ```

mod mistakes;
mod names;
mod setting;
mod values;

use std::collections::BTreeMap;

pub use mistakes::{Mistake, Mistakes, suggestion};
pub use names::looks_secret;
pub use setting::{Credential, Expansion, Kind, Reach, Setting};
pub use values::Settings;

/// Settings as the user wrote them.
pub type Config = BTreeMap<String, String>;

/// The settings that a plugin takes. Each works, is [harmless](Definition::harmless), or is
/// [refused with a reason](Definition::lacks). Any other setting is a mistake, unless the definition
/// [ignores it](Definition::ignoring_unknown).
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Definition {
    settings: Vec<Setting>,
    lacking: Vec<(&'static str, &'static str)>,
    /// Each as a string, and as a password.
    harmless: Vec<[Setting; 2]>,
    /// What stands for each unknown setting that is accepted: a string, and a password.
    unknown: Option<[Setting; 2]>,
}

/// A remark about a valid setting, such as that it has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Note {
    /// The name of the setting.
    pub setting: String,
    /// Whole sentences.
    pub message: String,
}

impl Note {
    /// A note about `setting`.
    pub fn new(setting: impl Into<String>, message: impl Into<String>) -> Note {
        let (setting, message) = (setting.into(), message.into());
        Note { setting, message }
    }
}

impl Definition {
    /// A definition of `settings`.
    pub fn new(settings: impl IntoIterator<Item = Setting>) -> Definition {
        Definition::default().with(settings)
    }

    /// Adds settings.
    pub fn with(mut self, settings: impl IntoIterator<Item = Setting>) -> Definition {
        self.settings.extend(settings);
        self
    }

    /// Names settings that the Java plugin has and this one lacks, with a sentence of advice. A name that
    /// ends with a dot stands for all that start with it.
    pub fn lacks(mut self, names: &[&'static str], advice: &'static str) -> Definition {
        self.lacking.extend(names.iter().map(|it| (*it, advice)));
        self
    }

    /// Accepts settings of the Java plugin that change no result here, with any value. The log and the
    /// validation say that they have no effect, and give `reason`, which is a sentence. A name that ends with
    /// a dot stands for all that start with it. The plugin cannot read them.
    pub fn harmless(mut self, names: &[&'static str], reason: &'static str) -> Definition {
        let both = |name| {
            [
                Setting::string(name, reason),
                Setting::password(name, reason),
            ]
        };
        self.harmless.extend(names.iter().copied().map(both));
        self
    }

    /// Accepts unknown settings with a note, because Java's plugins ignore them. So each setting that Java's
    /// plugin reads must work, be harmless or be refused. A misspelt password, TLS setting, mask or filter stays
    /// a mistake, because ignoring it would reveal data.
    pub fn ignoring_unknown(mut self) -> Definition {
        self.unknown = Some([Setting::string("", ""), Setting::password("", "")]);
        self
    }

    /// Changes a setting that is defined, such as its default for another class name.
    ///
    /// # Panics
    /// There is no such setting.
    pub fn change(mut self, name: &str, change: impl FnOnce(Setting) -> Setting) -> Definition {
        let found = self.settings.iter_mut().find(|it| it.name == name);
        let setting = found.unwrap_or_else(|| panic!("the setting {name} is not defined"));
        *setting = change(setting.clone());
        self
    }

    /// All settings, in the order of their definition.
    pub fn settings(&self) -> &[Setting] {
        &self.settings
    }

    /// The setting that `name` belongs to.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&Setting> {
        match self.look_up(name) {
            Found::Working(it) | Found::Harmless(it) | Found::Ignored(it) => Some(it),
            Found::Lacking(_) | Found::Nothing => None,
        }
    }

    /// The setting that `name` belongs to, if the plugin can read it.
    #[must_use]
    pub fn working(&self, name: &str) -> Option<&Setting> {
        match self.look_up(name) {
            Found::Working(setting) => Some(setting),
            _ => None,
        }
    }

    /// The notes about the settings in `config`.
    #[must_use]
    pub fn notes(&self, config: &Config) -> Vec<Note> {
        let note = |(name, text): (&String, &String)| {
            let message = match self.look_up(name) {
                Found::Working(setting) => setting.note(text)?.to_owned(),
                Found::Harmless(it) => format!("This setting has no effect. {}", it.doc),
                Found::Ignored(_) => format!(
                    "This setting is unknown. It has no effect, as in Java.{}",
                    suggestion(name, self.settings.iter().map(|it| it.name))
                ),
                Found::Lacking(_) | Found::Nothing => return None,
            };
            let setting = name.clone();
            Some(Note { setting, message })
        };
        config.iter().filter_map(note).collect()
    }

    /// Checks `config`, and adds the defaults.
    ///
    /// # Errors
    /// All mistakes. None of them quotes a secret.
    pub fn parse(&self, config: &Config) -> Result<Settings, Mistakes> {
        let (settings, mistakes) = self.parse_partly(config, &[]);
        mistakes.or(settings)
    }

    /// As [`Definition::parse`], but also returns the values that are valid. `other_names` are
    /// candidates for suggestions.
    #[must_use]
    pub fn parse_partly(&self, config: &Config, other_names: &[&str]) -> (Settings, Mistakes) {
        let (mut settings, mut invalid) = (Settings::default(), Mistakes::default());
        self.settings.iter().for_each(|it| settings.define(it));
        let mut attempted = Vec::new();
        for (name, text) in config {
            let result = match self.look_up(name) {
                Found::Working(setting) => {
                    attempted.push(setting);
                    self.read(setting, name, text, &mut settings)
                }
                Found::Harmless(_) | Found::Ignored(_) => Ok(()),
                Found::Lacking(advice) => Err(format!(
                    "Java's Connect has this setting, but Ottla does not. {advice}"
                )),
                Found::Nothing => {
                    let known = self.settings.iter().map(|it| it.name);
                    let hint = suggestion(name, known.chain(other_names.iter().copied()));
                    Err(format!("This setting is unknown.{hint}"))
                }
            };
            if let Err(message) = result {
                invalid.add(name, message);
            }
        }
        // An invalid setting that stands for others could have given the missing ones.
        let is_unclear = |it: &&Setting| it.expansion.is_some() && !settings.is_given(it.name);
        let is_clear = !attempted.iter().any(is_unclear);
        let mut mistakes = Mistakes::default();
        for setting in self.settings.iter().filter(|it| it.is_required && is_clear) {
            let name = setting.name;
            if !settings.is_given(name) && attempted.iter().all(|it| it.name != name) {
                mistakes.add(name, "This setting is required.");
            }
        }
        mistakes.add_all("", invalid);
        (settings, mistakes)
    }

    fn read(
        &self,
        setting: &Setting,
        spelling: &str,
        text: &str,
        settings: &mut Settings,
    ) -> Result<(), String> {
        let value = setting.parse(text)?;
        if let Some(expand) = setting.expansion {
            for (name, part) in expand(&value).map_err(|why| setting.invalid(&value, &why))? {
                let target = self
                    .find(name)
                    .expect("an expansion names defined settings");
                let part = target
                    .parse(&part)
                    .map_err(|why| format!("As {name}: {why}"))?;
                settings.set(name, spelling, part)?;
            }
        }
        let is_family = setting.name.ends_with('.');
        settings.set(
            if is_family { spelling } else { setting.name },
            spelling,
            value,
        )
    }

    /// The longest name or family that covers `name` decides.
    fn look_up(&self, name: &str) -> Found<'_> {
        let working = self.settings.iter().flat_map(|it| {
            let names = std::iter::once(&it.name).chain(&it.aliases);
            names.map(move |name| (*name, Found::Working(it)))
        });
        let is_secret = looks_secret(name);
        let harmless = self.harmless.iter().map(|it| &it[usize::from(is_secret)]);
        let all = working
            .chain(harmless.map(|it| (it.name, Found::Harmless(it))))
            .chain(self.lacking.iter().map(|it| (it.0, Found::Lacking(it.1))));
        let longest = (all.filter(|(pattern, _)| covers(pattern, name)))
            .min_by_key(|(pattern, _)| std::cmp::Reverse(pattern.len()));
        match (longest, &self.unknown) {
            (Some((_, found)), _) => found,
            (None, Some(unknown)) if !names::looks_protective(name, &self.settings) => {
                Found::Ignored(&unknown[usize::from(is_secret)])
            }
            (None, _) => Found::Nothing,
        }
    }
}

enum Found<'a> {
    Working(&'a Setting),
    Harmless(&'a Setting),
    Ignored(&'a Setting),
    Lacking(&'static str),
    Nothing,
}

fn covers(pattern: &str, name: &str) -> bool {
    pattern == name || (pattern.ends_with('.') && name.starts_with(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(pairs: &[(&str, &str)]) -> Result<Settings, Mistakes> {
        let config = pairs.iter().map(|(k, v)| ((*k).into(), (*v).into()));
        Definition::new([
            Setting::string("topic", "").required(),
            Setting::string("mode", "").one_of(&["insert", "upsert"]),
            Setting::int("size", "").range(1, 9).default(5),
            Setting::boolean("flag", "").default(false),
            Setting::list("fields", ""),
            Setting::password("password", "").check(|_| Err("It is too short.".into())),
            Setting::password("header.", ""),
        ])
        .lacks(&["signal."], "Remove it.")
        .parse(&config.collect())
    }

    #[test]
    fn values_are_trimmed_and_get_their_defaults() {
        let settings = parse(&[
            ("topic", " a "),
            ("mode", "UPSERT"),
            ("flag", "True"),
            ("fields", "x, y"),
            ("header.Key", "hunter2"),
        ])
        .unwrap();
        assert_eq!(settings.string("topic"), "a");
        assert_eq!(settings.string("mode"), "upsert");
        assert_eq!(settings.int("size"), 5);
        assert!(settings.boolean("flag"));
        assert_eq!(settings.list("fields"), ["x", "y"]);
        assert_eq!(settings.optional("password"), None);
        assert_eq!(settings.family("header."), [("Key", "hunter2")]);
        assert!(!format!("{settings:?}").contains("hunter2"));
    }

    #[test]
    fn other_spellings_work_and_harmless_settings_are_noted() {
        let address = |text: &str| {
            let (host, port) = text.split_once(':').ok_or("It lacks a port.")?;
            Ok(vec![("host", host.to_owned()), ("port", port.to_owned())])
        };
        let definition = Definition::new([
            Setting::string("host", "").required().alias("server"),
            Setting::int("port", ""),
            Setting::string("address", "").expands(address),
            Setting::string("mode", "")
                .refuses(&["custom"], "It needs Java.")
                .notes(&["old"], "It works as new."),
        ])
        .harmless(&["history."], "There is no history.")
        .lacks(&["history.replay"], "Take a snapshot.");
        let config = |pairs: &[(&str, &str)]| {
            Config::from_iter(pairs.iter().map(|(k, v)| ((*k).into(), (*v).into())))
        };
        let valid = config(&[
            ("address", "a:1"),
            ("history.password", "x"),
            ("mode", "old"),
        ]);
        let settings = definition.parse(&valid).unwrap();
        assert_eq!((settings.string("host"), settings.int("port")), ("a", 1));
        assert_eq!(settings.spelling("host"), "address");
        assert_eq!(
            Vec::from_iter(definition.notes(&valid).into_iter().map(|it| it.message)),
            [
                "This setting has no effect. There is no history.",
                "It works as new."
            ]
        );
        assert_eq!(
            definition.find("history.password").unwrap().kind,
            Kind::Password
        );
        let invalid = [
            ("address", "a:1"),
            ("server", "b"),
            ("mode", "custom"),
            ("history.replay", ""),
        ];
        assert_eq!(
            definition.parse(&config(&invalid)).unwrap_err().to_string(),
            "history.replay: Java's Connect has this setting, but Ottla does not. Take a snapshot.
mode: Ottla does not support this value. It needs Java.
server: This setting contradicts address. Remove one of them."
        );
    }

    #[test]
    fn unknown_settings_can_be_ignored_unless_they_protect_data() {
        let definition = Definition::new([
            Setting::int("batch.size", ""),
            Setting::password("database.password", ""),
            Setting::string("database.sslmode", ""),
            Setting::list("table.exclude.list", ""),
            Setting::list("field.mask.", ""),
        ])
        .lacks(&["signal."], "Remove it.")
        .ignoring_unknown();
        let config = |name: &str| Config::from([(name.to_owned(), "1".to_owned())]);
        assert!(definition.parse(&config("batch.sise")).is_ok());
        assert_eq!(
            definition.notes(&config("batch.sise"))[0].message,
            "This setting is unknown. It has no effect, as in Java. Did you mean batch.size?"
        );
        assert_eq!(definition.find("apiToken").unwrap().kind, Kind::Password);
        assert!(definition.working("apiToken").is_none());
        for name in [
            "database.psasword",
            "db.Password",
            "database.slmode",
            "table.exlude.list",
            "field.maks.with.5.chars",
            "signal.topic",
        ] {
            assert!(definition.parse(&config(name)).is_err(), "{name}");
        }
    }

    #[test]
    fn all_mistakes_are_reported_at_once_without_secrets() {
        let mistakes = parse(&[
            ("mode", "merge"),
            ("size", "10"),
            ("flag", "yes"),
            ("feilds", "x"),
            ("signal.topic", "x"),
            ("password", "hunter2"),
        ]);
        assert_eq!(
            mistakes.unwrap_err().to_string(),
            "topic: This setting is required.
feilds: This setting is unknown. Did you mean fields?
flag: The value \"yes\" is invalid. It must be true or false.
mode: The value \"merge\" is invalid. It must be one of: insert, upsert.
password: The value is invalid. It is too short.
signal.topic: Java's Connect has this setting, but Ottla does not. Remove it.
size: The value \"10\" is invalid. It must be a whole number from 1 to 9."
        );
    }
}
