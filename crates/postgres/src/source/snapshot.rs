//! Copies the rows of one table: has its [`chunks`](super::chunks) read, and turns them into events.
//!
//! A chunk is read by a task of its own, so the server never waits for the brokers, and works on the next chunk while
//! this one becomes events. [`super::repeat`] says when a chunk may be read.

use connect::{Batch, Bytes, Env, Error, Struct};
use env::{Clock, Either, Mono, Spawner};
use tokio::sync::oneshot;

use super::chunks::{Choice, Chunk, Obstacle, Order, Scan};
use super::events::{self, Beginning, Events, Provenance};
use super::ledger::{Entry, Want};
use super::offset::Progress;
use super::survey::Place;
use super::table::Table;
use super::visibility::{self, Visibility};
use super::{Task, catalog, is_full};
use crate::pgoutput::{Lsn, Tuple};
use crate::wire::{Connection, literal};

pub(super) struct Snapshot {
    table: Table,
    want: Want,
    /// It is there if each chunk has a snapshot of its own.
    order: Option<Order>,
    /// What the transaction sees, if there is one, and an LSN behind all those commits.
    pub seen: Option<(Visibility, Lsn)>,
    reading: Reading,
    /// When the newest chunk was requested.
    pub requested_at: Mono,
    rows: std::vec::IntoIter<Bytes>,
    /// Whether `rows` are the last ones.
    is_ending: bool,
    /// Whether a chunk has arrived.
    pub has_begun: bool,
    is_resumed: bool,
    has_rows: bool,
    beginning: Option<Beginning>,
    provenance: Provenance,
    /// The `source` of all rows in the middle of the table.
    source: Struct,
    /// The `source.snapshot` of the first and of the last row, if they have one of their own.
    pub first_place: Option<&'static str>,
    pub last_place: Option<&'static str>,
}

enum Reading {
    Idle(Box<Scan>),
    /// The task has the session, and ends if this is dropped.
    Busy(oneshot::Receiver<(Box<Scan>, Connection, Result<Chunk, Obstacle>)>),
    Over,
}

impl Snapshot {
    /// Prepares the snapshot that `entry` is copying. It begins a transaction if the table has no useful key.
    pub async fn start<E: Env>(
        task: &Task<E>,
        session: &mut Connection,
        (oid, entry): (u32, &Entry),
        place: &Place,
        needs_transaction: bool,
    ) -> Result<Snapshot, Obstacle> {
        let (options, want) = (
            &task.options,
            entry.copying.clone().expect("the caller has begun it"),
        );
        let table = Table::new(
            catalog::define_surveyed(session, oid, place, entry).await?,
            options,
            &entry.key_form,
        );
        if !describes(entry, &table) {
            return Err(Obstacle::Altered);
        }
        // A table whose schema is published has no row filter.
        let sql = format!(
            "SET LOCAL lock_timeout = 100; SELECT pg_current_snapshot(), (SELECT pg_get_expr(prqual, prrelid) \
               FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid JOIN pg_class c ON c.oid = prrelid \
               WHERE prrelid = {oid} AND pubname = {} \
                 AND NOT EXISTS (SELECT FROM pg_publication_namespace WHERE (pnpubid, pnnspid) = (p.oid, relnamespace)))",
            literal(&options.publication)
        );
        let row = session.query_one(&sql).await?;
        let choice = Choice {
            query: options
                .snapshots
                .queries
                .get(&entry.name)
                .map(String::as_str),
            condition: want.condition.as_deref(),
            filter: row.optional(1),
            rows_max: options.snapshots.chunk_rows_max,
        };
        let order = Order::of(&table).filter(|_| !needs_transaction);
        let done = (want.done.clone()).filter(|key| order.as_ref().is_some_and(|it| it.fits(key)));
        let keys = order
            .clone()
            .map(|it| (it, done.clone().unwrap_or_default()));
        let mut scan = Box::new(Scan::new(&table, place, &entry.shape, &choice, keys));
        let mut seen = None;
        if want.is_announcement() {
            scan.skip();
        } else if order.is_none() {
            let view = visibility::begin(session).await?;
            if !view.is_exact {
                session.query("ROLLBACK").await?;
                return Err(Obstacle::Restless);
            }
            let sql = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END";
            seen = Some((view.visibility, session.query_one(sql).await?.get(0)?));
        }
        let lsn = task.offset.position.0;
        let provenance = Provenance {
            commit_lsn: lsn,
            lsn,
            time_us: task.now_us(),
            xid: row.get::<Visibility>(0)?.xmin().into(),
            origin: None,
        };
        let usual = if want.is_first() {
            "true"
        } else {
            "incremental"
        };
        Ok(Snapshot {
            source: events::source(options, &table, &provenance, usual),
            first_place: (want.is_first() && done.is_none()).then_some("first_in_data_collection"),
            last_place: None,
            table,
            want,
            order,
            seen,
            reading: Reading::Idle(scan),
            requested_at: task.now(),
            rows: Vec::new().into_iter(),
            is_ending: false,
            has_begun: false,
            is_resumed: done.is_some(),
            has_rows: false,
            beginning: None,
            provenance,
        })
    }

    pub fn oid(&self) -> u32 {
        self.table.definition.oid
    }

    /// The progress before the first row.
    pub fn progress(&self) -> Progress {
        Progress {
            table: self.oid(),
            key: (self.want.done.clone())
                .filter(|_| self.is_resumed)
                .unwrap_or_default(),
        }
    }

    /// Whether the table still has the name, the columns and the key with which it is read.
    pub fn fits(&self, entry: &Entry) -> bool {
        describes(entry, &self.table)
    }

    pub fn is_reading(&self) -> bool {
        matches!(self.reading, Reading::Busy(_))
    }

    /// Whether it has rows that are not events yet.
    pub fn has_backlog(&self) -> bool {
        self.rows.len() > 0
    }

    pub fn is_complete(&self) -> bool {
        self.is_ending && !self.has_backlog()
    }

    /// Whether the backlog ends a table of the connector's first snapshot.
    pub fn ends_first(&self) -> bool {
        self.is_ending && self.has_backlog() && self.want.is_first()
    }

    /// Starts to read the next chunk, unless the last one has arrived. That takes the session.
    pub fn request<E: Env>(&mut self, env: &E, session: &mut Option<Connection>) {
        let mut scan = match std::mem::replace(&mut self.reading, Reading::Over) {
            Reading::Idle(scan) => scan,
            other => return self.reading = other,
        };
        let mut session = session.take().expect("an idle snapshot has a session");
        let ((mut sender, receiver), clock) = (oneshot::channel(), env.clock().clone());
        env.spawner().spawn("postgres-chunk", async move {
            if let Either::First(result) =
                env::race(scan.read(&mut session, &clock), sender.closed()).await
            {
                // The snapshot can have ended meanwhile.
                let _ = sender.send((scan, session, result));
            }
        });
        (self.reading, self.requested_at) = (Reading::Busy(receiver), env.clock().mono());
    }

    /// Waits for the chunk, and gives the session back with it. Returns false at `deadline`.
    pub async fn receive<E: Env>(
        &mut self,
        task: &mut Task<E>,
        session: &mut Option<Connection>,
        deadline: Mono,
        batch: &mut Batch,
    ) -> Result<bool, Obstacle> {
        let Reading::Busy(receiver) = &mut self.reading else {
            return Ok(false);
        };
        let Either::First(arrived) =
            env::race(receiver, task.context.env().clock().sleep_until(deadline)).await
        else {
            return Ok(false);
        };
        let (scan, returned, result) =
            arrived.map_err(|_| Error::retriable("the reader of a snapshot has ended"))?;
        (*session, self.reading) = (Some(returned), Reading::Idle(scan));
        let Chunk { rows, is_last } = result?;
        if is_last {
            self.reading = Reading::Over;
        }
        if is_last && rows.is_empty() && !self.has_begun && self.want.is_first() {
            self.want.is_awaited |= has_stale_topic(task, self.oid()).await;
        }
        // A copy is emptied only when rows can follow.
        let mut truncates = (is_last || !rows.is_empty()) && !self.has_begun && self.begin(task);
        truncates |= is_last && rows.is_empty() && self.announces(task);
        (self.rows, self.is_ending) = (rows.into_iter(), is_last);
        if truncates {
            self.beginning.get_or_insert(Beginning::Again);
            self.events(task, None, &Bytes::new(), task.now_us(), batch, |it| {
                it.truncate()
            });
        }
        Ok(true)
    }

    /// Adds the backlog to `batch` until that is full, and moves the offset behind it. `bytes` is the batch's size.
    pub fn emit<E: Env>(
        &mut self,
        task: &mut Task<E>,
        batch: &mut Batch,
        bytes: &mut usize,
    ) -> Result<(), Error> {
        let (now_us, mut last) = (task.now_us(), None);
        while !is_full(batch, *bytes)
            && let Some(row) = self.rows.next()
        {
            let place = match (
                self.first_place.take(),
                self.last_place.filter(|_| self.is_complete()),
            ) {
                (_, Some("last")) => Some("last"),
                (Some("first"), _) => Some("first"),
                (first, last) => last.or(first),
            };
            let tuple = Tuple::of_data_row(&row)?;
            self.table.admit(&tuple, &task.options)?;
            self.events(task, place, &row, now_us, batch, |it| it.add("r", &tuple));
            *bytes += row.len();
            last = Some(row);
        }
        self.has_rows |= last.is_some();
        let key = self
            .order
            .as_ref()
            .zip(last)
            .and_then(|(order, row)| order.key(&row));
        if let (Some(progress), Some(key)) = (&mut task.offset.snapshot, key) {
            progress.key = key;
        }
        Ok(())
    }

    /// Notes that the rows begin to arrive. Returns whether a truncation comes first.
    fn begin<E: Env>(&mut self, task: &mut Task<E>) -> bool {
        self.has_begun = true;
        if self.is_resumed || !self.want.is_whole() {
            return false;
        }
        let clears = self.want.clears && !task.options.skips("t");
        task.ledger.edit(self.oid(), |entry| {
            let has_surplus = (self.want.clears || !entry.surplus.is_empty())
                && !task.options.overrides(&entry.name);
            self.beginning = Some(if has_surplus {
                Beginning::First
            } else {
                Beginning::Again
            });
            entry.missing.clear();
            if clears {
                entry.surplus.clear();
            } else if self.want.clears {
                entry.doubt(&self.want.cause);
            }
            entry.copying.iter_mut().for_each(|it| it.clears = false);
        });
        clears
    }

    /// Whether a snapshot without rows ends with a truncation. Without one, a sink would not learn of it.
    fn announces<E: Env>(&self, task: &Task<E>) -> bool {
        let (options, Some(entry)) = (&task.options, task.ledger.get(self.oid())) else {
            return false;
        };
        let is_empty = self.want.is_whole() && !self.is_resumed && !self.has_rows;
        let is_due = is_empty || self.want.is_announcement() && !entry.has_written_topic();
        is_due && options.can_clear(&entry.name)
            || is_empty && self.want.is_awaited && !options.overrides(&entry.name)
    }

    fn events<E: Env>(
        &mut self,
        task: &mut Task<E>,
        place: Option<&'static str>,
        frame: &Bytes,
        now_us: i64,
        batch: &mut Batch,
        add: impl FnOnce(&mut Events<'_>),
    ) {
        let special =
            place.map(|it| events::source(&task.options, &self.table, &self.provenance, it));
        add(&mut Events {
            options: &task.options,
            ledger: &mut task.ledger,
            table: &mut self.table,
            source: special.as_ref().unwrap_or(&self.source),
            tally: None,
            now_us,
            frame,
            batch,
            beginning: &mut self.beginning,
        });
    }
}

/// Whether a table's topic has records from before the connector has started anew, and truncations get no events.
async fn has_stale_topic<E: Env>(task: &Task<E>, oid: u32) -> bool {
    let is_silent = task.options.skips("t") && !task.options.accepts_removals;
    let Some(entry) = (task.ledger.get(oid)).filter(|it| is_silent && !it.has_written_topic())
    else {
        return false;
    };
    // The topic of an empty table is usually missing.
    let ends = task
        .context
        .offsets(&entry.topic, connect::Place::End)
        .await;
    ends.is_ok_and(|it| it.values().any(|end| end.0 > 0))
}

fn describes(entry: &Entry, table: &Table) -> bool {
    let (definition, shape) = (&table.definition, &entry.shape);
    let columns = definition
        .columns
        .iter()
        .map(|it| (it.number, &it.name, it.type_oid));
    entry.name == format!("{}.{}", definition.schema, definition.name)
        && columns.eq(shape
            .columns
            .iter()
            .map(|it| (it.number, &it.name, it.type_oid)))
        && (definition
            .key
            .iter()
            .map(|it| definition.columns[*it].number))
        .eq(shape.key.iter().copied())
}
