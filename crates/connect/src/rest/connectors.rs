//! Creates, shows, changes and deletes connectors. These requests are linearizable.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Env;
use serde::Deserialize;

use super::{Handled, Object, Query, Response, apply, find, not_found, parse, status};
use crate::plan::{Author, Layout, Plan, claims, secret_files, secrets};
use crate::store::{Opened, Stored, Target, TaskId, encode};
use crate::worker::Shared;
use crate::{Config, Json, Mistakes, json};

const VALIDATION_LIMIT: Duration = Duration::from_secs(10);
/// A stored connector must fit into a batch of the brokers' default size.
const STORED_BYTES_MAX: usize = 1_000_000;
const SETTINGS: &str = "an object with the settings";

pub(super) async fn list<E: Env>(shared: &Shared<E>, query: Query<'_>) -> Handled {
    shared.configs.catch_up().await?;
    let connectors = shared.configs.read(|it| it.connectors.clone());
    let wants = |part| query.values("expand").any(|it| it == part);
    if query.values("expand").next().is_none() {
        return Ok(Response::json(
            200,
            json!(Vec::from_iter(connectors.keys())),
        ));
    }
    let expand = |(name, stored): (&String, &std::sync::Arc<Stored>)| {
        let status =
            wants("status").then(|| ("status", status::describe(shared, name, stored, &[])));
        let info = wants("info").then(|| ("info", info(name, &masked(shared, stored))));
        (
            name.clone(),
            Json::from_iter(status.into_iter().chain(info)),
        )
    };
    Ok(Response::json(200, connectors.iter().map(expand).collect()))
}

pub(super) async fn show<E: Env>(
    shared: &Shared<E>,
    name: &str,
    view: fn(&str, &Stored) -> Json,
) -> Handled {
    let stored = find(shared, name).await?.ok_or_else(|| not_found(name))?;
    Ok(Response::json(200, view(name, &masked(shared, &stored))))
}

/// Also masks the secrets in clear text that the connector's writer did not know to be secrets.
fn masked<E: Env>(shared: &Shared<E>, stored: &Stored) -> Stored {
    let mut stored = stored.clone();
    if stored.seal.is_none()
        && let Ok((layout, _)) = Layout::of(&shared.worker, &stored.config)
    {
        (stored.masks).extend(secrets::masks(&layout, &stored.config));
    }
    stored
}

pub(super) fn info(name: &str, stored: &Stored) -> Json {
    let tasks: Vec<_> = stored.tasks().map(|task| TaskId::new(name, task)).collect();
    json!({"name": name, "config": stored.shown(), "tasks": tasks, "type": stored.type_name()})
}

pub(super) fn tasks(name: &str, stored: &Stored) -> Json {
    let task = |task| json!({"id": TaskId::new(name, task), "config": stored.shown()});
    stored.tasks().map(task).collect()
}

pub(super) async fn create<E: Env>(shared: &Shared<E>, body: &[u8]) -> Handled {
    #[derive(Deserialize)]
    struct Request {
        #[serde(default)]
        name: String,
        config: Object,
        initial_state: Option<String>,
    }
    let request: Request = parse(body, r#"{"name": "...", "config": {...}}"#)?;
    let state = request
        .initial_state
        .map_or("RUNNING".into(), |it| it.to_ascii_uppercase());
    let target = (serde_json::from_value(state.into())).map_err(|_| {
        Response::error(400, "The initial_state must be RUNNING, PAUSED or STOPPED.")
    })?;
    let name = request.name.trim();
    let config = |old: Option<&Stored>| match old {
        Some(_) => Err(Response::error(
            409,
            format!("Connector {name} already exists"),
        )),
        None => apply(Config::new(), &request.config),
    };
    store(shared, name, target, config).await
}

pub(super) async fn put<E: Env>(shared: &Shared<E>, name: &str, body: &[u8]) -> Handled {
    let settings = parse(body, SETTINGS)?;
    store(shared, name, Target::Running, |_| {
        apply(Config::new(), &settings)
    })
    .await
}

/// A patch applies to the masked settings, so the rules for masks hold for it too.
pub(super) async fn patch<E: Env>(shared: &Shared<E>, name: &str, body: &[u8]) -> Handled {
    let changes = parse(body, SETTINGS)?;
    let config = |old: Option<&Stored>| {
        let old = old.ok_or_else(|| not_found(name))?;
        apply(masked(shared, old).shown(), &changes)
    };
    store(shared, name, Target::Running, config).await
}

/// Validation can take long, so it runs before the table's update. If the connector changes meanwhile,
/// all starts again.
async fn store<E: Env>(
    shared: &Shared<E>,
    name: &str,
    initial: Target,
    new_config: impl Fn(Option<&Stored>) -> Handled<Config>,
) -> Handled {
    loop {
        let seen = find(shared, name).await?;
        let mut config = new_config(seen.as_deref())?;
        let named = config
            .entry("name".to_owned())
            .or_insert_with(|| name.to_owned());
        if named != name || name.trim() != name {
            let named = named.trim();
            return Err(Response::error(
                400,
                format!(
                    "Connector name configuration ({named}) doesn't match connector name in the URL ({name})"
                ),
            ));
        }
        let old = seen.as_ref().map(|it| it.unseal(&shared.worker.access));
        let old = old.and_then(Result::ok);
        // A worker stores its files at each start. The other system's trouble must not keep it from running.
        let connects = old.as_ref().is_none_or(|it| it.config != config);
        let target = seen.as_ref().map_or(initial, |it| it.target);
        let (mut new, author) = validate(shared, config, old.as_ref(), target, connects).await?;
        let is_same = old.as_ref().is_some_and(|it| it.config == new.config);
        let is_sealed_anew = seal(shared, &mut new, author, seen.as_deref().zip(old.as_ref()))?;
        if encode(&new).len() > STORED_BYTES_MAX {
            return Err(Response::error(
                413,
                "The configuration is too large to be stored.",
            ));
        }
        let decide = || {
            std::future::ready(shared.configs.read(|configs| {
                let old = configs.connectors.get(name);
                let is_as_seen = old.map(|it| (&it.config, &it.seal))
                    == seen.as_ref().map(|it| (&it.config, &it.seal));
                if !is_as_seen {
                    return (Vec::new(), None);
                }
                if let Some(old) = old.filter(|it| is_same && it.task_count == new.task_count) {
                    let entries = match is_sealed_anew {
                        true => configs.put(name, Some(&old.with_settings_of(&new))),
                        false => Vec::new(),
                    };
                    return (
                        entries,
                        Some(Response::json(200, info(name, &masked(shared, old)))),
                    );
                }
                let stored = Stored {
                    version: configs.next_version,
                    target: old.map_or(initial, |it| it.target),
                    ..new.clone()
                };
                let response =
                    Response::json(if old.is_some() { 200 } else { 201 }, info(name, &stored));
                (configs.put(name, Some(&stored)), Some(response))
            }))
        };
        if let Some(response) = shared.configs.update(decide).await? {
            tracing::info!(connector = name, "stored the configuration of a connector");
            return Ok(response);
        }
    }
}

/// Encrypts the secrets of `new`. Returns whether that is a reason to store it even with the settings of `old`.
fn seal<E: Env>(
    shared: &Shared<E>,
    new: &mut Stored,
    author: Author,
    old: Option<(&Stored, &Opened)>,
) -> Handled<bool> {
    let access = &shared.worker.access;
    let Some(keys) = access.keys() else {
        return Ok(false);
    };
    let (layout, _) = Layout::of(&shared.worker, &new.config)?;
    let needs_signature = keys.is_shared()
        || access.needs_signatures()
        || author == Author::Operator && secrets::uses_worker_secrets(&layout, &new.config);
    if !needs_signature && new.masks.is_empty() {
        return Ok(false);
    }
    let is_file = access.files().any(|it| *it == new.config);
    match new.close(access, author) {
        Ok(()) => {}
        Err(_) if is_file => return Ok(false),
        Err(why) => {
            let setting = new.masks.keys().next().map_or("name", String::as_str);
            let message = format!("The connector cannot be stored safely. {why}");
            return Err(Mistakes::of(setting, message).into());
        }
    }
    // Secrets in clear text stay so while nothing changes, because other workers may lack this key.
    Ok(old.is_some_and(|(stored, opened)| match opened.signer {
        Some(signer) => signer != author,
        None => needs_signature || stored.withheld().next().is_some(),
    }))
}

/// All checks. With `connects`, also those that need the other system. The result has its secrets in clear text.
pub(super) async fn validate<E: Env>(
    shared: &Shared<E>,
    mut config: Config,
    old: Option<&Opened>,
    target: Target,
    connects: bool,
) -> Result<(Stored, Author), Mistakes> {
    let Shared {
        env,
        worker,
        options,
        ..
    } = shared;
    let (layout, _) = Layout::of(worker, &config)?;
    let former = old.and_then(|it| {
        let (config, (layout, _)) = (&it.config, Layout::of(worker, &it.config).ok()?);
        Some(secrets::Former { config, layout })
    });
    let mut mistakes = secrets::unmask(&layout, &mut config, former.as_ref());
    // A user may change the other settings of the operator's connector.
    let is_operators = worker.access.files().any(|it| *it == config)
        || old.is_some_and(|it| it.author == Author::Operator)
            && former.is_some_and(|it| secrets::has_same_secrets(&layout, &config, &it));
    let author = match is_operators {
        true => Author::Operator,
        false => Author::User,
    };
    let plan = match Plan::written_by(author, env, worker, options, &config).await {
        Ok(plan) => mistakes.or(plan)?,
        Err(more) => {
            mistakes.add_all("", more);
            return Err(mistakes);
        }
    };
    if connects {
        let name = plan.context.name();
        let mut conflicts = secret_files::exposed_by(shared, name, &config);
        conflicts.add_all("", secret_files::exposed_to_others(shared, name, &config));
        if target != Target::Stopped {
            let claimed = claims::conflicts(shared, plan.kind, &plan.context, None).await;
            conflicts.add_all("", claimed);
        }
        plan.redactor.mistakes(conflicts).or(())?;
    }
    // A system that does not respond shows no mistake. The tasks will retry it.
    let found = match connects {
        true => {
            shared
                .within(VALIDATION_LIMIT, (plan.kind.validate)(&plan.context))
                .await
        }
        false => None,
    };
    let stored = Stored {
        masks: secrets::masks(&layout, &config),
        config,
        seal: None,
        is_source: plan.kind.is_source(),
        target,
        task_count: plan.context.task_count(),
        version: 0,
        restarts: BTreeMap::new(),
    };
    let found = plan.context.settings().respell(found.unwrap_or_default());
    plan.redactor.mistakes(found).or((stored, author))
}

pub(super) async fn aim<E: Env>(shared: &Shared<E>, name: &str, target: Target) -> Handled {
    let change = |stored: &mut Stored, version| {
        if stored.target != target {
            (stored.target, stored.version) = (target, version);
        }
    };
    let stored = modify(shared, name, change).await?;
    stored.ok_or_else(|| Response::error(404, format!("Unknown connector {name}")))?;
    Ok(Response::empty(if target == Target::Stopped {
        204
    } else {
        202
    }))
}

/// Changes a connector atomically. `change` also gets the next version. `None` if there is no such connector.
pub(super) async fn modify<E: Env>(
    shared: &Shared<E>,
    name: &str,
    change: impl Fn(&mut Stored, i64),
) -> Handled<Option<Stored>> {
    let decide = || {
        std::future::ready(shared.configs.read(|configs| {
            let Some(old) = configs.connectors.get(name) else {
                return (Vec::new(), None);
            };
            let mut new = Stored::clone(old);
            change(&mut new, configs.next_version);
            let entries = if new == **old {
                Vec::new()
            } else {
                configs.put(name, Some(&new))
            };
            (entries, Some(new))
        }))
    };
    Ok(shared.configs.update(decide).await?)
}

/// The offsets stay, as in Java. If something remains in the other system, the response says so.
pub(super) async fn delete<E: Env>(shared: &Shared<E>, name: &str) -> Handled {
    let decide = || {
        std::future::ready(
            shared
                .configs
                .read(|configs| match configs.connectors.get(name) {
                    Some(old) => (configs.put(name, None), Some(old.clone())),
                    None => (Vec::new(), None),
                }),
        )
    };
    let old = shared
        .configs
        .update(decide)
        .await?
        .ok_or_else(|| not_found(name))?;
    tracing::info!(connector = name, "deleted a connector");
    let forgotten = super::skipped::forget(shared, name).await;
    if status::reset_topics(shared, name)
        .await
        .and(forgotten)
        .is_err()
    {
        tracing::warn!(
            connector = name,
            "a deleted connector's warnings or the list of its topics remain"
        );
    }
    let plan = shared.plan(&old).await;
    let note = plan.ok().and_then(|plan| {
        let note = (plan.kind.note_on_deletion)(plan.context.settings())?;
        Some(plan.redactor.text(&note))
    });
    let Some(note) = note else {
        return Ok(Response::empty(204));
    };
    tracing::warn!(connector = name, "{note}");
    Ok(Response::json(200, json!({"message": note})))
}
