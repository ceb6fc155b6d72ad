//! Opens a task: checks the server and the slot against the offset, creates what is missing, and notes which tables
//! need their first snapshot.

use connect::{Env, Error, Result};

use super::ledger::Want;
use super::offset::Offset;
use super::slot::{self, Found};
use super::watch::{self, Watch};
use super::{Phase, Task, drift, explain_queries, history, publication, survey};
use crate::pgoutput::Lsn;
use crate::wire::{Connection, Purpose, identifier, literal};

/// `has_offset` says whether the task's offset is a committed one.
pub(super) async fn open<E: Env>(task: &mut Task<E>, has_offset: bool) -> Result<Phase> {
    let context = task.context.clone();
    if !has_offset && task.options.snapshots.at_first {
        context.sleep(task.delay("snapshot.delay.ms")).await;
    }
    let mut session = task.connect(Purpose::Inspection).await?;
    let mut replication = None;
    let prepared = explain_queries(
        &context,
        prepare(task, &mut session, &mut replication, has_offset),
    )
    .await?;
    let mut watch = Watch::default();
    let (start, exported) = match (prepared, &mut replication) {
        (Prepared::Resumed, _) => {
            explain_queries(&context, resume(task, &mut session, &mut watch)).await?;
            if let Some(replication) = replication {
                replication.close().await;
            }
            return Ok(Phase::first(task, watch, session, None).await);
        }
        (Prepared::NewSlot, Some(replication)) => {
            explain_queries(&context, watch.maintain(task, &mut session)).await?;
            let (start, exported) =
                slot::create(&context, &mut task.options, &mut session, replication).await?;
            (Some(start), Some(exported))
        }
        (Prepared::OldSlot(start), _) => {
            explain_queries(&context, watch.maintain(task, &mut session)).await?;
            (Some(start), None)
        }
        _ => (None, None),
    };
    explain_queries(
        &context,
        begin(task, &mut session, &mut watch, start, exported),
    )
    .await?;
    // The temporary slot of a trial ends with its session.
    if let Some(session) = replication.take_if(|_| !context.is_trial()) {
        session.close().await;
    }
    Ok(Phase::first(task, watch, session, replication).await)
}

enum Prepared {
    Resumed,
    NewSlot,
    /// A user has created the slot, or a task has ended before its first commit.
    OldSlot(Lsn),
    /// The connector reads no changes.
    NoSlot,
}

async fn prepare<E: Env>(
    task: &mut Task<E>,
    session: &mut Connection,
    replication: &mut Option<Connection>,
    has_offset: bool,
) -> Result<Prepared> {
    let context = task.context.clone();
    let digits = session
        .query_one("SELECT scale(0::money::numeric); SET lc_monetary = 'C'")
        .await?
        .get(0)?;
    task.options.modes.money_digits = context
        .settings()
        .optional_int("money.fraction.digits")
        .map_or(digits, |it| it as u8);
    if !task.options.streams {
        return Ok(if has_offset {
            Prepared::Resumed
        } else {
            Prepared::NoSlot
        });
    }
    let replication = replication.insert(task.connect(Purpose::Replication).await?);
    history::verify(replication, &mut task.offset).await?;
    if context.is_trial() {
        return Ok(Prepared::NewSlot);
    }
    let options = &task.options;
    let prepared = match slot::find(session, options).await? {
        Found::Missing if !has_offset || options.snapshots.after_lost_slot => Prepared::NewSlot,
        Found::Invalid if options.snapshots.after_lost_slot => {
            replication
                .query(&format!(
                    "DROP_REPLICATION_SLOT {}",
                    identifier(&options.slot)
                ))
                .await?;
            Prepared::NewSlot
        }
        found if has_offset => found
            .continuing(options, Some(&task.offset))
            .map(|_| Prepared::Resumed)?,
        found => match found.continuing(options, None)? {
            slot::Slot {
                reader: Some(process),
                ..
            } => {
                return Err(Error::retriable(format_args!(
                    "the process {process} reads the replication slot {}, and each connector needs its own slot.name",
                    options.slot
                )));
            }
            slot => Prepared::OldSlot(slot.confirmed),
        },
    };
    publication::provide(
        session,
        context.settings(),
        options,
        !matches!(prepared, Prepared::NewSlot),
    )
    .await?;
    Ok(prepared)
}

/// Starts at a slot's position, with the tables as its snapshot shows them.
async fn begin<E: Env>(
    task: &mut Task<E>,
    session: &mut Connection,
    watch: &mut Watch,
    start: Option<Lsn>,
    exported: Option<String>,
) -> Result<()> {
    let survey = match exported {
        Some(name) => {
            let (begin, name) = (survey::BEGIN, literal(&name));
            session
                .query(&format!("{begin}; SET TRANSACTION SNAPSHOT {name}"))
                .await?;
            let survey = task.survey(session).await?;
            session.query("COMMIT").await?;
            survey
        }
        None => watch::take(task, session).await?,
    };
    task.offset = Offset {
        position: (start.unwrap_or(survey.wal_end), 0),
        history: task.offset.history.take(),
        ..Offset::default()
    };
    let options = &task.options;
    drift::adopt(&mut task.ledger, &mut task.offset, options, &survey);
    for oid in task.ledger.select(|it| !it.is_gone) {
        task.ledger.edit(oid, |entry| {
            (entry.is_deferred, entry.covered) = (false, None);
            entry.wanted = options.copies(&entry.name).then(Want::first);
            // An entry has records only if a lost slot is replaced.
            if !entry.written.is_empty() {
                entry.keep_surplus(options, "The slot was lost, and the topic keeps the rows that were deleted until the new one.");
            }
        });
    }
    task.has_publication = survey.publication.oid != 0;
    watch.report(task, &survey)
}

async fn resume<E: Env>(
    task: &mut Task<E>,
    session: &mut Connection,
    watch: &mut Watch,
) -> Result<()> {
    if task.options.streams || task.is_copying_alone() {
        watch.survey(task, session, true).await?;
    }
    let options = &task.options;
    if options.snapshots.at_each_start {
        for oid in task
            .ledger
            .select(|it| !it.is_gone && !it.awaits_all_rows() && options.copies(&it.name))
        {
            task.ledger.edit(oid, |it| {
                it.want(Want::ordered("The setting snapshot.mode is always.", None))
            });
        }
    }
    Ok(())
}
