//! What brokers and controllers both register: their listeners and their features. Kafka's requests
//! and records have four copies of each type.

use protocol::{
    Str, broker_registration_request, controller_registration_request, register_broker_record,
    register_controller_record,
};

use crate::broker::{BrokerEndpoint, SecurityProtocol};

/// The levels of a feature that a node supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureRange {
    pub name: Str,
    pub levels: std::ops::RangeInclusive<i16>,
}

macro_rules! conversions {
    ($($module:ident: $endpoint:ident, $feature:ident;)*) => {$(
        impl TryFrom<&$module::$endpoint> for BrokerEndpoint {
            type Error = String;

            fn try_from(it: &$module::$endpoint) -> Result<Self, String> {
                let protocol = it.security_protocol;
                Ok(Self {
                    name: it.name.detached(),
                    host: it.host.detached(),
                    port: it.port,
                    security_protocol: SecurityProtocol::from_number(protocol)
                        .ok_or_else(|| format!("security protocol {protocol} does not exist"))?,
                })
            }
        }

        impl From<&BrokerEndpoint> for $module::$endpoint {
            fn from(it: &BrokerEndpoint) -> Self {
                Self {
                    name: it.name.clone(),
                    host: it.host.clone(),
                    port: it.port,
                    security_protocol: it.security_protocol.number(),
                }
            }
        }

        impl From<&$module::$feature> for FeatureRange {
            fn from(it: &$module::$feature) -> Self {
                Self {
                    name: it.name.detached(),
                    levels: it.min_supported_version..=it.max_supported_version,
                }
            }
        }

        impl From<&FeatureRange> for $module::$feature {
            fn from(it: &FeatureRange) -> Self {
                Self {
                    name: it.name.clone(),
                    min_supported_version: *it.levels.start(),
                    max_supported_version: *it.levels.end(),
                }
            }
        }
    )*};
}

conversions! {
    broker_registration_request: Listener, Feature;
    controller_registration_request: Listener, Feature;
    register_broker_record: BrokerEndpoint, BrokerFeature;
    register_controller_record: ControllerEndpoint, ControllerFeature;
}
