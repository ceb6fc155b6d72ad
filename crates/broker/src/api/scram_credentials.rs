//! DescribeUserScramCredentials and AlterUserScramCredentials (keys 50, 51).

use std::collections::{BTreeMap, BTreeSet};

use env::Env;
use protocol::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use protocol::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use protocol::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, Str,
};
use security::sasl::scram::Hash;
use types::ErrorCode;

use super::Call;
use crate::guard::{Alter, needs};
use crate::net::answer::Reply;

needs!(DescribeUserScramCredentialsRequest: only Describe on Cluster);
needs!(AlterUserScramCredentialsRequest: Alter on Cluster);

pub(crate) async fn describe<E: Env>(
    call: Call<'_, E>,
    request: DescribeUserScramCredentialsRequest,
) -> Reply {
    let image = call.context.image();
    let credentials = &image.security().credentials;
    let mut mentions: BTreeMap<Str, usize> = BTreeMap::new();
    for user in request.users.into_iter().flatten() {
        *mentions.entry(user.name).or_default() += 1;
    }
    if mentions.is_empty() {
        mentions.extend(credentials.keys().map(|(user, _)| (user.clone(), 1)));
    }
    let results = mentions.into_iter().map(|(user, mentions)| {
        let credential_infos: Vec<_> = (Hash::ALL.into_iter())
            .filter_map(|hash| {
                credentials
                    .get(&(user.clone(), hash))
                    .filter(|_| mentions == 1)
            })
            .map(|it| CredentialInfo {
                mechanism: it.hash as i8,
                iterations: it.salt.iterations,
            })
            .collect();
        let (error, why) = match (mentions, credential_infos.len()) {
            (2.., _) => (
                ErrorCode::DUPLICATE_RESOURCE,
                Some("The request names this user twice"),
            ),
            (_, 0) => (
                ErrorCode::RESOURCE_NOT_FOUND,
                Some("Attempt to describe a user credential that does not exist"),
            ),
            _ => (ErrorCode::NONE, None),
        };
        DescribeUserScramCredentialsResult {
            user,
            error_code: error.0,
            error_message: why.map(Str::from_static),
            credential_infos,
        }
    });
    call.to.now(&DescribeUserScramCredentialsResponse {
        results: results.collect(),
        ..Default::default()
    })
}

pub(crate) async fn alter<E: Env>(
    call: Call<'_, E>,
    request: AlterUserScramCredentialsRequest,
) -> Reply {
    let deleted: BTreeSet<_> = request.deletions.iter().map(|it| it.name.clone()).collect();
    let set: BTreeSet<_> = request
        .upsertions
        .iter()
        .map(|it| it.name.clone())
        .collect();
    let allowed = call.access.check_cluster(Alter);
    if allowed.is_ok() {
        deleted.iter().for_each(|user| {
            call.access
                .audit(format_args!("delete a password of {user}"))
        });
        set.iter()
            .for_each(|user| call.access.audit(format_args!("set a password of {user}")));
    }
    let sender = call.peer.identity.principal.name();
    let is_own = allowed.is_ok() && (deleted.contains(sender) || set.contains(sender));
    let deciding = call.forward(allowed.map(|()| request));
    let (decided, is_revoked) = match is_own {
        true => (call.context.guard.logins.sparing(call.peer.id, deciding)).await,
        false => (deciding.await, false),
    };
    call.peer.is_refused |= is_revoked;
    let response = decided.unwrap_or_else(|error| {
        let refused = |user: &Str| AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: error.0,
            error_message: None,
        };
        AlterUserScramCredentialsResponse {
            throttle_time_ms: 0,
            results: deleted.union(&set).map(refused).collect(),
        }
    });
    call.to.now(&response)
}
