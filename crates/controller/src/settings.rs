//! What follows from a change of settings.
//!
//! The ELR is safe only if the controller and the leader use the same `min.insync.replicas`. So with
//! several brokers, the [`AGREED_KEYS`] come from the metadata log alone. The controller copies the
//! values of its own `server.properties` there, unless the log has some.

use metadata::configs::AGREED_KEYS;
use metadata::{ConfigResource, Delta, Image, ResourceType};
use protocol::{ConfigRecord, MetadataRecord, Str};

use crate::Controller;
use crate::draft::Draft;
use crate::partition::Rules;

impl Controller {
    /// Completes a draft that may have changed settings, or the number of brokers.
    pub(crate) fn follow_settings(&self, draft: &mut Draft) {
        if draft.image().has_several_brokers() {
            draft.extend(agree(draft.image()));
        }
        for (old, new) in Delta::between(&self.image, draft.image()).changed {
            let old = Rules::of(&old.config);
            if old != Rules::of(&new.config) {
                draft.change_topic(&new, |_| true, |change| change.rules_changed(old));
            }
        }
        for id in self.image.brokers().map(|broker| broker.id) {
            match (self.image.is_drained(id), draft.image().is_drained(id)) {
                (false, true) => draft.change_all(|it| it.leader == id, |_| ()),
                (true, false) => {
                    // A replica that is not in sync waits for the next rebalance.
                    draft.change_all(
                        |it| it.replicas[0] == id,
                        |change| _ = change.elect_preferred(),
                    );
                    // It also relieves leaders that are still drained.
                    draft.change_replicas_of(id, |_| ());
                }
                _ => {}
            }
        }
    }
}

/// The records that turn values of single nodes into values for all brokers.
fn agree(image: &Image) -> Vec<MetadataRecord> {
    let all = ConfigResource::new(ResourceType::Broker, "");
    let mut records = Vec::new();
    for key in AGREED_KEYS {
        let mut value = image.static_config(key).map(Str::from);
        for broker in image.brokers() {
            // Such a value is from the time when this broker was the only one.
            let one = ConfigResource::new(ResourceType::Broker, broker.id.to_string());
            if let Some(own) = image.configs(&one).get(key) {
                value = Some(own.clone());
                records.push(config_record(&one, key.into(), None));
            }
        }
        if value.is_some() && !image.configs(&all).contains_key(key) {
            records.push(config_record(&all, key.into(), value));
        }
    }
    records
}

/// `None` removes the setting.
pub(crate) fn config_record(
    resource: &ConfigResource,
    name: Str,
    value: Option<Str>,
) -> MetadataRecord {
    MetadataRecord::from(ConfigRecord {
        resource_type: resource.resource_type.number(),
        resource_name: resource.name.clone(),
        name,
        value,
    })
}
