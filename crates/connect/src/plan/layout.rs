//! Divides a configuration into the sections of the connector, its converters, transforms and predicates.

use connect_data::settings::{Note, looks_secret};
use connect_data::{Converter, DELEGATE, Part, Plugin, Predicate, Transform};
use env::Env;

use super::common;
use crate::kind::Kind;
use crate::{Config, Definition, Mistakes, Setting, Worker};

/// The settings that start with `prefix`, unless they belong to a section with a longer one.
pub(crate) struct Section {
    pub prefix: String,
    pub definition: Definition,
}

pub(crate) struct Layout<'w, E: Env> {
    pub kind: &'w Kind<E>,
    /// The user's settings, and the defaults of this kind of connector.
    pub config: Config,
    /// The settings of the connector and of the worker.
    pub own: Section,
    /// In the order of [`Part`].
    pub converters: [Option<(Section, &'w Plugin<dyn Converter, Part>)>; 3],
    /// The second converter of each `BinaryDataConverter`.
    pub delegates: [Option<(Section, &'w Plugin<dyn Converter, Part>)>; 3],
    pub transforms: Vec<(Section, &'w Plugin<dyn Transform>)>,
    pub predicates: Vec<(Section, &'w Plugin<dyn Predicate>)>,
    /// The prefixes of sections whose plugin is unknown, so that their settings cannot be checked.
    pub broken: Vec<String>,
    /// It stands for a comment that hides a secret, such as `#database.password`.
    secret_comment: Setting,
}

/// Java's plugins ignore unknown settings, so the files that were written for them can have some.
fn for_class(definition: Definition, class: Option<&str>) -> Definition {
    match class.is_some_and(|it| it.contains('.')) {
        true => definition.ignoring_unknown(),
        false => definition,
    }
}

/// JSON has no comments, so people write them as settings.
fn is_comment(name: &str) -> bool {
    let word = name.trim_end_matches(|it: char| it.is_ascii_digit() || "_.-".contains(it));
    name.starts_with(['_', '#']) || name.starts_with("//") || word.eq_ignore_ascii_case("comment")
}

impl<'w, E: Env> Layout<'w, E> {
    /// The layout, and the mistakes in the names of plugins. Without a connector there is no layout.
    pub fn of(
        worker: &'w Worker<E>,
        config: &Config,
    ) -> Result<(Layout<'w, E>, Mistakes), Mistakes> {
        let class = config.get("connector.class").map(|it| it.trim());
        let kind = (class.ok_or_else(|| "This setting is required.".to_owned()))
            .and_then(|class| worker.kind(class))
            .map_err(|why| Mistakes::of("connector.class", why))?;
        let mut finder = Finder {
            config: with_defaults(kind, config),
            broken: Vec::new(),
            mistakes: Mistakes::default(),
        };
        let plugins = &worker.plugins;
        let converters = common::CONVERTERS.map(|(setting, default)| {
            let class = finder.config.get(setting).map_or(default, |it| it.trim());
            finder.section(
                setting,
                format!("{setting}."),
                plugins.converter(class),
                &[],
            )
        });
        let delegates = converters.each_ref().map(|converter| {
            let (section, _) = converter.as_ref()?;
            section.definition.working(DELEGATE)?;
            let setting = format!("{}{DELEGATE}", section.prefix);
            let class = finder.config.get(&setting).map(|it| it.trim());
            let plugin = plugins.converter(class.filter(|it| !it.is_empty())?);
            finder.section(&setting, format!("{setting}."), plugin, &[])
        });
        let transforms = finder.list("transforms", &common::transform_settings(), |it| {
            plugins.transform(it)
        });
        let predicates = finder.list("predicates", &[common::type_setting()], |it| {
            plugins.predicate(it)
        });
        let layout = Layout {
            kind,
            config: finder.config,
            own: Section {
                prefix: String::new(),
                definition: for_class(common::definition(kind), class),
            },
            converters,
            delegates,
            transforms,
            predicates,
            broken: finder.broken,
            secret_comment: Setting::password("", ""),
        };
        Ok((layout, finder.mistakes))
    }

    pub fn sections(&self) -> impl Iterator<Item = &Section> {
        std::iter::once(&self.own)
            .chain(self.converters.iter().flatten().map(|it| &it.0))
            .chain(self.delegates.iter().flatten().map(|it| &it.0))
            .chain(self.transforms.iter().map(|it| &it.0))
            .chain(self.predicates.iter().map(|it| &it.0))
    }

    /// The settings of one section, without its prefix.
    pub fn part(&self, config: &Config, section: &Section) -> Config {
        (config.iter())
            .filter(|(name, _)| {
                self.section_of(name)
                    .is_some_and(|it| it.prefix == section.prefix)
            })
            .map(|(name, value)| (name[section.prefix.len()..].to_owned(), value.clone()))
            .collect()
    }

    pub fn notes(&self) -> Vec<Note> {
        let of_section = |section: &Section| {
            let mut notes = section.definition.notes(&self.part(&self.config, section));
            (notes.iter_mut()).for_each(|it| it.setting.insert_str(0, &section.prefix));
            notes
        };
        self.sections().flat_map(of_section).collect()
    }

    /// The definition of a setting, by its full name.
    pub fn setting(&self, name: &str) -> Option<&Setting> {
        let Some(section) = self.section_of(name) else {
            return (is_comment(name) && looks_secret(name)).then_some(&self.secret_comment);
        };
        section.definition.find(&name[section.prefix.len()..])
    }

    /// As [`Layout::setting`] with the prefix of the section, but only if a plugin reads the setting.
    pub fn working(&self, name: &str) -> Option<(&str, &Setting)> {
        let Section { prefix, definition } = self.section_of(name)?;
        Some((prefix, definition.working(&name[prefix.len()..])?))
    }

    fn section_of(&self, name: &str) -> Option<&Section> {
        if is_comment(name) && self.own.definition.working(name).is_none()
            || self.broken.iter().any(|it| name.starts_with(it))
        {
            return None;
        }
        (self.sections().filter(|it| name.starts_with(&it.prefix))).max_by_key(|it| it.prefix.len())
    }
}

/// The defaults for a converter's settings count only with the default converter.
fn with_defaults<E: Env>(kind: &Kind<E>, config: &Config) -> Config {
    let mut all = config.clone();
    for (name, value) in &kind.description.defaults {
        let is_replaced = |(converter, _): &(&str, _)| {
            name.starts_with(converter) && config.contains_key(*converter)
        };
        if !common::CONVERTERS.iter().any(is_replaced) {
            all.entry((*name).to_owned())
                .or_insert_with(|| (*value).to_owned());
        }
    }
    all
}

struct Finder {
    config: Config,
    broken: Vec<String>,
    mistakes: Mistakes,
}

impl Finder {
    /// The sections of the aliases in the setting `list`.
    fn list<'w, T: ?Sized>(
        &mut self,
        list: &str,
        extra: &[Setting],
        find: impl Fn(&str) -> Result<&'w Plugin<T>, String>,
    ) -> Vec<(Section, &'w Plugin<T>)> {
        let text = self.config.get(list).cloned().unwrap_or_default();
        let (mut sections, mut prefixes) = (Vec::new(), Vec::new());
        for alias in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let prefix = format!("{list}.{alias}.");
            if prefixes.contains(&prefix) {
                self.mistakes.add(list, format!("It lists {alias} twice."));
                continue;
            }
            prefixes.push(prefix.clone());
            let setting = format!("{prefix}type");
            let class = self
                .config
                .get(&setting)
                .ok_or_else(|| "This setting is required.".to_owned());
            let plugin = class.and_then(|class| find(class.trim()));
            sections.extend(self.section(&setting, prefix, plugin, extra));
        }
        sections
    }

    fn section<'w, T: ?Sized, A>(
        &mut self,
        setting: &str,
        prefix: String,
        plugin: Result<&'w Plugin<T, A>, String>,
        extra: &[Setting],
    ) -> Option<(Section, &'w Plugin<T, A>)> {
        match plugin {
            Ok(plugin) => {
                let definition = (plugin.definition().clone().with(extra.iter().cloned()))
                    .harmless(
                        &["plugin.version"],
                        "A worker has one version of each plugin.",
                    );
                // A default converter counts as a part of its connector.
                let class = (self.config.get(setting)).or(self.config.get("connector.class"));
                let definition = for_class(definition, class.map(String::as_str));
                Some((Section { prefix, definition }, plugin))
            }
            Err(why) => {
                self.mistakes.add(setting, why);
                self.broken.push(prefix);
                None
            }
        }
    }
}
