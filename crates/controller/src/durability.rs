//! When a topic can change from `ottla.durability=replicated` to `synced`.
//!
//! From that moment on, the controller trusts the disk of a replica that has crashed. A replica that is out of sync
//! may have lost power before, and with it committed records.

use metadata::configs::DURABILITY;
use metadata::{Delta, Durability};
use protocol::MetadataRecord;
use types::ErrorCode;

use crate::Controller;
use crate::draft::Draft;
use crate::error::Refused;

impl Controller {
    /// Refuses settings that give syncs to a topic whose replicas are not all in sync.
    pub(crate) fn check_durability(&self, records: &[MetadataRecord]) -> Result<(), Refused> {
        let sets_it = |it: &MetadataRecord| matches!(it, MetadataRecord::ConfigRecord(it) if it.name == DURABILITY);
        if !records.iter().any(sets_it) {
            return Ok(());
        }
        let mut draft = Draft::new(&self.image);
        draft.extend(records.to_vec());
        for (old, new) in Delta::between(&self.image, draft.image()).changed {
            if (old.config.acks_all, new.config.acks_all)
                != (Durability::Replicated, Durability::Synced)
            {
                continue;
            }
            for (index, partition) in new.partitions.iter() {
                let mut replicas = partition.replicas.iter();
                if let Some(id) = replicas.find(|id| !partition.isr.contains(id)) {
                    let why = format!(
                        "{DURABILITY} can change to synced only while all replicas are in sync, because one that has \
                         lost power would be trusted. The replica of {}-{index} on node {id} is not. Try again when \
                         `ottla cluster health --wait` has returned.",
                        new.name
                    );
                    return Err(Refused::new(ErrorCode::INVALID_CONFIG, why));
                }
            }
        }
        Ok(())
    }
}
