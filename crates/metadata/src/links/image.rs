//! How the records of links change an image, and which records make it again.

use std::sync::Arc;

use protocol::{
    MetadataRecord, OttlaLinkItemRecord, OttlaLinkPointRecord, OttlaLinkRecord,
    OttlaLinkedPartitionRecord, OttlaLinkedTopicRecord, Str,
};
use types::{NextOffset, Offset, TopicPartition, Uuid};

use super::{
    ItemKind, ItemState, Link, Linked, LinkedTopic, Links, Progress, SEALED_BY, item_record,
};
use crate::{ConfigResource, Image, ImageError, PartitionRegistration, ResourceType, TopicImage};

impl Links {
    pub(crate) fn forget_topic(&mut self, id: Uuid) {
        let link = self.topics.remove(&id).map(|it| it.link);
        if let Some(point) = link.and_then(|it| self.points.get_mut(&it)) {
            point.forget_topic(id);
        }
    }

    pub(crate) fn for_new_partition(&self, topic_id: Uuid) -> Option<Arc<Linked>> {
        Some(Arc::new(Linked {
            topic: self.topic(topic_id)?.clone(),
            progress: Progress::default(),
        }))
    }
}

impl TopicImage {
    /// Its partitions, if it is linked.
    pub fn linked_partitions(&self) -> impl Iterator<Item = (TopicPartition, &Linked)> {
        let partitions = self.partitions.iter();
        partitions.filter_map(|(index, it)| Some((self.id_of(*index), it.linked.as_deref()?)))
    }
}

impl Image {
    #[must_use]
    pub fn links(&self) -> &Links {
        &self.links
    }

    pub fn topics_of_link(
        &self,
        link: Uuid,
    ) -> impl Iterator<Item = (&Arc<TopicImage>, &LinkedTopic)> {
        let own = self
            .links
            .topics
            .iter()
            .filter(move |(_, it)| it.link == link);
        own.filter_map(|(id, linked)| Some((self.topic_by_id(*id)?, &**linked)))
    }

    /// Whether every node knows all records of links.
    #[must_use]
    pub fn has_link_level(&self) -> bool {
        self.feature_level(crate::features::LINKS_VERSION) >= super::LEVEL
    }

    /// A failover would discard the first commit from this offset on, and all after it. `None` if the partition is
    /// no copy, or has no commits.
    #[must_use]
    pub fn settled_end(&self, id: TopicPartition) -> Option<NextOffset> {
        let linked = self.registration(id)?.copy()?;
        let first = linked.progress.commits_from?.end_before();
        let end = (self.links.point(linked.topic.link)).and_then(|it| it.ends.get(&id));
        Some(end.map_or(first, |it| first.max(*it)))
    }

    /// Whether the replicas can cut the log there. They cannot take records out of the bucket.
    #[must_use]
    pub fn can_discard(&self, id: TopicPartition, from: NextOffset) -> bool {
        let head = self.registration(id).and_then(|it| it.head.as_ref());
        self.has_link_level() && head.is_none_or(|it| it.end <= from)
    }

    /// The end of a failover's gap, if a group with this offset has read all records before that gap.
    #[must_use]
    pub fn end_of_gap(&self, topic: &str, partition: i32, offset: Offset) -> Option<Offset> {
        if self.links.topics.is_empty() {
            return None;
        }
        let linked = self.topic(topic)?.partition(partition)?.linked.as_ref()?;
        Some(linked.gap().filter(|it| it.contains(&offset))?.end)
    }

    /// Whether a link of another cluster has taken this group over.
    #[must_use]
    pub fn is_group_sealed(&self, group: &Str) -> bool {
        let resource = || ConfigResource::new(ResourceType::Group, group.clone());
        self.has_link_level()
            && (self.configs(&resource()).get(SEALED_BY)).is_some_and(|it| !it.trim().is_empty())
    }

    /// The entries of [`SEALED_BY`] for a topic.
    pub fn seals(&self, topic: &Str) -> impl Iterator<Item = &str> {
        let own = self.configs(&ConfigResource::new(ResourceType::Topic, topic.clone()));
        let entries = own.get(SEALED_BY).into_iter().flat_map(|it| it.split(','));
        entries.map(str::trim).filter(|it| !it.is_empty())
    }

    /// The records of all links. They follow those of the topics.
    pub fn link_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let links = self
            .links
            .all()
            .map(|it| MetadataRecord::from(it.to_record()));
        let topics = self.links.topics.iter().flat_map(|(id, linked)| {
            let partitions =
                (self.topic_by_id(*id).into_iter()).flat_map(|it| it.linked_partitions());
            let partitions =
                partitions.map(|(id, it)| MetadataRecord::from(it.progress.to_record(id)));
            std::iter::once(linked.to_record(*id).into()).chain(partitions)
        });
        let items = self.links.items.iter();
        let items =
            items.map(|((kind, key), (link, state))| item_record(*link, *kind, key, Some(*state)));
        let points = self.links.points.iter();
        let points = points.flat_map(|(link, point)| point.to_records(*link));
        (links.chain(topics).chain(items)).chain(points.map(MetadataRecord::from))
    }

    pub(crate) fn set_point(&mut self, record: &OttlaLinkPointRecord) {
        let known = self.links.point(record.link_id);
        let point = known.cloned().unwrap_or_default().with(record);
        self.links.points.insert(record.link_id, point);
    }

    pub(crate) fn set_link(&mut self, record: &OttlaLinkRecord) -> Result<(), ImageError> {
        let id = record.link_id;
        if record.is_deleted {
            self.links.links.remove(&id);
            self.links.points.remove(&id);
            self.links.items.retain(|(owner, _)| *owner != id);
            return Ok(());
        }
        let link = Link::from_record(record).map_err(|why| invalid(id, why))?;
        self.links.links.insert(id, Arc::new(link));
        Ok(())
    }

    pub(crate) fn set_linked_topic(
        &mut self,
        record: &OttlaLinkedTopicRecord,
    ) -> Result<(), ImageError> {
        let linked =
            LinkedTopic::from_record(record).map_err(|why| invalid(record.link_id, why))?;
        let (id, linked) = (record.topic_id, Arc::new(linked));
        let what = || format!("topic with id {id}");
        let topic = self
            .topic_by_id(id)
            .cloned()
            .ok_or_else(|| ImageError::Missing { what: what() })?;
        self.change_partitions(&topic, |partition| {
            let progress = partition.linked.as_ref().map(|it| it.progress.clone());
            partition.linked = Some(Arc::new(Linked {
                topic: linked.clone(),
                progress: progress.unwrap_or_default(),
            }));
        });
        self.links.topics.insert(id, linked);
        Ok(())
    }

    pub(crate) fn set_progress(
        &mut self,
        record: &OttlaLinkedPartitionRecord,
    ) -> Result<(), ImageError> {
        let (topic_id, index) = (record.topic_id, record.partition_id);
        let found = self
            .topic_by_id(topic_id)
            .and_then(|it| it.partition(index));
        let Some((old, topic)) = found.zip(self.links.topic(topic_id)) else {
            let what = format!("linked partition {topic_id}:{index}");
            return Err(ImageError::Missing { what });
        };
        let linked = Linked {
            topic: topic.clone(),
            progress: Progress::from_record(record),
        };
        let new = PartitionRegistration {
            linked: Some(Arc::new(linked)),
            ..PartitionRegistration::clone(old)
        };
        self.insert_partition(topic_id, index, new);
        Ok(())
    }

    pub(crate) fn set_link_item(&mut self, record: &OttlaLinkItemRecord) -> Result<(), ImageError> {
        let link = record.link_id;
        let kind = ItemKind::try_from(record.kind).map_err(|why| invalid(link, why))?;
        let key = (kind, record.key.detached());
        if record.state == 0 {
            self.links.items.remove(&key);
            return Ok(());
        }
        let state = ItemState::try_from(record.state).map_err(|why| invalid(link, why))?;
        self.links.items.insert(key, (link, state));
        Ok(())
    }

    /// The value of [`SEALED_BY`] has changed for this topic.
    pub(crate) fn follow_seals(&mut self, name: &Str) {
        let is_sealed = self.seals(name).next().is_some();
        if let Some(topic) = self.topic(name).cloned() {
            self.change_partitions(&topic, |it| it.is_sealed = is_sealed);
        }
    }

    fn change_partitions(
        &mut self,
        topic: &TopicImage,
        change: impl Fn(&mut PartitionRegistration),
    ) {
        for (index, old) in topic.partitions.iter() {
            let mut new = PartitionRegistration::clone(old);
            change(&mut new);
            self.insert_partition(topic.id, *index, new);
        }
    }
}

fn invalid(link: Uuid, why: String) -> ImageError {
    let what = format!("link {link}");
    ImageError::Invalid { what, why }
}
