//! SCRAM users and their passwords.
//!
//! In Kafka's protocol, the ACLs of a name outlast its user, and the next user of that name has them. So the commands and
//! the console delete them with the user, and create no user for whom rules are waiting.

use std::collections::BTreeSet;
use std::io::{IsTerminal, Read as _};
use std::path::Path;

use anyhow::{Context as _, Result};
use client::Admin;
use env_tokio::TokioEnv;
use security::acl::{Acl, Permission, Resource};
use security::sasl::Mechanism;
use security::sasl::scram::Hash;
use security::{Principal, Secret};
use types::ErrorCode;

use crate::acl;
use crate::exit::{Exit, Failure};
use crate::output::{rows, tell};

/// A controller refuses a request that deletes more than 10,000.
const RULES_PER_REQUEST_MAX: usize = 1_000;

/// A warning before the sender deletes its own user.
pub const OWN_USER: &str = "you are logged in as this user: you cannot log in again until another administrator creates it anew";

rows! {
    /// A user.
    struct User {
        /// Its name.
        name: String => "USER",
        /// The mechanisms for which it has a password.
        mechanisms: Vec<String> => "MECHANISMS",
    }
}

pub fn row(name: &str, hashes: &[Hash]) -> User {
    User {
        name: name.to_owned(),
        mechanisms: hashes
            .iter()
            .map(|it| Mechanism::Scram(*it).name().to_owned())
            .collect(),
    }
}

/// What the deletion of a user does to the rules that name it.
#[derive(Default)]
pub struct Rules {
    pub deleted: Vec<Acl>,
    /// With the reason.
    pub kept: Vec<(Acl, &'static str)>,
}

impl Rules {
    pub async fn of(admin: &mut Admin<TokioEnv>, name: &str) -> Result<Rules> {
        let principal = Principal::user(name);
        let (own, others): (Vec<_>, Vec<_>) =
            (list_acls(admin).await?.into_iter()).partition(|it| allows(it, &principal));
        let pattern = |it: &Acl| (it.resource, it.pattern, it.name.clone());
        let protected: BTreeSet<_> = others.iter().map(pattern).collect();
        let is_last = |it: &Acl| !protected.contains(&pattern(it));
        let could_open = own.iter().any(is_last) && acl::may_allow_everyone(admin).await;
        let is_sender = mechanism_of(admin, name).is_some();
        let mut rules = Rules::default();
        for rule in own {
            if could_open && is_last(&rule) {
                let why =
                    "without it, allow.everyone.if.no.acl.found could open the resource to all";
                rules.kept.push((rule, why));
            } else if is_sender && rule.resource == Resource::Cluster {
                rules
                    .kept
                    .push((rule, "the user needs it to delete itself"));
            } else {
                rules.deleted.push(rule);
            }
        }
        let why = "it denies, and a client with a certificate or a token can have the same name";
        let denying = others.into_iter().filter(|it| it.principal == principal);
        rules.kept.extend(denying.map(|it| (it, why)));
        Ok(rules)
    }
}

/// Deletes the rules first. After a failure in the middle, the user still exists, and the same command finishes the work.
pub async fn delete(
    admin: &mut Admin<TokioEnv>,
    name: &str,
    hashes: &[Hash],
    rules: &[Acl],
) -> Result<()> {
    for part in rules.chunks(RULES_PER_REQUEST_MAX) {
        let deleted = admin.delete_acls(part).await;
        deleted.map_err(|error| Failure::client("deleting the rules of the user", &error))?;
    }
    change(admin, name, hashes, None).await
}

/// Fails if a new user of this name would get permissions at once.
pub async fn check_no_rules(admin: &mut Admin<TokioEnv>, name: &str) -> Result<()> {
    let (principal, acls) = (Principal::user(name), list_acls(admin).await?);
    let own: Vec<_> = acls.iter().filter(|it| allows(it, &principal)).collect();
    let Some(first) = own.first() else {
        return Ok(());
    };
    let text = format!(
        "the user was not created, because its name has rules already, maybe from a deleted user ({} in all): {first}",
        own.len()
    );
    let next =
        "delete them first, or give them to the new user with `ottla user create NAME --keep-acls`";
    Err(Failure::new(Exit::Precondition, text).next(next).into())
}

fn allows(acl: &Acl, principal: &Principal) -> bool {
    acl.principal == *principal && acl.permission == Permission::Allow
}

/// A cluster without an authorizer has none.
async fn list_acls(admin: &mut Admin<TokioEnv>) -> Result<Vec<Acl>, Failure> {
    match admin.list_acls().await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(Vec::new()),
        listed => listed.map_err(|error| Failure::client("listing ACLs", &error)),
    }
}

/// The mechanism with which `admin` logs in, if it does so as this user.
pub fn mechanism_of(admin: &mut Admin<TokioEnv>, name: &str) -> Option<Mechanism> {
    let login = admin.cluster().options().security.sasl.as_ref()?;
    (login.user == name).then_some(login.mechanism)
}

/// Kafka changes one credential of a user in a request. The sender's own one comes last, because that ends its session.
pub async fn change(
    admin: &mut Admin<TokioEnv>,
    name: &str,
    hashes: &[Hash],
    password: Option<&Secret>,
) -> Result<()> {
    let (own, mut hashes) = (mechanism_of(admin, name), hashes.to_vec());
    hashes.sort_by_key(|it| own == Some(Mechanism::Scram(*it)));
    for hash in &hashes {
        let what = format!(
            "changing {} of the user {name}",
            Mechanism::Scram(*hash).name()
        );
        admin
            .set_password(name, *hash, password)
            .await
            .map_err(|error| Failure::client(&what, &error))?;
    }
    Ok(())
}

pub fn user_name(text: &str) -> Result<String, String> {
    match text.strip_prefix("User:").unwrap_or(text) {
        "" | "*" | "ANONYMOUS" => Err("this cannot be the name of a user".to_owned()),
        name => Ok(name.to_owned()),
    }
}

/// No option takes a password itself, because other users of the machine can see arguments.
pub fn read_password(path: &Path) -> Result<Secret> {
    let bytes = match path.to_str() {
        Some("-") if std::io::stdin().is_terminal() => {
            return Err(Failure::usage("the terminal would show the password")
                .next("pipe it in, or name a file")
                .into());
        }
        Some("-") => std::io::stdin().lock().bytes().collect(),
        _ => std::fs::read(path),
    };
    let what = || format!("cannot read the password from {}", path.display());
    let text = text::decode(&bytes.with_context(what)?).with_context(what)?;
    // Blank lines at the end are left out. Spaces in the line of the password are a part of it.
    let end = text.trim_end().len();
    let password = &text[..text[end..].find('\n').map_or(text.len(), |at| end + at)];
    if password.is_empty() {
        return Err(Failure::usage("the password is empty").into());
    }
    if !password.is_ascii() {
        tell!(
            "note: the password is not ASCII. Java reads client files as ISO-8859-1, so write such characters \
             there as \\uXXXX"
        );
    }
    Ok(Secret::new(password))
}
