//! Users whose passwords and rules change while they work, under quotas.
//!
//! In such a run, nodes and all other clients log in, too, and again whenever their sessions end.
//! Those clients are super users with a quota, so all other invariants show that neither changes a
//! result. [`crate::oracles::access`] and [`crate::oracles::quotas`] judge the tenants.

mod administrator;
mod requests;
mod tenant;

use broker::{ListenerSecurity, SaslConfig, SecurityConfig};
use channel::{Credentials, Dialer};
use security::authorizer::Authorizer;
use security::sasl::Mechanism;
use security::sasl::scram::Hash;
use security::{Principal, Secret};
use serde::{Deserialize, Serialize};

use super::start::Clients;
use super::{Client, Workload};
use crate::history::Needs;
use crate::oracles::Judge;
use crate::oracles::access::Policies;
use crate::scenario::Scenario;

pub(super) const WORKLOAD: Workload = Workload {
    start,
    remove: |search| search.remove(|it| &mut it.tenants),
    ..Workload::NOTHING
};

fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    for name in scenario.tenants.iter().flat_map(|_| CLIENTS) {
        clients.add(name.to_owned(), Needs::Everything, |client, _| run(client));
    }
}

/// The names of the clients and of their users.
pub const CLIENTS: [&str; 3] = [ADMINISTRATOR, USERS[0], USERS[1]];
/// The user of all other clients.
pub const LOAD: &str = "load";

const ADMINISTRATOR: &str = "administrator";
const NODE: &str = "node";
const USERS: [&str; 2] = ["ann", "ben"];
const PASSWORDS: [&str; 2] = ["first", "second"];
const HASH: Hash = Hash::Sha256;
const TOPIC: &str = "shop-orders";
const GROUP: &str = "shop";

/// The security of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tenants {
    /// Otherwise they use PLAIN.
    pub nodes_use_scram: bool,
    /// `connections.max.reauth.ms`.
    pub session_ms: Option<u64>,
    /// The longest pause between two changes of passwords or rules, in ms.
    pub pause_ms_max: u64,
    /// The quota of each tenant, for writing and for reading.
    pub bytes_per_second: u64,
    /// The same for all other clients together.
    pub load_bytes_per_second: u64,
}

impl Tenants {
    /// The settings of a node with these listeners.
    #[must_use]
    pub fn security(&self, listeners: &[(&str, u16)]) -> SecurityConfig {
        let super_users = [ADMINISTRATOR, NODE, LOAD];
        let listener = ListenerSecurity {
            tls: None,
            sasl: Some(SaslConfig {
                passwords: super_users
                    .map(|it| (it.to_owned(), Secret::new(it)))
                    .into(),
                session_ms_max: self.session_ms.unwrap_or(0) as i64,
                ..SaslConfig::new(&[Mechanism::Plain, Mechanism::Scram(HASH)])
            }),
        };
        let as_node = match self.nodes_use_scram {
            true => dialer(Mechanism::Scram(HASH), NODE),
            false => as_super_user(NODE),
        };
        SecurityConfig {
            listeners: listeners
                .iter()
                .map(|it| (it.0.to_owned(), listener.clone()))
                .collect(),
            authorizer: Some(Authorizer {
                super_users: super_users.map(Principal::user).into(),
                allow_everyone_if_no_acl_found: false,
            }),
            to_brokers: as_node.clone(),
            to_controllers: as_node,
            ..SecurityConfig::default()
        }
    }
}

/// Plays the client of this name, until the cluster has lost more than it promises to survive.
pub async fn run(client: Client) {
    let Some(spec) = &client.scenario.tenants else {
        return;
    };
    let work = async {
        match &*client.name {
            ADMINISTRATOR => administrator::run(&client, spec).await,
            _ => tenant::run(&client, spec).await,
        }
    };
    let give_up = async {
        while !client.history.lock().has_lasting_damage() {
            client.sleep_ms(1_000).await;
        }
    };
    env::race(give_up, Box::pin(work)).await;
    client.history.finish(&client.name);
}

/// How a super user logs in.
#[must_use]
pub fn as_super_user(name: &str) -> Dialer {
    dialer(Mechanism::Plain, name)
}

fn dialer(mechanism: Mechanism, name: &str) -> Dialer {
    Dialer {
        tls: None,
        sasl: Some(Credentials::new(mechanism, name, Secret::new(name)).into()),
    }
}

fn oracle<T>(client: &Client, ask: impl FnOnce(&mut Policies, &mut Judge) -> T) -> T {
    let inner = &mut *client.history.lock();
    ask(&mut inner.catalog.policies, &mut inner.judge)
}
