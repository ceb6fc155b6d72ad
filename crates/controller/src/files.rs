//! Keeps the values of the [`AGREED_KEYS`] for all brokers equal to the files of the controllers.
//!
//! * A cluster that gets its second broker begins with the safest value of the files that it knows.
//! * Later, a value changes only when the files of all voters agree on another one.
//! * The value of an operator holds until it is deleted. So does one of an older version, which may be
//!   an operator's. If all files have that value, it counts as theirs from then on.

use std::collections::BTreeSet;

use metadata::configs::agreed::{Agreement, Origin, origins};
use metadata::configs::{AGREED_KEYS, DURABILITY};
use metadata::{ConfigResource, Image, ResourceType};
use protocol::{MetadataRecord, Str};
use types::BrokerId;

use crate::Controller;
use crate::draft::Draft;

/// The brokers that have sent a heartbeat since a change of `ottla.durability` has become possible.
#[derive(Clone, Debug, Default)]
pub(crate) struct RollCall(Option<BTreeSet<BrokerId>>);

impl RollCall {
    pub fn note(&mut self, id: BrokerId) {
        if let Some(heard) = &mut self.0 {
            heard.insert(id);
        }
    }

    /// Whether the default of `ottla.durability` can change now. The change empties each ELR, which a
    /// partition without a leader needs. And a member of an ISR that has just lost power would be trusted
    /// to have synced its records. Both are usual when a cluster restarts with edited files.
    fn allows_change(&mut self, image: &Image) -> bool {
        let follows_default = |name: &Str| {
            let topic = ConfigResource::new(ResourceType::Topic, name.clone());
            !image.configs(&topic).contains_key(DURABILITY)
        };
        let topics = image.topics().filter(|it| follows_default(&it.name));
        let mut is_complete = true;
        let heard = self.0.get_or_insert_default();
        for it in topics.flat_map(|it| it.partitions.values()) {
            if !(it.has_leader() && it.elr.is_empty() && it.last_known_elr.is_empty()) {
                self.0 = None;
                return false;
            }
            is_complete &= it.isr.iter().all(|id| heard.contains(id));
        }
        is_complete
    }
}

impl Controller {
    /// Applies what the files agree on. Returns whether a value has changed.
    pub(crate) fn follow_files(&self, draft: &mut Draft, roll_call: &mut RollCall) -> bool {
        if !self.follows_files {
            return false;
        }
        let (image, mut has_changed, mut is_waiting) = (draft.image().clone(), false, false);
        for it in Agreement::all(&image, &self.voters) {
            let Some(agreed) = it.agreed() else { continue };
            match it.origin {
                Origin::Unknown if it.holds(agreed) => {
                    draft.push(origin_record(it.key, it.value, Origin::Files));
                }
                Origin::Operator | Origin::Unknown => {}
                Origin::Files if it.holds(agreed) => {}
                Origin::Files if it.value.is_none() && self.is_alone(&image) => {}
                Origin::Files if it.key == DURABILITY && !roll_call.allows_change(&image) => {
                    is_waiting = true;
                }
                Origin::Files => {
                    tracing::warn!(
                        event = "config_adopted",
                        key = it.key,
                        old = it.value.unwrap_or("default"),
                        new = agreed.unwrap_or("default"),
                        "the files of all controllers agree on a new value, which holds from now on"
                    );
                    draft.extend(self.copy_from_files(it.key, agreed));
                    has_changed = true;
                }
            }
        }
        if !is_waiting {
            *roll_call = RollCall::default();
        }
        has_changed
    }

    /// The records that turn values of single nodes into values for all brokers.
    pub(crate) fn share_values(&self, image: &Image) -> Vec<MetadataRecord> {
        // Without reports, the file of the active controller is all that the cluster can go by.
        let takes_files = !self.image.has_several_brokers() || !self.follows_files;
        let mut records = Vec::new();
        for it in Agreement::all(image, &self.voters) {
            let mut of_operator = None;
            for broker in image.brokers() {
                // Such a value is from the time when this broker was the only one.
                let one = ConfigResource::new(ResourceType::Broker, broker.id.to_string());
                if let Some(own) = image.configs(&one).get(it.key) {
                    of_operator = Some(own.as_str());
                    records.push(one.record(it.key.into(), None));
                }
            }
            if of_operator.is_some() && it.origin == Origin::Files {
                records.push(value_record(it.key, of_operator));
                records.push(origin_record(it.key, of_operator, Origin::Operator));
            } else if it.value.is_none() && takes_files && it.safest().is_some() {
                records.extend(self.copy_from_files(it.key, it.safest()));
            }
        }
        records
    }

    /// The records for an operator's change of the settings of all brokers. `None` for other keys.
    pub(crate) fn change_agreed_key(
        &self,
        name: &str,
        value: Option<&str>,
    ) -> Option<Vec<MetadataRecord>> {
        let key = AGREED_KEYS.into_iter().find(|key| *key == name)?;
        let it = Agreement::of(&self.image, &self.voters, key);
        Some(match value {
            Some(_) => vec![
                value_record(key, value),
                origin_record(key, value, Origin::Operator),
            ],
            None if self.is_alone(&self.image) => self.copy_from_files(key, None),
            // A full AlterConfigs deletes all that it does not name.
            None if it.origin == Origin::Files => Vec::new(),
            None => self.copy_from_files(key, it.safest()),
        })
    }

    fn copy_from_files(&self, key: &'static str, value: Option<&str>) -> Vec<MetadataRecord> {
        let mut records = vec![value_record(key, value)];
        if self.follows_files || self.image.configs(&origins()).contains_key(key) {
            records.push(origin_record(key, value, Origin::Files));
        }
        records
    }

    /// Whether no other node exists. Then this node reads its file directly.
    fn is_alone(&self, image: &Image) -> bool {
        let brokers = image.brokers().map(|it| it.id);
        (brokers.chain(self.voters.iter().copied())).all(|id| id == image.node_id())
    }
}

fn value_record(key: &'static str, value: Option<&str>) -> MetadataRecord {
    let all = ConfigResource::new(ResourceType::Broker, "");
    all.record(key.into(), value.map(Str::from))
}

fn origin_record(key: &'static str, value: Option<&str>, origin: Origin) -> MetadataRecord {
    origins().record(key.into(), origin.text(value))
}
