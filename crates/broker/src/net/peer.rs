//! The state of a connection that outlasts a request.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use env::Mutex;
use security::sasl::Session;
use shard::Turns;
use shard::ledger::Client;
use types::Mono;

use super::farewell::Farewell;
use super::fetch_session::Sessions;
use crate::config::BrokerConfig;
use crate::guard::{Guard, Identity, SaslConfig, Throttle};
use crate::monitor::spans::Recording;
use crate::share::registry::SessionsOfConnection;

/// What handlers know about the client.
pub(crate) struct Peer {
    /// Number of this connection, for logs.
    pub id: u64,
    pub addr: SocketAddr,
    /// This node's address, as the client reached it.
    pub local: SocketAddr,
    /// Index of the listener that accepted the connection.
    pub listener: usize,
    /// Whether its first request has the client id of nodes.
    pub claims_node: bool,
    /// Whether it has claimed that, has logged in, and has the right to act as a node.
    pub is_node: bool,
    pub farewell: Farewell,
    pub identity: Arc<Identity>,
    /// `None` on a listener without SASL.
    pub sasl: Option<Box<Session>>,
    /// A login has failed, or the client has changed its own password. No further request is read.
    pub is_refused: bool,
    /// The login that is under way began before this node had the users.
    pub began_without_users: bool,
    pub has_produced: bool,
    /// Set by the first request that can create state.
    pub client: OnceLock<Client>,
    /// The answer to the current request waits for an upload to the bucket.
    pub awaits_upload: bool,
    /// From then on, a request waits again until this node would have noticed the death of a broker.
    pub next_notice: Mono,
    pub throttle: Throttle,
    pub sessions: Sessions,
    pub fetch_turns: Arc<Mutex<Turns>>,
    /// Set by the first share session of this connection.
    pub share_sessions: Option<SessionsOfConnection>,
    /// Name and version of the client's software, once ApiVersions has told them.
    pub software: Option<String>,
    /// The span of the request that is being handled, if it is sampled.
    pub span: Option<Recording>,
}

impl Peer {
    pub fn is_logged_in(&self) -> bool {
        self.sasl.as_deref().is_none_or(Session::is_open)
    }

    /// How the client has to log in.
    pub fn sasl_config<'a>(&self, config: &'a BrokerConfig) -> Option<&'a SaslConfig> {
        let name = &config.listeners[self.listener].name;
        config.security.listener(name).sasl.as_ref()
    }

    pub fn audit_failed_login(
        &self,
        guard: &Guard,
        config: &BrokerConfig,
        user: Option<&str>,
        why: &str,
    ) {
        let (audit, listener) = (&guard.audit, &config.listeners[self.listener].name);
        audit.login_failed(
            self.addr.ip(),
            &self.identity.principal,
            user,
            listener,
            why,
        );
    }
}
