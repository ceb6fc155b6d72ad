//! Delegation tokens (KIP-48, KIP-373): passwords with an end, which act for their owner.
//!
//! The metadata have no secret of a token. Each node computes it from the token's id and
//! `delegation.token.secret.key`.

use base64::prelude::{BASE64_STANDARD, Engine};
use protocol::{CreateDelegationTokenRequest, DelegationTokenRecord, Str};
use types::Wall;

use crate::sasl::scram::Hash;
use crate::{Principal, Secret};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub id: Str,
    pub owner: Principal,
    pub requester: Principal,
    pub renewers: Vec<Principal>,
    pub issued: Wall,
    pub expires: Wall,
    /// No renewal goes beyond it.
    pub expires_max: Wall,
}

impl Token {
    /// # Errors
    /// A principal has no type.
    pub fn from_record(record: &DelegationTokenRecord) -> Result<Token, String> {
        Ok(Token {
            id: record.token_id.detached(),
            owner: Principal::parse(&record.owner)?,
            requester: Principal::parse(&record.requester)?,
            renewers: (record.renewers.iter().map(|it| Principal::parse(it)))
                .collect::<Result<_, _>>()?,
            issued: Wall(record.issue_timestamp),
            expires: Wall(record.expiration_timestamp),
            expires_max: Wall(record.max_timestamp),
        })
    }

    #[must_use]
    pub fn to_record(&self) -> DelegationTokenRecord {
        DelegationTokenRecord {
            owner: self.owner.as_str().into(),
            requester: self.requester.as_str().into(),
            renewers: self.renewers.iter().map(|it| it.as_str().into()).collect(),
            issue_timestamp: self.issued.0,
            max_timestamp: self.expires_max.0,
            expiration_timestamp: self.expires.0,
            token_id: self.id.clone(),
        }
    }

    /// Who may see, renew and expire the token.
    pub fn managers(&self) -> impl Iterator<Item = &Principal> {
        [&self.owner, &self.requester]
            .into_iter()
            .chain(&self.renewers)
    }

    #[must_use]
    pub fn is_managed_by(&self, principal: &Principal) -> bool {
        self.managers().any(|it| it == principal)
    }

    #[must_use]
    pub fn hmac(&self, key: &Secret) -> Secret {
        Secret::new(Hash::Sha512.hmac(key.expose(), self.id.as_bytes()))
    }

    /// The password for SCRAM.
    #[must_use]
    pub fn password(&self, key: &Secret) -> Secret {
        Secret::new(BASE64_STANDARD.encode(self.hmac(key).expose()))
    }
}

/// Whom a new token is for.
#[must_use]
pub fn owner(request: &CreateDelegationTokenRequest, requester: &Principal) -> Principal {
    match request.owner_principal_name.as_deref() {
        None | Some("") => requester.clone(),
        Some(name) => Principal::new(request.owner_principal_type.as_deref().unwrap_or(""), name),
    }
}
