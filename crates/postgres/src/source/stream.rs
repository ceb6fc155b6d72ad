//! Reads the slot, tells the server what is committed, and gives the watch and the repeats their turns.

use std::time::Duration;

use connect::{Batch, Env, Error, Result, Trouble};
use env::{Clock, Mono};
use postgres_protocol::message::backend::COPY_DATA_TAG;

use super::changes::Changes;
use super::markers::Heartbeat;
use super::repeat::{Repeats, TURN};
use super::requests::Requests;
use super::slot::{self, WAL_END};
use super::visibility::Visibility;
use super::watch::Watch;
use super::{POLL_TIME, Task, fill_until, history, is_empty, is_full, publication};
use crate::pgoutput::{EPOCH_US, Lsn, Malformed};
use crate::wire::{Connection, Failure, Purpose, Reader, identifier};

const COPY_BOTH_RESPONSE_TAG: u8 = b'W';
/// How often the server is asked for a sign of life, and for the end of its WAL.
const TICK: Duration = Duration::from_secs(1);
/// How often it is asked for the size of the slot.
const SLOT_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a batch that has taken all that had arrived. The server sends each change by itself, and a
/// read and a transaction for each would cost more than the change.
const LINGER: Duration = Duration::from_millis(10);
/// A server that is busy with a large transaction responds only after half of its `wal_sender_timeout`.
const SILENCE_MAX: Duration = Duration::from_secs(600);
/// How long the stream may be silent before the status says so.
const PATIENCE: Duration = Duration::from_secs(15);
const SILENCE: &str = "silence";
const STANDBY_NAMES: &str = "synchronous_standby_names";
/// How often, and with which pause, a start is tried while the session of an earlier task has the slot.
const STARTS_MAX: u32 = 30;
const START_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Stream {
    session: Connection,
    changes: Changes,
    repeats: Repeats,
    requests: Requests,
    heartbeat: Heartbeat,
    /// The server may forget the transactions that commit before this.
    confirmed: Lsn,
    turn: Turn,
    is_standby: bool,
    /// Whether the server takes each stream for a synchronous standby, because its list of those has a `*`.
    is_synchronous: bool,
    /// An end of the WAL that the stream has not reached, and when it was the end.
    behind: Option<(Lsn, Mono)>,
    /// How old the last commit was when it arrived.
    delay: Duration,
    next_tick: Mono,
    next_slot_check: Mono,
    next_read: Mono,
    silent_since: Option<Mono>,
}

/// Whose turn it is while there are snapshots, and when it ends.
#[derive(Clone, Copy)]
enum Turn {
    Changes(Mono),
    Snapshots(Mono),
}

impl Stream {
    pub async fn start<E: Env>(
        task: &mut Task<E>,
        watch: Watch,
        session: Option<Connection>,
    ) -> Result<Stream> {
        let mut changes = Changes::new(task.connect(Purpose::Reading).await?, watch);
        let (session, confirmed) = replicate(task, &mut changes, session).await?;
        Ok(Stream {
            session,
            changes,
            repeats: Repeats::new(&task.ledger, false),
            requests: Requests::default(),
            heartbeat: Heartbeat::default(),
            confirmed,
            turn: Turn::Changes(Mono(0)),
            is_standby: false,
            is_synchronous: false,
            behind: None,
            delay: Duration::ZERO,
            next_tick: Mono(0),
            next_slot_check: Mono(0),
            next_read: Mono(0),
            silent_since: None,
        })
    }

    /// Adds the changes or the copied rows that have arrived to `batch`, and moves the offset behind them.
    pub async fn poll<E: Env>(&mut self, task: &mut Task<E>, batch: &mut Batch) -> Result<()> {
        let context = task.context.clone();
        if task.now() >= self.next_tick {
            self.requests.take(task, batch);
            super::explain_queries(&context, self.tick(task)).await?;
            self.next_tick = task.now().after(TICK);
        }
        self.heartbeat.beat(task, batch).await;
        match self.take_turn(task) {
            Turn::Changes(_) => super::explain_queries(&context, self.read(task, batch)).await?,
            Turn::Snapshots(end) => {
                super::explain_queries(&context, self.copy(task, end, batch)).await?
            }
        }
        self.behind
            .take_if(|(end, _)| task.offset.position.0 >= *end);
        let waits = [self.behind.map(|(_, at)| at), self.repeats.pending_since];
        let waits = waits
            .into_iter()
            .flatten()
            .map(|it| task.now().since(it).max(Duration::from_millis(1)));
        context.report_lag(waits.fold(self.delay, Duration::max));
        Ok(())
    }

    /// `lsn` must be the floor of a committed offset.
    pub async fn confirm<E: Env>(&mut self, task: &Task<E>, lsn: Lsn) -> Result<()> {
        if task.options.advances_slot && lsn > self.confirmed {
            self.confirmed = lsn;
            let mut messages = vec![self.status(task, lsn, false)];
            messages.extend(
                self.is_synchronous
                    .then(|| self.status(task, Lsn(0), false)),
            );
            self.session.send_copy_data(&messages).await?;
        }
        Ok(())
    }

    pub async fn close(mut self) {
        self.session.close().await;
        self.changes.catalog.close().await;
        self.repeats.close().await;
    }

    async fn tick<E: Env>(&mut self, task: &mut Task<E>) -> Result<()> {
        let sql = format!(
            "SELECT pg_current_snapshot(), {WAL_END}, pg_is_in_recovery(), current_setting('{STANDBY_NAMES}')"
        );
        let row = self.changes.catalog.query_one(&sql).await?;
        self.note_standby_names(task, &row.get::<String>(3)?);
        self.send_status(task, true).await?;
        let Changes {
            catalog,
            watch,
            unseen,
            ..
        } = &mut self.changes;
        let (visibility, wal_end): (Visibility, Lsn) = (row.get(0)?, row.get(1)?);
        unseen.retain(|it| !visibility.sees(*it));
        self.behind.get_or_insert((wal_end, task.now()));
        let was_standby = std::mem::replace(&mut self.is_standby, row.is_true(2));
        let is_slot_due = task.now() >= self.next_slot_check;
        if is_slot_due {
            self.next_slot_check = task.now().after(SLOT_INTERVAL);
            let slot = slot::find(catalog, &task.options)
                .await?
                .continuing(&task.options, Some(&task.offset))?;
            task.context
                .report("retained_bytes", slot.retained_bytes.cast_signed());
        }
        // The stream of a standby follows a promotion to the new timeline, which the offset must name then.
        if was_standby && (is_slot_due || !self.is_standby) {
            let mut session = task.connect(Purpose::Replication).await?;
            let mut renewed = task.offset.clone();
            renewed.history = None;
            history::verify(&mut session, &mut renewed).await?;
            task.offset.history = renewed.history;
            session.close().await;
        }
        watch.tick(task, catalog, &visibility, wal_end).await?;
        self.repeats.tick(task, catalog, watch).await
    }

    /// The changes have a turn between any two turns of the snapshots.
    fn take_turn<E: Env>(&mut self, task: &Task<E>) -> Turn {
        let now = task.now();
        let is_due = self
            .repeats
            .due_at(&task.offset)
            .is_some_and(|it| now >= it);
        self.turn = match self.turn {
            Turn::Snapshots(end) if self.repeats.holds_up_stream() || is_due && now < end => {
                Turn::Snapshots(end)
            }
            Turn::Snapshots(_) => Turn::Changes(now.after(TURN)),
            Turn::Changes(end) if is_due && now >= end => Turn::Snapshots(now.after(TURN)),
            turn @ Turn::Changes(_) => turn,
        };
        self.turn
    }

    /// Adds rows of a snapshot to `batch`. At its end, the stream starts again before the deferred changes.
    async fn copy<E: Env>(
        &mut self,
        task: &mut Task<E>,
        turn_end: Mono,
        batch: &mut Batch,
    ) -> Result<()> {
        let Changes { watch, unseen, .. } = &mut self.changes;
        self.repeats
            .poll(task, watch, unseen, turn_end, batch)
            .await?;
        if task.offset.snapshot.is_none() && task.offset.deferred.is_some() {
            self.session.close_and_wait().await?;
            self.changes.transaction = None;
            (self.session, _) = replicate(task, &mut self.changes, None).await?;
        }
        Ok(())
    }

    async fn read<E: Env>(&mut self, task: &mut Task<E>, batch: &mut Batch) -> Result<()> {
        let (clock, due_at) = (
            task.context.env().clock().clone(),
            self.repeats.due_at(&task.offset),
        );
        if due_at.is_none() && clock.mono() < self.next_read {
            clock.sleep_until(self.next_read).await;
        }
        // A stream that keeps up ends its turn with the last change that has arrived.
        let is_late = self
            .behind
            .is_some_and(|(_, at)| clock.mono().since(at) > TICK);
        let turn_end = match self.turn {
            Turn::Changes(end) if is_late => end,
            _ => Mono(0),
        };
        let deadline = self.next_tick.min(clock.mono().after(POLL_TIME));
        let deadline = due_at.map_or(deadline, |it| it.max(turn_end).min(deadline));
        let (mut bytes, mut received_us, mut commit_us) = (0, task.now_us(), None);
        while !is_full(batch, bytes) {
            let Some(frame) = self.session.buffered().map_err(|it| explain(task, it))? else {
                if is_empty(batch) && clock.mono() < deadline {
                    if !fill_until(&task.context, &mut self.session, deadline).await? {
                        break;
                    }
                } else if !self.session.fill_at_once().await? {
                    (self.next_read, self.turn) =
                        (clock.mono().after(LINGER), Turn::Changes(turn_end));
                    break;
                }
                received_us = task.now_us();
                continue;
            };
            if frame.tag != COPY_DATA_TAG {
                return Err(Error::retriable(
                    "PostgreSQL has ended the replication, as it does before a shutdown",
                ));
            }
            bytes += frame.body.len();
            let mut reader = Reader(&frame.body);
            match (reader.u8()?, Lsn(reader.u64()?)) {
                (b'w', lsn) => {
                    let (_wal_end, _send_time) = (reader.u64()?, reader.u64()?);
                    let message = frame.body.slice_ref(reader.0);
                    bytes += self
                        .changes
                        .apply(task, &message, lsn, received_us, batch)
                        .await?;
                    commit_us = self
                        .changes
                        .transaction
                        .as_ref()
                        .map(|it| it.provenance.time_us)
                        .or(commit_us);
                }
                (b'k', sent) => {
                    self.changes.pass(task, sent)?;
                    if let (_send_time, 1) = (reader.u64()?, reader.u8()?) {
                        self.send_status(task, false).await?;
                    }
                }
                _ => return Err(Malformed.into()),
            }
        }
        self.note_warnings(task);
        if commit_us.is_some() || self.changes.transaction.is_none() {
            let delay_us = commit_us.map_or(0, |it| received_us.saturating_sub(it).max(0));
            self.delay = Duration::from_micros(delay_us.cast_unsigned());
        }
        self.explain_silence(task, bytes == 0)
    }

    fn note_warnings<E: Env>(&mut self, task: &mut Task<E>) {
        for warning in self.session.take_warnings() {
            // Since version 18, the server skips the changes from a time without the publication.
            if warning.code() == "55000" {
                for oid in task.ledger.select(|it| !it.is_gone) {
                    let cause = "The publication was missing for a while, and PostgreSQL has skipped the changes.";
                    task.ledger
                        .edit(oid, |it| it.note_gap(&task.options, cause));
                }
            }
            tracing::warn!(connector = task.context.name(), %warning, "the server warns in the stream");
            task.context.report_problem(warning);
        }
    }

    fn explain_silence<E: Env>(&mut self, task: &Task<E>, is_silent: bool) -> Result<()> {
        if !is_silent {
            self.silent_since
                .take()
                .inspect(|_| task.context.resolve(SILENCE));
            return Ok(());
        }
        let silence = task
            .now()
            .since(*self.silent_since.get_or_insert(task.now()));
        if silence > SILENCE_MAX {
            return Err(Error::retriable(
                "PostgreSQL has sent nothing for ten minutes",
            ));
        }
        if silence > PATIENCE {
            let trouble = Trouble::stall(
                format_args!("the replication slot {}", task.options.slot),
                "PostgreSQL does not answer in the stream. It may be decoding a large transaction.",
                "Look for the session ottla-connect in pg_stat_replication. After ten minutes, the task connects again.",
            );
            task.context.raise(SILENCE, trouble);
        }
        Ok(())
    }

    fn note_standby_names<E: Env>(&mut self, task: &Task<E>, names: &str) {
        let was_synchronous = std::mem::replace(&mut self.is_synchronous, names.contains('*'));
        if self.is_synchronous && !was_synchronous {
            let cause = "This setting of the server has a *, which includes the source. So a commit can return before a \
                         real standby has it.";
            let trouble = Trouble::warning(STANDBY_NAMES, cause, "List your standbys by name.");
            task.context.raise(STANDBY_NAMES, trouble);
        } else if was_synchronous && !self.is_synchronous {
            task.context.resolve(STANDBY_NAMES);
        }
    }

    /// Commits wait only for a stream that has a flushed position. So where they could wait for this one, and with it for
    /// the brokers, only [`Stream::confirm`] sends such a position, and withdraws it at once.
    async fn send_status<E: Env>(&mut self, task: &Task<E>, wants_response: bool) -> Result<()> {
        let flushed = if self.is_synchronous {
            Lsn(0)
        } else {
            self.confirmed
        };
        let status = self.status(task, flushed, wants_response);
        Ok(self.session.send_copy_data(&[status]).await?)
    }

    fn status<E: Env>(&self, task: &Task<E>, flushed: Lsn, wants_response: bool) -> Vec<u8> {
        // The three positions say what is written, flushed and applied.
        let (lsn, flushed) = (self.confirmed.0.to_be_bytes(), flushed.0.to_be_bytes());
        let time = (task.now_us() - EPOCH_US).to_be_bytes();
        [
            &b"r"[..],
            &lsn,
            &flushed,
            &lsn,
            &time,
            &[wants_response.into()],
        ]
        .concat()
    }
}

/// Returns a session that streams from the floor of the offset, and the position of the slot.
async fn replicate<E: Env>(
    task: &mut Task<E>,
    changes: &mut Changes,
    session: Option<Connection>,
) -> Result<(Connection, Lsn)> {
    let mut session = match session {
        Some(session) => session,
        None => task.connect(Purpose::Replication).await?,
    };
    history::verify(&mut session, &mut task.offset).await?;
    let (options, offset) = (&task.options, &task.offset);
    let mut slot = slot::find(&mut changes.catalog, options)
        .await?
        .continuing(options, Some(offset))?;
    for _ in 1..STARTS_MAX {
        if slot.reader.is_none() || task.context.is_trial() {
            break;
        }
        task.context.sleep(START_PAUSE).await;
        slot = slot::find(&mut changes.catalog, options)
            .await?
            .continuing(options, Some(offset))?;
    }
    slot::provide_failover(&task.context, options, &slot, &mut session).await?;
    // A restored server has the slot from before the restore, so the stream can show what it has in place of the last
    // commit that the connector has read, and of the quiet stretch behind that.
    changes.expected = offset.last_commit.filter(|(lsn, _)| *lsn >= slot.confirmed);
    let checked = [changes.expected.map(|(lsn, _)| lsn), offset.quiet_from];
    let start = checked
        .into_iter()
        .flatten()
        .fold(offset.floor(), Lsn::min)
        .max(slot.confirmed);
    // Commands of replication have no escapes with backslashes.
    let publication = identifier(&options.publication).replace('\'', "''");
    let origin = match task.context.settings().optional("slot.stream.params") {
        Some("origin=none") => ", origin 'none'",
        _ => "",
    };
    let command = format!(
        "START_REPLICATION SLOT {} LOGICAL {start} (proto_version '1', publication_names '{publication}'{origin})",
        identifier(&options.slot)
    );
    session.start_query(&command).await?;
    let response = session.receive_soon().await;
    // A slot that is ahead starts later without an error. Nobody else can move it while this session has it.
    let slot = slot::find(&mut changes.catalog, options)
        .await?
        .continuing(options, Some(offset))?;
    changes.expected.take_if(|(lsn, _)| *lsn < slot.confirmed);
    if response.map_err(|it| explain(task, it))?.tag != COPY_BOTH_RESPONSE_TAG {
        return Err(Malformed.into());
    }
    task.offset.quiet_from.get_or_insert(task.offset.position.0);
    Ok((session, slot.confirmed))
}

fn explain<E: Env>(task: &Task<E>, failure: Failure) -> Error {
    match failure.code() {
        "42704" => publication::lost(&task.options).context(failure),
        "55006" => Error::from(failure)
            .context("another client reads the slot, and each connector needs its own slot.name"),
        _ => failure.into(),
    }
}
