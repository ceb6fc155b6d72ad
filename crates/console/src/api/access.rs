//! Users, ACLs and quotas.

use admin::{acl, quota, user};
use axum::http::StatusCode;
use security::Secret;
use security::sasl::scram::Hash;
use serde::Deserialize as _;
use serde_json::json;

use super::{Answer, Call};
use crate::problem::{Attempt as _, Problem};

pub(super) async fn users(call: Call<'_>) -> Answer {
    let users = call.admin.list_users().await.when("listing users")?;
    Ok(users
        .iter()
        .map(|(name, hashes)| json!(user::row(name, hashes)))
        .collect())
}

/// With `is_new`, the user must not exist. Otherwise it must.
pub(super) async fn set_password(call: Call<'_>) -> Answer {
    let name = user::user_name(&call.text("name")?).map_err(Problem::invalid)?;
    let (password, is_new): (_, bool) = (call.text("password")?, call.take("is_new")?);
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
        (true, false) => {}
    }
    user::change(call.admin, &name, &Hash::ALL, Some(&Secret::new(password))).await?;
    Ok(json!({}))
}

pub(super) async fn delete_user(call: Call<'_>) -> Answer {
    let name = call.text("name")?;
    let users = call.admin.list_users().await.when("listing users")?;
    let hashes = users.get(name.as_str()).ok_or_else(|| no_user(&name))?;
    let rules = user::Rules::of(call.admin, &name).await?;
    user::delete(call.admin, &name, hashes, &rules.deleted).await?;
    Ok(json!({ "kept_rules": rules.kept.len() }))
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
        principal: acl::principal(&call.text("principal")?).map_err(Problem::invalid)?,
        operations: acl::operations(&call.text("operations")?).map_err(Problem::invalid)?,
        resources: vec![acl::target(&call.text("resource")?).map_err(Problem::invalid)?],
        deny: call.take("deny")?,
        host: acl::host(&call.text("host")?).map_err(Problem::invalid)?,
    };
    Ok(json!(acl::rules(&acl::create(call.admin, &create).await?)))
}

/// The body is a row of [`acls`].
pub(super) async fn delete_acl(call: Call<'_>) -> Answer {
    let mut acls = acl::list(call.admin).await?;
    acls.retain(|it| json!(acl::rules(std::slice::from_ref(it))[0]) == call.input);
    if acls.is_empty() {
        return Err(Problem::new(StatusCode::NOT_FOUND, "there is no such rule"));
    }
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
        principal: acl::principal(&call.text("principal")?).map_err(Problem::invalid)?,
        operation: call.parse("operation")?,
        resource: acl::target(&call.text("resource")?).map_err(Problem::invalid)?,
        host: host
            .map(|it| it.parse())
            .transpose()
            .map_err(Problem::invalid)?,
    };
    Ok(json!(acl::decide(call.admin, &check).await?))
}

pub(super) async fn quotas(call: Call<'_>) -> Answer {
    Ok(json!(quota::rows(quota::list(call.admin).await?)))
}

pub(super) async fn set_quota(call: Call<'_>) -> Answer {
    let entity = quota::Whose::deserialize(&call.input)
        .map_err(Problem::invalid)?
        .entity()?;
    let given = [(call.text("key")?, call.text("value")?)];
    Ok(json!(quota::rows(
        quota::set(call.admin, &entity, &given).await?
    )))
}

pub(super) async fn delete_quota(call: Call<'_>) -> Answer {
    let entity = quota::Whose::deserialize(&call.input)
        .map_err(Problem::invalid)?
        .entity()?;
    let keys = [call.text("key")?];
    Ok(json!(quota::rows(
        quota::delete(call.admin, &entity, &keys).await?
    )))
}
