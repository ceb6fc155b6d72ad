//! Shows and sets the levels of the log (KIP-495), for one worker or for all that run (KIP-976).

use env::{Clock, Env};
use serde::Deserialize;

use super::{Handled, Query, Response, parse};
use crate::loggers::Entry;
use crate::store::Configs;
use crate::worker::Shared;
use crate::{Json, LogLevel, json};

const NAME_BYTES_MAX: usize = 200;
const LOGGERS_MAX: usize = 1000;

pub(super) fn list<E: Env>(shared: &Shared<E>) -> Response {
    let all = shared.worker.loggers.all().into_iter();
    Response::json(200, all.map(|(name, it)| (name, describe(it))).collect())
}

pub(super) fn show<E: Env>(shared: &Shared<E>, name: &str) -> Handled {
    let entry = shared.worker.loggers.all().remove(name);
    let entry = entry.ok_or_else(|| Response::error(404, format!("Logger {name} not found.")))?;
    Ok(Response::json(200, describe(entry)))
}

pub(super) async fn set<E: Env>(
    shared: &Shared<E>,
    name: &str,
    query: Query<'_>,
    body: &[u8],
) -> Handled {
    let (loggers, level) = (&shared.worker.loggers, level(body)?);
    let all = loggers.all();
    if name.len() > NAME_BYTES_MAX || all.len() >= LOGGERS_MAX && !all.contains_key(name) {
        return Err(Response::error(
            400,
            format!(
                "A worker has at most {LOGGERS_MAX} loggers, and a name has at most {NAME_BYTES_MAX} bytes."
            ),
        ));
    }
    let scope = query.values("scope").last().unwrap_or("worker");
    let is_for_all = scope.eq_ignore_ascii_case("cluster");
    if !is_for_all && !scope.eq_ignore_ascii_case("worker") {
        return Err(Response::error(
            400,
            "The parameter scope must be worker or cluster.",
        ));
    }
    if is_for_all {
        let decide = || std::future::ready((vec![Configs::put_log_level(name, level)], ()));
        shared.configs.update(decide).await?;
    }
    let changed = loggers.set(name, level, shared.env.clock().wall());
    Ok(match is_for_all {
        true => Response::empty(204),
        false => Response::json(200, json!(changed)),
    })
}

fn level(body: &[u8]) -> Handled<LogLevel> {
    #[derive(Deserialize)]
    struct Request {
        level: Option<String>,
    }
    let request: Request = parse(body, r#"{"level": "DEBUG"}"#)?;
    let name = request.level.ok_or_else(|| {
        Response::error(
            400,
            "Desired 'level' parameter was not specified in request.",
        )
    })?;
    serde_json::from_value(name.to_ascii_uppercase().into())
        .map_err(|_| Response::error(404, format!("invalid log level '{name}'.")))
}

fn describe(entry: Entry) -> Json {
    json!({"level": entry.level, "last_modified": entry.modified.map(|it| it.0)})
}
