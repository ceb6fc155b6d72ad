//! The registration of a broker.

use protocol::{RegisterBrokerRecord, Str};
use types::{BrokerId, Uuid};

use crate::FeatureRange;

/// The numbers are Kafka's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SecurityProtocol {
    #[default]
    Plaintext,
    Ssl,
    /// SASL without TLS.
    SaslPlaintext,
    /// SASL with TLS.
    SaslSsl,
}

impl SecurityProtocol {
    #[must_use]
    pub const fn number(self) -> i16 {
        match self {
            SecurityProtocol::Plaintext => 0,
            SecurityProtocol::Ssl => 1,
            SecurityProtocol::SaslPlaintext => 2,
            SecurityProtocol::SaslSsl => 3,
        }
    }

    #[must_use]
    pub const fn from_number(number: i16) -> Option<SecurityProtocol> {
        match number {
            0 => Some(SecurityProtocol::Plaintext),
            1 => Some(SecurityProtocol::Ssl),
            2 => Some(SecurityProtocol::SaslPlaintext),
            3 => Some(SecurityProtocol::SaslSsl),
            _ => None,
        }
    }
}

/// The address of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerEndpoint {
    pub name: Str,
    /// The host for clients.
    pub host: Str,
    /// The port for clients.
    pub port: u16,
    pub security_protocol: SecurityProtocol,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub id: BrokerId,
    /// At most the offset of the registration. It grows with every start of the process.
    pub epoch: i64,
    /// Changes with every start of the process.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<BrokerEndpoint>,
    pub features: Vec<FeatureRange>,
    pub rack: Option<Str>,
    /// A fenced broker leads no partitions, and clients do not see it.
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    pub log_dirs: Vec<Uuid>,
    /// Log directories that do not get new partitions.
    pub cordoned_log_dirs: Vec<Uuid>,
    /// Its logs may lack the newest records that an earlier process had synced.
    pub has_uncertain_ends: bool,
}

impl BrokerRegistration {
    #[must_use]
    pub fn endpoint(&self, listener_name: &str) -> Option<&BrokerEndpoint> {
        let mut endpoints = self.endpoints.iter();
        endpoints.find(|it| it.name.eq_ignore_ascii_case(listener_name))
    }

    /// Whether the broker can lead partitions.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// # Errors
    /// The security protocol does not exist.
    pub fn from_record(record: &RegisterBrokerRecord) -> Result<BrokerRegistration, String> {
        let endpoints = (record.end_points.iter())
            .map(BrokerEndpoint::try_from)
            .collect::<Result<_, String>>()?;
        Ok(BrokerRegistration {
            id: BrokerId(record.broker_id),
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            endpoints,
            features: record.features.iter().map(Into::into).collect(),
            rack: record.rack.as_ref().map(Str::detached),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            log_dirs: record.log_dirs.clone(),
            cordoned_log_dirs: record.cordoned_log_dirs.clone().unwrap_or_default(),
            has_uncertain_ends: record.ottla_ends_in_doubt,
        })
    }

    #[must_use]
    pub fn to_record(&self) -> RegisterBrokerRecord {
        RegisterBrokerRecord {
            broker_id: self.id.0,
            is_migrating_zk_broker: false,
            incarnation_id: self.incarnation_id,
            broker_epoch: self.epoch,
            end_points: self.endpoints.iter().map(Into::into).collect(),
            features: self.features.iter().map(Into::into).collect(),
            rack: self.rack.clone(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: self.log_dirs.clone(),
            cordoned_log_dirs: (!self.cordoned_log_dirs.is_empty())
                .then(|| self.cordoned_log_dirs.clone()),
            ottla_ends_in_doubt: self.has_uncertain_ends,
        }
    }
}
