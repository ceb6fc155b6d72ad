//! The status of connectors and tasks, restarts, and the topics that a connector has used.

use std::time::Duration;

use env::Env;
use futures_util::future::join;

use super::connectors::modify;
use super::{Handled, Query, Response, VERSION, find};
use crate::run::publisher;
use crate::store::{State, Status, StatusKey, Stored, TaskId};
use crate::worker::Shared;
use crate::{Json, json};

/// A status is most needed when the brokers fail. After this time, it comes from memory.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

pub(super) async fn connector<E: Env>(shared: &Shared<E>, name: &str) -> Handled {
    let stored = recent(shared, name).await?;
    let stored = stored
        .ok_or_else(|| Response::error(404, format!("No status found for connector {name}")))?;
    Ok(Response::json(200, describe(shared, name, &stored, &[])))
}

pub(super) async fn task<E: Env>(shared: &Shared<E>, name: &str, task: &str) -> Handled {
    let stored = recent(shared, name).await?;
    let found = stored
        .zip(task.parse().ok())
        .filter(|(stored, task)| stored.tasks().contains(task));
    let (stored, task) = found
        .ok_or_else(|| Response::error(404, format!("No status found for task {name}-{task}")))?;
    Ok(Response::json(
        200,
        describe_task(task, status(shared, name, &stored, task)),
    ))
}

async fn recent<E: Env>(shared: &Shared<E>, name: &str) -> Handled<Option<std::sync::Arc<Stored>>> {
    let both = join(shared.configs.catch_up(), shared.statuses.catch_up());
    shared.within(CATCH_UP_LIMIT, both).await;
    match shared.configs.read(|it| it.connectors.get(name).cloned()) {
        Some(stored) => Ok(Some(stored)),
        None => find(shared, name).await,
    }
}

/// A connector is only a stored configuration, so its state is its target.
pub(super) fn describe<E: Env>(
    shared: &Shared<E>,
    name: &str,
    stored: &Stored,
    restarting: &[usize],
) -> Json {
    let task = |task| {
        let mut status = status(shared, name, stored, task);
        if restarting.contains(&task) {
            status.state = State::Restarting;
        }
        describe_task(task, status)
    };
    json!({
        "name": name,
        "connector": {"state": stored.target, "worker_id": shared.options.worker_id, "version": VERSION},
        "tasks": stored.tasks().map(task).collect::<Json>(),
        "type": stored.type_name(),
    })
}

fn status<E: Env>(shared: &Shared<E>, name: &str, stored: &Stored, task: usize) -> Status {
    let id = TaskId::new(name, task);
    let local = shared
        .local
        .lock()
        .get(&id)
        .map(|it| it.status(shared.env.clock()));
    let status = local.or_else(|| shared.statuses.read(|it| it.tasks.get(&id).cloned()));
    let status = status.unwrap_or_default();
    match status.task_version >= stored.task_version(task) {
        true => status,
        false => Status {
            worker_id: status.worker_id,
            ..Status::default()
        },
    }
}

fn describe_task(task: usize, status: Status) -> Json {
    let mut json = json!({
        "id": task,
        "state": status.state,
        "worker_id": status.worker_id,
        "version": VERSION,
        "restarts": status.restarts,
        "last_error": status.last_error,
        "last_error_ms": status.last_error_ms,
        "lag": status.lag,
        "lag_ms": status.lag_ms,
        "gauges": status.gauges,
    });
    if !status.troubles.is_empty() {
        json["stalled"] = status.troubles.iter().any(|it| it.is_stall).into();
        json["troubles"] = json!(status.troubles);
    }
    if matches!(status.state, State::Failed | State::Restarting)
        && let Some(error) = status.last_error
    {
        json["trace"] = error.into();
    } else if !status.troubles.is_empty() {
        let lines = Vec::from_iter(status.troubles.iter().map(ToString::to_string));
        // Tools for Java's workers know only the trace.
        json["trace"] = lines.join("\n").into();
    }
    json
}

/// A connector consists of its tasks, so they restart with or without `includeTasks`.
pub(super) async fn restart<E: Env>(shared: &Shared<E>, name: &str, query: Query<'_>) -> Handled {
    let (includes_tasks, only_failed) = (
        query.flag("includeTasks", false)?,
        query.flag("onlyFailed", false)?,
    );
    let stored = recent(shared, name).await?.ok_or_else(|| unknown(name))?;
    let is_chosen =
        |task: &usize| !only_failed || status(shared, name, &stored, *task).state == State::Failed;
    let tasks: Vec<usize> = stored.tasks().filter(is_chosen).collect();
    restart_tasks(shared, name, &tasks).await?;
    Ok(match includes_tasks || only_failed {
        true => Response::json(202, describe(shared, name, &stored, &tasks)),
        false => Response::empty(204),
    })
}

pub(super) async fn restart_task<E: Env>(shared: &Shared<E>, name: &str, task: &str) -> Handled {
    let stored = find(shared, name).await?.ok_or_else(|| unknown(name))?;
    let number = task.parse().ok().filter(|it| stored.tasks().contains(it));
    let number =
        number.ok_or_else(|| Response::error(404, format!("Unknown task: {name}-{task}")))?;
    restart_tasks(shared, name, &[number]).await?;
    Ok(Response::empty(204))
}

async fn restart_tasks<E: Env>(shared: &Shared<E>, name: &str, tasks: &[usize]) -> Handled<()> {
    let change = |stored: &mut Stored, version| {
        stored
            .restarts
            .extend(tasks.iter().map(|task| (*task, version)))
    };
    modify(shared, name, change)
        .await?
        .map(drop)
        .ok_or_else(|| unknown(name))
}

fn unknown(name: &str) -> Response {
    Response::error(404, format!("Unknown connector: {name}"))
}

pub(super) async fn topics<E: Env>(shared: &Shared<E>, name: &str) -> Handled {
    Ok(Response::json(
        200,
        json!({name: {"topics": used_topics(shared, name).await?}}),
    ))
}

pub(super) async fn reset_topics<E: Env>(shared: &Shared<E>, name: &str) -> Handled {
    let deletion = |topic| {
        (
            StatusKey::Topic {
                connector: name.to_owned(),
                topic,
            },
            None,
        )
    };
    let deletions = used_topics(shared, name)
        .await?
        .into_iter()
        .map(deletion)
        .collect();
    (publisher::write(shared, deletions).await).map_err(|why| Response::error(500, why))?;
    Ok(Response::empty(202))
}

async fn used_topics<E: Env>(shared: &Shared<E>, name: &str) -> Handled<Vec<String>> {
    shared.statuses.catch_up().await?;
    Ok(shared
        .statuses
        .read(|it| it.topics.get(name).into_iter().flatten().cloned().collect()))
}
