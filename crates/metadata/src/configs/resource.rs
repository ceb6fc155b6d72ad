//! Resources that have settings.

use std::fmt;

use protocol::{ConfigRecord, MetadataRecord, Str};

/// The numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceType {
    Topic,
    /// A broker, or all brokers if the name is empty.
    Broker,
    /// The log levels of a broker. They are not stored in the metadata log.
    BrokerLogger,
    /// A client metrics subscription (KIP-714).
    ClientMetrics,
    Group,
}

impl ResourceType {
    #[must_use]
    pub const fn number(self) -> i8 {
        match self {
            ResourceType::Topic => 2,
            ResourceType::Broker => 4,
            ResourceType::BrokerLogger => 8,
            ResourceType::ClientMetrics => 16,
            ResourceType::Group => 32,
        }
    }

    #[must_use]
    pub const fn from_number(number: i8) -> Option<ResourceType> {
        match number {
            2 => Some(ResourceType::Topic),
            4 => Some(ResourceType::Broker),
            8 => Some(ResourceType::BrokerLogger),
            16 => Some(ResourceType::ClientMetrics),
            32 => Some(ResourceType::Group),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    pub resource_type: ResourceType,
    pub name: Str,
}

impl ConfigResource {
    #[must_use]
    pub fn new(resource_type: ResourceType, name: impl Into<Str>) -> ConfigResource {
        ConfigResource {
            resource_type,
            name: name.into(),
        }
    }

    /// The record that changes one of its settings. `None` removes the setting.
    #[must_use]
    pub fn record(&self, key: Str, value: Option<Str>) -> MetadataRecord {
        MetadataRecord::from(ConfigRecord {
            resource_type: self.resource_type.number(),
            resource_name: self.name.clone(),
            name: key,
            value,
        })
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.resource_type, self.name)
    }
}

impl ConfigResource {
    /// Whether the record is a setting of this resource.
    #[must_use]
    pub fn is_named_by(&self, record: &protocol::ConfigRecord) -> bool {
        record.resource_type == self.resource_type.number() && record.resource_name == self.name
    }
}
