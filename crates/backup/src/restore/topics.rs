//! Checks and creates the topics of a restore.

use std::collections::BTreeMap;

use admin::exit::{Exit, Failure};
use admin::output::{counted, tell};
use anyhow::{Context as _, Result, bail};
use client::admin::{ConfigChange, NewTopic, Resource};
use client::{Admin, Isolation, OffsetSpec, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use registry::service::TOPIC as SCHEMAS_TOPIC;
use types::ErrorCode;

use super::Restore;
use super::earlier::Earlier;
use super::letters::has_letters;
use super::retention::{self, Suspended};
use crate::manifest::{Configs, Manifest, Topic, check_present};
use crate::store::Store;
use crate::upload::{Target, is_continuable};
use crate::{Part, create, leader};

const NO_LIMIT: &str = "9223372036854775807";
/// With these settings a topic accepts every record as it is, and deletes none.
const WHILE_LOADING: [(&str, &str); 7] = [
    ("cleanup.policy", "delete"),
    ("max.message.bytes", "1073741824"),
    ("message.timestamp.after.max.ms", NO_LIMIT),
    ("message.timestamp.before.max.ms", NO_LIMIT),
    ("message.timestamp.type", "CreateTime"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];

/// Whether these are the settings of a topic whose restore is not complete.
pub(crate) fn is_loading(configs: &Configs) -> bool {
    (WHILE_LOADING.iter()).all(|(key, value)| configs.get(*key).is_some_and(|it| it == value))
}

pub(super) struct Planned<'a> {
    pub name: Str,
    /// Its name in the backup.
    pub source: &'a str,
    pub targets: Vec<Target<'a>>,
    pub replicas: i16,
    pub configs: Configs,
    pub suspended: Suspended,
    /// The settings of the topic, if it exists.
    present: Option<Configs>,
    /// It is the topic that the backup was made of.
    pub is_original: bool,
    /// It already has all records, and no restore is under way. So it keeps its settings: they may have changed for a reason.
    pub is_intact: bool,
}

/// Changes nothing. Fails if one of the topics cannot be restored.
pub(super) async fn plan<'a>(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    (manifest, earlier): (&'a Manifest, &Earlier),
    existing: &[client::Topic],
    args: &Restore,
) -> Result<Vec<Planned<'a>>> {
    let mut topics = Vec::new();
    if !args.wants(Part::Topics) {
        return Ok(topics);
    }
    let mut chosen = chosen(manifest, &args.topic)?;
    if manifest.registry().is_some() || args.skip.contains(&Part::Schemas) {
        chosen.retain(|name, (source, _)| *name != SCHEMAS_TOPIC || *source != SCHEMAS_TOPIC);
    }
    let existing = existing.iter().filter(|it| chosen.contains_key(&it.name));
    let existing = create::describe(admin, existing.cloned().collect()).await?;
    let present = check_present(store, chosen.values().flat_map(|(_, it)| it.chunks())).await;
    present.context("nothing was restored")?;
    for (name, (source, saved)) in chosen {
        let configs = configs_of(saved, args);
        let found = existing.iter().find(|(it, _)| it.name == name);
        let has_letters = has_letters(saved);
        let targets = saved
            .partitions
            .iter()
            .zip(0..)
            .map(|(saved, number)| Target {
                at: TopicPartition::new(name.clone(), number),
                saved,
                end: 0,
                has_letters,
            });
        let mut topic = Planned {
            targets: targets.collect(),
            name,
            source,
            replicas: args.replicas.unwrap_or(saved.replicas),
            configs,
            suspended: Suspended::new(),
            present: found.map(|(_, it)| it.configs.clone()),
            is_original: found.is_some_and(|(_, it)| it.id == saved.id),
            is_intact: false,
        };
        if let Some((found, present)) = found {
            let is_loading = is_loading(&present.configs);
            topic.find_progress(admin, store, found, is_loading).await?;
            let is_whole = |it: &Target| it.end.unsigned_abs() == it.saved.records();
            let mut older = earlier.backups().filter_map(|it| it.topics.get(source));
            let has_older_settings = !retention::is_result(&present.configs, topic.configs.clone())
                && older.any(|it| retention::is_result(&present.configs, configs_of(it, args)));
            topic.is_intact = !is_loading
                && !has_older_settings
                && topic.targets.iter().all(is_whole)
                && (topic.is_original || saved.chunks().next().is_some());
            let (has, needs) = (present.replicas, topic.replicas);
            if has < needs && !topic.is_intact {
                let what = format!(
                    "nothing was restored: topic {} has {has} of the {needs} replicas that it needs",
                    topic.name
                );
                let next = format!(
                    "add replicas with `ottla cluster partitions reassign`, or accept it with `--replicas {has}`"
                );
                bail!(Failure::new(Exit::Precondition, what).next(next));
            }
            topic.replicas = has;
        }
        if topic.is_intact {
            let set = if args.set.is_empty() {
                ""
            } else {
                " despite --set: `ottla topic alter` changes them"
            };
            tell!(
                "topic {} already has all records of the backup, and keeps its settings{set}",
                topic.name
            );
        } else {
            let now_ms = jiff::Timestamp::now().as_millisecond();
            topic.suspended = retention::suspend(&mut topic.configs, saved, args, now_ms);
            topic.configure(admin, topic.configs.clone(), true).await?;
        }
        topics.push(topic);
    }
    Ok(topics)
}

/// The settings that a restore gives to a topic.
pub(super) fn configs_of(saved: &Topic, args: &Restore) -> Configs {
    let mut configs = saved.configs.clone();
    for (key, value) in &args.set {
        match value.is_empty() {
            true => configs.remove(key),
            false => configs.insert(key.clone(), value.clone()),
        };
    }
    configs
}

/// The topics of the backup by their new names.
fn chosen<'a>(
    manifest: &'a Manifest,
    wanted: &[String],
) -> Result<BTreeMap<Str, (&'a String, &'a Topic)>> {
    if wanted.is_empty() {
        return Ok(manifest.topics.iter().map(|it| (it.0.into(), it)).collect());
    }
    let mut topics = BTreeMap::new();
    for text in wanted {
        let (source, name) = names(text);
        let Some(saved) = manifest.topics.get_key_value(source) else {
            let next = "`ottla backup verify LOCATION` shows its topics";
            let what = format!("the backup has no topic `{source}`");
            bail!(Failure::new(Exit::NotFound, what).next(next));
        };
        if topics.insert(Str::from(name), saved).is_some() {
            bail!(Failure::usage(format!("--topic names `{name}` twice")));
        }
    }
    Ok(topics)
}

/// The names of a topic in the backup and in the cluster, from a value of `--topic`.
pub(super) fn names(text: &str) -> (&str, &str) {
    text.split_once('=').unwrap_or((text, text))
}

impl Planned<'_> {
    /// Finds how many records each partition has. They must be those of the backup.
    async fn find_progress(
        &mut self,
        admin: &mut Admin<TokioEnv>,
        store: &Store,
        found: &client::Topic,
        is_loading: bool,
    ) -> Result<()> {
        let (name, source) = (self.name.clone(), self.source);
        let refuse = |why: String| {
            Failure::new(
                Exit::Precondition,
                format!("nothing was restored: topic {name} {why}"),
            )
            .next(format!(
                "name the other topics with `--topic`, or restore a copy with {}; \
                 delete the topic only if you do not need its records",
                admin::output::command!("--topic {}=NAME --skip groups", source)
            ))
        };
        let (has, needs) = (found.partitions.len(), self.targets.len());
        if has != needs {
            bail!(refuse(format!(
                "has {has} partitions, and the backup has {needs}"
            )));
        }
        let partitions: Vec<_> = self.targets.iter().map(|it| it.at.clone()).collect();
        let mut find = async |place| {
            leader::offsets(admin, partitions.clone(), place, Isolation::ReadUncommitted).await
        };
        let (starts, ends) = (
            find(OffsetSpec::Earliest).await?,
            find(OffsetSpec::Latest).await?,
        );
        let mut deleted: i64 = starts.values().sum();
        let is_original = self.is_original;
        let check = |deleted| match is_original && deleted > 0 {
            true => Err(refuse(
                "has deleted records, and their offsets cannot be used again".to_owned(),
            )),
            false => Ok(()),
        };
        check(deleted)?;
        for target in &mut self.targets {
            target.end = ends[&target.at];
            // An earlier restore has written all records, and retention has deleted them since.
            let is_emptied = starts[&target.at] == target.end
                && target.end.unsigned_abs() == target.saved.records();
            if !is_emptied && !is_continuable(admin, store, target, found.id).await? {
                bail!(refuse(format!(
                    "has other records than a restore would write: {} ends at offset {}, and the backup has {} for it",
                    target.at,
                    target.end,
                    counted(target.saved.records(), "record")
                )));
            }
        }
        // The settings of an unfinished restore allow no compaction.
        for target in self.targets.iter().filter(|_| !is_loading) {
            let (start, end) = (starts[&target.at], target.end);
            deleted +=
                end - start - leader::count(admin, (&target.at, found.id), (start, end)).await?;
        }
        check(deleted)?;
        if deleted > 0 {
            tell!(
                "topic {name} has deleted {}: they cannot be compared with the backup, count as restored, and are not \
                 written again; for that, delete the topic and restore it again",
                counted(deleted, "record")
            );
        }
        Ok(())
    }

    /// Prepares the topic for its records.
    pub async fn open(&self, admin: &mut Admin<TokioEnv>) -> Result<()> {
        let mut configs = self.configs.clone();
        // The schemas may be restored later, and old records may have none.
        configs.remove("ottla.schema.validation");
        configs.extend(WHILE_LOADING.map(|(key, value)| (key.to_owned(), value.to_owned())));
        self.configure(admin, configs, false).await
    }

    /// Gives the topic its own settings.
    pub async fn finish(&self, admin: &mut Admin<TokioEnv>) -> Result<()> {
        self.alter(admin, self.configs.clone(), false).await
    }

    async fn configure(
        &self,
        admin: &mut Admin<TokioEnv>,
        configs: Configs,
        only_check: bool,
    ) -> Result<()> {
        if self.present.is_some() {
            return self.alter(admin, configs, only_check).await;
        }
        let new = NewTopic {
            configs,
            ..NewTopic::new(self.name.clone())
                .partitions(self.targets.len().try_into()?)
                .replication_factor(self.replicas)
        };
        let created = admin.create_topics(&[new], only_check).await;
        self.check(created.and_then(|all| all.into_iter().try_for_each(|(_, it)| it.map(drop))))
    }

    async fn alter(
        &self,
        admin: &mut Admin<TokioEnv>,
        configs: Configs,
        only_check: bool,
    ) -> Result<()> {
        if self.is_intact {
            return Ok(());
        }
        let temporary = WHILE_LOADING.map(|(key, _)| (key.to_owned(), ConfigChange::Delete));
        let mut changes = BTreeMap::from(temporary);
        let present = self.present.iter().flat_map(Configs::keys);
        changes.extend(present.map(|key| (key.clone(), ConfigChange::Delete)));
        changes.extend(
            configs
                .into_iter()
                .map(|(key, it)| (key, ConfigChange::Set(it))),
        );
        let changes = [(
            Resource::topic(self.name.clone()),
            changes.into_iter().collect(),
        )];
        let altered = admin.alter_configs(&changes, only_check).await;
        self.check(altered.and_then(|all| all.into_iter().try_for_each(|(_, it)| it)))
    }

    fn check(&self, result: client::Result<()>) -> Result<()> {
        let Err(error) = result else { return Ok(()) };
        let failure = Failure::client(&format!("preparing topic {}", self.name), &error);
        bail!(match error.code() {
            Some(ErrorCode::INVALID_REPLICATION_FACTOR) => {
                failure.next("start more brokers, or ask for fewer replicas with `--replicas N`")
            }
            Some(ErrorCode::INVALID_CONFIG) => {
                failure.next("`--set KEY=VALUE` changes a setting, and `--set KEY=` removes it")
            }
            _ => failure,
        })
    }
}
