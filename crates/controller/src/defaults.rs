//! How a topic is replicated if nobody says: three replicas, of which two must be in sync.
//!
//! A smaller cluster gets a replica on each broker. Fenced brokers count, so a topic that is created
//! during a restart is as safe as any other. Three voters announce three brokers, so a cluster that
//! is still starting refuses the topic rather than give it fewer replicas. A number that a request or
//! a setting names is never lowered.

use metadata::configs::MIN_INSYNC_REPLICAS;
use metadata::configs::resolve::Configs;
use metadata::names;
use types::ErrorCode;

use crate::Controller;
use crate::error::Refused;

const SAFE_REPLICAS: i16 = 3;
const SAFE_MIN_ISR: &str = "2";

impl Controller {
    /// The replication factor of a new topic. `asked` is -1 for the default.
    pub(crate) fn replication_factor(&self, topic: &str, asked: i16) -> Result<i16, Refused> {
        let config = self.image.broker_config();
        let (key, set) = match topic {
            names::OFFSETS_TOPIC if types::mutant!("OTT-k") => return Ok(1),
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
        let brokers = i16::try_from(self.image.brokers().count()).unwrap_or(i16::MAX);
        if brokers < SAFE_REPLICAS && self.voters.len() >= SAFE_REPLICAS as usize {
            let why = format!(
                "The topic gets {SAFE_REPLICAS} replicas, but only {brokers} broker(s) have registered so \
                 far. Start the other brokers, or set {key}."
            );
            return Err(Refused::new(ErrorCode::INVALID_REPLICATION_FACTOR, why));
        }
        Ok(brokers.clamp(1, SAFE_REPLICAS))
    }

    /// Adds `min.insync.replicas` to the settings of a new topic, if it is set nowhere.
    pub(crate) fn add_min_isr(&self, configs: &mut Configs, replication_factor: i16) {
        if replication_factor >= SAFE_REPLICAS && !self.image.layers().is_set(MIN_INSYNC_REPLICAS) {
            configs
                .entry(MIN_INSYNC_REPLICAS.into())
                .or_insert(SAFE_MIN_ISR.into());
        }
    }
}
