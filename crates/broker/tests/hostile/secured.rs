//! A broker with SASL and ACLs, and clients that log in to it.

use broker::{BrokerConfig, ListenerSecurity, SaslConfig};
use channel::Credentials;
use protocol::alter_client_quotas_request::{EntityData, OpData};
use protocol::{AlterClientQuotasRequest, CreateAclsRequest, DeleteAclsRequest, Request};
use security::acl::{Acl, Operation, Pattern, Permission, Resource};
use security::authorizer::Authorizer;
use security::quota::Kind;
use security::sasl::Mechanism;
use security::sasl::scram::Hash;
use security::{Principal, Secret};
use world::{Profile, SimEnv};

use crate::site::{self, PORT, Site, Wire};

pub const SCRAM: Mechanism = Mechanism::Scram(Hash::Sha256);

/// PLAIN has the super user `admin`, `alice` and `bob`. Their names are their passwords.
pub fn secure(mut config: BrokerConfig, session_ms_max: i64) -> BrokerConfig {
    let sasl = SaslConfig {
        passwords: ["admin", "alice", "bob"]
            .map(|it| (it.to_owned(), Secret::new(it)))
            .into(),
        session_ms_max,
        ..SaslConfig::new(&[Mechanism::Plain, SCRAM, Mechanism::OAuthBearer])
    };
    for listener in &config.listeners {
        let security = ListenerSecurity {
            tls: None,
            sasl: Some(sasl.clone()),
        };
        config
            .security
            .listeners
            .insert(listener.name.clone(), security);
    }
    config.security.authorizer = Some(Authorizer::new("User:admin;User:node", false).unwrap());
    config.security.secrets.token_key = Some(Secret::new("key"));
    config
}

pub fn secured(session_ms_max: i64) -> Site {
    Site::of(
        Profile::calm(),
        secure(site::config(site::limits(), &[]), session_ms_max),
    )
}

pub fn plain(user: &str) -> Credentials {
    Credentials::new(Mechanism::Plain, user, Secret::new(user))
}

pub fn allow(user: &str, operation: Operation, resource: Resource, name: &str) -> Acl {
    Acl {
        resource,
        pattern: Pattern::Literal,
        name: name.into(),
        principal: Principal::user(user),
        host: "*".into(),
        operation,
        permission: Permission::Allow,
    }
}

/// `entity` is a type and a name; an empty name is the default.
pub fn quota((entity, name): (&str, &str), kind: Kind, value: f64) -> AlterClientQuotasRequest {
    let mut request = AlterClientQuotasRequest::default();
    let entry = add(&mut request.entries);
    entry.entity.push(EntityData {
        entity_type: entity.into(),
        entity_name: (!name.is_empty()).then(|| name.into()),
    });
    entry.ops.push(OpData {
        key: kind.key().into(),
        value,
        remove: false,
    });
    request
}

/// Adds an item with default values.
pub fn add<T: Default>(items: &mut Vec<T>) -> &mut T {
    items.push(T::default());
    items.last_mut().unwrap()
}

impl Wire {
    pub async fn of(env: &SimEnv, user: &str) -> Wire {
        Wire::of_at(env, user, PORT).await
    }

    pub async fn of_at(env: &SimEnv, user: &str, port: u16) -> Wire {
        let mut wire = Wire::to(env, port).await;
        wire.log_in(&plain(user)).await.unwrap();
        wire
    }

    /// For a request that must be answered.
    pub async fn call<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        let answer = self.ask(request, version, 600_000).await;
        answer.unwrap_or_else(|| panic!("{} {version} has no answer", R::NAME))
    }

    /// Creates or deletes rules. Returns whether that is certain to have happened.
    pub async fn set_acls(&mut self, acls: &[Acl], exist: bool) -> bool {
        if exist {
            let request = CreateAclsRequest {
                creations: acls.iter().map(Acl::to_creation).collect(),
            };
            let answer = self.ask(&request, 3, 60_000).await;
            return answer.is_some_and(|it| it.results.iter().all(|it| it.error_code == 0));
        }
        let request = DeleteAclsRequest {
            filters: acls.iter().map(Acl::to_filter).collect(),
        };
        let answer = self.ask(&request, 3, 60_000).await;
        answer.is_some_and(|it| it.filter_results.iter().all(|it| it.error_code == 0))
    }
}
