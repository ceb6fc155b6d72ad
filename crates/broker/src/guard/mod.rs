//! Carries out what the crate `security` decides.
//!
//! | Module | Contents |
//! |---|---|
//! | `config` | what a node is told about security |
//! | `accounts` | who may log in on a listener |
//! | `logins` | ends the sessions whose password or token is taken away |
//! | `needs` | how an API states the rights that it needs |
//! | `access` | checks those rights for one request |
//! | `quotas` | counts what clients use, and makes them wait |
//! | `audit` | logs logins, refusals and changes |
//! | `rejections` | counts what was refused, by reason |

mod access;
mod accounts;
mod audit;
mod config;
mod logins;
mod needs;
mod quotas;
pub(crate) mod rejections;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::Env;
use flow::memory::Memory;
use metadata::Image;
use security::Principal;
use security::authorizer::Authorizer;
use types::{ClusterId, Uuid};

use crate::cluster::ClusterView;
use crate::config::BrokerConfig;
use crate::guard::rejections::Rejections;

pub(crate) use access::{Access, with_partition};
pub(crate) use accounts::ListenerAccounts;
pub use config::{ListenerSecurity, SaslConfig, SecurityConfig};
pub(crate) use logins::Logins;
pub(crate) use needs::{Guarded, Need, needs};
pub(crate) use quotas::{Meter, Throttle};
pub(crate) use security::acl::Operation::{self, *};
pub(crate) use security::acl::Resource::{self, *};

const LOGIN_MEMORY_BYTES: usize = 4 * 1024 * 1024;

/// What all connections of a node share for security.
pub(crate) struct Guard {
    pub authorizer: Option<Authorizer>,
    node_accounts: accounts::NodeAccounts,
    pub logins: Arc<Logins>,
    pub quotas: quotas::Quotas,
    pub audit: audit::Audit,
    /// For the large tokens of strangers. In the pool of the clients, they would keep those waiting.
    pub login_memory: Arc<Memory>,
    /// The incarnation id with which this process registers, if it is a controller and no broker.
    registration: Option<Uuid>,
    is_registered: AtomicBool,
    rejections: Arc<Rejections>,
}

impl Guard {
    pub fn new(
        config: &BrokerConfig,
        cluster_id: ClusterId,
        registration: Option<Uuid>,
        logins: Arc<Logins>,
        rejections: Arc<Rejections>,
    ) -> Guard {
        Guard {
            authorizer: config.security.authorizer.clone(),
            node_accounts: accounts::NodeAccounts::new(config, cluster_id),
            logins,
            quotas: quotas::Quotas::default(),
            audit: audit::Audit::default(),
            login_memory: Memory::new(LOGIN_MEMORY_BYTES),
            registration,
            is_registered: AtomicBool::new(false),
            rejections,
        }
    }

    /// The current metadata, or `None` while the node starts and may lack recent changes.
    pub fn image_if_ready<E: Env>(&self, cluster: &ClusterView<E>) -> Option<Arc<Image>> {
        let is_ready = *cluster.is_ready.borrow();
        is_ready
            .then(|| cluster.image())
            .filter(|it| self.has_caught_up(it))
    }

    /// Whether the image of a ready node has all that was committed before its start. A broker is not
    /// ready before. A controller is, with the users and ACLs of its last snapshot.
    pub fn has_caught_up(&self, image: &Image) -> bool {
        let Some(id) = self.registration else {
            return true;
        };
        // A late registration of its predecessor can replace its own for a moment.
        let is_in_image = image.controllers().any(|it| it.incarnation_id == id);
        self.is_registered.fetch_or(is_in_image, Ordering::Relaxed) || is_in_image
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
}
