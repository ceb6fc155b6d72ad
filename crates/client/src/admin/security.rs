//! ACLs, users and quotas.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{Entropy, Env};
use protocol::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::create_acls_request::AclCreation;
use protocol::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    DeleteAclsRequest, DescribeAclsRequest, DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest, Str,
};
use rand_core::Rng;
use security::Secret;
use security::acl::{ANY, Acl};
use security::quota::{Entity, Kind};
use security::sasl::scram::{Hash, Salt};

use super::Admin;
use crate::cluster::Repeat;
use crate::{Error, Result};

/// Each of these fails if no broker answers, or with the first error in the answer.
impl<E: Env> Admin<E> {
    /// All ACLs, sorted by resource.
    pub async fn list_acls(&mut self) -> Result<Vec<Acl>> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let response = self
            .ask(Repeat::Always, request, |r| {
                Error::check(r.error_code, r.error_message.as_deref())
            })
            .await?;
        let mut acls = Vec::new();
        for resource in response.resources {
            for it in resource.acls {
                let acl = Acl::from_creation(&AclCreation {
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name.clone(),
                    resource_pattern_type: resource.pattern_type,
                    principal: it.principal,
                    host: it.host,
                    operation: it.operation,
                    permission_type: it.permission_type,
                });
                acls.push(acl.map_err(invalid)?);
            }
        }
        acls.sort();
        Ok(acls)
    }

    /// Creates those of the ACLs that do not exist.
    pub async fn create_acls(&mut self, acls: &[Acl]) -> Result<()> {
        let request = CreateAclsRequest {
            creations: acls.iter().map(Acl::to_creation).collect(),
        };
        let asked = self.ask(Repeat::WhenNotDone, request, |r| {
            (r.results.iter())
                .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref()))
        });
        asked.await.map(drop)
    }

    /// Deletes those of the ACLs that exist.
    pub async fn delete_acls(&mut self, acls: &[Acl]) -> Result<()> {
        let request = DeleteAclsRequest {
            filters: acls.iter().map(Acl::to_filter).collect(),
        };
        let asked = self.ask(Repeat::WhenNotDone, request, |r| {
            r.filter_results.iter().try_for_each(|it| {
                Error::check(it.error_code, it.error_message.as_deref())?;
                (it.matching_acls.iter())
                    .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref()))
            })
        });
        asked.await.map(drop)
    }

    /// All SCRAM users, with the hashes for which they have a password.
    pub async fn list_users(&mut self) -> Result<BTreeMap<Str, Vec<Hash>>> {
        let request = DescribeUserScramCredentialsRequest { users: None };
        let response = self
            .ask(Repeat::Always, request, |r| {
                Error::check(r.error_code, r.error_message.as_deref())
            })
            .await?;
        let users = response.results.into_iter().map(|it| {
            (
                it.user,
                it.credential_infos
                    .iter()
                    .filter_map(|it| Hash::from_code(it.mechanism))
                    .collect(),
            )
        });
        Ok(users.collect())
    }

    /// Sets the password of a user for one hash, or deletes it. The password does not leave this
    /// process, but what is sent is enough to log in: use TLS.
    pub async fn set_password(
        &mut self,
        user: &str,
        hash: Hash,
        password: Option<&Secret>,
    ) -> Result<()> {
        let mut request = AlterUserScramCredentialsRequest::default();
        let (name, mechanism) = (user.into(), hash as i8);
        if let Some(password) = password {
            let mut random = [0; 32];
            self.cluster
                .env()
                .entropy()
                .stream("salt", 0)
                .fill_bytes(&mut random);
            let salt = Salt::derive(&random, hash, user);
            request.upsertions.push(ScramCredentialUpsertion {
                name,
                mechanism,
                salted_password: Bytes::copy_from_slice(
                    hash.salted_password(password, &salt).expose(),
                ),
                iterations: salt.iterations,
                salt: salt.bytes,
            });
        } else {
            request
                .deletions
                .push(ScramCredentialDeletion { name, mechanism });
        }
        let asked = self.ask(Repeat::WhenNotDone, request, |r| {
            (r.results.iter())
                .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref()))
        });
        asked.await.map(drop)
    }

    /// All quotas.
    pub async fn list_quotas(&mut self) -> Result<BTreeMap<(Entity, Kind), f64>> {
        let request = DescribeClientQuotasRequest::default();
        let response = self
            .ask(Repeat::Always, request, |r| {
                Error::check(r.error_code, r.error_message.as_deref())
            })
            .await?;
        let mut quotas = BTreeMap::new();
        for entry in response.entries.into_iter().flatten() {
            let parts = entry
                .entity
                .iter()
                .map(|it| (&it.entity_type, &it.entity_name));
            let entity = Entity::from_parts(parts).map_err(invalid)?;
            for it in entry.values {
                quotas.insert(
                    (entity.clone(), Kind::of(&entity, &it.key).map_err(invalid)?),
                    it.value,
                );
            }
        }
        Ok(quotas)
    }

    /// Sets quotas of one entity. `None` removes one.
    pub async fn set_quotas(
        &mut self,
        entity: &Entity,
        quotas: &[(Kind, Option<f64>)],
    ) -> Result<()> {
        let op = |(kind, value): &(Kind, Option<f64>)| OpData {
            key: kind.key().into(),
            value: value.unwrap_or(0.0),
            remove: value.is_none(),
        };
        let entry = EntryData {
            entity: entity
                .parts()
                .map(|(entity_type, entity_name)| EntityData {
                    entity_type,
                    entity_name,
                })
                .collect(),
            ops: quotas.iter().map(op).collect(),
        };
        let request = AlterClientQuotasRequest {
            entries: vec![entry],
            validate_only: false,
        };
        let asked = self.ask(Repeat::WhenNotDone, request, |r| {
            (r.entries.iter())
                .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref()))
        });
        asked.await.map(drop)
    }
}

fn invalid(why: String) -> Error {
    Error::protocol("the broker", why)
}
