//! What a node is told about security. The default is no security.

use std::collections::BTreeMap;
use std::sync::Arc;

use channel::{Dialer, TlsAcceptor};
use controller::Secrets;
use metadata::SecurityProtocol;
use security::Secret;
use security::authorizer::Authorizer;
use security::sasl::Mechanism;
use security::sasl::oauthbearer::BearerVerifier;

#[derive(Clone, Debug, Default)]
pub struct SecurityConfig {
    /// By name. A listener that is missing is PLAINTEXT.
    pub listeners: BTreeMap<String, ListenerSecurity>,
    /// Without one, whoever gets in may do everything.
    pub authorizer: Option<Authorizer>,
    /// How this node gets into the inter-broker listeners of others.
    pub to_brokers: Dialer,
    /// The same for the listeners of the quorum.
    pub to_controllers: Dialer,
    pub secrets: Secrets,
}

impl SecurityConfig {
    #[must_use]
    pub fn listener(&self, name: &str) -> &ListenerSecurity {
        static PLAINTEXT: ListenerSecurity = ListenerSecurity {
            tls: None,
            sasl: None,
        };
        self.listeners.get(name).unwrap_or(&PLAINTEXT)
    }
}

#[derive(Clone, Debug, Default)]
pub struct ListenerSecurity {
    pub tls: Option<Arc<dyn TlsAcceptor>>,
    pub sasl: Option<SaslConfig>,
}

impl ListenerSecurity {
    #[must_use]
    pub fn protocol(&self) -> SecurityProtocol {
        match (&self.sasl, &self.tls) {
            (None, None) => SecurityProtocol::Plaintext,
            (None, Some(_)) => SecurityProtocol::Ssl,
            (Some(_), None) => SecurityProtocol::SaslPlaintext,
            (Some(_), Some(_)) => SecurityProtocol::SaslSsl,
        }
    }

    /// Whether every client has to prove who it is.
    #[must_use]
    pub fn authenticates(&self) -> bool {
        self.sasl.is_some()
            || self
                .tls
                .as_ref()
                .is_some_and(|tls| tls.requires_certificate())
    }
}

#[derive(Clone, Debug)]
pub struct SaslConfig {
    /// `sasl.enabled.mechanisms`.
    pub mechanisms: Vec<Mechanism>,
    /// The users of PLAIN.
    pub passwords: BTreeMap<String, Secret>,
    pub bearer: Option<Arc<dyn BearerVerifier>>,
    /// `connections.max.reauth.ms`.
    pub session_ms_max: i64,
    /// `sasl.server.max.receive.size`.
    pub message_bytes_max: usize,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay_ms: i64,
}

impl SaslConfig {
    /// With Kafka's defaults.
    #[must_use]
    pub fn new(mechanisms: &[Mechanism]) -> SaslConfig {
        SaslConfig {
            mechanisms: mechanisms.to_vec(),
            passwords: BTreeMap::new(),
            bearer: None,
            session_ms_max: 0,
            message_bytes_max: 512 * 1024,
            failure_delay_ms: 100,
        }
    }
}
