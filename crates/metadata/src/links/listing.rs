//! The links of a cluster, as a client reads them from the records of OttlaDescribeLinks.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ottla_describe_links_response::MetadataEntry;
use protocol::{MetadataRecord, Str};
use types::Uuid;

use super::{ItemKind, ItemState, Link, LinkedTopic, Progress};

#[derive(Clone, Debug)]
pub struct ListedLink {
    pub link: Link,
    pub topics: BTreeMap<Str, ListedTopic>,
    pub groups: BTreeMap<Str, ItemState>,
    /// The other items.
    pub items: BTreeSet<(ItemKind, Str)>,
    /// Why a failover to its recovery point may not be exact, or nothing.
    pub doubt: Str,
}

impl ListedLink {
    pub fn items_of(&self, kind: ItemKind) -> impl Iterator<Item = &Str> {
        let own = self.items.iter().filter(move |(it, _)| *it == kind);
        own.map(|(_, key)| key)
    }
}

#[derive(Clone, Debug)]
pub struct ListedTopic {
    pub id: Uuid,
    pub linked: LinkedTopic,
    pub partitions: BTreeMap<i32, Progress>,
}

/// The links in the order of their names.
///
/// # Errors
/// The broker has records that this version does not know.
pub fn listing(entries: &[MetadataEntry]) -> Result<Vec<ListedLink>, String> {
    let (mut links, mut names, mut topics) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for entry in entries {
        match MetadataRecord::decode(entry.record.clone()).map_err(|it| it.to_string())? {
            MetadataRecord::TopicRecord(it) => drop(names.insert(it.topic_id, it.name)),
            MetadataRecord::OttlaLinkRecord(it) => {
                let listed = ListedLink {
                    link: Link::from_record(&it)?,
                    topics: BTreeMap::new(),
                    groups: BTreeMap::new(),
                    items: BTreeSet::new(),
                    doubt: Str::new(),
                };
                links.insert(it.link_id, listed);
            }
            MetadataRecord::OttlaLinkedTopicRecord(it) => {
                let listed = ListedTopic {
                    id: it.topic_id,
                    linked: LinkedTopic::from_record(&it)?,
                    partitions: BTreeMap::new(),
                };
                topics.insert(it.topic_id, listed);
            }
            MetadataRecord::OttlaLinkedPartitionRecord(it) => {
                if let Some(topic) = topics.get_mut(&it.topic_id) {
                    topic
                        .partitions
                        .insert(it.partition_id, Progress::from_record(&it));
                }
            }
            MetadataRecord::OttlaLinkItemRecord(it) => {
                match (links.get_mut(&it.link_id), it.kind.try_into()?) {
                    (Some(link), ItemKind::Group) => {
                        link.groups.insert(it.key, it.state.try_into()?);
                    }

                    (Some(link), kind) => {
                        link.items.insert((kind, it.key));
                    }
                    (None, _) => {}
                }
            }
            MetadataRecord::OttlaLinkPointRecord(it) => {
                if let Some(link) = links.get_mut(&it.link_id) {
                    link.doubt = it.doubt;
                }
            }
            _ => {}
        }
    }
    for (id, topic) in topics {
        if let Some((link, name)) = links.get_mut(&topic.linked.link).zip(names.remove(&id)) {
            link.topics.insert(name, topic);
        }
    }
    let mut links = Vec::from_iter(links.into_values());
    links.sort_by(|a, b| a.link.name.cmp(&b.link.name));
    Ok(links)
}
