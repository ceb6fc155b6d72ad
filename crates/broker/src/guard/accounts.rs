//! Who may log in on a listener.
//!
//! SCRAM users are in the metadata log, and nodes must log in to each other before they have that
//! log. So on a listener for nodes, a node also accepts the user and the password that it uses there
//! itself. That counts before a user of the same name, whose creation would lock the nodes out. Its salt is a
//! decoy, so a stranger cannot tell it from a name that does not exist.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use channel::Credentials;
use env::Mutex;
use metadata::SecurityImage;
use security::Secret;
use security::sasl::scram::{Credential, Hash, Salt};
use security::sasl::{Accounts, Decoys, Grant, Mechanism};
use types::{ClusterId, Wall};

use super::{Guard, SaslConfig};
use crate::config::BrokerConfig;

const HASHED_MAX: usize = 10_000;

/// The hash, the salt, its iterations and the password.
type Hashed = (Hash, Bytes, i32, Vec<u8>);

pub(super) struct NodeAccounts {
    /// For the time in which the node knows no stored user. All names get decoys then, so these need no secret. They differ
    /// from the later ones: otherwise only the salts of real users would change when the node becomes ready.
    first_decoys: Decoys,
    /// With their listener.
    own: Vec<(String, Arc<Credentials>)>,
    hashed: Mutex<BTreeMap<Hashed, Credential>>,
}

impl NodeAccounts {
    pub fn new(config: &BrokerConfig, cluster_id: ClusterId) -> NodeAccounts {
        let mut dialers = vec![
            (
                config.controller_listener(),
                &config.security.to_controllers,
            ),
            (config.inter_broker_listener(), &config.security.to_brokers),
        ];
        dialers.dedup_by_key(|(listener, _)| *listener);
        let own = (dialers.into_iter())
            .filter_map(|(listener, dialer)| Some((listener.to_owned(), dialer.sasl.clone()?)));
        NodeAccounts {
            first_decoys: Decoys::new(cluster_id.as_str().as_bytes()),
            own: own.collect(),
            hashed: Mutex::default(),
        }
    }
}

pub(crate) struct ListenerAccounts<'a> {
    pub guard: &'a Guard,
    pub listener: &'a str,
    pub sasl: &'a SaslConfig,
    /// `None` while the node starts. Old metadata may have users that are deleted.
    pub metadata: Option<&'a SecurityImage>,
    pub token_key: Option<&'a Secret>,
    pub now: Wall,
}

impl Accounts for ListenerAccounts<'_> {
    fn password(&self, user: &str) -> Option<&Secret> {
        self.sasl.passwords.get(user)
    }

    fn configured_password(&self, hash: Hash, user: &str) -> Option<&Secret> {
        let own = (self.guard.node_accounts.own.iter()).find(|(listener, it)| {
            listener == self.listener && it.user == user && it.mechanism == Mechanism::Scram(hash)
        });
        own.map(|(_, it)| &it.secret)
    }

    fn credential(&self, hash: Hash, user: &str) -> Option<&Credential> {
        let stored = self.metadata?.credentials.get(&(user.into(), hash));
        stored.map(|it| &**it)
    }

    fn delegation_token(&self, id: &str) -> Option<(Secret, Grant)> {
        let token = self.metadata?.tokens.get(id)?;
        let grant = Grant {
            principal: token.owner.clone(),
            expires: Some(token.expires),
            is_delegated: true,
            basis: None,
        };
        Some((token.password(self.token_key?), grant))
    }

    fn hashed(&self, hash: Hash, salt: Salt, password: &Secret) -> Credential {
        let mut hashed = self.guard.node_accounts.hashed.lock();
        if hashed.len() >= HASHED_MAX {
            hashed.clear();
        }
        let bytes = password.expose().to_vec();
        let entry = hashed.entry((hash, salt.bytes.clone(), salt.iterations, bytes));
        entry
            .or_insert_with(|| Credential::from_password(hash, salt, password))
            .clone()
    }

    fn bearer(&self, token: &str) -> Result<Grant, &'static str> {
        let verifier = self
            .sasl
            .bearer
            .as_ref()
            .ok_or("the listener has no keys for tokens")?;
        verifier.verify(token, self.now)
    }

    fn decoys(&self) -> &Decoys {
        let stored = self.metadata.map(|it| &it.decoys);
        (stored.filter(|it| it.has_secret())).unwrap_or(&self.guard.node_accounts.first_decoys)
    }
}
