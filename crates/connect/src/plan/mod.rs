//! Turns the configuration of a connector into all that a task needs, or into all its mistakes.
//!
//! [`Layout`] finds the plugin that each setting belongs to. [`variables`] replaces `${env:..}` and
//! `${file:..}`. [`secrets`] keeps passwords out of responses and messages, and [`secret_files`] keeps files
//! with secrets from connectors that copy files.

pub(crate) mod claims;
mod common;
mod ignored;
mod layout;
pub(crate) mod secret_files;
pub(crate) mod secrets;
mod topic_creation;
pub(crate) mod variables;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use connect_data::settings::{Credential, Kind as SettingKind, Note};
use connect_data::{Part, Plugin};
use env::Env;

pub(crate) use common::check_topic_name;
pub(crate) use layout::{Layout, Section};
use secrets::Redactor;
pub(crate) use topic_creation::TopicCreation;

use crate::access::Binding;
use crate::kind::{Kind, Role};
use crate::pipeline::{Condition, Named, Pipeline, Step};
use crate::{Access, Config, Context, Mistakes, Options, Reach, Setting, Settings, Worker};

/// A valid configuration.
pub(crate) struct Plan<'w, E: Env> {
    pub kind: &'w Kind<E>,
    /// It has the connector's settings and the worker's, and is that of task 0.
    pub context: Context<E>,
    pub pipeline: Pipeline,
    pub redactor: Redactor,
    pub notes: Vec<Note>,
}

/// Who has written a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Author {
    /// Whoever starts the worker, and so knows its variables and files anyway.
    Operator,
    /// A user of the REST API, who must not learn them.
    User,
}

impl<'w, E: Env> Plan<'w, E> {
    /// [`Plan::written_by`] the operator.
    pub async fn new(
        env: &E,
        worker: &'w Worker<E>,
        options: &Options,
        config: &Config,
    ) -> Result<Plan<'w, E>, Mistakes> {
        Plan::written_by(Author::Operator, env, worker, options, config).await
    }

    /// Checks all that needs no connection to another system. No mistake quotes a secret.
    pub async fn written_by(
        author: Author,
        env: &E,
        worker: &'w Worker<E>,
        options: &Options,
        config: &Config,
    ) -> Result<Plan<'w, E>, Mistakes> {
        let (layout, mistakes) = Layout::of(worker, config)?;
        let mut reader = Reader {
            access: &worker.access,
            author,
            bindings: BTreeMap::new(),
            config: layout.config.clone(),
            unresolved: Vec::new(),
            mistakes,
            redactor: Redactor::default(),
        };
        reader.resolve(env, &layout).await;
        let settings = reader.own_settings(&layout, options);
        let pipeline = reader.pipeline(&layout);
        let Reader {
            mistakes,
            redactor,
            mut bindings,
            ..
        } = reader;
        let (Some(settings), Some(pipeline), true) = (settings, pipeline, mistakes.is_empty())
        else {
            return Err(redactor.mistakes(mistakes));
        };
        let tasks_max = settings.int("tasks.max") as usize;
        let context = Context {
            env: env.clone(),
            name: settings.string("name").into(),
            task: 0,
            task_count: (layout.kind.task_count)(&settings, tasks_max).clamp(1, tasks_max),
            settings: Arc::new(settings),
            is_trial: false,
            access: (worker.access).bound_by(bindings.remove("").unwrap_or_default()),
            resources: worker.resources.clone(),
            report: Arc::default(),
        };
        Ok(Plan {
            kind: layout.kind,
            context,
            pipeline,
            redactor,
            notes: layout.notes(),
        })
    }
}

/// Reads the sections of a configuration, and collects their mistakes and secrets.
struct Reader<'a> {
    access: &'a Access,
    author: Author,
    /// The variables and files that each section uses, by its prefix.
    bindings: BTreeMap<String, Vec<Binding>>,
    config: Config,
    /// The settings whose variables cannot be replaced. Their other mistakes would only follow from that.
    unresolved: Vec<String>,
    mistakes: Mistakes,
    redactor: Redactor,
}

impl Reader<'_> {
    async fn resolve<E: Env>(&mut self, env: &E, layout: &Layout<'_, E>) {
        for (name, value) in &layout.config {
            let Some((prefix, setting)) = layout.working(name) else {
                continue;
            };
            if name == "name" {
                continue;
            }
            match self.replace(env, prefix, setting, value).await {
                Ok(replaced) => drop(self.config.insert(name.clone(), replaced)),
                Err(message) => {
                    self.mistakes.add(name, message);
                    self.unresolved.push(name.clone());
                }
            }
        }
    }

    async fn replace<E: Env>(
        &mut self,
        env: &E,
        prefix: &str,
        setting: &Setting,
        text: &str,
    ) -> Result<String, String> {
        if self.author == Author::User {
            variables::check_stays_secret(setting, text)?;
        }
        let (replaced, bindings) =
            variables::replace(env, self.access, text, &mut self.redactor).await?;
        (bindings.into_iter()).try_for_each(|it| self.bind(prefix, it))?;
        Ok(replaced)
    }

    fn bind(&mut self, prefix: &str, binding: Binding) -> Result<(), String> {
        if self.author == Author::User {
            self.access.check_is_bound(&binding)?;
        }
        (self.bindings.entry(prefix.to_owned()).or_default()).push(binding);
        Ok(())
    }

    /// Checks what a valid setting names outside the worker.
    fn check_setting(
        &mut self,
        prefix: &str,
        setting: &Setting,
        value: &str,
    ) -> Result<(), String> {
        match setting.credential {
            _ if value.is_empty() => Ok(()),
            Some(Credential::KeyFile) => {
                let (_, binding) = self.access.bound_path(Path::new(value))?;
                binding.map_or(Ok(()), |it| self.bind(prefix, it))
            }
            Some(Credential::CertificateFile) => self.access.secret_path(value).map(drop),
            _ if setting.reach.is_none() => Ok(()),
            _ => {
                let bindings = self.bindings.get(prefix).cloned().unwrap_or_default();
                check_reach(&self.access.bound_by(bindings), setting.reach, value)
            }
        }
    }

    /// The settings of a section, and whether each of them is valid.
    fn section<E: Env>(&mut self, layout: &Layout<'_, E>, section: &Section) -> (Settings, bool) {
        let config = layout.part(&self.config, section);
        let (settings, mut mistakes) = section.definition.parse_partly(&config, &[]);
        let written = config
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let find = |(name, value)| Some((name, section.definition.find(name)?, value));
        let mut all = Vec::from_iter(written.chain(settings.given()).filter_map(find));
        // The key files come first, because they limit the hosts.
        all.sort_by_key(|(_, setting, _)| setting.credential != Some(Credential::KeyFile));
        for (name, setting, value) in all {
            if setting.kind == SettingKind::Password {
                self.redactor.hide(value.trim(), secrets::MASK);
            }
            if setting.reach == Some(Reach::Url) {
                self.redactor.hide_logins(value);
            }
            let name = settings.spelling(name);
            let is_valid = mistakes.0.iter().all(|it| it.setting != name);
            if is_valid && let Err(why) = self.check_setting(&section.prefix, setting, value.trim())
            {
                mistakes.add(name, why);
            }
        }
        let is_unresolved = |name: &str| {
            self.unresolved
                .contains(&format!("{}{name}", section.prefix))
        };
        let is_valid = mistakes.is_empty() && !config.keys().any(|name| is_unresolved(name));
        mistakes.0.retain(|it| !is_unresolved(&it.setting));
        self.mistakes.add_all(&section.prefix, mistakes);
        (settings, is_valid)
    }

    fn own_settings<E: Env>(
        &mut self,
        layout: &Layout<'_, E>,
        options: &Options,
    ) -> Option<Settings> {
        let (settings, is_valid) = self.section(layout, &layout.own);
        let mistakes = match &layout.kind.role {
            Role::Source(source) => common::check_source(&settings, source.resumes, options),
            Role::Sink(_) => common::check_sink(&settings, &self.config, options),
        };
        self.mistakes.add_all("", mistakes);
        if is_valid {
            let mistakes = settings.respell((layout.kind.check)(&settings));
            self.mistakes.add_all("", mistakes);
        }
        is_valid.then_some(settings)
    }

    fn make<E: Env, T: ?Sized, A>(
        &mut self,
        layout: &Layout<'_, E>,
        (section, plugin): &(Section, &Plugin<T, A>),
        argument: A,
    ) -> Option<(Named<T>, Settings)> {
        let (settings, is_valid) = self.section(layout, section);
        let made = is_valid.then(|| plugin.make(&settings, argument))?;
        let made = made.map_err(|it| self.mistakes.add_all(&section.prefix, settings.respell(it)));
        let named = Named {
            name: section.prefix.trim_end_matches('.').to_owned(),
            class: plugin.class(),
            plugin: made.ok()?,
        };
        Some((named, settings))
    }

    fn pipeline<E: Env>(&mut self, layout: &Layout<'_, E>) -> Option<Pipeline> {
        let [key, value, header] = [Part::Key, Part::Value, Part::Header].map(|part| {
            let converter = layout.converters[part as usize].as_ref()?;
            let made = self.make(layout, converter, part);
            let Some(delegate) = &layout.delegates[part as usize] else {
                return Some(made?.0);
            };
            let plugin = connect_data::with_delegate(self.make(layout, delegate, part)?.0.plugin);
            Some(Named { plugin, ..made?.0 })
        });
        let predicates: Vec<_> = (layout.predicates.iter())
            .map(|predicate| Some(self.make(layout, predicate, ())?.0))
            .collect();
        let steps: Vec<_> = (layout.transforms.iter())
            .map(|transform| {
                let (made, settings) = self.make(layout, transform, ())?;
                let condition = self.condition(layout, &transform.0.prefix, &settings)?;
                Some(Step {
                    transform: made,
                    condition,
                })
            })
            .collect();
        Some(Pipeline {
            key: key?,
            value: value?,
            header: header?,
            predicates: predicates.into_iter().collect::<Option<_>>()?,
            steps: steps.into_iter().collect::<Option<_>>()?,
        })
    }

    fn condition<E: Env>(
        &mut self,
        layout: &Layout<'_, E>,
        prefix: &str,
        settings: &Settings,
    ) -> Option<Condition> {
        let Some(alias) = settings.optional("predicate").filter(|it| !it.is_empty()) else {
            if settings.boolean("negate") {
                self.mistakes.add(
                    format!("{prefix}negate"),
                    "There is no predicate to negate.",
                );
            }
            return Some(Condition::Always);
        };
        let wanted = format!("predicates.{alias}.");
        let index = layout
            .predicates
            .iter()
            .position(|(it, _)| it.prefix == wanted);
        if index.is_none() && !layout.broken.contains(&wanted) {
            let message = format!("The setting predicates does not list {alias}.");
            self.mistakes.add(format!("{prefix}predicate"), message);
        }
        Some(Condition::Predicate {
            index: index?,
            is_negated: settings.boolean("negate"),
        })
    }
}

fn check_reach(access: &Access, reach: Option<Reach>, value: &str) -> Result<(), String> {
    let mut items = value.split(',').map(str::trim);
    match reach {
        None | Some(Reach::Port) => Ok(()),
        Some(Reach::Path) => access.path(value).map(drop),
        Some(Reach::Host) => items.try_for_each(|host| access.host(host)),
        Some(Reach::Url) => {
            // A comma can also be a part of one URL, so both readings must be allowed.
            let mut later = items.skip(1).filter(|it| it.contains("://"));
            later.try_for_each(|url| access.url(url))?;
            match value.split_once(',') {
                Some((first, rest)) if rest.contains("://") => access.url(first),
                _ => access.url(value),
            }
        }
    }
}
