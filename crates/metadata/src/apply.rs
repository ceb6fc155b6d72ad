//! How a record of the metadata log changes the image.

use std::sync::Arc;

use protocol::{
    BrokerRegistrationChangeRecord, ConfigRecord, MetadataRecord, PartitionChangeRecord,
    PartitionRecord, RegisterBrokerRecord, Str,
};
use types::{BrokerId, SharedMap, Uuid};

use crate::broker::BrokerRegistration;
use crate::configs::resource::{ConfigResource, ResourceType};
use crate::controller::ControllerRegistration;
use crate::image::Image;
use crate::links::SEALED_BY;
use crate::topic::{PartitionRegistration, TopicImage};
use crate::{custody, names};

/// A record contradicts the image, or this version does not know it. The image is unchanged. The
/// node must stop, because it can no longer interpret the rest of the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    #[error("{what} does not exist")]
    Missing { what: String },
    #[error("{what} already exists")]
    Exists { what: String },
    #[error("{what}: the record is older than the current state")]
    Stale { what: String },
    #[error("{what}: {why}")]
    Invalid { what: String, why: String },
    #[error("this version cannot apply a metadata record of type {record_type}")]
    Unsupported { record_type: i16 },
}

impl Image {
    pub(crate) fn apply_now(&mut self, record: &MetadataRecord) -> Result<(), ImageError> {
        match record {
            MetadataRecord::FeatureLevelRecord(r) => {
                self.set_feature(&r.name, r.feature_level);
                Ok(())
            }
            MetadataRecord::RegisterBrokerRecord(r) => self.register_broker(r),
            MetadataRecord::UnregisterBrokerRecord(r) => {
                let id = BrokerId(r.broker_id);
                self.change_broker(id, r.broker_epoch, |_| ())?;
                self.brokers.remove(&id);
                self.resolve_topic_defaults();
                Ok(())
            }
            MetadataRecord::RegisterControllerRecord(r) => {
                let what = format!("controller {}", r.controller_id);
                let new = ControllerRegistration::from_record(r)
                    .map_err(|why| ImageError::Invalid { what, why })?;
                if new.is_tombstone() {
                    self.controllers.remove(&new.id);
                } else {
                    self.controllers.insert(new.id, Arc::new(new));
                }
                Ok(())
            }
            MetadataRecord::FenceBrokerRecord(r) => {
                self.change_broker(BrokerId(r.id), r.epoch, |broker| broker.fenced = true)
            }
            MetadataRecord::UnfenceBrokerRecord(r) => {
                self.change_broker(BrokerId(r.id), r.epoch, |broker| broker.fenced = false)
            }
            MetadataRecord::BrokerRegistrationChangeRecord(r) => {
                let change = |broker: &mut BrokerRegistration| change_registration(broker, r);
                self.change_broker(BrokerId(r.broker_id), r.broker_epoch, change)
            }
            MetadataRecord::TopicRecord(r) => self.add_topic(r.name.detached(), r.topic_id),
            MetadataRecord::RemoveTopicRecord(r) => self.remove_topic(r.topic_id),
            MetadataRecord::PartitionRecord(r) => self.set_partition(r),
            MetadataRecord::PartitionChangeRecord(r) => self.change_partition(r),
            MetadataRecord::ConfigRecord(r) => {
                self.set_config(r)?;
                if custody::is_stored_in(record) {
                    self.read_custody_settings();
                }
                Ok(())
            }
            MetadataRecord::ProducerIdsRecord(r) => {
                if r.next_producer_id < self.next_producer_id {
                    let what = "the next producer id".into();
                    return Err(ImageError::Stale { what });
                }
                self.next_producer_id = r.next_producer_id;
                Ok(())
            }
            MetadataRecord::OttlaBucketRecord(r) => {
                self.set_spaces(r);
                Ok(())
            }
            MetadataRecord::OttlaCustodyRecord(r) => {
                self.set_custody(r);
                Ok(())
            }
            MetadataRecord::OttlaHeadRecord(r) => self.set_head(r),
            MetadataRecord::OttlaLinkRecord(r) => self.set_link(r),
            MetadataRecord::OttlaLinkedTopicRecord(r) => self.set_linked_topic(r),
            MetadataRecord::OttlaLinkedPartitionRecord(r) => self.set_progress(r),
            MetadataRecord::OttlaLinkItemRecord(r) => self.set_link_item(r),
            MetadataRecord::OttlaLinkPointRecord(r) => {
                self.set_point(r);
                Ok(())
            }
            MetadataRecord::NoOpRecord(_) => Ok(()),
            other => self.security.apply(other),
        }
    }

    fn set_feature(&mut self, name: &Str, level: i16) {
        let features = Arc::make_mut(&mut self.features);
        if level == 0 {
            features.remove(name);
        } else {
            features.insert(name.detached(), level);
        }
    }

    fn register_broker(&mut self, record: &RegisterBrokerRecord) -> Result<(), ImageError> {
        let id = BrokerId(record.broker_id);
        let what = || format!("broker {id}");
        let registration = BrokerRegistration::from_record(record)
            .map_err(|why| ImageError::Invalid { what: what(), why })?;
        // A running broker can register again with the same epoch.
        let is_newer = |old: &Arc<BrokerRegistration>| {
            let is_same = old.incarnation_id == registration.incarnation_id;
            old.epoch > registration.epoch || old.epoch == registration.epoch && !is_same
        };
        if self.broker(id).is_some_and(is_newer) {
            return Err(ImageError::Stale { what: what() });
        }
        let had_several = self.has_several_brokers();
        self.brokers.insert(id, Arc::new(registration));
        if had_several != self.has_several_brokers() {
            self.resolve_topic_defaults();
        }
        Ok(())
    }

    fn change_broker(
        &mut self,
        id: BrokerId,
        epoch: i64,
        change: impl FnOnce(&mut BrokerRegistration),
    ) -> Result<(), ImageError> {
        let what = || format!("broker {id}");
        match self.broker(id) {
            None => return Err(ImageError::Missing { what: what() }),
            Some(old) if old.epoch != epoch => return Err(ImageError::Stale { what: what() }),
            Some(_) => {}
        }
        let broker = self.brokers.get_mut(&id).expect("it was just found");
        change(Arc::make_mut(broker));
        Ok(())
    }

    fn add_topic(&mut self, name: Str, id: Uuid) -> Result<(), ImageError> {
        let what = || format!("topic {name} with id {id}");
        names::check(&name).map_err(|why| ImageError::Invalid {
            what: what(),
            why: why.to_string(),
        })?;
        if id.is_zero() || id == Uuid::METADATA_TOPIC {
            return Err(ImageError::Invalid {
                what: what(),
                why: "its id is reserved".into(),
            });
        }
        if self.topics.contains_key(&name) || self.topic_names.contains_key(&id) {
            return Err(ImageError::Exists { what: what() });
        }
        if let Some(shared_name) = names::collision_key(&name) {
            self.alike.insert((shared_name, name.clone()), ());
        }
        self.topic_names.insert(id, name.clone());
        let topic = TopicImage {
            name: name.clone(),
            id,
            partitions: SharedMap::default(),
            config: self.topic_config(&name),
        };
        self.topics.insert(name, Arc::new(topic));
        Ok(())
    }

    /// Removes a topic and its settings.
    fn remove_topic(&mut self, id: Uuid) -> Result<(), ImageError> {
        let Some(name) = self.topic_names.remove(&id) else {
            return Err(ImageError::Missing {
                what: format!("topic with id {id}"),
            });
        };
        let topic = self.topics.remove(&name).expect("it has a name");
        self.partition_count -= topic.partitions.len();
        self.links.forget_topic(id);
        if let Some(shared_name) = names::collision_key(&name) {
            self.alike.remove(&(shared_name, name.clone()));
        }
        self.configs
            .remove(&ConfigResource::new(ResourceType::Topic, name));
        Ok(())
    }

    pub(crate) fn insert_partition(
        &mut self,
        topic: Uuid,
        index: i32,
        partition: PartitionRegistration,
    ) {
        let name = self.topic_names.get(&topic).expect("the topic was found");
        let topic = self.topics.get_mut(name).expect("the topic was found");
        let partitions = &mut Arc::make_mut(topic).partitions;
        if partitions.insert(index, Arc::new(partition)).is_none() {
            self.partition_count += 1;
        }
    }

    /// Creates a partition or replaces its registration.
    fn set_partition(&mut self, record: &PartitionRecord) -> Result<(), ImageError> {
        let (topic_id, index) = (record.topic_id, record.partition_id);
        let what = || format!("partition {topic_id}:{index}");
        let mut new = PartitionRegistration::from_record(record)
            .map_err(|why| ImageError::Invalid { what: what(), why })?;
        let topic = self.topic_by_id(topic_id);
        let topic = topic.ok_or_else(|| ImageError::Missing { what: what() })?;
        match topic.partition(index) {
            Some(old)
                if new.partition_epoch < old.partition_epoch
                    || new.leader_epoch < old.leader_epoch =>
            {
                return Err(ImageError::Stale { what: what() });
            }
            None if index < 0 => {
                let why = "its number is negative".into();
                return Err(ImageError::Invalid { what: what(), why });
            }
            Some(old) => (new.head, new.linked) = (old.head.clone(), old.linked.clone()),
            None => new.linked = self.links.for_new_partition(topic_id),
        }
        new.is_sealed = self.seals(&topic.name).next().is_some();
        self.insert_partition(topic_id, index, new);
        Ok(())
    }

    fn change_partition(&mut self, record: &PartitionChangeRecord) -> Result<(), ImageError> {
        let (topic_id, index) = (record.topic_id, record.partition_id);
        let what = || format!("partition {topic_id}:{index}");
        let old = (self.topic_by_id(topic_id))
            .and_then(|topic| topic.partition(index))
            .ok_or_else(|| ImageError::Missing { what: what() })?;
        let new = old
            .merge(record)
            .map_err(|why| ImageError::Invalid { what: what(), why })?;
        self.insert_partition(topic_id, index, new);
        Ok(())
    }

    fn set_config(&mut self, record: &ConfigRecord) -> Result<(), ImageError> {
        let Some(resource_type) = ResourceType::from_number(record.resource_type) else {
            let (kind, name) = (record.resource_type, &record.resource_name);
            let what = format!("the kind of resource {kind}:{name}");
            return Err(ImageError::Missing { what });
        };
        let name = record.resource_name.detached();
        let resource = ConfigResource::new(resource_type, name.clone());
        let mut configs = self.configs.get(&resource).cloned().unwrap_or_default();
        let set = Arc::make_mut(&mut configs);
        match &record.value {
            Some(value) => set.insert(record.name.detached(), value.detached()),
            None => set.remove(&record.name),
        };
        if set.is_empty() {
            self.configs.remove(&resource);
        } else {
            self.configs.insert(resource, configs);
        }
        match resource_type {
            ResourceType::Topic if record.name == SEALED_BY => self.follow_seals(&name),
            ResourceType::Topic => self.resolve_topic(&name),
            ResourceType::Broker if name.is_empty() || name == self.node_id().to_string() => {
                self.resolve_all()
            }
            ResourceType::Broker
            | ResourceType::BrokerLogger
            | ResourceType::ClientMetrics
            | ResourceType::Group => {}
        }
        Ok(())
    }
}

fn change_registration(broker: &mut BrokerRegistration, record: &BrokerRegistrationChangeRecord) {
    // 1 sets a flag, -1 clears it, 0 leaves it unchanged.
    if record.fenced != 0 {
        broker.fenced = record.fenced > 0;
    }
    if record.in_controlled_shutdown != 0 {
        broker.in_controlled_shutdown = record.in_controlled_shutdown > 0;
    }
    if !record.log_dirs.is_empty() {
        broker.log_dirs = record.log_dirs.clone();
    }
    if let Some(cordoned) = &record.cordoned_log_dirs {
        broker.cordoned_log_dirs = cordoned.clone();
    }
}
