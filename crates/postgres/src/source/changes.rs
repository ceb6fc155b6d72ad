//! Turns the messages of `pgoutput` into events.
//!
//! A transaction is passed on as it arrives, so its size costs no memory. After a restart the server sends
//! the transaction at the offset from its start, and the changes up to the offset's index are left out.

use std::collections::BTreeMap;
use std::time::Duration;

use connect::{Batch, Bytes, Env, Result};
use env::Mono;

use super::events::{self, Events, Provenance};
use super::keys::{self, Shifts};
use super::large::{Lookup, Partial};
use super::ledger::Want;
use super::markers::Tally;
use super::offset::Position;
use super::repeat::Route;
use super::table::Table;
use super::visibility::Visibility;
use super::watch::Watch;
use super::{Task, catalog, drift, history, repeat, signal};
use crate::pgoutput::{self, Lsn, Malformed, Message, Old};
use crate::wire::Connection;

/// How often, and with which pause, the source looks whether a transaction of the stream is visible.
const LOOKS_MAX: u32 = 100;
const LOOK_PAUSE: Duration = Duration::from_millis(20);
/// How long the large values of a table are left to a snapshot after they could not be read.
const BLOCKED_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct Changes {
    pub catalog: Connection,
    pub watch: Watch,
    /// The transactions of the stream that were not visible when the source has looked last.
    pub unseen: Vec<u32>,
    /// The commit that the stream must show again. See [`Offset::last_commit`](super::offset::Offset::last_commit).
    pub expected: Option<(Lsn, i64)>,
    pub transaction: Option<Transaction>,
    tables: BTreeMap<u32, Described>,
    /// Until when the large values of a table are not read.
    blocked: BTreeMap<u32, Mono>,
}

pub(super) struct Transaction {
    pub provenance: Provenance,
    /// The number of changes so far.
    index: u64,
    tally: Option<Tally>,
    shifts: Shifts,
}

enum Described {
    /// The message that describes it. The server also describes partitions whose changes name their root.
    Announced(Bytes),
    /// Without a table, the filters leave it out.
    Defined {
        table: Option<Box<Table>>,
        has_signals: bool,
        /// The message that has described it, if it is partitioned.
        root: Option<Bytes>,
    },
}

/// The event of a change that lacks large values.
enum Outcome<'a> {
    /// It has placeholders.
    AsItIs,
    /// This message has the values.
    Whole(Bytes),
    /// Only the old key gets an event. A later change or a snapshot has the row.
    Removal(Old<'a>),
    Nothing,
}

impl Changes {
    pub fn new(catalog: Connection, watch: Watch) -> Changes {
        Changes {
            catalog,
            watch,
            unseen: Vec::new(),
            expected: None,
            transaction: None,
            tables: BTreeMap::new(),
            blocked: BTreeMap::new(),
        }
    }

    /// Notes that all transactions have been sent that commit before `sent`. So the offset also advances while
    /// only other tables change.
    pub fn pass<E: Env>(&mut self, task: &mut Task<E>, sent: Lsn) -> Result<()> {
        if self.transaction.is_none() {
            if self.expected.is_some_and(|(lsn, _)| sent > lsn) {
                self.verify(task, None)?;
            }
            advance(task, (sent, 0));
        }
        Ok(())
    }

    /// Adds the events of the message in `frame` to `batch`, and moves the offset behind them. Returns the bytes
    /// that it has read from a table.
    pub async fn apply<E: Env>(
        &mut self,
        task: &mut Task<E>,
        frame: &Bytes,
        lsn: Lsn,
        now_us: i64,
        batch: &mut Batch,
    ) -> Result<usize> {
        let message = pgoutput::decode(frame)?;
        let oids = match (&message, &mut self.transaction) {
            (Message::Relation(relation), _) => {
                self.tables.insert(
                    relation.oid,
                    Described::Announced(Bytes::copy_from_slice(frame)),
                );
                return Ok(0);
            }
            (Message::Type { .. }, _) => return Ok(0),
            (
                &Message::Begin {
                    commit_lsn,
                    commit_time_us,
                    xid,
                },
                None,
            ) => {
                let provenance = Provenance {
                    commit_lsn,
                    lsn,
                    time_us: commit_time_us,
                    xid: xid.into(),
                    origin: None,
                };
                return self.begin(task, provenance).map(|()| 0);
            }
            (&Message::Origin { lsn, name }, Some(transaction)) => {
                transaction.provenance.origin = Some((name.into(), lsn));
                return Ok(0);
            }
            (&Message::Commit { end_lsn, .. }, Some(transaction)) => {
                if end_lsn > task.offset.position.0 {
                    transaction.tally.iter().for_each(|it| it.end(batch));
                    transaction.shifts.repair(&mut task.ledger);
                }
                self.transaction = None;
                task.offset.quiet_from = task.offset.quiet_from.max(Some(end_lsn));
                advance(task, (end_lsn, 0));
                return Ok(0);
            }
            (
                Message::Insert { table, .. }
                | Message::Update { table, .. }
                | Message::Delete { table, .. },
                Some(_),
            ) => std::slice::from_ref(table),
            (Message::Truncate { tables }, Some(_)) => &tables[..],
            _ => return Err(Malformed.into()),
        };
        let transaction = self
            .transaction
            .as_mut()
            .expect("a change is within a transaction");
        (transaction.index, transaction.provenance.lsn) = (transaction.index + 1, lsn);
        let (position, xid) = (
            (transaction.provenance.commit_lsn, transaction.index),
            transaction.provenance.xid as u32,
        );
        while let Some(oid) = self.watch.renamed_roots.pop() {
            if let Some(Described::Defined {
                root: Some(bytes), ..
            }) = self.tables.get(&oid)
            {
                self.tables.insert(oid, Described::Announced(bytes.clone()));
            }
        }
        let (is_new, mut read_bytes) = (position > task.offset.position, 0);
        for &oid in oids {
            if let Described::Announced(bytes) = self.tables.get(&oid).ok_or(Malformed)? {
                let bytes = bytes.clone();
                let defined = Box::pin(self.define(task, bytes, xid, is_new)).await?;
                self.tables.insert(oid, defined);
            }
            let Some(Described::Defined {
                table, has_signals, ..
            }) = self.tables.get(&oid)
            else {
                continue;
            };
            let partial = table.as_ref().and_then(|it| Partial::of(it, &message));
            if let (true, Message::Insert { new, .. }) = (*has_signals && is_new, &message) {
                Box::pin(self.catch_up(task, xid)).await?;
                signal::receive(task, new);
            }
            let route = repeat::route(&mut task.offset, task.ledger.get(oid), position, xid);
            let mut outcome = Outcome::AsItIs;
            if let (Some(partial), Route::Emit | Route::Replay) = (partial, route) {
                outcome = Box::pin(self.complete(task, oid, &partial, xid)).await?;
            }
            match outcome {
                Outcome::AsItIs => self.emit(task, oid, &message, frame, route, now_us, batch)?,
                Outcome::Whole(frame) => {
                    read_bytes += frame.len();
                    self.emit(
                        task,
                        oid,
                        &pgoutput::decode(&frame)?,
                        &frame,
                        route,
                        now_us,
                        batch,
                    )?
                }
                Outcome::Removal(old) => self.emit(
                    task,
                    oid,
                    &Message::Delete { table: oid, old },
                    frame,
                    route,
                    now_us,
                    batch,
                )?,
                Outcome::Nothing => {}
            }
        }
        advance(task, position);
        Ok(read_bytes)
    }

    fn begin<E: Env>(&mut self, task: &mut Task<E>, provenance: Provenance) -> Result<()> {
        let commit = (provenance.commit_lsn, provenance.time_us);
        if self.expected.is_some_and(|(lsn, _)| commit.0 >= lsn) {
            self.verify(task, Some(commit))?;
        }
        if task.offset.has_skipped(commit.0) {
            let why = format!(
                "the server's WAL has a transaction at {} that was not there when the connector passed it",
                commit.0
            );
            return Err(history::distrust(&mut task.offset, why));
        }
        task.offset.last_commit = task.offset.last_commit.max(Some(commit));
        self.unseen.push(provenance.xid as u32);
        let tally = task
            .options
            .transaction_topic
            .as_ref()
            .map(|it| Tally::new(it, &provenance));
        self.transaction = Some(Transaction {
            provenance,
            index: 0,
            tally,
            shifts: Shifts::default(),
        });
        Ok(())
    }

    fn verify<E: Env>(&mut self, task: &mut Task<E>, found: Option<(Lsn, i64)>) -> Result<()> {
        match self.expected.take() {
            Some(expected) if Some(expected) != found => {
                let why = format!(
                    "the server's WAL lacks the transaction that the connector has read at {}",
                    expected.0
                );
                Err(history::distrust(&mut task.offset, why))
            }
            _ => Ok(()),
        }
    }

    async fn define<E: Env>(
        &mut self,
        task: &mut Task<E>,
        bytes: Bytes,
        xid: u32,
        is_new: bool,
    ) -> Result<Described> {
        let Message::Relation(mut relation) = pgoutput::decode(&bytes)? else {
            return Err(Malformed.into());
        };
        // The server would describe a partitioned table with its old name for ever.
        let place = self
            .watch
            .places
            .get(&relation.oid)
            .filter(|it| it.is_partitioned)
            .cloned();
        if let Some(place) = &place {
            (relation.schema, relation.name) = (&place.schema, &place.name);
        }
        let relation = &relation;
        let (oid, is_read) = (
            relation.oid,
            task.options.reads(relation.schema, relation.name),
        );
        let is_as_surveyed = match task.ledger.get(oid) {
            Some(entry) if is_read => drift::agrees(entry, relation),
            Some(entry) => entry.is_gone,
            None => !is_read && task.offset.newest_table.is_some_and(|it| oid <= it),
        };
        if !is_as_surveyed {
            self.catch_up(task, xid).await?;
        }
        // A transaction that is still invisible is left to a later survey.
        let is_surveyed = is_as_surveyed || self.watch.visibility.sees(xid);
        let is_new = is_new && is_surveyed;
        let (options, ledger) = (&task.options, &mut task.ledger);
        if ledger.get(oid).is_none() && is_read {
            ledger.edit(oid, |it| {
                drift::note_passed(it, options, relation, is_surveyed)
            });
        } else if ledger.get(oid).is_some() && is_new {
            ledger.edit(oid, |it| drift::inspect(it, options, relation));
        }
        let mut table = None;
        if let Some(entry) = ledger.get(oid).filter(|_| is_read) {
            let definition = catalog::define_relation(&mut self.catalog, relation, entry).await?;
            let surveyed = entry
                .shape
                .key
                .iter()
                .map(|it| catalog::locate(relation, entry, &[], *it));
            if is_new && !entry.is_gone && !surveyed.eq(definition.key.iter().map(|it| Some(*it))) {
                // With the whole row as its identity, the key is that of the present, which can be newer than the survey.
                self.catch_up(task, xid).await?;
                if relation.replica_identity != b'f' || definition.key.is_empty() {
                    task.ledger.edit(oid, |it| {
                        it.expect_surplus(&task.options, drift::KEY_CHANGED)
                    });
                }
            }
            let known = task.ledger.get(oid).map_or(&[][..], |it| &it.key_form);
            table = Some(Box::new(Table::new(definition, &task.options, known)));
        }
        let has_signals = task.options.has_signals_in(relation.schema, relation.name);
        // A survey during this call can have found the table.
        let is_root = self
            .watch
            .places
            .get(&oid)
            .is_some_and(|it| it.is_partitioned);
        let root = is_root.then(|| bytes.clone());
        Ok(Described::Defined {
            table,
            has_signals,
            root,
        })
    }

    /// Makes the ledger at least as new as a transaction.
    async fn catch_up<E: Env>(&mut self, task: &mut Task<E>, xid: u32) -> Result<()> {
        if !self.watch.visibility.sees(xid) {
            self.await_visible(task, xid).await?;
            self.watch.survey(task, &mut self.catalog, false).await?;
        }
        Ok(())
    }

    /// Gives up after a while, because the transaction may wait for this stream as its synchronous standby.
    async fn await_visible<E: Env>(&mut self, task: &Task<E>, xid: u32) -> Result<bool> {
        for _ in 0..LOOKS_MAX {
            if !self.unseen.contains(&xid) {
                return Ok(true);
            }
            let visibility: Visibility = self
                .catalog
                .query_one("SELECT pg_current_snapshot()")
                .await?
                .get(0)?;
            self.unseen.retain(|it| !visibility.sees(*it));
            if !visibility.sees(xid) {
                task.context.sleep(LOOK_PAUSE).await;
            }
        }
        Ok(false)
    }

    /// Reads the large values that a change lacks, or leaves its row to a snapshot.
    async fn complete<'a, E: Env>(
        &mut self,
        task: &mut Task<E>,
        oid: u32,
        partial: &Partial<'_, 'a>,
        xid: u32,
    ) -> Result<Outcome<'a>> {
        let (Some(table), Some(entry)) = (defined(&self.tables, oid), task.ledger.get(oid)) else {
            return Ok(Outcome::AsItIs);
        };
        // A placeholder is of use only to a copy that has the row.
        let is_needed =
            task.options.reads_large_values || partial.is_new_row(table) || entry.awaits_all_rows();
        if !is_needed || task.options.skips(partial.operation()) {
            return Ok(Outcome::AsItIs);
        }
        let is_blocked = self.blocked.get(&oid).is_some_and(|it| task.now() < *it);
        let (may_survey, is_visible) = (
            entry.missing.is_empty(),
            !is_blocked && self.await_visible(task, xid).await?,
        );
        let mut lookup = self.look_up(task, oid, partial, is_visible).await?;
        if matches!(lookup, Lookup::Failed) && may_survey {
            // The table can have been renamed or dropped since the last survey.
            self.watch.survey(task, &mut self.catalog, false).await?;
            lookup = self.look_up(task, oid, partial, true).await?;
        }
        let (Some(table), Some(entry)) = (defined(&self.tables, oid), task.ledger.get(oid)) else {
            return Ok(Outcome::Nothing);
        };
        let cause = "The source could not read the large values that an update has left unchanged. REPLICA IDENTITY FULL avoids that.";
        let may_repeat = task.options.snapshots.repeats && task.options.copies(&entry.name);
        let condition = partial.condition(table);
        let want = match lookup {
            Lookup::Found(frame) => return Ok(Outcome::Whole(frame)),
            Lookup::Gone => None,
            _ if entry.is_gone => None,
            Lookup::Blocked if condition.is_some() => Some(Want::ordered(cause, condition)),
            _ if may_repeat => Some(Want::needed(cause, None)),
            _ => {
                task.ledger.edit(oid, |it| it.miss(cause));
                return Ok(Outcome::AsItIs);
            }
        };
        if let Some(want) = want {
            task.ledger.edit(oid, |it| it.want(want));
            if !is_blocked {
                self.blocked.insert(oid, task.now().after(BLOCKED_PAUSE));
            }
        }
        Ok(partial
            .moved_row(table)
            .cloned()
            .map_or(Outcome::Nothing, Outcome::Removal))
    }

    async fn look_up<E: Env>(
        &mut self,
        task: &mut Task<E>,
        oid: u32,
        partial: &Partial<'_, '_>,
        is_visible: bool,
    ) -> Result<Lookup> {
        let is_dropped = task
            .ledger
            .get(oid)
            .is_none_or(|it| it.is_gone && !it.is_early);
        match defined(&self.tables, oid).zip(self.watch.places.get(&oid)) {
            Some((table, place)) if is_visible => {
                partial.complete(&mut self.catalog, table, place).await
            }
            None if is_dropped => Ok(Lookup::Gone),
            _ => Ok(Lookup::Blocked),
        }
    }

    fn emit<E: Env>(
        &mut self,
        task: &mut Task<E>,
        oid: u32,
        message: &Message<'_>,
        frame: &Bytes,
        route: Route,
        now_us: i64,
        batch: &mut Batch,
    ) -> Result<(), Malformed> {
        let (
            Some(Described::Defined {
                table: Some(table),
                root,
                ..
            }),
            Some(transaction),
        ) = (self.tables.get_mut(&oid), &mut self.transaction)
        else {
            return Ok(());
        };
        let (options, ledger) = (&task.options, &mut task.ledger);
        let (operation, mut old, new) = match message {
            Message::Insert { new, .. } => ("c", None, Some(new)),
            Message::Update { old, new, .. } => ("u", old.as_ref(), Some(new)),
            Message::Delete { old, .. } => ("d", Some(old), None),
            _ => ("t", None, None),
        };
        if root.is_some() && old.take_if(|it| keys::lacks_key(table, it)).is_some() && new.is_none()
        {
            if matches!(route, Route::Emit | Route::Replay) && !options.skips("d") {
                let cause = "A row was deleted in a partition whose replica identity lacks its key, and the topic keeps that row.";
                ledger.edit(oid, |it| it.expect_surplus(options, cause));
            }
            return Ok(());
        }
        match old {
            Some(old) if old.is_whole => table.admit(&old.tuple, options)?,
            Some(old) => table.check_width(&old.tuple)?,
            None => {}
        }
        if let Some(new) = new {
            table.admit(new, options)?;
        }
        if table.definition.is_key_deferrable {
            transaction.shifts.note(table, old, new);
        }
        if operation == "t"
            && (transaction.provenance.commit_lsn, transaction.index) > task.offset.position
        {
            let is_surveyed = self
                .watch
                .visibility
                .sees(transaction.provenance.xid as u32);
            ledger.edit(oid, |entry| {
                (entry.is_suspect, entry.is_truncated) =
                    (false, entry.is_truncated || !is_surveyed);
            });
        }
        let tally = transaction
            .tally
            .as_mut()
            .filter(|_| route != Route::Replay);
        if route == Route::Skip || route == Route::Count && tally.is_none() {
            return Ok(());
        }
        if options.skips(operation) {
            if operation == "t" && route != Route::Count {
                ledger.edit(oid, |it| drift::note_skipped_truncation(it, options));
            }
            return Ok(());
        }
        if matches!(operation, "u" | "d")
            && !table.has_old_keys
            && ledger.get(oid).is_some_and(|it| it.surplus.is_empty())
        {
            ledger.edit(oid, |it| it.doubt("Its old rows lack columns of its key, so updates and deletes can miss their rows. It needs REPLICA IDENTITY FULL."));
        }
        let source = &events::source(options, table, &transaction.provenance, "false");
        let batch = if route == Route::Count {
            &mut Batch::default()
        } else {
            batch
        };
        let mut events = Events {
            options,
            ledger,
            table,
            source,
            tally,
            now_us,
            frame,
            batch,
            beginning: &mut None,
        };
        match (operation, old, new) {
            ("c", _, Some(new)) => events.add("c", new),
            (_, old, Some(new)) => events.update(old, new),
            (_, Some(old), None) => events.delete(old),
            (_, None, None) => events.truncate(),
        }
        Ok(())
    }
}

fn defined(tables: &BTreeMap<u32, Described>, oid: u32) -> Option<&Table> {
    match tables.get(&oid)? {
        Described::Defined { table, .. } => table.as_deref(),
        Described::Announced(_) => None,
    }
}

fn advance<E: Env>(task: &mut Task<E>, position: Position) {
    task.offset.advance(position);
    if task.offset.deferred.is_some() {
        repeat::finish(&mut task.offset, &mut task.ledger);
    }
}
