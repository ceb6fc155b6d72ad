//! Who may log in on a listener.
//!
//! SCRAM users are in the metadata log, and nodes must log in to each other before they have that
//! log. So on a listener for nodes, a node also accepts the user and the password that it uses there
//! itself. That counts before a user of the same name, whose creation would lock the nodes out.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;
use metadata::SecurityImage;
use security::Secret;
use security::sasl::scram::{Credential, Hash, Salt};
use security::sasl::{Accounts, Grant, Mechanism};
use types::{ClusterId, Wall};

use super::{Guard, SaslConfig};
use crate::config::BrokerConfig;

const HASHED_TOKENS_MAX: usize = 10_000;

pub(super) struct NodeAccounts {
    /// No answer before a login contains it.
    cluster_id: ClusterId,
    /// With their listener and user.
    own: Vec<(String, String, Credential)>,
    /// The credentials of delegation tokens, by salt.
    hashed_tokens: Mutex<BTreeMap<(Hash, Bytes), Credential>>,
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
        let own = dialers.into_iter().filter_map(|(listener, dialer)| {
            let login = dialer.sasl.as_ref()?;
            let Mechanism::Scram(hash) = login.mechanism else {
                return None;
            };
            let salt = Salt::derive(cluster_id.as_str().as_bytes(), hash, &login.user);
            Some((
                listener.to_owned(),
                login.user.clone(),
                Credential::from_password(hash, salt, &login.secret),
            ))
        });
        NodeAccounts {
            cluster_id,
            own: own.collect(),
            hashed_tokens: Mutex::default(),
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

    fn credential(&self, hash: Hash, user: &str) -> Option<&Credential> {
        let stored = self
            .metadata
            .and_then(|it| it.credentials.get(&(user.into(), hash)));
        let own = (self.guard.node_accounts.own.iter()).find(|(listener, name, it)| {
            listener == self.listener && name == user && it.hash == hash
        });
        own.map(|(_, _, it)| it).or(stored.map(|it| &**it))
    }

    fn delegation_token(&self, id: &str) -> Option<(Secret, Grant)> {
        let token = self.metadata?.tokens.get(id)?;
        let grant = Grant {
            principal: token.owner.clone(),
            expires: Some(token.expires),
            is_delegated: true,
        };
        Some((token.password(self.token_key?), grant))
    }

    fn token_credential(&self, hash: Hash, salt: Salt, password: &Secret) -> Credential {
        let hashed = self.guard.node_accounts.hashed_tokens.lock();
        let mut hashed = hashed.expect("no holder of this lock panics");
        if hashed.len() >= HASHED_TOKENS_MAX {
            hashed.clear();
        }
        let entry = hashed.entry((hash, salt.bytes.clone()));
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

    fn decoy_key(&self) -> &[u8] {
        self.guard.node_accounts.cluster_id.as_str().as_bytes()
    }
}
