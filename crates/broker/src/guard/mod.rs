//! Carries out what the crate `security` decides.
//!
//! | Module | Contents |
//! |---|---|
//! | `config` | what a node is told about security |
//! | `accounts` | who may log in on a listener |
//! | `needs` | how an API states the rights that it needs |
//! | `access` | checks those rights for one request |
//! | `quotas` | counts what clients use, and makes them wait |
//!
//! The audit log is the lines with the target [`AUDIT`].

mod access;
mod accounts;
mod config;
mod needs;
mod quotas;

use std::net::IpAddr;
use std::sync::Arc;

use security::Principal;
use security::authorizer::Authorizer;
use types::ClusterId;

use crate::config::BrokerConfig;
use crate::rejections::Rejections;

pub(crate) use access::{Access, with_partition};
pub(crate) use accounts::ListenerAccounts;
pub use config::{ListenerSecurity, SaslConfig, SecurityConfig};
pub(crate) use needs::{Guarded, Need, needs};
pub(crate) use quotas::{Meter, Throttle};
pub(crate) use security::acl::Operation::{self, *};
pub(crate) use security::acl::Resource::{self, *};

pub(crate) const AUDIT: &str = "audit";

/// What all connections of a node share for security.
pub(crate) struct Guard {
    authorizer: Option<Authorizer>,
    node_accounts: accounts::NodeAccounts,
    pub quotas: quotas::Quotas,
    rejections: Arc<Rejections>,
}

impl Guard {
    pub fn new(config: &BrokerConfig, cluster_id: ClusterId, rejections: Arc<Rejections>) -> Guard {
        Guard {
            authorizer: config.security.authorizer.clone(),
            node_accounts: accounts::NodeAccounts::new(config, cluster_id),
            quotas: quotas::Quotas::default(),
            rejections,
        }
    }
}

/// Who is at the other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub principal: Principal,
    pub address: IpAddr,
    /// Whether it has logged in with a delegation token.
    pub is_delegated: bool,
}

impl Identity {
    /// The sender of what a node does by itself.
    pub const NOBODY: Identity = Identity {
        principal: Principal::ANONYMOUS,
        address: IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED),
        is_delegated: false,
    };

    pub fn audit_login(&self, listener: &str, mechanism: &str) {
        let (principal, delegated) = (self.principal.as_str(), self.is_delegated.then_some(true));
        tracing::info!(target: AUDIT, principal, address = %self.address, listener, mechanism, delegated, "logged in");
    }
}
