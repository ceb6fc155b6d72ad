//! Decides which table is copied when. Tables are copied one by one, beside the stream.
//!
//! Each row ends with its newest state, because these rules hold:
//!
//! 1. A table waits until the stream has passed the reason for its snapshot, and until the transactions have ended
//!    that wrote to it then. Their first changes can be older than its place in the publication. A standby does not
//!    know who writes to which table, so there it waits for all transactions that were open.
//! 2. A chunk sees all transactions that the stream has shown, and the stream waits until the chunk's rows are events.
//!    So no row of a snapshot replaces a newer change. An older change can follow it, but so do all later ones.
//! 3. A table without a useful key has one snapshot for all chunks. Its changes are deferred meanwhile: the offset
//!    notes the first, and the slot keeps them. The stream then starts again from there, and shows only the deferred
//!    changes until it is back at its position. Without a key, those that the snapshot has seen are left out.
//!
//! So nothing is written to the database, and only two chunks are in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use connect::{Batch, Env, Error, Result, Trouble};
use env::Mono;

use super::chunks::Obstacle;
use super::ledger::{Entry, Ledger, Want};
use super::offset::{Offset, Position};
use super::options::Options;
use super::snapshot::Snapshot;
use super::visibility::Visibility;
use super::watch::Watch;
use super::{Task, is_full};
use crate::database::USER;
use crate::pgoutput::Lsn;
use crate::wire::{Connection, Purpose, identifier};

/// How long a poll waits for rows.
const WAIT: Duration = Duration::from_millis(100);
/// How long the snapshots read chunks before the stream has its turn.
pub(super) const TURN: Duration = Duration::from_millis(250);
/// The pause of a snapshot that waits for the stream or for a lock.
const SHORT_PAUSE: Duration = Duration::from_millis(50);
const LOOK_PAUSE: Duration = Duration::from_millis(2);
/// The pause after a refusal, and after one that makes the table start again and repeat rows.
const PAUSE: Duration = Duration::from_secs(5);
const LONG_PAUSE: Duration = Duration::from_secs(300);
const PATIENCE: Duration = Duration::from_secs(10);

pub(super) struct Repeats {
    /// Whether no stream runs beside them.
    is_alone: bool,
    /// Whether no row of the connector's first snapshot has been written.
    is_fresh: bool,
    session: Option<Connection>,
    snapshot: Option<Box<Snapshot>>,
    /// The tables that are wanted or being copied.
    waiting: BTreeMap<u32, Waiting>,
    ready: VecDeque<u32>,
    not_before: Mono,
    /// Since when some table has needed a snapshot.
    pub pending_since: Option<Mono>,
}

struct Waiting {
    /// See [`Watch::changed_at`].
    changed_at: Lsn,
    /// The transactions that it waits for, once they are known.
    writers: Option<BTreeSet<String>>,
    /// On a standby, it waits for the transactions whose ids are lower than this.
    horizon: Option<u64>,
    /// When it has last made progress.
    since: Mono,
    not_before: Mono,
    needs_transaction: bool,
}

/// An open transaction that has written to a table.
struct Writer {
    who: String,
    id: String,
    is_prepared: bool,
}

/// The transactions of the primary, as a standby knows them.
#[derive(Clone, Copy)]
struct Replayed {
    /// All with a lower id have ended.
    oldest: u64,
    next: u64,
}

/// What becomes of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Emit,
    /// It was deferred, and is emitted outside its transaction.
    Replay,
    /// Its events are in the topics. They only count for its transaction.
    Count,
    Skip,
}

impl Repeats {
    pub fn new(ledger: &Ledger, is_alone: bool) -> Repeats {
        Repeats {
            is_alone,
            is_fresh: ledger.iter().all(|(_, it)| it.written.is_empty()),
            session: None,
            snapshot: None,
            waiting: BTreeMap::new(),
            ready: VecDeque::new(),
            not_before: Mono(0),
            pending_since: None,
        }
    }

    /// Whether the stream must wait, because a chunk is older than its next changes.
    pub fn holds_up_stream(&self) -> bool {
        (self.snapshot.as_ref())
            .is_some_and(|it| it.seen.is_none() && (it.is_reading() || it.has_backlog()))
    }

    /// From when on [`Repeats::poll`] has work. The next tick can find more.
    pub fn due_at(&self, offset: &Offset) -> Option<Mono> {
        (self.snapshot.is_some() || offset.deferred.is_none() && !self.ready.is_empty())
            .then_some(self.not_before)
    }

    /// Finds the tables that are ready, and reports on the others.
    pub async fn tick<E: Env>(
        &mut self,
        task: &mut Task<E>,
        catalog: &mut Connection,
        watch: &Watch,
    ) -> Result<()> {
        let (now, pending) = (
            task.now(),
            task.ledger
                .select(|it| it.wanted.is_some() || it.copying.is_some()),
        );
        self.waiting.retain(|oid, _| {
            let stays = pending.binary_search(oid).is_ok();
            if !stays {
                task.context.resolve(&key(*oid));
            }
            stays
        });
        task.context.report("snapshot_tables", pending.len() as i64);
        let is_pending = !pending.is_empty() || task.ledger.iter().any(|(_, it)| it.is_suspect);
        self.pending_since = is_pending.then(|| self.pending_since.unwrap_or(now));
        self.ready.clear();
        if pending.is_empty() {
            self.close_session().await;
            return Ok(());
        }
        let (writers, replayed) = if task.options.streams {
            (writers(catalog).await?, replayed(catalog).await?)
        } else {
            (BTreeMap::new(), None)
        };
        for oid in pending {
            let (changed_at, is_settled) =
                (watch.changed_at(oid), self.is_settled(task, watch, oid));
            let waiting = self
                .waiting
                .entry(oid)
                .or_insert_with(|| Waiting::new(changed_at, now));
            if !is_settled || waiting.changed_at != changed_at {
                (waiting.changed_at, waiting.writers, waiting.since) = (changed_at, None, now);
                waiting.horizon = None;
            }
            if is_settled
                && task
                    .ledger
                    .get(oid)
                    .is_some_and(|it| it.wanted.as_ref().is_some_and(|it| !it.is_ordered))
            {
                task.ledger.edit(oid, |it| decline(it, &task.options));
            }
            let Some(entry) = task.ledger.get(oid).filter(|_| is_settled) else {
                continue;
            };
            // Only the first snapshot may be newer than a stream that has not started.
            let may_run = |it: &&Want| !self.is_alone || !task.options.streams || it.is_first();
            let Some(want) = entry
                .wanted
                .as_ref()
                .filter(may_run)
                .filter(|_| entry.copying.is_none())
            else {
                continue;
            };
            let present = entry
                .shape
                .leaves
                .keys()
                .filter_map(|it| writers.get(it))
                .flatten();
            let blocker = match replayed {
                Some(replayed) => waiting.blocker_on_primary(replayed).map(|xid| {
                    format!("the open transaction {xid} of the primary, because a standby cannot tell which tables that writes to")
                }),
                None => (waiting.blocker(present))
                    .map(|it| format!("{}, which has an open transaction that writes to it", it.who)),
            };
            match blocker {
                Some(blocker) if now.since(waiting.since) > PATIENCE => {
                    let cause = format!("{} Its snapshot waits for {blocker}.", want.cause);
                    let trouble = Trouble::stall(
                        &entry.name,
                        cause.trim(),
                        "Wait for that transaction, or end it.",
                    );
                    task.context.raise(key(oid), trouble);
                }
                None if now >= waiting.not_before => self.ready.push_back(oid),
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds rows to `batch`. No chunk is requested after `turn_end`. `unseen` are the transactions of the stream that
    /// the server may not show yet.
    pub async fn poll<E: Env>(
        &mut self,
        task: &mut Task<E>,
        watch: &mut Watch,
        unseen: &mut Vec<u32>,
        turn_end: Mono,
        batch: &mut Batch,
    ) -> Result<()> {
        let (deadline, mut bytes) = (task.now().after(WAIT), 0);
        while !is_full(batch, bytes) && task.now() < deadline {
            let is_due = task.now() < turn_end
                && self.due_at(&task.offset).is_some_and(|it| task.now() >= it);
            if !is_due && !self.holds_up_stream() {
                break;
            }
            let step = async {
                self.prepare(task, watch, unseen).await?;
                self.copy(task, watch, (deadline, turn_end), batch, &mut bytes)
                    .await
            };
            if let Err(obstacle) = step.await {
                watch.is_due |= matches!(obstacle, Obstacle::Altered | Obstacle::Refused(_));
                self.give_up(task, watch, obstacle).await?;
            }
        }
        Ok(())
    }

    pub async fn close(&mut self) {
        self.snapshot = None;
        self.close_session().await;
    }

    /// Starts the next table or requests its next chunk, if that is allowed.
    async fn prepare<E: Env>(
        &mut self,
        task: &mut Task<E>,
        watch: &Watch,
        unseen: &mut Vec<u32>,
    ) -> Result<(), Obstacle> {
        if let Some(snapshot) = &self.snapshot {
            let Some(entry) = task
                .ledger
                .get(snapshot.oid())
                .filter(|it| it.copying.is_some())
            else {
                // The table is gone, or a signal has withdrawn its snapshot.
                self.end(task).await;
                return Ok(());
            };
            if snapshot.is_reading() || snapshot.has_backlog() {
                return Ok(());
            }
            if !snapshot.fits(entry) {
                return Err(Obstacle::Altered);
            }
            if !self.is_settled(task, watch, snapshot.oid()) {
                self.not_before = task.now().after(SHORT_PAUSE);
                return Ok(());
            }
        }
        if self.session.is_none() {
            let mut session = task.connect(Purpose::Reading).await?;
            session.query("SET default_transaction_read_only = on; SET max_parallel_workers_per_gather = 0").await?;
            session.limit(task.options.snapshots.silence_limit);
            self.session = Some(session);
        }
        let session = self.session.as_mut().expect("it was just opened");
        if !unseen.is_empty() && self.snapshot.as_ref().is_none_or(|it| it.seen.is_none()) {
            let visibility: Visibility = session
                .query_one("SELECT pg_current_snapshot()")
                .await?
                .get(0)?;
            unseen.retain(|it| !visibility.sees(*it));
            if !unseen.is_empty() {
                task.context.sleep(LOOK_PAUSE).await;
                return Ok(());
            }
        }
        if self.snapshot.is_none() {
            self.start(task, watch).await?;
        }
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.request(task.context.env(), &mut self.session);
        }
        Ok(())
    }

    async fn start<E: Env>(&mut self, task: &mut Task<E>, watch: &Watch) -> Result<(), Obstacle> {
        let Some(oid) = self.ready.pop_front() else {
            return Ok(());
        };
        // A survey or a signal can have come since the tick.
        let waiting = self
            .waiting
            .get(&oid)
            .filter(|it| it.changed_at == watch.changed_at(oid));
        let is_wanted = task.ledger.get(oid).is_some_and(|it| it.wanted.is_some());
        let (Some(waiting), Some(place), true) = (waiting, watch.places.get(&oid), is_wanted)
        else {
            return Ok(());
        };
        task.ledger.edit(oid, |it| begin(it, &task.options));
        let entry = task.ledger.get(oid).expect("it was just edited");
        let session = self.session.as_mut().expect("the caller has opened it");
        let mut snapshot = Snapshot::start(
            task,
            session,
            (oid, entry),
            place,
            waiting.needs_transaction,
        )
        .await?;
        if let Some(want) = entry
            .copying
            .as_ref()
            .filter(|it| !it.is_first() && !it.is_announcement())
        {
            tracing::info!(
                connector = task.context.name(),
                table = entry.name,
                cause = want.cause,
                "copying a table"
            );
        }
        if let Some((visibility, end)) = &snapshot.seen {
            task.ledger.edit(oid, |it| defer(it, visibility, *end));
        }
        snapshot.first_place = snapshot
            .first_place
            .map(|it| if self.is_fresh { "first" } else { it });
        task.offset.snapshot = Some(snapshot.progress());
        self.snapshot = Some(Box::new(snapshot));
        Ok(())
    }

    /// Takes a chunk that has arrived, and adds rows to `batch`.
    async fn copy<E: Env>(
        &mut self,
        task: &mut Task<E>,
        watch: &Watch,
        (deadline, turn_end): (Mono, Mono),
        batch: &mut Batch,
        bytes: &mut usize,
    ) -> Result<(), Obstacle> {
        let Some(snapshot) = &mut self.snapshot else {
            return Ok(());
        };
        let oid = snapshot.oid();
        if !snapshot.has_backlog() {
            if !snapshot
                .receive(task, &mut self.session, deadline, batch)
                .await?
            {
                // The table can have waited for its turn, or for the brokers, much longer than for this chunk.
                if snapshot.is_reading() && task.now().since(snapshot.requested_at) > PATIENCE {
                    self.explain(
                        task,
                        oid,
                        "The query of its snapshot sends no rows.",
                        "Look for the sessions ottla-connect in pg_stat_activity.",
                    );
                }
                return Ok(());
            }
            task.context.resolve(&key(oid));
            self.waiting
                .entry(oid)
                .and_modify(|it| it.since = task.now());
            if let Some(session) = self.session.as_mut().filter(|_| snapshot.ends_first()) {
                let is_last = !has_first_rows(session, &task.ledger, watch).await?;
                snapshot.last_place = Some(if is_last {
                    "last"
                } else {
                    "last_in_data_collection"
                });
            }
            // The stream has not moved since the last chunk was requested.
            if task.now() < turn_end {
                snapshot.request(task.context.env(), &mut self.session);
            }
        }
        self.is_fresh &= !snapshot.has_backlog();
        snapshot.emit(task, batch, bytes)?;
        if snapshot.is_complete() {
            task.ledger.edit(oid, |it| it.copying = None);
            self.end(task).await;
        }
        Ok(())
    }

    /// Makes the table wait, so that it does not hold up the others.
    async fn give_up<E: Env>(
        &mut self,
        task: &mut Task<E>,
        watch: &Watch,
        obstacle: Obstacle,
    ) -> Result<()> {
        let (oid, obstacle) = match (
            task.ledger.select(|it| it.copying.is_some()).pop(),
            obstacle,
        ) {
            (_, Obstacle::Broken(error)) => return Err(error),
            (None, Obstacle::Refused(failure)) => return Err(failure.into()),
            (None, _) => return Ok(()),
            (Some(oid), obstacle) => (oid, obstacle),
        };
        let has_begun = self.snapshot.as_ref().is_some_and(|it| it.has_begun);
        let starts_again = has_begun && self.snapshot.as_ref().is_some_and(|it| it.seen.is_some());
        let mut pause = Duration::ZERO;
        match &obstacle {
            Obstacle::Locked => {
                self.explain(
                    task,
                    oid,
                    "Its snapshot waits, because another session has locked the table.",
                    "See pg_locks.",
                );
                if starts_again {
                    self.not_before = task.now().after(SHORT_PAUSE);
                    return Ok(());
                }
            }
            Obstacle::Restless => self.explain(
                task,
                oid,
                "It has no useful key, and the standby replays commits too quickly to tell which of them a snapshot sees.",
                "Wait until the standby has caught up, or give the table a primary key.",
            ),
            Obstacle::Refused(failure) => {
                let (table, role) = (
                    watch.places.get(&oid),
                    identifier(task.context.settings().string(USER)),
                );
                let advice = table.filter(|_| failure.code() == "42501").map(|it| format!(
                    " The role needs GRANT USAGE ON SCHEMA {schema} TO {role} and GRANT SELECT ON {schema}.{} TO {role}, \
                     and BYPASSRLS if the table has row security.",
                    identifier(&it.name),
                    schema = identifier(&it.schema),
                ));
                let cause = format!(
                    "Its topic lacks rows, because the source cannot copy it. {failure}{}",
                    advice.unwrap_or_default()
                );
                let name = task.ledger.get(oid).map_or("", |it| &it.name);
                if task.context.is_trial() {
                    return Err(Error::fatal(cause).context(name));
                }
                task.context.raise(
                    key(oid),
                    Trouble::stall(
                        name,
                        cause,
                        "Remove that cause. The source tries again by itself.",
                    ),
                );
                pause = if starts_again { LONG_PAUSE } else { PAUSE };
            }
            _ => self.explain(
                task,
                oid,
                "It is altered whenever its snapshot starts.",
                "Wait for the end of the migration.",
            ),
        }
        if let Some(waiting) = self.waiting.get_mut(&oid) {
            waiting.not_before = task.now().after(pause);
            waiting.needs_transaction |= matches!(obstacle, Obstacle::NeedsTransaction);
        }
        let done = task
            .offset
            .snapshot
            .as_ref()
            .filter(|_| has_begun)
            .map(|it| it.key.clone());
        task.ledger.edit(oid, |entry| {
            let done = done.or_else(|| entry.copying.as_ref()?.done.clone());
            entry.interrupt(done);
        });
        self.end(task).await;
        Ok(())
    }

    /// Drops the running snapshot, whose entry is up to date.
    async fn end<E: Env>(&mut self, task: &mut Task<E>) {
        if self
            .snapshot
            .take()
            .is_some_and(|it| it.seen.is_some() && !it.is_complete())
        {
            self.close_session().await;
        }
        task.offset.snapshot = None;
        finish(&mut task.offset, &mut task.ledger);
    }

    /// Shows why a table makes no progress, if that has lasted.
    fn explain<E: Env>(&self, task: &Task<E>, oid: u32, cause: &str, remedy: &str) {
        let has_lasted = self
            .waiting
            .get(&oid)
            .is_some_and(|it| task.now().since(it.since) > PATIENCE);
        if let Some(entry) = task.ledger.get(oid).filter(|_| has_lasted) {
            task.context
                .raise(key(oid), Trouble::stall(&entry.name, cause, remedy));
        }
    }

    fn is_settled<E: Env>(&self, task: &Task<E>, watch: &Watch, oid: u32) -> bool {
        self.is_alone || task.offset.position.0 >= watch.changed_at(oid)
    }

    async fn close_session(&mut self) {
        if let Some(session) = self.session.take() {
            session.close().await;
        }
    }
}

impl Waiting {
    fn new(changed_at: Lsn, now: Mono) -> Waiting {
        Waiting {
            changed_at,
            writers: None,
            horizon: None,
            since: now,
            not_before: now,
            needs_transaction: false,
        }
    }

    /// The first of the table's `present` writers that was there at the first call.
    fn blocker<'a>(
        &mut self,
        mut present: impl Iterator<Item = &'a Writer> + Clone,
    ) -> Option<&'a Writer> {
        let writers =
            (self.writers).get_or_insert_with(|| present.clone().map(|it| it.id.clone()).collect());
        // A transaction gets another id when it is prepared.
        let blocker =
            present.find(|it| it.is_prepared && !writers.is_empty() || writers.contains(&it.id));
        if blocker.is_none() {
            writers.clear();
        }
        blocker
    }

    /// The oldest transaction that was open at the first call and still is, as `pg_stat_activity` shows its id.
    fn blocker_on_primary(&mut self, replayed: Replayed) -> Option<u32> {
        (replayed.oldest < *self.horizon.get_or_insert(replayed.next))
            .then_some(replayed.oldest as u32)
    }
}

/// Decides about a change, and notes the first that is deferred.
pub(super) fn route(
    offset: &mut Offset,
    entry: Option<&Entry>,
    position: Position,
    xid: u32,
) -> Route {
    let is_new = position > offset.position;
    let Some(entry) = entry.filter(|it| !it.has_in_snapshot(xid)) else {
        return Route::Skip;
    };
    let is_behind = entry.is_deferred && offset.deferred.is_some_and(|it| position > it);
    match (
        entry.is_deferred && offset.snapshot.is_some(),
        is_behind,
        is_new,
    ) {
        (true, _, true) => {
            offset.deferred.get_or_insert((position.0, position.1 - 1));
            Route::Skip
        }
        (true, true, false) => Route::Skip,
        (false, true, _) => Route::Replay,
        (false, false, true) => Route::Emit,
        (_, false, false) => Route::Count,
    }
}

/// Ends the deferral once the table is copied and is back at the position of the others.
pub(super) fn finish(offset: &mut Offset, ledger: &mut Ledger) {
    if offset.snapshot.is_none() && offset.deferred.is_none_or(|it| it >= offset.position) {
        offset.deferred = None;
        for oid in ledger.select(|it| it.is_deferred) {
            ledger.edit(oid, |it| it.is_deferred = false);
        }
    }
}

/// Makes the snapshot of an earlier task wait, with its progress.
///
/// Stored offsets can have several tables that are being copied, in the order of their OIDs. Their changes are
/// deferred together.
pub(super) fn resume(offset: &mut Offset, ledger: &mut Ledger) {
    let progress = offset.snapshot.take();
    let is_unmarked = offset.deferred.is_some() && ledger.iter().all(|(_, it)| !it.is_deferred);
    for oid in ledger.select(|it| it.copying.is_some()) {
        ledger.edit(oid, |entry| {
            entry.is_deferred |= is_unmarked;
            match &progress {
                _ if entry.is_gone => entry.copying = None,
                Some(it) if oid < it.table => entry.copying = None,
                Some(it) if oid == it.table => entry.interrupt(Some(it.key.clone())),
                Some(_) => entry.interrupt(None),
                None if is_unmarked => entry.copying = None,
                // An operator has set an offset without the snapshot that was running.
                None => entry.interrupt(Some(Vec::new())),
            }
        });
    }
    finish(offset, ledger);
}

/// Makes the wanted snapshot the running one. It becomes a truncation and all rows if that can set the topic right.
fn begin(entry: &mut Entry, options: &Options) {
    let Some(mut want) = entry.wanted.take() else {
        return;
    };
    let repeats_rows = !entry.has_key() && entry.has_written_topic() && !want.is_announcement();
    let is_from_start = want.is_whole() && want.done.as_ref().is_none_or(Vec::is_empty);
    if options.can_clear(&entry.name)
        && (repeats_rows || is_from_start && !entry.surplus.is_empty())
    {
        (want.clears, want.condition) = (true, None);
    } else if repeats_rows {
        entry.doubt("It has no key and was copied again, so its topic has rows twice.");
    }
    entry.copying = Some(want);
}

/// Notes that all chunks have one snapshot, which sees `visibility` and no commit behind `end`.
fn defer(entry: &mut Entry, visibility: &Visibility, end: Lsn) {
    entry.is_deferred = true;
    if !entry.has_key() && entry.copying.as_ref().is_some_and(Want::is_whole) {
        entry.covered = Some((visibility.clone(), end.0));
    }
}

/// Turns a snapshot that nobody has asked for into a doubt, if it is not allowed or would repeat rows without a key.
fn decline(entry: &mut Entry, options: &Options) {
    let has_rows_twice =
        !entry.has_key() && entry.has_written_topic() && !options.can_clear(&entry.name);
    let is_allowed = options.snapshots.repeats && !has_rows_twice;
    match entry.wanted.take_if(|it| !it.is_ordered && !is_allowed) {
        Some(want) if has_rows_twice => entry.doubt(&format!(
            "{} The topic does not show that in the older rows, and without a key a new snapshot would repeat them.",
            want.cause
        )),
        Some(want) if want.clears => entry.doubt(&want.cause),
        Some(want) => entry.miss_in_older_rows(&want.cause),
        None => {}
    }
}

/// The writers of each table that has some.
async fn writers(catalog: &mut Connection) -> Result<BTreeMap<u32, Vec<Writer>>> {
    let sql = "SELECT relation, coalesce('the process ' || pid, 'a prepared transaction'), virtualtransaction, pid IS NULL FROM pg_locks \
        WHERE mode = 'RowExclusiveLock' AND granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    let mut writers = BTreeMap::<u32, Vec<Writer>>::new();
    for row in catalog.query(sql).await? {
        writers.entry(row.get(0)?).or_default().push(Writer {
            who: row.get(1)?,
            id: row.get(2)?,
            is_prepared: row.is_true(3),
        });
    }
    Ok(writers)
}

/// `None` on a primary. The end of a snapshot can be lower than the ids of open transactions, so `age` gives the next id.
async fn replayed(catalog: &mut Connection) -> Result<Option<Replayed>> {
    let sql = "SELECT oldest, oldest::text::int8 + age(oldest::xid) FROM pg_snapshot_xmin(pg_current_snapshot()) oldest \
        WHERE pg_is_in_recovery()";
    let Some(row) = catalog.query(sql).await?.pop() else {
        return Ok(None);
    };
    Ok(Some(Replayed {
        oldest: row.get(0)?,
        next: row.get(1)?,
    }))
}

/// Whether a table that awaits the connector's first snapshot may have rows. Debezium marks the last row of all.
async fn has_first_rows(session: &mut Connection, ledger: &Ledger, watch: &Watch) -> Result<bool> {
    let tables = ledger
        .iter()
        .filter(|(_, it)| it.wanted.as_ref().is_some_and(Want::is_first));
    for place in tables.filter_map(|(oid, _)| watch.places.get(&oid)) {
        match session
            .query(&format!(
                "SET LOCAL statement_timeout = 100; SELECT FROM {} LIMIT 1",
                place.only()
            ))
            .await
        {
            Ok(rows) if rows.is_empty() => {}
            Err(failure) if failure.code().is_empty() => return Err(failure.into()),
            _ => return Ok(true),
        }
    }
    Ok(false)
}

fn key(oid: u32) -> String {
    format!("snapshot {oid}")
}

#[cfg(test)]
mod tests;
