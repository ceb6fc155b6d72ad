//! The part of the image that says who gets in: ACLs, SCRAM users, delegation tokens and quotas.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::client_quota_record::EntityData;
use protocol::{ClientQuotaRecord, MetadataRecord, Str};
use security::Secret;
use security::acl::Acl;
use security::delegation::Token;
use security::quota::{Entity, Kind, Rate};
use security::sasl::scram::{Credential, Hash};
use security::sasl::{Basis, Decoys};
use types::SharedMap;

use crate::{Acls, ImageError};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityImage {
    pub acls: Acls,
    /// By user.
    pub credentials: SharedMap<(Str, Hash), Arc<Credential>>,
    /// What unknown users get in place of a credential.
    pub decoys: Decoys,
    /// By id.
    pub tokens: SharedMap<Str, Arc<Token>>,
    pub quotas: SharedMap<(Entity, Kind), Rate>,
}

impl SecurityImage {
    /// The passwords and tokens of this image whose sessions end with the image `later`. A token that expires sooner is
    /// among them, because its sessions have the old time.
    #[must_use]
    pub fn revoked_in(&self, later: &SecurityImage) -> BTreeSet<Basis> {
        let passwords = (self.credentials.differences(&later.credentials).into_iter())
            .filter(|it| it.before.is_some())
            .map(|it| Basis::Password(it.key.0.clone(), it.key.1));
        let tokens = (self.tokens.differences(&later.tokens).into_iter())
            .filter(|it| it.after.map(|it| it.expires) < it.before.map(|it| it.expires))
            .map(|it| Basis::Token(it.key.clone()));
        passwords.chain(tokens).collect()
    }

    /// The first credential of `user` that has one of `hashes` and this password.
    ///
    /// It takes milliseconds, and as long for a user that does not exist: a decoy stands in for each missing credential.
    #[must_use]
    pub fn check_password(
        &self,
        user: &str,
        password: &Secret,
        hashes: &[Hash],
    ) -> Option<Arc<Credential>> {
        let mut found = None;
        for &hash in hashes {
            let stored = self.credentials.get(&(user.into(), hash));
            let decoy = self.decoys.salt_of_user(hash, user);
            let salt = stored.map_or(decoy, |it| it.salt.clone());
            let given = std::hint::black_box(Credential::from_password(hash, salt, password));
            found = found.or(stored.filter(|it| ***it == given));
        }
        found.cloned()
    }

    pub(crate) fn apply(&mut self, record: &MetadataRecord) -> Result<(), ImageError> {
        let record_type = record.api_key();
        let what = || format!("the subject of a record of type {record_type}");
        let invalid = |why| ImageError::Invalid { what: what(), why };
        let removed = |was_there: bool| {
            was_there
                .then_some(())
                .ok_or_else(|| ImageError::Missing { what: what() })
        };
        match record {
            MetadataRecord::AccessControlEntryRecord(r) => {
                if !self
                    .acls
                    .insert(r.id, Acl::from_record(r).map_err(invalid)?)
                {
                    return Err(ImageError::Exists { what: what() });
                }
            }
            MetadataRecord::RemoveAccessControlEntryRecord(r) => removed(self.acls.remove(r.id))?,
            MetadataRecord::UserScramCredentialRecord(r) => {
                let new = Credential::from_record(r)
                    .ok_or_else(|| invalid("its mechanism is unknown".into()))?;
                let key = (r.name.detached(), new.hash);
                if *r.name == *Decoys::USER {
                    self.decoys.set_secret(new);
                } else {
                    self.decoys.add(&new);
                    if let Some(old) = self.credentials.insert(key, Arc::new(new)) {
                        self.decoys.remove(&old);
                    }
                }
            }
            MetadataRecord::RemoveUserScramCredentialRecord(r) => {
                let key = Hash::from_code(r.mechanism).map(|hash| (r.name.clone(), hash));
                let old = key.and_then(|key| self.credentials.remove(&key));
                old.iter().for_each(|it| self.decoys.remove(it));
                removed(old.is_some())?;
            }
            MetadataRecord::DelegationTokenRecord(r) => {
                let token = Token::from_record(r).map_err(invalid)?;
                self.tokens.insert(token.id.clone(), Arc::new(token));
            }
            MetadataRecord::RemoveDelegationTokenRecord(r) => {
                removed(self.tokens.remove(&r.token_id).is_some())?
            }
            MetadataRecord::ClientQuotaRecord(r) => self.set_quota(r).map_err(invalid)?,
            _ => return Err(ImageError::Unsupported { record_type }),
        }
        Ok(())
    }

    fn set_quota(&mut self, record: &ClientQuotaRecord) -> Result<(), String> {
        let (entity, kind) = quota_of(record)?;
        if record.remove {
            self.quotas.remove(&(entity, kind));
        } else {
            let rate = Rate::new(record.value).ok_or("a quota must be greater than 0")?;
            self.quotas.insert((entity, kind), rate);
        }
        Ok(())
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        let acls = self.acls.iter().map(|(id, acl)| acl.to_record(id).into());
        let users = (self.credentials.iter()).map(|((user, _), it)| it.to_record(user).into());
        let tokens = self.tokens.values().map(|it| it.to_record().into());
        let quotas = (self.quotas.iter())
            .map(|((entity, kind), rate)| quota_record(entity, *kind, Some(*rate)));
        let secret = self.decoys.to_record().map(MetadataRecord::from);
        acls.chain(secret).chain(users).chain(tokens).chain(quotas)
    }
}

/// Which quota `record` changes.
pub fn quota_of(record: &ClientQuotaRecord) -> Result<(Entity, Kind), String> {
    let parts = record.entity.iter();
    let entity = Entity::from_parts(parts.map(|it| (&it.entity_type, &it.entity_name)))?;
    Kind::of(&entity, &record.key).map(|kind| (entity, kind))
}

/// `None` removes the quota.
#[must_use]
pub fn quota_record(entity: &Entity, kind: Kind, rate: Option<Rate>) -> MetadataRecord {
    let part = |(entity_type, entity_name)| EntityData {
        entity_type,
        entity_name,
    };
    MetadataRecord::from(ClientQuotaRecord {
        entity: entity.parts().map(part).collect(),
        key: Str::from_static(kind.key()),
        value: rate.map_or(0.0, Rate::per_second),
        remove: rate.is_none(),
    })
}
