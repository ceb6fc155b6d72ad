//! Creates the copies, and follows their partitions and settings. It never deletes a topic.

use std::collections::BTreeMap;

use client::admin::{ConfigChange, ConfigEntry, Resource};
use futures_util::future::BoxFuture;
use metadata::configs::{self, Scope, validate};
use metadata::links::{Definition, FOLLOWED_SETTINGS, ItemKind, Link, Phase, SEALED_BY};
use metadata::{ConfigResource, Image, ResourceType, TopicImage};
use protocol::ottla_note_link_request::FollowedTopic;
use protocol::{OttlaNoteLinkRequest, Str};
use types::{ErrorCode, Uuid};

use super::survey::apply_to_partitions;
use super::{Job, Round};
use crate::fence;
use crate::site::{Site, some};
use crate::source::{Client, failed};

/// The most topics in one request, to the source and to the controller.
const TOPICS_MAX: usize = 100;
/// These decide which records stay. A copy has them as its own, so that no default of this cluster deletes any.
const RETENTION: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
const COMPACTION: [&str; 3] = [
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
];
/// The `config_source` of a value that a topic has itself.
const OF_TOPIC: i8 = 1;

#[derive(Default)]
pub(super) struct Topics;

/// A topic at the source.
pub(crate) struct Original {
    pub topic: client::Topic,
    /// What its copy is to have.
    pub settings: BTreeMap<Str, Str>,
    /// The keys that it has at the source, and that the copy does not get.
    pub ignored: Vec<Str>,
    seals: Option<Str>,
}

impl Job for Topics {
    const NAME: &'static str = "topics";
    const REST_MS: i64 = 3_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(follow(round))
    }
}

async fn follow(round: &mut Round<'_>) -> Result<(), String> {
    let Round {
        desk,
        source,
        image,
        link,
        warnings,
        ..
    } = round;
    if link.has_failed_over {
        return Ok(());
    }
    let (site, selection) = (&desk.site, link.definition.topics());
    let client = source.open(site, link, client::Topics::All).await?;
    let is_wanted = |name: &Str| {
        let linked = image.topic(name).and_then(|it| image.links().topic(it.id));
        match linked.filter(|it| it.link == link.id) {
            Some(linked) => !linked.phase.is_switched(),
            None => {
                selection.has(name)
                    && image
                        .links()
                        .item(ItemKind::Topic, name)
                        .is_none_or(|(it, _)| it != link.id)
            }
        }
    };
    let originals = read(client, image, &link.definition, is_wanted, warnings).await?;
    if originals.is_empty() && warnings.is_empty() && image.topics_of_link(link.id).next().is_none()
    {
        warnings.push("the source shows the link's user no topic that matches".to_owned());
    }
    let moved = originals.iter().filter(|it| it.has_foreign_seal(link));
    let moved = Vec::from_iter(moved.map(|it| &it.topic.name));
    let why = |names: String| {
        format!(
            "another link has taken {names} over from the source, so the new records are elsewhere; copy from that cluster"
        )
    };
    warnings.extend((!moved.is_empty()).then(|| why(some(&moved))));
    let objections = moved.into_iter().map(|it| (it.clone(), why(some([it]))));
    desk.object(Topics::NAME, objections.collect());
    let (mut changed, mut taken) = (Vec::new(), Vec::new());
    for original in &originals {
        let Some(topic) = image.topic(&original.topic.name) else {
            changed.push(original.to_follow(Uuid::ZERO));
            continue;
        };
        match image.links().topic(topic.id) {
            // The leaders report a topic that the source has replaced.
            Some(it) if it.link == link.id => {
                if it.source_id == original.topic.id && original.differs_from(image, topic) {
                    changed.push(original.to_follow(Uuid::ZERO));
                }
            }
            None if is_unused(site, topic).await => changed.push(original.to_follow(topic.id)),
            _ => taken.push(&topic.name),
        }
    }
    if !taken.is_empty() {
        warnings.push(name_is_taken(taken));
    }
    for topics in changed.chunks(TOPICS_MAX) {
        let request = OttlaNoteLinkRequest {
            topics: topics.to_vec(),
            ..Default::default()
        };
        warnings.extend(site.note(request).await?.into_iter().map(String::from));
    }
    let late = originals.iter().filter_map(|it| it.late_seals(image, link));
    fence::change_seals(client, late.collect(), ConfigChange::Subtract).await
}

pub(crate) fn name_is_taken(names: Vec<&Str>) -> String {
    format!(
        "this cluster has its own {}, so the link does not copy that; delete it here, or exclude it",
        some(names)
    )
}

/// Whether a topic has never had a record. The schema registry, for one, creates its topic when it starts.
pub(crate) async fn is_unused(site: &Site, topic: &TopicImage) -> bool {
    let partitions = topic.partitions.keys().map(|it| (topic.id_of(*it), -1));
    let results = apply_to_partitions(site, partitions.collect()).await;
    results.iter().all(|it| *it == ErrorCode::NONE)
}

/// Reads the settings of the wanted topics. The client must have the metadata of all topics.
pub(crate) async fn read(
    client: &mut Client,
    image: &Image,
    definition: &Definition,
    is_wanted: impl Fn(&Str) -> bool,
    warnings: &mut Vec<String>,
) -> Result<Vec<Original>, String> {
    let topics = client
        .cluster()
        .metadata()
        .topics()
        .filter(|it| !it.internal && is_wanted(&it.name));
    let mut topics = BTreeMap::from_iter(topics.map(|it| (it.name.clone(), it.clone())));
    if topics.values().any(|it| it.id.is_zero()) {
        return Err(
            "the source has topics without ids; raise its inter.broker.protocol.version to 3.1"
                .to_owned(),
        );
    }
    let defaults = image.describe_new_topic(&BTreeMap::new(), 1).into_iter();
    let defaults = BTreeMap::from_iter(defaults.filter_map(|it| Some((it.name, it.value?))));
    let resources = Vec::from_iter(topics.keys().map(|it| Resource::topic(it.clone())));
    let mut originals = Vec::new();
    for resources in resources.chunks(TOPICS_MAX) {
        let described = client.describe_configs(resources, None, false, false).await;
        for (resource, entries) in described.map_err(failed("describe the settings of topics"))? {
            match (topics.remove(&resource.name), entries) {
                (Some(topic), Ok(entries)) => {
                    originals.push(Original::new(topic, &entries, image, &defaults, definition))
                }
                (_, Err(error)) => warnings.push(failed(&format!(
                    "describe the settings of {}",
                    resource.name
                ))(error)),
                (None, Ok(_)) => {}
            }
        }
    }
    Ok(originals)
}

impl Original {
    fn new(
        topic: client::Topic,
        entries: &[ConfigEntry],
        image: &Image,
        defaults: &BTreeMap<Str, Str>,
        definition: &Definition,
    ) -> Original {
        let value = |key: &str| entries.iter().find(|it| it.name == key)?.value.clone();
        let compacts = value("cleanup.policy").is_some_and(|it| it.contains("compact"));
        let (mut settings, mut ignored) = (BTreeMap::new(), Vec::new());
        for entry in entries {
            let (key, Some(value)) = (&entry.name, &entry.value) else {
                continue;
            };
            let default = (defaults.get(key).map(Str::as_str))
                .or_else(|| configs::find(Scope::Topic, key)?.default);
            let is_pinned = RETENTION.contains(&&**key) || compacts && COMPACTION.contains(&&**key);
            if !is_pinned && default == Some(value.as_str()) {
                continue;
            }
            let alone = BTreeMap::from([(key.detached(), value.detached())]);
            let is_followed = FOLLOWED_SETTINGS.contains(&&**key);
            if is_followed && validate::topic(&image.layers(), &alone).is_ok() {
                settings.extend(alone);
            } else if (is_followed || entry.config_source == OF_TOPIC) && *key != SEALED_BY {
                ignored.push(key.detached());
            }
        }
        settings.extend(definition.topic_settings.clone());
        Original {
            seals: value(SEALED_BY),
            topic,
            settings,
            ignored,
        }
    }

    fn differs_from(&self, image: &Image, copy: &TopicImage) -> bool {
        let own = image.configs(&ConfigResource::new(ResourceType::Topic, copy.name.clone()));
        let mut keys = self
            .settings
            .keys()
            .map(Str::as_str)
            .chain(FOLLOWED_SETTINGS);
        self.topic.partitions.len() > copy.partitions.len()
            || keys.any(|it| own.get(it) != self.settings.get(it))
    }

    fn to_follow(&self, adopted_id: Uuid) -> FollowedTopic {
        let partitions = &self.topic.partitions;
        FollowedTopic {
            name: self.topic.name.clone(),
            source_topic_id: self.topic.id,
            partitions: partitions.len() as i32,
            source_epoch: partitions
                .values()
                .map(|it| it.leader_epoch)
                .max()
                .unwrap_or(0),
            settings: (self.settings.iter())
                .map(|(key, value)| format!("{key}={value}").into())
                .collect(),
            adopted_id,
        }
    }

    fn has_foreign_seal(&self, link: &Link) -> bool {
        let mut seals = self.seals.iter().flat_map(|it| it.split_terminator(','));
        seals.any(|it| !it.starts_with(&format!("{}:", link.id)))
    }

    /// The seals of cancelled promotions. A request for one can arrive after the request that lifts it.
    fn late_seals(&self, image: &Image, link: &Link) -> Option<(Str, String)> {
        let linked = image.links().topic(image.topic(&self.topic.name)?.id)?;
        let prefix = format!("{}:", link.id);
        let is_late = |seal: &&str| {
            let attempt = seal
                .strip_prefix(&prefix)
                .and_then(|it| it.parse::<i64>().ok());
            attempt.is_some_and(|it| it <= link.attempts && linked.phase == Phase::Copying)
        };
        let late = Vec::from_iter(self.seals.as_ref()?.split(',').filter(is_late));
        (!late.is_empty()).then(|| (self.topic.name.clone(), late.join(",")))
    }
}
