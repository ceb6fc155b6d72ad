//! How a topic is replicated if nobody says: three replicas, of which two must be in sync.
//!
//! A smaller cluster gets a replica on each broker. Fenced brokers count, so a topic that is created
//! during a restart is as safe as any other. Three voters announce three brokers, so a cluster that
//! is still starting refuses the topic rather than give it fewer replicas.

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
        const KEY: &str = "default.replication.factor";
        match asked {
            -1 if self.image.layers().is_set(KEY) => {
                let set = self.image.broker_config().default_replication_factor;
                Ok(i16::try_from(set).unwrap_or(i16::MAX))
            }
            -1 => self.fit_to_cluster(SAFE_REPLICAS, KEY),
            _ if topic == names::OFFSETS_TOPIC && types::mutant!("OTT-k") => Ok(1),
            _ if topic == names::OFFSETS_TOPIC => {
                self.fit_to_cluster(asked, "offsets.topic.replication.factor")
            }
            _ if topic == names::TRANSACTIONS_TOPIC => {
                self.fit_to_cluster(asked, "transaction.state.log.replication.factor")
            }
            _ => Ok(asked),
        }
    }

    fn fit_to_cluster(&self, wanted: i16, key: &str) -> Result<i16, Refused> {
        let brokers = i16::try_from(self.image.brokers().count()).unwrap_or(i16::MAX);
        if brokers < wanted && self.voters.len() >= SAFE_REPLICAS as usize {
            let why = format!(
                "The topic gets {wanted} replicas, but only {brokers} broker(s) have registered so \
                 far. Start the other brokers, or set {key}."
            );
            return Err(Refused::new(ErrorCode::INVALID_REPLICATION_FACTOR, why));
        }
        Ok(wanted.min(brokers).max(1))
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
