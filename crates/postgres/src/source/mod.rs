//! The source: the changes of the published tables from a replication slot, and snapshots of their rows beside them.
//!
//! No change is skipped, because these relations hold:
//!
//! * The slot is confirmed only up to the floor of a committed offset.
//! * A task whose slot breaks that relation, is missing or is invalid fails, unless `snapshot.mode` asks for a new one.
//! * An offset names the [`history`] of its server, and is used on no other.
//! * Each snapshot is at least as new as the offset, and the slot replays all changes behind the offset.
//!
//! Rows also change outside the WAL. The [`watch`] takes a [`survey`] of the catalog, and [`drift`] compares it with
//! the [`ledger`]. A table then gets another snapshot, or a doubt that the status shows. [`repeat`] orders the snapshots.
//!
//! The application never waits for the source for long: see [`chunks`] and [`publication`].

mod catalog;
mod changes;
mod chunks;
mod columns;
mod drift;
mod events;
mod filter;
#[cfg(test)]
mod fixtures;
mod format;
mod history;
mod keys;
mod large;
mod ledger;
mod mapping;
mod markers;
mod names;
mod offset;
mod options;
mod publication;
mod repeat;
mod requests;
mod settings;
mod shortfalls;
mod signal;
mod slot;
mod snapshot;
mod start;
mod stream;
mod survey;
mod table;
mod verify;
mod visibility;
mod watch;

use std::time::Duration;

use connect::{
    Batch, Claim, Config, Connector, Context, Description, Env, Error, Json, Mistakes, Offsets,
    Result, Settings, Source, Trouble, json,
};
use env::{Clock, Mono};

use self::ledger::{Ledger, Want};
use self::offset::Offset;
use self::options::Options;
pub(crate) use self::options::default_name;
use self::repeat::{Repeats, TURN};
use self::stream::Stream;
use self::survey::Survey;
use self::watch::Watch;
use crate::database;
use crate::wire::{Connection, Failure, Purpose, identifier, literal};

/// How long `poll` waits for records.
const POLL_TIME: Duration = Duration::from_secs(1);
/// How long queries may hold up the task before the status says so.
const PATIENCE: Duration = Duration::from_secs(8);
/// A batch ends with the row that reaches one of these limits. The worker holds about ten batches, and with its
/// schema in JSON, even the event of a narrow row has 3 KiB.
const BATCH_RECORDS: usize = 512;
const BATCH_BYTES: usize = 512 << 10;

/// Reads the rows and changes of a PostgreSQL database as Debezium's events.
pub struct PostgresSource<E: Env> {
    task: Task<E>,
    partition: Json,
    /// The offset that the worker has got last.
    reported: Option<Offset>,
    phase: Phase,
}

/// What all parts of a task share.
struct Task<E: Env> {
    context: Context<E>,
    options: Options,
    /// The offset behind all records that `poll` has returned or is about to.
    offset: Offset,
    ledger: Ledger,
    /// It is false only in a trial, or without a stream.
    has_publication: bool,
    /// The end of `streaming.delay.ms`.
    paused_until: Mono,
}

enum Phase {
    First(Box<First>),
    Stream(Box<Stream>),
    /// The offset has a doubt, which is stored before the task fails.
    Doubt,
}

/// The time before the stream, in which the first snapshot runs if the changes shall wait for it.
struct First {
    watch: Watch,
    /// It is there while the snapshot runs.
    copying: Option<(Repeats, Connection)>,
    /// The session of a trial, whose temporary slot ends with it.
    session: Option<Connection>,
}

impl<E: Env> Connector<E> for PostgresSource<E> {
    fn describe() -> Description {
        Description::new("PostgresSource", settings::definition())
            .alias("io.debezium.connector.postgresql.PostgresConnector")
            // An update of a row of 16 MiB can have it twice, and in Base64.
            .default("producer.override.max.request.size", "67108864")
    }

    fn check(settings: &Settings) -> Mistakes {
        settings::check(settings)
    }

    async fn validate(context: &Context<E>) -> Mistakes {
        let mistakes = async {
            let (settings, mut mistakes) = (context.settings(), Mistakes::default());
            let options = Options::new(settings);
            let purpose = if options.streams {
                Purpose::Replication
            } else {
                Purpose::Reading
            };
            let mut session = connect(context, purpose).await?;
            let level: String = session.query_one("SHOW wal_level").await?.get(0)?;
            if options.streams && level != "logical" {
                mistakes.add(
                    database::HOST,
                    format_args!("The server's wal_level is {level}. Set it to logical, and restart the server."),
                );
            }
            let objection =
                publication::objection(&mut session, settings, &options.publication).await?;
            if let Some((setting, why)) = objection.filter(|_| options.streams) {
                mistakes.add(setting, why);
            }
            session.close().await;
            Ok::<_, Failure>(mistakes)
        };
        mistakes.await.unwrap_or_else(|it| database::blame(&it))
    }

    fn side(context: &Context<E>) -> Option<connect::verify::Side> {
        Some(verify::side(context))
    }

    fn task_count(_: &Settings, _: usize) -> usize {
        1
    }

    fn claims(context: &Context<E>) -> Vec<Claim> {
        let (settings, options) = (context.settings(), Options::new(context.settings()));
        let host = match &*settings.string(database::HOST).to_lowercase() {
            "127.0.0.1" | "::1" => "localhost".to_owned(),
            host => host.to_owned(),
        };
        let slot = format!(
            "the replication slot {} of {host}:{}",
            options.slot,
            settings.int(database::PORT)
        );
        Vec::from_iter(options.streams.then(|| Claim::new(settings::SLOT, slot)))
    }

    fn note_on_deletion(settings: &Settings) -> Option<String> {
        let options = Options::new(settings);
        options.streams.then(|| format!(
            "The replication slot {} and the publication {} remain. The slot keeps the WAL until the disk is \
             full. If you no longer need it, run: SELECT pg_drop_replication_slot({});",
            options.slot,
            options.publication,
            literal(&options.slot),
        ))
    }
}

impl<E: Env> Source<E> for PostgresSource<E> {
    const OWNS_TOPICS: bool = true;

    fn repeats_snapshots(config: &Config) -> bool {
        requests::are_served(config)
    }

    async fn open(context: Context<E>, offsets: &Offsets) -> Result<Self> {
        let options = Options::new(context.settings());
        let partition = json!({"server": options.prefix.as_str()});
        let committed = offsets.get(&partition).map(Offset::parse).transpose()?;
        if let Some(doubt) = committed.as_ref().and_then(|it| it.doubt.as_ref()) {
            return Err(history::explain(doubt));
        }
        let mut ledger = Ledger::parse(&options.prefix, offsets)?;
        for oid in ledger.select(|_| true) {
            match committed {
                Some(_) => ledger.show(&context, oid),
                None => ledger.remove(oid),
            }
        }
        let offset = committed.clone().unwrap_or_default();
        let mut task = Task {
            context,
            options,
            offset,
            ledger,
            has_publication: true,
            paused_until: Mono(0),
        };
        repeat::resume(&mut task.offset, &mut task.ledger);
        let phase = match start::open(&mut task, committed.is_some()).await {
            Err(_) if task.offset.doubt.is_some() => Phase::Doubt,
            result => result?,
        };
        Ok(PostgresSource {
            task,
            partition,
            reported: committed,
            phase,
        })
    }

    async fn poll(&mut self) -> Result<Batch> {
        if let Some(doubt) = self.reported.as_ref().and_then(|it| it.doubt.as_ref()) {
            return Err(history::explain(doubt));
        }
        let mut batch = Batch::default();
        match self.advance(&mut batch).await {
            Err(_) if self.task.offset.doubt.is_some() => {}
            result => result?,
        }
        let Task {
            context,
            offset,
            ledger,
            ..
        } = &mut self.task;
        ledger.save(context, &mut batch.offsets);
        if self.reported.as_ref() != Some(offset) {
            batch.offsets.set(self.partition.clone(), offset.to_json());
            self.reported = Some(offset.clone());
        }
        Ok(batch)
    }

    async fn committed(&mut self, offsets: &Offsets) -> Result<()> {
        match (&mut self.phase, offsets.get(&self.partition)) {
            (Phase::Stream(stream), Some(offset)) if self.task.offset.doubt.is_none() => {
                stream
                    .confirm(&self.task, Offset::parse(offset)?.floor())
                    .await
            }
            _ => Ok(()),
        }
    }

    async fn close(self) {
        if let Phase::Stream(stream) = self.phase {
            stream.close().await;
        }
    }

    async fn alter_offsets(context: &Context<E>, offsets: &Offsets) -> Result<()> {
        let prefix = Options::new(context.settings()).prefix;
        let (own, ledger) = (
            json!({"server": prefix.as_str()}),
            Ledger::parse(&prefix, offsets)?,
        );
        for (partition, offset) in offsets.iter().filter(|(_, offset)| !offset.is_null()) {
            if *partition == own {
                Offset::parse(offset)?;
            } else if partition.get(requests::REQUEST).is_some() {
                requests::check(offset).map_err(Error::fatal)?;
            } else if ledger.table_of(partition).is_none() {
                return Err(Error::fatal(format_args!(
                    "the partitions of this connector are {own}, and one for each table"
                )));
            }
        }
        Ok(())
    }
}

impl<E: Env> PostgresSource<E> {
    async fn advance(&mut self, batch: &mut Batch) -> Result<()> {
        let task = &mut self.task;
        match &mut self.phase {
            Phase::Doubt => {}
            Phase::Stream(stream) => stream.poll(task, batch).await?,
            Phase::First(_) if task.now() < task.paused_until => {
                task.context
                    .sleep(task.paused_until.since(task.now()).min(POLL_TIME))
                    .await
            }
            Phase::First(first) if first.copying.is_some() => {
                let context = task.context.clone();
                explain_queries(&context, first.copy(task, batch)).await?
            }
            Phase::First(_) if !task.options.streams => {
                task.context.report_lag(Duration::ZERO);
                task.context.sleep(POLL_TIME).await
            }
            Phase::First(_) if !task.has_publication => {
                return Err(publication::missing_in_trial(&task.options));
            }
            // The slot must not get ahead of an offset that the worker does not have yet.
            Phase::First(_) if self.reported.is_none() => {}
            Phase::First(first) => {
                let (context, watch) = (task.context.clone(), std::mem::take(&mut first.watch));
                let stream =
                    explain_queries(&context, Stream::start(task, watch, first.session.take()))
                        .await?;
                self.phase = Phase::Stream(Box::new(stream));
            }
        }
        Ok(())
    }
}

impl Phase {
    async fn first<E: Env>(
        task: &Task<E>,
        watch: Watch,
        catalog: Connection,
        session: Option<Connection>,
    ) -> Phase {
        let mut first = First {
            watch,
            copying: None,
            session,
        };
        match task.is_copying_alone() {
            true => first.copying = Some((Repeats::new(&task.ledger, true), catalog)),
            false => catalog.close().await,
        }
        Phase::First(Box::new(first))
    }
}

impl First {
    async fn copy<E: Env>(&mut self, task: &mut Task<E>, batch: &mut Batch) -> Result<()> {
        let Some((repeats, catalog)) = &mut self.copying else {
            return Ok(());
        };
        if repeats.due_at(&task.offset).is_none() {
            if self.watch.is_due {
                self.watch.survey(task, catalog, false).await?;
            }
            repeats.tick(task, catalog, &self.watch).await?;
        }
        let since = repeats.pending_since.unwrap_or_else(|| task.now());
        task.context
            .report_lag(task.now().since(since).max(Duration::from_millis(1)));
        let turn_end = task.now().after(TURN);
        repeats
            .poll(task, &mut self.watch, &mut Vec::new(), turn_end, batch)
            .await?;
        let remaining = task
            .ledger
            .select(|it| it.wanted.is_some() || it.copying.is_some());
        task.context
            .report("snapshot_tables", remaining.len() as i64);
        if !task.is_copying_alone() {
            let (mut repeats, catalog) = self.copying.take().expect("it was there above");
            repeats.close().await;
            catalog.close().await;
            task.paused_until = task.now().after(task.delay("streaming.delay.ms"));
        } else if is_empty(batch)
            && repeats
                .due_at(&task.offset)
                .is_none_or(|it| it > task.now())
        {
            task.context.sleep(TURN).await;
        }
        Ok(())
    }
}

impl<E: Env> Task<E> {
    fn now(&self) -> Mono {
        self.context.env().clock().mono()
    }

    fn now_us(&self) -> i64 {
        self.context.env().clock().wall().0.saturating_mul(1000)
    }

    /// Whether the task must change nothing in the database.
    fn only_reads(&self) -> bool {
        self.context.is_trial() || !self.options.streams
    }

    /// Opens a session whose queries have the time limit.
    async fn connect(&self, purpose: Purpose) -> Result<Connection> {
        let mut session = connect(&self.context, purpose).await?;
        session.limit(self.options.query_limit);
        Ok(session)
    }

    /// See [`Survey::take`].
    async fn survey(&self, session: &mut Connection) -> Result<Survey> {
        let via_root = self
            .only_reads()
            .then(|| self.context.settings().boolean(settings::VIA_ROOT));
        Survey::take(session, &self.options, via_root).await
    }

    /// Whether there are snapshots that no stream runs beside.
    fn is_copying_alone(&self) -> bool {
        let mut wants = self
            .ledger
            .iter()
            .flat_map(|(_, it)| it.wanted.iter().chain(&it.copying));
        let changes_wait = self.context.is_trial() || !self.delay("streaming.delay.ms").is_zero();
        match self.options.streams {
            true => changes_wait && self.offset.deferred.is_none() && wants.any(Want::is_first),
            false => wants.next().is_some(),
        }
    }

    fn delay(&self, setting: &str) -> Duration {
        Duration::from_millis(self.context.settings().int(setting) as u64)
    }
}

async fn connect<E: Env>(context: &Context<E>, purpose: Purpose) -> Result<Connection, Failure> {
    Connection::open(context, purpose)
        .await
        .map_err(|failure| match (purpose, failure.code()) {
            (Purpose::Replication, "42501") => {
                let role = identifier(context.settings().string(database::USER));
                failure.context(format_args!(
                    "the role needs CONNECT on the database, and ALTER ROLE {role} REPLICATION"
                ))
            }
            _ => failure,
        })
}

/// Awaits work that is quick unless the server does not answer.
async fn explain_queries<E: Env, T>(context: &Context<E>, work: impl Future<Output = T>) -> T {
    let trouble = || {
        context.report_lag(context.reported().lag.unwrap_or_default().max(PATIENCE));
        Trouble::stall(
            format_args!("the database {}", context.settings().string(database::NAME)),
            "PostgreSQL is slow to answer the source's queries, and no table is read meanwhile.",
            "Look for the sessions ottla-connect in pg_stat_activity, and for their locks in pg_locks. \
             After database.query.timeout.ms, the task connects again.",
        )
    };
    context.explain_wait(PATIENCE, trouble, work).await
}

fn is_full(batch: &Batch, bytes: usize) -> bool {
    batch.records.len() + batch.rejected.len() >= BATCH_RECORDS || bytes >= BATCH_BYTES
}

fn is_empty(batch: &Batch) -> bool {
    batch.records.is_empty() && batch.rejected.is_empty()
}

/// Waits for more bytes. Returns false at `deadline`, also if bytes keep coming.
async fn fill_until<E: Env>(
    context: &Context<E>,
    session: &mut Connection,
    deadline: env::Mono,
) -> Result<bool> {
    let clock = context.env().clock();
    if clock.mono() >= deadline {
        return Ok(false);
    }
    match env::race(session.fill(), clock.sleep_until(deadline)).await {
        env::Either::First(result) => Ok(result.map(|()| true)?),
        env::Either::Second(()) => Ok(false),
    }
}
