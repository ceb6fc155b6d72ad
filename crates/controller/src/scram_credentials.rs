//! AlterUserScramCredentials (key 51, KIP-554). The changes of one user are made together or not at all.
//!
//! Differences from Kafka 4.3.1:
//!
//! * One request can change both mechanisms of a user. So an old password need not stay valid for one of them.
//! * The delegation tokens of a user end with its password.

use std::collections::BTreeMap;

use protocol::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use protocol::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, MetadataRecord,
    RemoveUserScramCredentialRecord, Str,
};
use security::Secret;
use security::sasl::Decoys;
use security::sasl::scram::{Credential, Hash, ITERATIONS, Salt};
use types::ErrorCode;

use crate::Controller;
use crate::decided::Decided;
use crate::draft::Draft;
use crate::error::{Refused, fields};

const SALT_BYTES_MAX: usize = 1024;

impl Controller {
    pub(crate) fn alter_scram_credentials(
        &self,
        request: &AlterUserScramCredentialsRequest,
        draft: &mut Draft,
    ) -> AlterUserScramCredentialsResponse {
        let deletions =
            (request.deletions.iter()).map(|it| (&it.name, it.mechanism, self.deletion(it)));
        let upsertions = request.upsertions.iter().map(|it| {
            let record = self.check_security_level().and_then(|()| upsertion(it));
            (&it.name, it.mechanism, record)
        });
        let mut users: BTreeMap<&Str, BTreeMap<i8, _>> = BTreeMap::new();
        for (user, mechanism, change) in deletions.chain(upsertions) {
            let why = "A user credential cannot be altered twice in the same request";
            (users.entry(user).or_default().entry(mechanism))
                .and_modify(|it| *it = Err(Refused::new(ErrorCode::DUPLICATE_RESOURCE, why)))
                .or_insert(change);
        }
        let mut decided = Decided::default();
        let results = users.into_iter().map(|(user, changes)| {
            let records: Result<_, _> = changes.into_values().collect();
            let (error_code, error_message) = fields(records.and_then(|it| decided.take(it)));
            AlterUserScramCredentialsResult {
                user: user.clone(),
                error_code,
                error_message,
            }
        });
        let results = results.collect();
        draft.extend(decided.into_records());
        crate::links::keep_users(&self.image, draft);
        self.revoke_tokens(draft);
        self.store_decoy_secret(draft);
        AlterUserScramCredentialsResponse {
            throttle_time_ms: 0,
            results,
        }
    }

    /// A cluster gets this secret together with its first user.
    pub(crate) fn store_decoy_secret(&self, draft: &mut Draft) {
        let security = draft.image().security();
        if !security.credentials.is_empty()
            && !security.decoys.has_secret()
            && let Some(record) = Decoys::new(&self.seed).to_record()
        {
            draft.push(record.into());
        }
    }

    fn deletion(&self, it: &ScramCredentialDeletion) -> Result<MetadataRecord, Refused> {
        let key = (it.name.clone(), hash_of(&it.name, it.mechanism)?);
        if !self.image.security().credentials.contains_key(&key) {
            let why = "Attempt to delete a user credential that does not exist";
            return Err(Refused::new(ErrorCode::RESOURCE_NOT_FOUND, why));
        }
        Ok(RemoveUserScramCredentialRecord {
            name: key.0,
            mechanism: it.mechanism,
        }
        .into())
    }
}

fn upsertion(it: &ScramCredentialUpsertion) -> Result<MetadataRecord, Refused> {
    let hash = hash_of(&it.name, it.mechanism)?;
    if !ITERATIONS.contains(&it.iterations) {
        return Err(unacceptable(&format!(
            "The iterations must be from {} to {}",
            ITERATIONS.start(),
            ITERATIONS.end()
        )));
    }
    if !(1..=SALT_BYTES_MAX).contains(&it.salt.len()) || it.salted_password.len() != hash.bytes() {
        return Err(unacceptable(
            "The salt or the salted password has a wrong length",
        ));
    }
    let salt = Salt {
        bytes: it.salt.clone(),
        iterations: it.iterations,
    };
    let credential = Credential::new(hash, salt, &Secret::new(&it.salted_password));
    Ok(credential.to_record(&it.name).into())
}

fn hash_of(user: &str, mechanism: i8) -> Result<Hash, Refused> {
    if user.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    Hash::from_code(mechanism).ok_or_else(|| {
        Refused::new(
            ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            "Unknown SCRAM mechanism",
        )
    })
}

fn unacceptable(why: &str) -> Refused {
    Refused::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, why)
}
