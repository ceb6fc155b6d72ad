//! The cluster metadata as one node sees them, made by replaying the metadata log.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Str;
use types::{BrokerId, ClusterId, LeaderEpoch, NextOffset, SharedMap, TopicPartition, Uuid};

use crate::broker::BrokerRegistration;
use crate::bucket::Spaces;
use crate::configs::broker::BrokerConfig;
use crate::configs::resolve::{Configs, Layers};
use crate::configs::resource::{ConfigResource, ResourceType};
use crate::configs::topic::TopicConfig;
use crate::configs::{AGREED_KEYS, Value};
use crate::controller::ControllerRegistration;
use crate::custody::Custody;
use crate::links::Links;
use crate::names;
use crate::security_image::SecurityImage;
use crate::topic::{PartitionRegistration, TopicImage};
use crate::transaction::Transaction;

/// The cluster metadata at one offset of the metadata log, with the final settings of one node.
///
/// Copies share their data, so a copy is cheap, and a change copies only a small part. Handlers can
/// read an image while the next one is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub(crate) cluster_id: ClusterId,
    position: (NextOffset, LeaderEpoch),
    pub(crate) features: Arc<BTreeMap<Str, i16>>,
    pub(crate) brokers: SharedMap<BrokerId, Arc<BrokerRegistration>>,
    pub(crate) controllers: SharedMap<BrokerId, Arc<ControllerRegistration>>,
    pub(crate) topics: SharedMap<Str, Arc<TopicImage>>,
    pub(crate) topic_names: SharedMap<Uuid, Str>,
    /// Topics whose names contain `.` or `_`, sorted by the name with `_` only. Finds colliding
    /// names.
    pub(crate) alike: SharedMap<(String, Str), ()>,
    pub(crate) partition_count: usize,
    pub(crate) configs: SharedMap<ConfigResource, Arc<Configs>>,
    pub(crate) next_producer_id: i64,
    pub(crate) security: SecurityImage,
    pub(crate) spaces: Option<Spaces>,
    pub(crate) custody: Arc<Custody>,
    pub(crate) links: Links,
    pub(crate) transaction: Option<Transaction>,

    node_id: BrokerId,
    static_configs: Arc<BTreeMap<String, String>>,
    /// The same without the [`AGREED_KEYS`].
    static_configs_in_cluster: Arc<BTreeMap<String, String>>,
    broker_config: Arc<BrokerConfig>,
    /// The settings of topics without own settings.
    topic_defaults: Arc<TopicConfig>,
}

impl Image {
    /// The image of an empty log.
    #[must_use]
    pub fn new(cluster_id: impl Into<ClusterId>) -> Image {
        let static_configs = Arc::default();
        let nothing = Configs::new();
        let layers = Layers::new(&nothing, &nothing, &static_configs);
        Image {
            broker_config: Arc::new(BrokerConfig::resolve(&layers)),
            topic_defaults: Arc::new(TopicConfig::resolve(&layers, &nothing)),
            static_configs,
            static_configs_in_cluster: Arc::default(),
            node_id: BrokerId::NONE,
            cluster_id: cluster_id.into(),
            position: (NextOffset(0), LeaderEpoch::NONE),
            features: Arc::default(),
            brokers: SharedMap::default(),
            topics: SharedMap::default(),
            topic_names: SharedMap::default(),
            alike: SharedMap::default(),
            partition_count: 0,
            configs: SharedMap::default(),
            next_producer_id: 0,
            security: SecurityImage::default(),
            spaces: None,
            custody: Arc::default(),
            links: Links::default(),
            controllers: SharedMap::default(),
            transaction: None,
        }
    }

    /// Sets the node id and `server.properties` of the node that uses this image.
    #[must_use]
    pub fn on_node(mut self, id: BrokerId, static_configs: BTreeMap<String, String>) -> Image {
        self.node_id = id;
        let mut in_cluster = static_configs.clone();
        in_cluster.retain(|name, _| !AGREED_KEYS.contains(&name.as_str()));
        self.static_configs_in_cluster = Arc::new(in_cluster);
        self.static_configs = Arc::new(static_configs);
        self.resolve_all();
        self
    }

    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// The end of the replayed log and the epoch of its last record.
    #[must_use]
    pub fn position(&self) -> (NextOffset, LeaderEpoch) {
        self.position
    }

    /// Sets the end of the replayed log.
    ///
    /// # Panics
    /// If it is lower than before.
    pub fn advance(&mut self, end: NextOffset, epoch: LeaderEpoch) {
        assert!(
            end >= self.position.0 && epoch >= self.position.1,
            "the position of an image never decreases"
        );
        self.position = (end, epoch);
    }

    /// The finalised features with their levels.
    #[must_use]
    pub fn features(&self) -> &BTreeMap<Str, i16> {
        &self.features
    }

    /// The finalised level of a feature, or 0.
    #[must_use]
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Whether this is the topic of a schema registry that a registered broker runs. A broker that is down counts too.
    #[must_use]
    pub fn guards(&self, topic: &str) -> bool {
        topic == crate::names::SCHEMAS_TOPIC
            && (self.brokers().flat_map(|it| &it.features))
                .any(|it| it.name == crate::features::RUNS_REGISTRY)
    }

    /// The registered brokers, sorted by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.brokers.values()
    }

    #[must_use]
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// Whether this broker is registered, not fenced, and not shutting down.
    #[must_use]
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_active())
    }

    #[must_use]
    pub fn has_several_brokers(&self) -> bool {
        self.brokers.len() > 1
    }

    /// Whether `ottla.drained` is set for this broker.
    #[must_use]
    pub fn is_drained(&self, id: BrokerId) -> bool {
        let own = self.configs(&ConfigResource::new(ResourceType::Broker, id.to_string()));
        own.get("ottla.drained")
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Whether `ottla.trust.compressed.batches` is set for this topic.
    #[must_use]
    pub fn trusts_compressed_batches(&self, topic: &TopicImage) -> bool {
        let resource = ConfigResource::new(ResourceType::Topic, topic.name.clone());
        (self
            .configs(&resource)
            .get("ottla.trust.compressed.batches"))
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// The value of `ottla.schema.validation` for this topic, unless that is `none`.
    #[must_use]
    pub fn schema_validation(&self, topic: &TopicImage) -> Option<crate::SchemaValidation> {
        let resource = ConfigResource::new(ResourceType::Topic, topic.name.clone());
        match self
            .configs(&resource)
            .get("ottla.schema.validation")?
            .trim()
        {
            "id" => Some(crate::SchemaValidation::Id),
            "payload" => Some(crate::SchemaValidation::Payload),
            _ => None,
        }
    }

    /// Whether the replica on this broker is in none of its working directories.
    #[must_use]
    pub fn lacks_directory(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        partition.lacks_directory(id, self.broker(id).map_or(&[], |it| &it.log_dirs))
    }

    /// The replicas whose broker is fenced or unknown, or whose directory is gone.
    #[must_use]
    pub fn offline_replicas(&self, partition: &PartitionRegistration) -> Vec<BrokerId> {
        let is_offline = |id: &BrokerId| {
            self.broker(*id)
                .is_none_or(|it| it.fenced || partition.lacks_directory(*id, &it.log_dirs))
        };
        partition
            .replicas
            .iter()
            .copied()
            .filter(is_offline)
            .collect()
    }

    /// The registered controllers, sorted by id.
    pub fn controllers(&self) -> impl Iterator<Item = &Arc<ControllerRegistration>> {
        self.controllers.values()
    }

    /// The topics, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    /// The topics from the name `first` on, sorted by name.
    pub fn topics_from(&self, first: &str) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.range_from(first).map(|(_, topic)| topic)
    }

    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(name)
    }

    #[must_use]
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_names.get(&id)?)
    }

    /// The number of partitions of all topics.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// Finds a topic whose name is equal to `name`, or differs only in `.` and `_`.
    #[must_use]
    pub fn colliding_topic(&self, name: &str) -> Option<&Str> {
        let shared_name = names::collision_key(name)?;
        let first = (shared_name, Str::new());
        let ((found, topic), ()) = self.alike.range_from(&first).next()?;
        (*found == first.0).then_some(topic)
    }

    pub fn config_resources(&self) -> impl Iterator<Item = &ConfigResource> {
        self.configs.keys()
    }

    /// The settings of each subscription to the metrics of clients.
    pub fn client_metrics(&self) -> impl Iterator<Item = &Configs> {
        let first = ConfigResource::new(ResourceType::ClientMetrics, "");
        (self.configs.range_from(&first))
            .take_while(|(it, _)| it.resource_type == ResourceType::ClientMetrics)
            .map(|(_, configs)| &**configs)
    }

    /// The settings of the resource itself, without defaults.
    #[must_use]
    pub fn configs(&self, resource: &ConfigResource) -> &Configs {
        static NONE: Configs = Configs::new();
        self.configs.get(resource).map_or(&NONE, |configs| configs)
    }

    /// The first producer id that is not allocated yet.
    #[must_use]
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    #[must_use]
    pub fn security(&self) -> &SecurityImage {
        &self.security
    }

    /// The node that uses this image.
    #[must_use]
    pub fn node_id(&self) -> BrokerId {
        self.node_id
    }

    #[must_use]
    pub fn broker_config(&self) -> &Arc<BrokerConfig> {
        &self.broker_config
    }

    /// All places where settings of this node can be set.
    #[must_use]
    pub fn layers(&self) -> Layers<'_> {
        let of_broker = |name: String| {
            let resource = ConfigResource::new(ResourceType::Broker, name);
            self.configs(&resource)
        };
        Layers::new(
            of_broker(self.node_id.to_string()),
            of_broker(String::new()),
            if self.has_several_brokers() {
                &self.static_configs_in_cluster
            } else {
                &self.static_configs
            },
        )
    }

    #[must_use]
    pub fn has_partition(&self, id: TopicPartition) -> bool {
        self.registration(id).is_some()
    }

    #[must_use]
    pub fn registration(&self, id: TopicPartition) -> Option<&Arc<PartitionRegistration>> {
        self.topic_by_id(id.topic_id)?.partition(id.partition.0)
    }

    /// See [`Layers::group_value`].
    #[must_use]
    pub fn group_value(&self, group_id: &Str, name: &str) -> Option<Value> {
        let resource = ConfigResource::new(ResourceType::Group, group_id.clone());
        self.layers().group_value(self.configs(&resource), name)
    }

    /// A value in this node's `server.properties`, even if it does not count.
    #[must_use]
    pub fn static_config(&self, name: &str) -> Option<&str> {
        self.static_configs.get(name).map(String::as_str)
    }

    /// The settings of the topic with this name. The topic need not exist.
    pub(crate) fn topic_config(&self, name: &Str) -> Arc<TopicConfig> {
        let own = self.configs(&ConfigResource::new(ResourceType::Topic, name.clone()));
        if own.is_empty() {
            return self.topic_defaults.clone();
        }
        Arc::new(TopicConfig::resolve(&self.layers(), own))
    }

    /// Updates all settings after those of a broker have changed.
    pub(crate) fn resolve_all(&mut self) {
        self.broker_config = Arc::new(BrokerConfig::resolve(&self.layers()));
        self.resolve_topic_defaults();
    }

    /// Updates the settings of all topics, if their defaults have changed.
    pub(crate) fn resolve_topic_defaults(&mut self) {
        let defaults = TopicConfig::resolve(&self.layers(), &Configs::new());
        if defaults == *self.topic_defaults {
            return;
        }
        self.topic_defaults = Arc::new(defaults);
        let names: Vec<Str> = self.topics.keys().cloned().collect();
        for name in names {
            self.resolve_topic(&name);
        }
    }

    /// Updates the settings of a topic, if it exists.
    pub(crate) fn resolve_topic(&mut self, name: &Str) {
        if self.topics.contains_key(name) {
            let config = self.topic_config(name);
            let topic = self.topics.get_mut(name).expect("looked at just now");
            Arc::make_mut(topic).config = config;
        }
    }
}
