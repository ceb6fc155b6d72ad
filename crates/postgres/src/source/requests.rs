//! Turns the requests of `ottla-connect verify --repair` and of sinks into snapshots.
//!
//! A request for a repair is an offset that a plain producer has written. Its partition is `{"request": NAME}`, and
//! its value `{"table": OID, "condition": SQL}`. The task removes it in the transaction that stores the table's entry,
//! so a crash neither loses nor repeats it. A sink's request is a growing number for a topic, which the entry keeps.

use std::collections::BTreeSet;

use connect::{Batch, Config, Env, Json, Trouble};
use serde::Deserialize;

use super::Task;
use super::ledger::{CONDITION_BYTES_MAX, Want};
use super::settings::SNAPSHOT;

pub(super) const REQUEST: &str = "request";

#[derive(Default)]
pub(super) struct Requests {
    /// The repairs whose removal the worker has not read back yet.
    taken: BTreeSet<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Repair {
    table: u32,
    /// Without it, the topic gets all rows, and loses the others if it can.
    condition: Option<String>,
}

impl Requests {
    pub fn take<E: Env>(&mut self, task: &mut Task<E>, batch: &mut Batch) {
        let (stored, earlier) = (
            task.context.stored_offsets(REQUEST),
            std::mem::take(&mut self.taken),
        );
        for (partition, offset) in stored.iter() {
            let name = partition.to_string();
            if !earlier.contains(&name) {
                batch.offsets.set(partition.clone(), Json::Null);
                match repair(task, offset) {
                    Ok(()) => task.context.resolve(REQUEST),
                    Err(why) => task.context.raise(
                        REQUEST,
                        Trouble::warning(
                            format_args!("the request {:.100}", partition[REQUEST].to_string()),
                            why,
                            "It has no effect. Run verify again.",
                        ),
                    ),
                }
            }
            self.taken.insert(name);
        }
        let numbers = task.context.snapshot_requests();
        let number = |topic: &String| numbers.get(topic).copied().unwrap_or_default();
        for oid in task
            .ledger
            .select(|it| !it.is_gone && number(&it.topic) > it.served)
        {
            task.ledger.edit(oid, |entry| {
                entry.served = number(&entry.topic);
                if task.options.copies(&entry.name) && task.options.snapshots.repeats {
                    entry.want(Want {
                        is_awaited: true,
                        ..Want::ordered("A sink has asked for a snapshot.", None)
                    });
                }
            });
        }
    }
}

/// Whether a source with these settings serves the requests of sinks for all its topics. A router renames them.
pub(super) fn are_served(config: &Config) -> bool {
    let value = |name| {
        config
            .get(name)
            .map_or(String::new(), |it| it.trim().to_lowercase())
    };
    matches!(
        &*value(SNAPSHOT),
        "" | "initial" | "always" | "when_needed" | "exported"
    ) && value("snapshot.repeat.mode") != "never"
        && value("snapshot.include.collection.list").is_empty()
        && !config.iter().any(|(name, it)| {
            name.starts_with("transforms.") && name.ends_with(".type") && it.contains("Router")
        })
}

/// Checks the offset of a request.
pub(super) fn check(offset: &Json) -> Result<(), String> {
    parse(offset).map(drop)
}

fn parse(offset: &Json) -> Result<Repair, String> {
    let repair = Repair::deserialize(offset).map_err(|error| {
        format!("It must be like {{\"table\": 16385, \"condition\": \"id = 7\"}}: {error}.")
    })?;
    // A second statement could leave the transaction, which only reads.
    match repair
        .condition
        .as_ref()
        .is_some_and(|it| it.contains(';') || it.len() >= CONDITION_BYTES_MAX)
    {
        true => Err("Its condition must be shorter than 64 KiB, and have no semicolon.".to_owned()),
        false => Ok(repair),
    }
}

fn repair<E: Env>(task: &mut Task<E>, offset: &Json) -> Result<(), String> {
    let Repair { table, condition } = parse(offset)?;
    let Some(entry) = task.ledger.get(table).filter(|it| !it.is_gone) else {
        return Err(format!("The source reads no table with the OID {table}."));
    };
    let want = Want {
        clears: condition.is_none() && task.options.can_clear(&entry.name),
        ..Want::ordered("A repair was requested.", condition)
    };
    task.ledger.edit(table, |it| it.want(want));
    Ok(())
}
