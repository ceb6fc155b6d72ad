//! Creates the copies, and follows their partitions and settings. It never deletes a topic.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{ConfigChange, ConfigEntry, Resource};
use futures_util::future::BoxFuture;
use metadata::configs::{self, Scope, validate};
use metadata::links::{
    Definition, FOLLOWED_SETTINGS, ItemKind, Link, LinkedTopic, Phase, SEALED_BY, Selection,
};
use metadata::{ConfigResource, Image, ResourceType, TopicImage};
use protocol::ottla_note_link_request::FollowedTopic;
use protocol::{MetadataRecord, OttlaNoteLinkRequest, Str};
use types::{ErrorCode, Uuid};

use super::survey::apply_to_partitions;
use super::{Job, Objections, Round, acls};
use crate::lockout;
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
    /// The keys for which the operator has chosen another value.
    pub overridden: Vec<Str>,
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
    if image.links().is_finished(link) {
        desk.object(Topics::NAME, Objections::new());
        return Ok(());
    }
    let (site, selection) = (&desk.site, link.definition.topics());
    let client = source.open(site, link, client::Topics::All).await?;
    let is_wanted = |name: &Str| is_wanted(image, link, &selection, name);
    let mut originals = read(client, image, &link.definition, is_wanted, warnings).await?;
    let gone = find_gone(client, image, link).await?;
    site.propose(&gone).await?;
    if originals
        .iter()
        .any(|it| image.topic(&it.topic.name).is_none())
        && let Some(why) = acls::exposure(client, site, &link.definition).await?
    {
        originals.retain(|it| image.topic(&it.topic.name).is_some());
        warnings.push(why);
    }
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
    let (mut changed, mut taken, mut replaced) = (Vec::new(), Vec::new(), Vec::new());
    for original in &originals {
        let Some(topic) = image.topic(&original.topic.name) else {
            changed.push(original.to_follow(Uuid::ZERO));
            continue;
        };
        match image.links().topic(topic.id) {
            Some(it) if it.link == link.id && it.source_id != original.topic.id => {
                replaced.push(&topic.name)
            }
            Some(it) if it.link == link.id => {
                let has_grown = original.topic.partitions.len() > topic.partitions.len();
                if has_grown || original.differing_keys(image, topic).next().is_some() {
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
    if !replaced.is_empty() {
        warnings.push(format!("the source has a new topic {}, and this cluster keeps the records of the old one; `ottla topic delete --force` gives those up, and lets the link copy the new topic", some(replaced)));
    }
    for topics in changed.chunks(TOPICS_MAX) {
        let request = OttlaNoteLinkRequest {
            topics: topics.to_vec(),
            ..Default::default()
        };
        warnings.extend(site.note(request).await?.into_iter().map(String::from));
    }
    let late = originals.iter().filter_map(|it| it.late_seals(image, link));
    lockout::change_seals(client, late.collect(), ConfigChange::Subtract).await
}

/// Whether the link copies the source's topic with this name, or is to do so.
pub(crate) fn is_wanted(image: &Image, link: &Link, selection: &Selection, name: &Str) -> bool {
    let linked = image.topic(name).and_then(|it| image.links().topic(it.id));
    match linked.filter(|it| it.link == link.id) {
        Some(linked) => !linked.phase.is_switched(),
        None => selection.has(name) && !image.links().has_item(link.id, ItemKind::Topic, name),
    }
}

/// The records for the copies whose topics the source has deleted, or shows again.
async fn find_gone(
    client: &mut Client,
    image: &Image,
    link: &Link,
) -> Result<Vec<MetadataRecord>, String> {
    let (cluster, copies) = (client.cluster(), || {
        image
            .topics_of_link(link.id)
            .filter(|(_, it)| it.phase == Phase::Copying)
    });
    // The list of all topics also lacks those that the link may not see.
    let missing =
        copies().filter(|(copy, it)| !it.is_gone && cluster.metadata().topic(&copy.name).is_none());
    let missing = Vec::from_iter(missing.map(|(copy, _)| copy.name.clone()));
    if !missing.is_empty() {
        let refreshed = cluster
            .refresh(client::Topics::Named(&missing), cluster.deadline())
            .await;
        refreshed.map_err(failed("describe topics"))?;
    }
    let changes = copies().filter_map(|(copy, linked)| {
        let is_gone = match cluster.metadata().topic(&copy.name) {
            Some(original) => original.id != linked.source_id,
            None => {
                linked.is_gone
                    || cluster.metadata().topic_error(&copy.name)
                        == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
            }
        };
        (is_gone != linked.is_gone).then(|| {
            LinkedTopic {
                is_gone,
                ..linked.clone()
            }
            .to_record(copy.id)
            .into()
        })
    });
    Ok(changes.collect())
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
        let own = image.configs(&ConfigResource::new(
            ResourceType::Topic,
            topic.name.clone(),
        ));
        for key in definition
            .kept_settings
            .iter()
            .filter(|_| image.topic(&topic.name).is_some())
        {
            settings.remove(key);
            settings.extend(own.get(key).map(|it| (key.clone(), it.clone())));
        }
        settings.extend(definition.topic_settings.clone());
        let overridden = settings
            .iter()
            .filter(|(key, it)| definition.overrides(key) && value(key).as_ref() != Some(it));
        let overridden = Vec::from_iter(overridden.map(|(key, _)| key.clone()));
        Original {
            seals: value(SEALED_BY),
            topic,
            settings,
            ignored,
            overridden,
        }
    }

    /// The settings in which the copy is not as it is to be.
    pub fn differing_keys<'a>(
        &'a self,
        image: &'a Image,
        copy: &TopicImage,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let own = image.configs(&ConfigResource::new(ResourceType::Topic, copy.name.clone()));
        let keys = BTreeSet::from_iter(
            self.settings
                .keys()
                .map(Str::as_str)
                .chain(FOLLOWED_SETTINGS),
        );
        keys.into_iter()
            .filter(move |it| own.get(*it) != self.settings.get(*it))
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
    fn late_seals(&self, image: &Image, link: &Link) -> Option<(Resource, String)> {
        let linked = image.links().topic(image.topic(&self.topic.name)?.id)?;
        let prefix = format!("{}:", link.id);
        let is_late = |seal: &&str| {
            let attempt = seal
                .strip_prefix(&prefix)
                .and_then(|it| it.parse::<i64>().ok());
            attempt.is_some_and(|it| it <= link.attempts && linked.phase == Phase::Copying)
        };
        let late = Vec::from_iter(self.seals.as_ref()?.split(',').filter(is_late));
        (!late.is_empty()).then(|| (Resource::topic(self.topic.name.clone()), late.join(",")))
    }
}
