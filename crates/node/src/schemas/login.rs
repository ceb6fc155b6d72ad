//! Who sends a request to the schema registry, and what the cluster's ACLs allow that user.
//!
//! The registry accepts what a listener for clients accepts: the password of a SCRAM or PLAIN user
//! with HTTP Basic, an OAuth token as a bearer token, or a client certificate.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use broker::SaslConfig;
use broker_tokio::Monitor;
use env::{Clock as _, Env as _, Mutex, Spawner as _};
use env_tokio::TokioEnv;
use http::{Basic, Peer, bearer_token};
use metadata::Image;
use registry::service::{Rights, resource_of};
use security::acl::Operation;
use security::authorizer::{Action, Authorizer};
use security::sasl::Mechanism;
use security::sasl::scram::{Credential, Hash};
use security::{Principal, Secret};
use tokio::sync::Semaphore;

use super::config::{client_listeners, needs_login};

/// Further logins wait. A refusal keeps its turn during its delay, which limits the rate of guesses.
const LOGINS_MAX: usize = 2;
const WRONG_PASSWORD: &str = "The user name or the password is wrong";

pub(super) struct Logins {
    env: TokioEnv,
    monitor: Arc<dyn Monitor>,
    /// The last correct password of each SCRAM user, because hashing one takes milliseconds.
    verified: Mutex<BTreeMap<String, (Arc<Credential>, Secret)>>,
    turns: Semaphore,
}

/// The sender of a request, with the ACLs of that moment.
pub(super) struct Caller<'a> {
    pub principal: Principal,
    address: IpAddr,
    authorizer: Option<&'a Authorizer>,
    image: Arc<Image>,
}

impl Logins {
    pub fn new(env: TokioEnv, monitor: Arc<dyn Monitor>) -> Logins {
        Logins {
            env,
            monitor,
            verified: Mutex::default(),
            turns: Semaphore::new(LOGINS_MAX),
        }
    }

    /// The error is for the sender.
    pub async fn caller(
        &self,
        peer: &Peer,
        headers: &HeaderMap,
    ) -> Result<Caller<'_>, &'static str> {
        let config = self.monitor.config();
        let principal = if peer.principal != Principal::ANONYMOUS || !needs_login(config) {
            peer.principal.clone()
        } else if let Some(token) = bearer_token(headers) {
            self.owner_of(token)?
        } else {
            let login = Basic::of(headers).ok().flatten();
            let login = login
                .ok_or("This registry needs a login: send a user of the cluster with HTTP Basic")?;
            self.check_password(&login).await?;
            Principal::user(&login.user)
        };
        Ok(Caller {
            principal,
            address: peer.address.ip().to_canonical(),
            authorizer: config.security.authorizer.as_ref(),
            image: self.monitor.image(),
        })
    }

    fn listeners(&self) -> impl Iterator<Item = &SaslConfig> {
        client_listeners(self.monitor.config()).filter_map(|it| it.sasl.as_ref())
    }

    fn owner_of(&self, token: &str) -> Result<Principal, &'static str> {
        let mut result = Err("No listener of this node accepts tokens");
        for verifier in self.listeners().filter_map(|it| it.bearer.as_ref()) {
            result = result.or_else(|_| verifier.verify(token, self.env.clock().wall()));
        }
        result.map(|grant| grant.principal)
    }

    async fn check_password(&self, login: &Basic) -> Result<(), &'static str> {
        let Basic { user, password } = login;
        let mut plain = self.listeners().filter_map(|it| it.passwords.get(user));
        if !password.expose().is_empty() && plain.any(|it| it == password) {
            return Ok(());
        }
        if self.is_verified(login) {
            return Ok(());
        }
        let _turn = self.turns.acquire().await;
        if self.is_verified(login) {
            return Ok(());
        }
        let is_enabled = |hash: &Hash| {
            (self.listeners()).any(|it| it.mechanisms.contains(&Mechanism::Scram(*hash)))
        };
        let hashes: Vec<Hash> = Hash::ALL.into_iter().filter(is_enabled).collect();
        let (image, name, given) = (self.monitor.image(), user.clone(), password.clone());
        let hashing = move || image.security().check_password(&name, &given, &hashes);
        if let Some(credential) = self.env.spawner().offload("schema-logins", hashing).await {
            (self.verified.lock()).insert(user.clone(), (credential, password.clone()));
            if self.is_verified(login) {
                return Ok(());
            }
        }
        let delay_ms = self.listeners().map(|it| it.failure_delay_ms).max();
        tokio::time::sleep(Duration::from_millis(delay_ms.unwrap_or(0).unsigned_abs())).await;
        Err(WRONG_PASSWORD)
    }

    /// A new password or the deletion of the user replaces the credential. The old password is then forgotten.
    fn is_verified(&self, Basic { user, password }: &Basic) -> bool {
        let (image, mut verified) = (self.monitor.image(), self.verified.lock());
        let Some((credential, known)) = verified.get(user) else {
            return false;
        };
        let key = (user.as_str().into(), credential.hash);
        if image.security().credentials.get(&key) == Some(credential) {
            return known == password;
        }
        verified.remove(user);
        false
    }
}

impl Rights for Caller<'_> {
    fn allows(&self, operation: Operation, topic: Option<&str>) -> bool {
        let (resource, name) = resource_of(topic);
        let action = Action {
            principal: &self.principal,
            address: self.address,
            operation,
        };
        (self.image.security().acls).allow(self.authorizer, action, resource, name)
    }
}
