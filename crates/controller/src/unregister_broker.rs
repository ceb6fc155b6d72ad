//! UnregisterBroker (key 64): ends the registration of a broker. Its replicas stay assigned to it.
//!
//! Differences from Kafka 4.3.1: the settings of the broker go with it, so that a new node with its
//! id does not start drained. A single node refuses to unregister itself.

use metadata::{ConfigResource, ResourceType};
use protocol::{UnregisterBrokerRecord, UnregisterBrokerRequest, UnregisterBrokerResponse};
use types::{BrokerId, ErrorCode, sometimes};

use crate::Controller;
use crate::draft::Draft;
use crate::error::{Refused, fields};

impl Controller {
    pub(crate) fn unregister_broker(
        &self,
        request: &UnregisterBrokerRequest,
        draft: &mut Draft,
    ) -> UnregisterBrokerResponse {
        let (error_code, error_message) =
            fields(self.unregister(BrokerId(request.broker_id), draft));
        UnregisterBrokerResponse {
            throttle_time_ms: 0,
            error_code,
            error_message,
        }
    }

    fn unregister(&self, id: BrokerId, draft: &mut Draft) -> Result<(), Refused> {
        let Some(broker) = self.image.broker(id) else {
            let why = format!("Broker ID {id} is not currently registered");
            return Err(Refused::new(ErrorCode::BROKER_ID_NOT_REGISTERED, why));
        };
        if self.is_single_node(id) {
            return Err(Refused::request(format!(
                "Broker {id} is the only node of the cluster."
            )));
        }
        sometimes!(Rare: "a broker is unregistered");
        draft.push(
            UnregisterBrokerRecord {
                broker_id: id.0,
                broker_epoch: broker.epoch,
            }
            .into(),
        );
        draft.change_replicas_of(id, |change| change.lost_a_directory(id));
        let resource = ConfigResource::new(ResourceType::Broker, id.to_string());
        for name in self.image.configs(&resource).keys() {
            draft.push(resource.record(name.clone(), None));
        }
        self.follow_settings(draft);
        Ok(())
    }
}
