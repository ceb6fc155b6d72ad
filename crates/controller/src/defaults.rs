//! How a topic is replicated if nobody says: three replicas, of which two must be in sync.
//!
//! A smaller cluster gets a replica on each broker. Fenced brokers count, so a topic that is created
//! during a restart is as safe as any other. Three voters announce three brokers, so a cluster that
//! is still starting refuses the topic rather than give it fewer replicas. A number that a request or
//! a setting names is never lowered.
//!
//! The default of `min.insync.replicas` is stored with each topic (see [`STORED_SAFE_MIN_ISR`]), but it is
//! no setting of the topic: deleting it changes nothing, and a value for all brokers replaces it.

use metadata::configs::{MIN_INSYNC_REPLICAS, SAFE_MIN_ISR, SAFE_REPLICAS, STORED_SAFE_MIN_ISR};
use metadata::{ConfigResource, Image, ResourceType, names};
use protocol::Str;
use types::ErrorCode;

use crate::Controller;
use crate::draft::Draft;
use crate::error::Refused;

impl Controller {
    /// The replication factor of a new topic. `asked` is -1 for the default.
    pub(crate) fn replication_factor(&self, topic: &str, asked: i16) -> Result<i16, Refused> {
        let config = self.image.broker_config();
        let (key, set) = match topic {
            names::OFFSETS_TOPIC => (
                "offsets.topic.replication.factor",
                config.offsets_topic_replication_factor,
            ),
            names::TRANSACTIONS_TOPIC => (
                "transaction.state.log.replication.factor",
                config.transaction_state_log_replication_factor,
            ),
            names::SHARE_STATE_TOPIC => {
                let key = "share.coordinator.state.topic.replication.factor";
                (key, self.image.layers().int(key))
            }
            _ => (
                "default.replication.factor",
                config.default_replication_factor,
            ),
        };
        match asked {
            -1 if self.image.layers().is_set(key) => Ok(i16::try_from(set).unwrap_or(i16::MAX)),
            -1 => self.fit_to_cluster(key),
            _ => Ok(asked),
        }
    }

    fn fit_to_cluster(&self, key: &str) -> Result<i16, Refused> {
        let brokers = self.image.brokers().count();
        if brokers < SAFE_REPLICAS && self.voters.len() >= SAFE_REPLICAS {
            let why = format!(
                "The topic gets {SAFE_REPLICAS} replicas, but only {brokers} broker(s) have registered so \
                 far. Start the other brokers, or set {key}."
            );
            return Err(Refused::new(ErrorCode::INVALID_REPLICATION_FACTOR, why));
        }
        Ok(brokers.clamp(1, SAFE_REPLICAS) as i16)
    }

    /// The stored `min.insync.replicas` of a topic that has no value of its own.
    pub(crate) fn default_min_isr(&self, replicas: usize) -> Option<Str> {
        let is_safe = replicas >= SAFE_REPLICAS && !has_min_isr(&self.image);
        is_safe.then(|| Str::from_static(STORED_SAFE_MIN_ISR))
    }

    /// What is stored if somebody sets or deletes a setting of this topic.
    pub(crate) fn stored_value(
        &self,
        topic: &ConfigResource,
        name: &str,
        value: Option<Str>,
    ) -> Option<Str> {
        match (value, self.image.configs(topic).get(name)) {
            (Some(value), _) => Some(as_given(name, value)),
            (None, Some(old)) if name == MIN_INSYNC_REPLICAS && old == STORED_SAFE_MIN_ISR => {
                Some(old.clone())
            }
            (None, Some(_)) if name == MIN_INSYNC_REPLICAS => {
                self.default_min_isr(self.image.topic(&topic.name)?.replication_factor())
            }
            (None, _) => None,
        }
    }
}

/// Keeps a value that somebody has given from being taken for the stored default.
pub(crate) fn as_given(name: &str, value: Str) -> Str {
    match name == MIN_INSYNC_REPLICAS && value == STORED_SAFE_MIN_ISR {
        true => SAFE_MIN_ISR.to_string().into(),
        false => value,
    }
}

/// Whether `min.insync.replicas` is set for brokers.
pub(crate) fn has_min_isr(image: &Image) -> bool {
    image.layers().is_set(MIN_INSYNC_REPLICAS)
}

/// Removes the stored defaults if the brokers have a value, and adds them otherwise.
pub(crate) fn store_min_isr_defaults(draft: &mut Draft) {
    let image = draft.image().clone();
    let has_min_isr = has_min_isr(&image);
    for topic in image.topics() {
        let resource = ConfigResource::new(ResourceType::Topic, topic.name.clone());
        let value = match image.configs(&resource).get(MIN_INSYNC_REPLICAS) {
            Some(stored) if has_min_isr && stored == STORED_SAFE_MIN_ISR => None,
            None if !has_min_isr && topic.replication_factor() >= SAFE_REPLICAS => {
                Some(Str::from_static(STORED_SAFE_MIN_ISR))
            }
            _ => continue,
        };
        draft.push(resource.record(MIN_INSYNC_REPLICAS.into(), value));
    }
}
