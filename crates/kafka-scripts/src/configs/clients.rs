//! The quotas of users, clients and addresses, and the SCRAM passwords of users.

use admin::ids::fresh;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::{Admin, Error, ErrorCode, Str};
use env_tokio::TokioEnv;
use protocol::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::describe_user_scram_credentials_request::UserName;
use protocol::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use security::Secret;
use security::quota::{self, Kind};
use security::sasl::scram::{self, Hash, Salt};

use super::{Changes, Entity};
use crate::client::call;
use crate::java::{double, exception, joined};
use crate::{say, usage};

const MECHANISMS: [(&str, Hash); 2] = [
    ("SCRAM-SHA-256", Hash::Sha256),
    ("SCRAM-SHA-512", Hash::Sha512),
];

/// The parts of a quota's entity: their type in the options, and their name in the output.
const PARTS: [(&str, &str); 3] = [
    ("users", "user-principal"),
    ("clients", "client-id"),
    ("ips", "ip"),
];

pub(super) async fn describe(admin: &mut Admin<TokioEnv>, entities: &[Entity<'_>]) -> Result<()> {
    let quotas = Vec::from_iter(admin.list_quotas().await?);
    for same in quotas.chunk_by(|a, b| a.0.0 == b.0.0) {
        let entity = &same[0].0.0;
        let parts = PARTS
            .iter()
            .zip([&entity.user, &entity.client_id, &entity.ip]);
        let is_wanted = parts.clone().all(|((kind, _), part)| {
            match (entities.iter().find(|it| it.0 == *kind), part) {
                (Some((_, wanted)), Some(name)) => {
                    wanted.is_none_or(|it| it == name.as_deref().unwrap_or_default())
                }
                (wanted, part) => wanted.is_none() && part.is_none(),
            }
        });
        let names = parts.filter_map(|((_, word), part)| {
            Some(part.as_ref()?.as_ref().map_or_else(
                || format!("the default {word}"),
                |name| format!("{word} '{name}'"),
            ))
        });
        let values = same
            .iter()
            .map(|((_, kind), value)| format!("{}={}", kind.key(), double(*value)));
        if is_wanted {
            say!(
                "Quota configs for {} are {}",
                joined(names, ", "),
                joined(values, ", ")
            );
        }
    }
    match entities {
        [("users", name)] if *name != Some("") => describe_passwords(admin, *name).await,
        _ => Ok(()),
    }
}

async fn describe_passwords(admin: &mut Admin<TokioEnv>, name: Option<&str>) -> Result<()> {
    let request = DescribeUserScramCredentialsRequest {
        users: name.map(|name| {
            vec![UserName {
                name: Str::from(name),
            }]
        }),
    };
    let found = call(admin, request, |it| {
        Error::check(it.error_code, it.error_message.as_deref())
    })
    .await?;
    for result in found.results {
        let credentials = result.credential_infos.iter().map(|it| {
            let mechanism = MECHANISMS
                .iter()
                .find(|(_, hash)| *hash as i8 == it.mechanism);
            format!(
                "{}=iterations={}",
                mechanism.map_or("UNKNOWN", |it| it.0),
                it.iterations
            )
        });
        let whose = format!(
            "SCRAM credential configs for user-principal '{}'",
            result.user
        );
        match Error::check(result.error_code, result.error_message.as_deref()) {
            Ok(()) => say!("{whose} are {}", joined(credentials, ", ")),
            Err(error) if error.code() == Some(ErrorCode::RESOURCE_NOT_FOUND) => {}
            Err(error) => say!(
                "Error retrieving {whose}: ExecutionException: {}",
                exception(&error)
            ),
        }
    }
    Ok(())
}

pub(super) async fn alter(
    admin: &mut Admin<TokioEnv>,
    entities: &[Entity<'_>],
    changes: Changes,
) -> Result<()> {
    if changes.keys().any(|key| hash(key).is_ok()) {
        return match entities {
            [("users", Some(user))] if !user.is_empty() => {
                alter_passwords(admin, user, changes).await
            }
            _ => Err(usage("only a named user can have a password")),
        };
    }
    let [user, client_id, ip] = PARTS.map(|(kind, _)| {
        let name = entities.iter().find(|it| it.0 == kind)?.1;
        Some(name.filter(|it| !it.is_empty()).map(Str::from))
    });
    let (entity, known) = (
        quota::Entity {
            user,
            client_id,
            ip,
        },
        admin.list_quotas().await?,
    );
    let mut quotas = Vec::new();
    for (key, value) in changes {
        let kind = Kind::of(&entity, &key).map_err(usage)?;
        ensure!(
            value.is_some() || known.contains_key(&(entity.clone(), kind)),
            "Invalid config(s): {key}"
        );
        let value = value.map(|it| it.parse()).transpose();
        quotas.push((
            kind,
            value.with_context(|| format!("{key} must be a number"))?,
        ));
    }
    Ok(admin.set_quotas(&entity, &quotas).await?)
}

async fn alter_passwords(admin: &mut Admin<TokioEnv>, user: &str, changes: Changes) -> Result<()> {
    // The broker accepts one change of a user in a request. All are checked before the first is sent.
    let mut requests = Vec::new();
    // A change of the sender's own credential ends its session, so that one comes last.
    let own = admin::user::mechanism_of(admin, user).map(|it| it.name());
    let mut changes = Vec::from_iter(changes);
    changes.sort_by_key(|(key, _)| own == Some(key.as_str()));
    for (key, value) in changes {
        let (name, mechanism) = (Str::from(user), hash(&key)? as i8);
        let mut request = AlterUserScramCredentialsRequest::default();
        if let Some(value) = value {
            let random = fresh::<1>(admin.cluster().env())[0];
            let (_, salt, salted) = scram_credential(&key, user, &value, &random.0)?;
            request.upsertions.push(ScramCredentialUpsertion {
                name,
                mechanism,
                iterations: salt.iterations,
                salt: salt.bytes,
                salted_password: Bytes::copy_from_slice(salted.expose()),
            });
        } else {
            request
                .deletions
                .push(ScramCredentialDeletion { name, mechanism });
        }
        requests.push(request);
    }
    for request in requests {
        call(admin, request, |response| {
            response
                .results
                .iter()
                .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref()))
        })
        .await?;
    }
    Ok(())
}

fn hash(mechanism: &str) -> Result<Hash> {
    let found = MECHANISMS
        .iter()
        .find(|it| it.0 == mechanism)
        .map(|it| it.1);
    found.ok_or_else(|| {
        usage(format!(
            "{mechanism} is neither SCRAM-SHA-256 nor SCRAM-SHA-512"
        ))
    })
}

/// Reads `iterations=N,password=TEXT` or `password=TEXT`. Returns the salted password, too.
pub(crate) fn scram_credential(
    mechanism: &str,
    user: &str,
    text: &str,
    random: &[u8],
) -> Result<(Hash, Salt, Secret)> {
    let hash = hash(mechanism)?;
    let (mut salt, mut rest) = (Salt::derive(random, hash, user), text);
    if let Some((count, after)) = text
        .strip_prefix("iterations=")
        .and_then(|it| it.split_once(','))
    {
        let count = count
            .parse()
            .ok()
            .filter(|count| scram::ITERATIONS.contains(count));
        salt.iterations =
            count.ok_or_else(|| usage(format!("iterations must be in {:?}", scram::ITERATIONS)))?;
        rest = after;
    }
    let password = rest.strip_prefix("password=").filter(|it| !it.is_empty());
    let password = password.ok_or_else(|| {
        usage(format!(
            "{mechanism} needs [password=TEXT] or [iterations=N,password=TEXT]"
        ))
    })?;
    let salted = hash.salted_password(&Secret::new(password), &salt);
    Ok((hash, salt, salted))
}
