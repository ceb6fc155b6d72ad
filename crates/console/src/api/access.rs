//! Users, ACLs and quotas.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use admin::effect::Excess;
use admin::exit::Failure;
use admin::output::counted;
use admin::{acl, quota, user};
use axum::http::StatusCode;
use security::acl::{Acl, CLUSTER, Operation, Resource};
use security::quota::{Entity, Kind};
use security::sasl::scram::Hash;
use security::{Principal, Secret};
use serde::Deserialize as _;
use serde_json::json;

use super::plan::Plan;
use super::{Answer, Call, names};
use crate::problem::{Attempt as _, Problem};

pub(super) async fn users(call: Call<'_>) -> Answer {
    let users = call.admin.list_users().await.when("listing users")?;
    let rows = users.iter().map(|(name, hashes)| {
        let mut row = json!(user::row(name, hashes));
        row["version"] = version(&call, name).into();
        row
    });
    Ok(rows.collect())
}

/// A user has no id. But each password has a new salt, which is no secret.
fn version(call: &Call<'_>, name: &str) -> String {
    let (image, mut hasher) = (call.node.monitor.image(), DefaultHasher::new());
    for hash in Hash::ALL {
        let credential = image.security().credentials.get(&(name.into(), hash));
        credential.map(|it| &it.salt.bytes).hash(&mut hasher);
    }
    format!("{:x}", hasher.finish())
}

/// `version` is that of the user's row.
fn check_same(call: &Call<'_>, name: &str) -> Result<(), Problem> {
    if call.text("version")? == version(call, name) {
        return Ok(());
    }
    let why = format!("the user {name} was created again or has got a new password");
    Err(Failure::from(Excess::Other(why)).into())
}

/// With `is_new`, the user must not exist. Otherwise it must.
pub(super) async fn set_password(call: Call<'_>) -> Answer {
    let (password, is_new): (_, bool) = (call.text("password")?, call.take("is_new")?);
    let mut name = call.text("name")?;
    if is_new {
        name = user::user_name(names::user(&name)?).map_err(Problem::invalid)?;
    }
    if password.is_empty() {
        return Err(Problem::invalid("the password is empty"));
    }
    let users = call.admin.list_users().await.when("listing users")?;
    match (users.contains_key(name.as_str()), is_new) {
        (true, true) => {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                format!("the user {name} exists already"),
            ));
        }
        (false, false) => return Err(no_user(&name)),
        (false, true) => user::check_no_rules(call.admin, &name).await?,
        (true, false) => check_same(&call, &name)?,
    }
    user::change(call.admin, &name, &Hash::ALL, Some(&Secret::new(password))).await?;
    Ok(json!({ "name": name }))
}

pub(super) async fn plan_delete_user(mut call: Call<'_>) -> Answer {
    user_deletion(&mut call).await?.2.answer()
}

pub(super) async fn delete_user(mut call: Call<'_>) -> Answer {
    let (hashes, rules, plan) = user_deletion(&mut call).await?;
    call.check_shown(&plan)?;
    let name = call.text("name")?;
    user::delete(call.admin, &name, &hashes, &rules).await?;
    Ok(json!({}))
}

/// The passwords and the rules that go with the user.
async fn user_deletion(call: &mut Call<'_>) -> Result<(Vec<Hash>, Vec<Acl>, Plan), Problem> {
    let name = call.text("name")?;
    let mut users = call.admin.list_users().await.when("listing users")?;
    let hashes = users.remove(name.as_str()).ok_or_else(|| no_user(&name))?;
    check_same(call, &name)?;
    let rules = user::Rules::of(call.admin, &name).await?;
    let mut plan = Plan {
        rows: json!(acl::rules(&rules.deleted)),
        ..Plan::default()
    };
    let count = counted(rules.deleted.len(), "rule");
    plan.lines.push(format!(
        "its sessions and delegation tokens end, and it is deleted with {count}"
    ));
    let kept = rules.kept.iter();
    plan.lines
        .extend(kept.map(|(rule, why)| format!("the rule `{rule}` stays: {why}")));
    for rule in &rules.deleted {
        plan.effect
            .object(format!("the rule `{rule}`"), "", String::new());
    }
    if user::mechanism_of(call.admin, &name).is_some() {
        plan.effect.warn(user::OWN_USER.to_owned());
    }
    Ok((hashes, rules.deleted, plan))
}

fn no_user(name: &str) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, format!("there is no user {name}"))
}

/// Null if the cluster has no authorizer.
pub(super) async fn acls(call: Call<'_>) -> Answer {
    match call.admin.list_acls().await {
        Err(error) if error.code() == Some(types::ErrorCode::SECURITY_DISABLED) => Ok(json!(null)),
        listed => Ok(json!(acl::rules(&listed.when("listing ACLs")?))),
    }
}

/// The arguments are those of `ottla acl create`.
pub(super) async fn create_acls(call: Call<'_>) -> Answer {
    let create = acl::Create {
        principal: principal(&call)?,
        operations: acl::operations(&call.text("operations")?).map_err(Problem::invalid)?,
        resources: vec![resource(&call)?],
        deny: call.take("deny")?,
        host: acl::host(call.text("host")?.trim()).map_err(Problem::invalid)?,
    };
    check_rules(&call, &create.acls()?, &[])?;
    Ok(json!(acl::rules(&acl::create(call.admin, &create).await?)))
}

fn principal(call: &Call<'_>) -> Result<Principal, Problem> {
    acl::principal(names::user(&call.text("principal")?)?).map_err(Problem::invalid)
}

fn resource(call: &Call<'_>) -> Result<acl::Target, Problem> {
    let mut text = call.text("resource")?;
    if let Some((kind, name)) = text.split_once(':') {
        text = format!("{kind}:{}", names::one(name)?);
    }
    acl::target(&text).map_err(Problem::invalid)
}

fn check_rules(call: &Call<'_>, added: &[Acl], removed: &[Acl]) -> Result<(), Problem> {
    let mut plan = Plan::default();
    // The warnings tell something about the rules, so they are only for those who may change them.
    if call.user.may(Operation::Alter, Resource::Cluster, CLUSTER) {
        let warnings = call.user.side_effects(added, removed);
        warnings.into_iter().for_each(|it| plan.effect.warn(it));
    }
    call.check_shown(&plan)
}

/// `rule` is a row of [`acls`].
pub(super) async fn delete_acl(call: Call<'_>) -> Answer {
    let mut acls = acl::list(call.admin).await?;
    acls.retain(|it| json!(acl::rules(std::slice::from_ref(it))[0]) == call.input["rule"]);
    if acls.is_empty() {
        return Err(Problem::new(StatusCode::NOT_FOUND, "there is no such rule"));
    }
    check_rules(&call, &[], &acls)?;
    call.admin
        .delete_acls(&acls)
        .await
        .when("deleting the rule")?;
    Ok(json!({}))
}

/// The arguments are those of `ottla acl check`.
pub(super) async fn check(call: Call<'_>) -> Answer {
    let host: Option<String> = call.take("host")?;
    let check = acl::Check {
        principal: principal(&call)?,
        operation: call.parse("operation")?,
        resource: resource(&call)?,
        host: host
            .map(|it| it.trim().parse())
            .transpose()
            .map_err(Problem::invalid)?,
    };
    Ok(json!(acl::decide(call.admin, &check).await?))
}

pub(super) async fn quotas(call: Call<'_>) -> Answer {
    Ok(json!(quota::rows(quota::list(call.admin).await?)))
}

pub(super) async fn set_quota(mut call: Call<'_>) -> Answer {
    let (entity, key) = shown_quota(&mut call).await?;
    let given = [(key, call.text("value")?)];
    Ok(json!(quota::rows(
        quota::set(call.admin, &entity, &given).await?
    )))
}

pub(super) async fn delete_quota(mut call: Call<'_>) -> Answer {
    let (entity, key) = shown_quota(&mut call).await?;
    Ok(json!(quota::rows(
        quota::delete(call.admin, &entity, &[key]).await?
    )))
}

/// `was` is the value of the quota's row. Without it, the quota must be new.
async fn shown_quota(call: &mut Call<'_>) -> Result<(Entity, String), Problem> {
    let was: Option<f64> = call.take("was")?;
    for part in ["user", "client", "ip"] {
        if let Some(typed) = call.take::<Option<String>>(part)?.filter(|_| was.is_none()) {
            call.input[part] = match part {
                "user" => names::user(&typed)?.into(),
                _ => names::one(&typed)?.into(),
            };
        }
    }
    let whose = quota::Whose::deserialize(&call.input).map_err(Problem::invalid)?;
    let (entity, key) = (whose.entity()?, call.text("key")?);
    let kind = Kind::of(&entity, &key).map_err(Problem::invalid)?;
    let now = quota::list(call.admin)
        .await?
        .remove(&(entity.clone(), kind));
    call.check_was("this quota", now)?;
    Ok((entity, key))
}
