//! OttlaAlterLink (key 1000): the commands of operators. To repeat one changes nothing.

use std::sync::Arc;

use metadata::configs::validate;
use metadata::links::{
    Action, Definition, ItemKind, ItemState, LEVEL, Link, LinkedTopic, Phase, Progress, Terms,
};
use metadata::{TopicImage, names};
use protocol::{
    OttlaAlterLinkRequest, OttlaAlterLinkResponse, OttlaLinkRecord, ProducerIdsRecord,
    RemoveTopicRecord, Str,
};
use types::{ErrorCode, ProducerId, Uuid, Wall};

use super::{NOT_DISKLESS, not_now, switch};
use crate::Controller;
use crate::diskless::DISKLESS;
use crate::draft::Draft;
use crate::error::{Refused, fields};
use crate::tiering::is_true;

/// Each has connections and buffers on every broker.
const LINKS_MAX: usize = 32;
/// The producer ids of one cluster. All ranges end below 2^53, which JavaScript can still tell apart.
const RANGE_BITS: u32 = 36;
const RANGES: i64 = 1 << (53 - RANGE_BITS);

type Topics<'a> = Vec<(&'a Arc<TopicImage>, &'a LinkedTopic)>;

impl Controller {
    pub(crate) fn alter_link(
        &self,
        request: &OttlaAlterLinkRequest,
        draft: &mut Draft,
        now: Wall,
    ) -> OttlaAlterLinkResponse {
        let mut trial = Draft::new(&self.image);
        let decided = self.decide_on_link(request, &mut trial, now);
        if decided.is_ok() && !request.validate_only {
            *draft = trial;
        }
        let (error_code, error_message) = fields(decided);
        OttlaAlterLinkResponse {
            error_code,
            error_message,
            ..Default::default()
        }
    }

    fn decide_on_link(
        &self,
        request: &OttlaAlterLinkRequest,
        draft: &mut Draft,
        now: Wall,
    ) -> Result<(), Refused> {
        let link = || {
            let why = || format!("There is no link {}.", request.name);
            let found = self.image.links().named(&request.name).map(|it| &**it);
            found.ok_or_else(|| Refused::new(ErrorCode::RESOURCE_NOT_FOUND, why()))
        };
        match Action::try_from(request.action).map_err(Refused::request)? {
            Action::Create | Action::Reverse => self.create_link(request, draft),
            Action::Abandon => self.abandon(link()?, request.is_unfenced, draft),
            Action::Alter => self.redefine(link()?, &request.settings, draft),
            Action::Delete => self.delete_link(link()?, request.is_forced, draft),
            Action::Promote => self.promote(link()?, request, draft),
            Action::FailOver => self.fail_over(link()?, request, draft),
            Action::Resume => self.resume(link()?, &request.items, draft, now),
            Action::MoveGroups => self.move_groups(link()?, request, draft),
        }
    }

    fn create_link(
        &self,
        request: &OttlaAlterLinkRequest,
        draft: &mut Draft,
    ) -> Result<(), Refused> {
        let (name, links) = (&request.name, self.image.links());
        names::check(name).map_err(|_| {
            Refused::request("The name of a link can have letters, digits, `.`, `_` and `-`.")
        })?;
        let definition = self.checked(Definition::default(), &request.settings)?;
        let is_reversed = request.action == Action::Reverse as i8;
        // The topics have come here through such a link, and have left again.
        let is_replaced = |it: &Link| {
            is_reversed
                && it.source_cluster_id == request.source_cluster_id
                && links.is_finished(it)
        };
        for old in links.all().filter(|it| is_replaced(it)) {
            self.delete_link(old, false, draft)?;
        }
        if let Some(old) = links.named(name).filter(|it| !is_replaced(it)) {
            let is_same = old.definition == definition && !old.has_failed_over;
            if is_same && old.source_cluster_id == request.source_cluster_id {
                return Ok(());
            }
            let why = format!("Another link is called {name}. `ottla link alter` changes it.");
            return Err(Refused::new(ErrorCode::DUPLICATE_RESOURCE, why));
        }
        if links.all().count() >= LINKS_MAX {
            return Err(not_now(format!("A cluster can have {LINKS_MAX} links.")));
        }
        draft.extend(Vec::from_iter(self.enable_links(LEVEL)?));
        let link = Link {
            id: self.fresh_ids().next(),
            name: name.detached(),
            source_cluster_id: request.source_cluster_id.detached(),
            definition,
            attempts: 0,
            has_failed_over: false,
            expects_topics: false,
        };
        if self.image.next_producer_id() < ProducerId::UNIQUE_FROM.0 {
            let record = ProducerIdsRecord {
                next_producer_id: range_start(link.id),
                ..Default::default()
            };
            draft.push(record.into());
        }
        draft.push(link.to_record().into());
        match is_reversed {
            true => self.reverse(&link, request, draft),
            false => Ok(()),
        }
    }

    fn checked(&self, old: Definition, changes: &[Str]) -> Result<Definition, Refused> {
        let definition = old.with(changes).map_err(Refused::request)?;
        let settings = &definition.topic_settings;
        validate::topic(&self.image.layers(), settings)?;
        super::check_new_topic(settings)?;
        if is_true(settings, DISKLESS) {
            return Err(not_now(NOT_DISKLESS));
        }
        self.check_tiering("", settings)?;
        if let Some(wanted) = definition.replication_factor
            && usize::try_from(wanted).unwrap_or(0) > self.image.brokers().count()
        {
            let why = format!("This cluster has too few brokers for {wanted} replicas.");
            return Err(Refused::new(ErrorCode::INVALID_REPLICATION_FACTOR, why));
        }
        Ok(definition)
    }

    fn redefine(&self, link: &Link, changes: &[Str], draft: &mut Draft) -> Result<(), Refused> {
        let definition = self.checked(link.definition.clone(), changes)?;
        let chooses_topics = |it: &Str| matches!(it.split('=').next(), Some("topics" | "exclude"));
        let new = Link {
            definition,
            expects_topics: link.expects_topics || changes.iter().any(chooses_topics),
            ..link.clone()
        };
        if link.has_failed_over && new.definition.forwards && !link.definition.forwards {
            return Err(not_now(
                "The link has failed over, so it has nothing to forward.",
            ));
        }
        if new != *link {
            draft.extend(Vec::from_iter(self.enable_links(LEVEL)?));
            draft.push(new.to_record().into());
        }
        Ok(())
    }

    fn delete_link(
        &self,
        link: &Link,
        deletes_copies: bool,
        draft: &mut Draft,
    ) -> Result<(), Refused> {
        for (topic, linked) in self.copies(link, &[])? {
            let name = &topic.name;
            check_is_calm(topic, linked)?;
            if !deletes_copies {
                return Err(not_now(format!(
                    "The link still copies {name}. Promote its topics or fail them over to keep them, \
                     or add --with-copies to delete them."
                )));
            }
            if !self.image.broker_config().delete_topic_enable {
                return Err(Refused::bare(ErrorCode::TOPIC_DELETION_DISABLED));
            }
            draft.push(RemoveTopicRecord { topic_id: topic.id }.into());
        }
        let record = OttlaLinkRecord {
            is_deleted: true,
            ..link.to_record()
        };
        draft.push(record.into());
        Ok(())
    }

    fn promote(
        &self,
        link: &Link,
        request: &OttlaAlterLinkRequest,
        draft: &mut Draft,
    ) -> Result<(), Refused> {
        let mut topics = self.copies(link, &request.items)?;
        for (topic, linked) in &topics {
            let name = &topic.name;
            if matches!(linked.phase, Phase::Cancelling | Phase::FailingOver) {
                check_is_calm(topic, linked)?;
            }
            let mut partitions = topic.linked_partitions().filter(|_| !linked.is_gone);
            if let Some((id, it)) = partitions.find(|(_, it)| !it.progress.stopped.is_empty()) {
                let (index, why) = (id.partition, &it.progress.stopped);
                return Err(not_now(format!(
                    "The copy of {name}-{index} has stopped: {why}."
                )));
            }
        }
        topics.retain(|(_, it)| it.phase == Phase::Copying);
        let (gone, topics): (Topics<'_>, Topics<'_>) =
            topics.into_iter().partition(|(_, it)| it.is_gone);
        let link = begin(
            link.clone(),
            &topics,
            Phase::Requested,
            terms(request),
            draft,
        );
        // The source has nothing more to send for these, and nothing to lock out.
        if !gone.is_empty() {
            let terms = Terms {
                is_unfenced: true,
                keeps_all: true,
                ..Terms::default()
            };
            begin(link, &gone, Phase::FailingOver, terms, draft);
        }
        Ok(())
    }

    fn abandon(&self, link: &Link, lifts_all: bool, draft: &mut Draft) -> Result<(), Refused> {
        draft.extend(Vec::from_iter(self.enable_links(LEVEL)?));
        let mut new = link.clone();
        new.definition.forwards = false;
        let mut has_switched = link.has_failed_over;
        for (topic, linked) in self.image.topics_of_link(link.id) {
            if !linked.phase.is_switched() {
                check_is_calm(topic, linked)?;
            } else if lifts_all {
                let mut linked = linked.clone();
                (linked.terms.is_unfenced, has_switched) = (true, true);
                draft.push(linked.to_record(topic.id).into());
            } else {
                return Err(not_now(format!(
                    "The topic {} belongs to this cluster already, and the source lacks its new records. `ottla link \
                     reverse` fails back to an Ottla cluster, and --lift-all opens the source without those records.",
                    topic.name
                )));
            }
        }
        new.definition.leaves_groups_unfenced |= has_switched;
        draft.push(new.to_record().into());
        for (group, state) in self.image.links().items_of(link.id, ItemKind::Group) {
            let next = match state {
                _ if has_switched => continue,
                ItemState::Held | ItemState::Returning => continue,
                ItemState::Wanted | ItemState::Sealed => ItemState::Held,
                ItemState::Moved => ItemState::Returning,
            };
            draft.push(link.item(ItemKind::Group, group, Some(next)));
        }
        Ok(())
    }

    fn fail_over(
        &self,
        link: &Link,
        request: &OttlaAlterLinkRequest,
        draft: &mut Draft,
    ) -> Result<(), Refused> {
        let mut topics = self.copies(link, &request.items)?;
        topics.retain(|(_, it)| it.phase != Phase::FailingOver);
        let new = Link {
            has_failed_over: link.has_failed_over || request.items.is_empty(),
            ..link.clone()
        };
        begin(new, &topics, Phase::FailingOver, terms(request), draft);
        for (topic, _) in topics {
            switch::reopen(topic, draft);
        }
        switch::where_ready(link.id, draft);
        Ok(())
    }

    fn resume(
        &self,
        link: &Link,
        names: &[Str],
        draft: &mut Draft,
        now: Wall,
    ) -> Result<(), Refused> {
        for (topic, _) in self.copies(link, names)? {
            let partitions = topic.linked_partitions();
            for (id, linked) in partitions.filter(|(_, it)| !it.progress.stopped.is_empty()) {
                let progress = Progress {
                    stopped: Str::new(),
                    may_skip: true,
                    current_at: Some(now),
                    ..linked.progress.next()
                };
                draft.push(progress.to_record(id).into());
            }
        }
        Ok(())
    }

    fn move_groups(
        &self,
        link: &Link,
        request: &OttlaAlterLinkRequest,
        draft: &mut Draft,
    ) -> Result<(), Refused> {
        let wanted = match request.is_forced {
            true => ItemState::Moved,
            false => ItemState::Wanted,
        };
        for group in &request.items {
            match self.image.links().item(ItemKind::Group, group) {
                Some((owner, ItemState::Returning)) if owner == link.id => {
                    return Err(not_now(format!(
                        "The group {group} is going back to the source. Wait until that has ended."
                    )));
                }
                Some((owner, state)) if owner == link.id && state >= wanted => {}
                Some((owner, _)) if owner == link.id => {
                    draft.push(link.item(ItemKind::Group, group, Some(wanted)));
                }
                _ => {
                    let why = format!("The link {} does not hold a group {group}.", link.name);
                    return Err(Refused::new(ErrorCode::GROUP_ID_NOT_FOUND, why));
                }
            }
        }
        Ok(())
    }

    /// Those of the named topics that are not switched. Without names, it looks at all topics of the link.
    fn copies(&self, link: &Link, names: &[Str]) -> Result<Topics<'_>, Refused> {
        let mut topics = Vec::from_iter(self.image.topics_of_link(link.id));
        if !names.is_empty() {
            let mut names = std::collections::BTreeSet::from_iter(names);
            topics.retain(|(topic, _)| names.remove(&topic.name));
            if let Some(name) = names.first() {
                let why = format!("The link {} has no topic {name}.", link.name);
                return Err(Refused::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, why));
            }
        }
        topics.retain(|(_, it)| !it.phase.is_switched());
        Ok(topics)
    }
}

fn check_is_calm(topic: &TopicImage, linked: &LinkedTopic) -> Result<(), Refused> {
    match linked.phase {
        Phase::Copying => Ok(()),
        phase => Err(not_now(format!(
            "The topic {} is {}. Wait until that has ended.",
            topic.name,
            phase.name()
        ))),
    }
}

fn terms(request: &OttlaAlterLinkRequest) -> Terms {
    Terms {
        timeout_ms: request.timeout_ms,
        is_unfenced: request.is_unfenced,
        allows_everyone: request.allows_everyone,
        is_forced: request.is_forced,
        keeps_all: request.keeps_all,
    }
}

/// Gives the topics a new attempt.
fn begin(
    mut link: Link,
    topics: &Topics<'_>,
    phase: Phase,
    terms: Terms,
    draft: &mut Draft,
) -> Link {
    link.attempts += 1;
    draft.push(link.to_record().into());
    for (topic, linked) in topics {
        let begun = linked.begun(phase, link.attempts, terms);
        draft.push(begun.to_record(topic.id).into());
    }
    link
}

/// The first id of a random range of producer ids.
fn range_start(random: Uuid) -> i64 {
    let [a, b, c, d, ..] = random.0;
    let first = ProducerId::UNIQUE_FROM.0 >> RANGE_BITS;
    (first + i64::from(u32::from_be_bytes([a, b, c, d])) % (RANGES - first)) << RANGE_BITS
}
