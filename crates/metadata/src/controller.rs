//! The registration of a controller (KIP-919).

use protocol::register_controller_record::{ControllerEndpoint, ControllerFeature};
use protocol::{RegisterControllerRecord, Str};
use types::{BrokerId, Uuid};

use crate::broker::BrokerEndpoint;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerRegistration {
    pub id: BrokerId,
    /// Changes with every start of the process.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<BrokerEndpoint>,
    /// Supported features: name, lowest and highest level.
    pub features: Vec<(Str, i16, i16)>,
}

impl ControllerRegistration {
    /// # Errors
    /// A security protocol does not exist.
    pub fn from_record(
        record: &RegisterControllerRecord,
    ) -> Result<ControllerRegistration, String> {
        Ok(ControllerRegistration {
            id: BrokerId(record.controller_id),
            incarnation_id: record.incarnation_id,
            endpoints: (record.end_points.iter())
                .map(|it| BrokerEndpoint::new(&it.name, &it.host, it.port, it.security_protocol))
                .collect::<Result<_, _>>()?,
            features: (record.features.iter())
                .map(|it| {
                    (
                        it.name.detached(),
                        it.min_supported_version,
                        it.max_supported_version,
                    )
                })
                .collect(),
        })
    }

    #[must_use]
    pub fn to_record(&self) -> RegisterControllerRecord {
        RegisterControllerRecord {
            controller_id: self.id.0,
            incarnation_id: self.incarnation_id,
            zk_migration_ready: false,
            end_points: (self.endpoints.iter())
                .map(|endpoint| ControllerEndpoint {
                    name: endpoint.name.clone(),
                    host: endpoint.host.clone(),
                    port: endpoint.port,
                    security_protocol: endpoint.security_protocol.number(),
                })
                .collect(),
            features: (self.features.iter())
                .map(|(name, min, max)| ControllerFeature {
                    name: name.clone(),
                    min_supported_version: *min,
                    max_supported_version: *max,
                })
                .collect(),
        }
    }
}
