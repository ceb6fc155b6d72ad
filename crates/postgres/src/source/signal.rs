//! Debezium's signals, which are the new rows of a table with the columns id, type and data.

use connect::{Env, Trouble};
use serde::Deserialize;

use super::Task;
use super::filter::{is_in, pattern};
use super::ledger::Want;
use crate::pgoutput::{Cell, Tuple};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Request {
    data_collections: Vec<String>,
    additional_conditions: Vec<Condition>,
    /// The older form, for all tables.
    additional_condition: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Condition {
    data_collection: String,
    filter: String,
}

/// Acts on a signal. The status shows a wrong one until the next is right.
pub(super) fn receive<E: Env>(task: &mut Task<E>, row: &Tuple<'_>) {
    let mut texts = row.clone().map(|cell| match cell {
        Cell::Text(text) => String::from_utf8_lossy(text).into_owned(),
        _ => String::new(),
    });
    let [id, kind, data] = [(); 3].map(|()| texts.next().unwrap_or_default());
    let result = match kind.trim() {
        "execute-snapshot" => execute(task, &data),
        "stop-snapshot" => stop(task, &data),
        // Debezium writes these to its own table.
        "snapshot-window-open" | "snapshot-window-close" => return,
        "log" => Ok(()),
        _ => Err(
            "The source knows only the types execute-snapshot, stop-snapshot and log.".to_owned(),
        ),
    };
    match result {
        Ok(()) => {
            tracing::info!(
                connector = task.context.name(),
                id,
                kind,
                data,
                "received a signal"
            );
            task.context.resolve("signal");
        }
        Err(why) => {
            let trouble = Trouble::warning(
                format_args!("the signal {id:.100}"),
                why,
                "It has no effect. Send a corrected one.",
            );
            task.context.raise("signal", trouble);
        }
    }
}

fn execute<E: Env>(task: &mut Task<E>, data: &str) -> Result<(), String> {
    let request = parse(data)?;
    if request.data_collections.is_empty() {
        return Err("Its data-collections are empty.".to_owned());
    }
    let mut wants = Vec::new();
    for oid in tables(task, &request.data_collections)? {
        let name = &task
            .ledger
            .get(oid)
            .expect("the table is from the ledger")
            .name;
        let mut condition = request.additional_condition.clone();
        for it in &request.additional_conditions {
            if pattern(&it.data_collection.replace('"', ""))?.is_match(name) {
                condition = Some(it.filter.clone());
            }
        }
        // A second statement could leave the transaction, which only reads.
        if condition.as_ref().is_some_and(|it| it.contains(';')) {
            return Err("A filter must not contain a semicolon.".to_owned());
        }
        wants.push((oid, condition.filter(|it| !it.trim().is_empty())));
    }
    for (oid, condition) in wants {
        let want = Want::ordered("A signal has asked for a snapshot.", condition);
        task.ledger.edit(oid, |it| it.want(want));
    }
    Ok(())
}

/// Withdraws snapshots, also one that is running.
fn stop<E: Env>(task: &mut Task<E>, data: &str) -> Result<(), String> {
    let patterns = Some(parse(data)?.data_collections).filter(|it| !it.is_empty());
    for oid in tables(task, &patterns.unwrap_or_else(|| vec![".*".to_owned()]))? {
        task.ledger.edit(oid, |entry| {
            entry.interrupt(Some(Vec::new()));
            let Some(want) = entry.wanted.take() else {
                return;
            };
            let cause = format!("{} A signal has withdrawn its snapshot.", want.cause);
            if want.clears {
                entry.doubt(cause.trim());
            } else if !want.is_ordered
                || want.is_first()
                || want.is_whole() && (entry.written.is_empty() || want.done.is_some())
            {
                entry.miss(cause.trim());
            }
        });
    }
    Ok(())
}

fn parse(data: &str) -> Result<Request, String> {
    serde_json::from_str(if data.is_empty() { "{}" } else { data }).map_err(|error| {
        format!("Its data must be like {{\"data-collections\": [\"public.orders\"]}}: {error}.")
    })
}

fn tables<E: Env>(task: &Task<E>, patterns: &[String]) -> Result<Vec<u32>, String> {
    let mut tables = Vec::new();
    for text in patterns {
        let (name, patterns) = (
            text.replace('"', ""),
            Vec::from_iter(pattern(&text.replace('"', ""))),
        );
        let found = task
            .ledger
            .select(|it| !it.is_gone && (it.name == name || is_in(&patterns, &it.name)));
        if found.is_empty() {
            return Err(format!(
                "{text:.200} matches no table that the source reads."
            ));
        }
        tables.extend(found);
    }
    Ok(tables)
}
