//! The registration of a controller (KIP-919).

use protocol::RegisterControllerRecord;
use types::{BrokerId, Uuid};

use crate::{BrokerEndpoint, FeatureRange};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerRegistration {
    pub id: BrokerId,
    /// Changes with every start of the process.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<BrokerEndpoint>,
    pub features: Vec<FeatureRange>,
}

impl ControllerRegistration {
    /// The empty registration, which ends that of controller `id`.
    ///
    /// Kafka's record for this needs metadata version 4.4. A node that does not know tombstones
    /// keeps a controller without addresses and features, which is harmless: it has no vote.
    #[must_use]
    pub fn tombstone(id: BrokerId) -> ControllerRegistration {
        ControllerRegistration {
            id,
            incarnation_id: Uuid::ZERO,
            endpoints: Vec::new(),
            features: Vec::new(),
        }
    }

    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        *self == ControllerRegistration::tombstone(self.id)
    }

    /// # Errors
    /// A security protocol does not exist.
    pub fn from_record(
        record: &RegisterControllerRecord,
    ) -> Result<ControllerRegistration, String> {
        Ok(ControllerRegistration {
            id: BrokerId(record.controller_id),
            incarnation_id: record.incarnation_id,
            endpoints: (record.end_points.iter())
                .map(BrokerEndpoint::try_from)
                .collect::<Result<_, _>>()?,
            features: record.features.iter().map(Into::into).collect(),
        })
    }

    #[must_use]
    pub fn to_record(&self) -> RegisterControllerRecord {
        RegisterControllerRecord {
            controller_id: self.id.0,
            incarnation_id: self.incarnation_id,
            zk_migration_ready: false,
            end_points: self.endpoints.iter().map(Into::into).collect(),
            features: self.features.iter().map(Into::into).collect(),
        }
    }
}
