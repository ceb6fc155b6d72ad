//! CreateDelegationToken, RenewDelegationToken and ExpireDelegationToken (keys 38 to 40).
//!
//! Difference from Kafka 4.3.1: no timer removes expired tokens. Brokers ignore them, and the
//! creation of another token removes them.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, MetadataRecord, RemoveDelegationTokenRecord,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use security::delegation::Token;
use security::sasl::Basis;
use security::sasl::scram::Hash;
use security::{Principal, Secret};
use types::{ErrorCode, Wall};

use crate::Controller;
use crate::draft::Draft;

/// Every user may create tokens, and every node keeps all of them in memory.
const TOKENS_PER_REQUESTER_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 2_048;

/// A request whose result depends on who has sent it.
#[derive(Clone, Debug, PartialEq)]
pub struct SentBy<R>(pub Principal, pub R);

impl Controller {
    pub(crate) fn create_token(
        &self,
        sent: &SentBy<CreateDelegationTokenRequest>,
        draft: &mut Draft,
        now: Wall,
    ) -> CreateDelegationTokenResponse {
        let (token, hmac) = match self.new_token(sent, now) {
            Ok(created) => created,
            Err(error) => {
                return CreateDelegationTokenResponse {
                    error_code: error.0,
                    ..Default::default()
                };
            }
        };
        let expired = self
            .image
            .security()
            .tokens
            .values()
            .filter(|it| it.expires <= now);
        draft.extend(expired.map(|it| removal(it)).collect());
        draft.push(token.to_record().into());
        CreateDelegationTokenResponse {
            error_code: 0,
            principal_type: token.owner.kind().into(),
            principal_name: token.owner.name().into(),
            token_requester_principal_type: token.requester.kind().into(),
            token_requester_principal_name: token.requester.name().into(),
            issue_timestamp_ms: token.issued.0,
            expiry_timestamp_ms: token.expires.0,
            max_timestamp_ms: token.expires_max.0,
            token_id: token.id,
            hmac: Bytes::copy_from_slice(hmac.expose()),
            throttle_time_ms: 0,
        }
    }

    pub(crate) fn renew_token(
        &self,
        SentBy(sender, request): &SentBy<RenewDelegationTokenRequest>,
        draft: &mut Draft,
        now: Wall,
    ) -> RenewDelegationTokenResponse {
        let period_ms = within(
            request.renew_period_ms,
            self.image.broker_config().delegation_token_expiry_time_ms,
        );
        let result = self.set_expiry(sender, &request.hmac, period_ms, draft, now);
        RenewDelegationTokenResponse {
            error_code: result.err().map_or(0, |error| error.0),
            expiry_timestamp_ms: result.map_or(-1, |at| at.0),
            throttle_time_ms: 0,
        }
    }

    pub(crate) fn expire_token(
        &self,
        SentBy(sender, request): &SentBy<ExpireDelegationTokenRequest>,
        draft: &mut Draft,
        now: Wall,
    ) -> ExpireDelegationTokenResponse {
        let result = self.set_expiry(
            sender,
            &request.hmac,
            request.expiry_time_period_ms,
            draft,
            now,
        );
        ExpireDelegationTokenResponse {
            error_code: result.err().map_or(0, |error| error.0),
            expiry_timestamp_ms: result.map_or(-1, |at| at.0),
            throttle_time_ms: 0,
        }
    }

    /// Removes the tokens of the users whose password the draft changes or deletes. That includes the tokens that they have
    /// requested for others: whoever had the old password can have those, too.
    ///
    /// A deleted user also stops being a renewer. Otherwise a new user of that name could read the token.
    pub(crate) fn revoke_tokens(&self, draft: &mut Draft) {
        let (before, after) = (self.image.security(), draft.image().security());
        let (mut changed, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        for basis in before.revoked_in(after) {
            if let Basis::Password(user, _) = basis {
                let has = |hash| after.credentials.contains_key(&(user.clone(), hash));
                if !Hash::ALL.into_iter().any(has) {
                    deleted.insert(Principal::user(&user));
                }
                changed.insert(Principal::user(&user));
            }
        }
        for token in before.tokens.values() {
            if changed.contains(&token.owner) || changed.contains(&token.requester) {
                draft.push(removal(token));
            } else if token.renewers.iter().any(|it| deleted.contains(it)) {
                let mut token = Token::clone(token);
                token.renewers.retain(|it| !deleted.contains(it));
                draft.push(token.to_record().into());
            }
        }
    }

    fn new_token(
        &self,
        SentBy(requester, request): &SentBy<CreateDelegationTokenRequest>,
        now: Wall,
    ) -> Result<(Token, Secret), ErrorCode> {
        let (key, settings) = (self.token_key()?, self.image.broker_config());
        self.check_security_level().map_err(|it| it.code)?;
        let expires_max = after(
            now,
            within(
                request.max_lifetime_ms,
                settings.delegation_token_max_lifetime_ms,
            ),
        );
        let token = Token {
            id: self.fresh_ids().next().to_string().into(),
            owner: security::delegation::owner(request, requester),
            requester: requester.clone(),
            renewers: (request.renewers.iter())
                .map(|it| Principal::new(&it.principal_type, &it.principal_name))
                .collect(),
            issued: now,
            expires: after(now, settings.delegation_token_expiry_time_ms).min(expires_max),
            expires_max,
        };
        if token.managers().any(|it| it.kind() != "User") {
            return Err(ErrorCode::INVALID_PRINCIPAL_TYPE);
        }
        let own = (self.image.security().tokens.values())
            .filter(|it| it.requester == *requester && it.expires > now);
        let name_bytes: usize = token.managers().map(|it| it.as_str().len()).sum();
        if own.count() >= TOKENS_PER_REQUESTER_MAX || name_bytes > NAME_BYTES_MAX {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        let hmac = token.hmac(key);
        Ok((token, hmac))
    }

    /// A period below zero removes the token.
    fn set_expiry(
        &self,
        sender: &Principal,
        hmac: &[u8],
        period_ms: i64,
        draft: &mut Draft,
        now: Wall,
    ) -> Result<Wall, ErrorCode> {
        let (key, hmac) = (self.token_key()?, Secret::new(hmac));
        let token = (self.image.security().tokens.values()).find(|it| it.hmac(key) == hmac);
        let token = token.ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND)?;
        if !token.is_managed_by(sender) {
            return Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
        }
        if period_ms < 0 {
            draft.push(removal(token));
            return Ok(now);
        }
        if token.expires <= now {
            return Err(ErrorCode::DELEGATION_TOKEN_EXPIRED);
        }
        let expires = after(now, period_ms).min(token.expires_max);
        draft.push(
            Token {
                expires,
                ..Token::clone(token)
            }
            .to_record()
            .into(),
        );
        Ok(expires)
    }

    fn token_key(&self) -> Result<&Secret, ErrorCode> {
        self.secrets
            .token_key
            .as_ref()
            .ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)
    }
}

/// A client that asks for no time gets the most.
fn within(asked_ms: i64, max_ms: i64) -> i64 {
    if asked_ms > 0 {
        asked_ms.min(max_ms)
    } else {
        max_ms
    }
}

fn after(now: Wall, ms: i64) -> Wall {
    Wall(now.0.saturating_add(ms))
}

fn removal(token: &Token) -> MetadataRecord {
    RemoveDelegationTokenRecord {
        token_id: token.id.clone(),
    }
    .into()
}
