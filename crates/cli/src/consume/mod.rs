//! `ottla consume`

mod filter;
mod group;
mod held;
mod printed;
mod schemas;
mod share;

use std::collections::BTreeMap;
use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};
use std::pin::pin;
use std::time::Duration;

use admin::arguments::whole_name;
use admin::completion;
use admin::connect::{Connect, WITH_HEARTBEATS};
use admin::exit::{Exit, Failure, Tally};
use admin::formats::{self, Piece, write};
use admin::output::{self, Output, tell};
use admin::progress::Progress;
use admin::range::{self, Point, Range};
use admin::schemas::options::RegistryOptions;
use admin::topic::{find, list, partitions_of};
use anyhow::Result;
use bytes::Bytes;
use clap::Args;
use client::{
    Admin, ClientOptions, Consumer, ConsumerOptions, ConsumerRecord, Error, Isolation, Reset,
    Start, TopicPartition,
};
use env::{Clock, Either, Either3, Env, race, race3};
use env_tokio::{Signals, TokioEnv};
use jiff::Timestamp;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use types::{ErrorCode, Mono, Offset};

use self::filter::Filter;
use self::held::Held;
use self::schemas::Schemas;

pub use self::printed::PrintedRecord;

const POLL: Duration = Duration::from_millis(500);

/// How long a member may take to leave its group after an error.
const LEAVE_MS: i64 = 2_000;

const DEFAULT_FORMAT: &str = "%v\\n";

const EXAMPLES: &str = "\
Examples:
  ottla consume orders
  ottla consume orders --from-beginning -f '%p %o %k %v\\n'
  ottla consume orders -o @-1h --until-end -f json | jq .value
  ottla consume orders -o :end --filter '.value | fromjson | .amount > 100'
  ottla consume orders payments -g billing -n 100
  ottla consume orders --share-group workers -n 10
  ottla consume __consumer_offsets --until-end --filter '.decoded.key.group == \"billing\"'
  ottla consume orders --schemas localhost:8081 --filter '.decoded.value.amount > 100'
  ottla consume --include 'orders.*' --until-end

Replaces: kafka-console-consumer.sh, kafka-console-share-consumer.sh";

/// Print the records of topics.
///
/// Prints new records until Ctrl-C. `--from-beginning` and `-o` start earlier; `--until-end`, `-n` and a range stop by
/// themselves. A group continues at its committed offsets. A new group starts at the first record.
///
/// It leaves out aborted transactions, and reads no further than an open one.
///
/// The records of internal topics such as `__consumer_offsets` are decoded: the default format prints their fields, and
/// JSON has them in `decoded`. `%k` and `%v` print the raw bytes.
///
/// If a schema registry is named, keys and values with a schema are printed as JSON. JSON output has them in `decoded`,
/// beside their bytes. A format with a size, {hex} or {base64} prints the bytes.
#[derive(Debug, Args)]
#[command(after_help = format!("{EXAMPLES}\n\n{}\n\n{}\n\n{}", range::HELP, filter::HELP, formats::HELP))]
pub struct Consume {
    /// Topics to read.
    #[arg(
        value_name = "TOPIC",
        required_unless_present = "include",
        add = completion::topics()
    )]
    topics: Vec<String>,
    /// Also read all topics whose whole name matches this regular expression.
    #[arg(long, value_name = "REGEX")]
    include: Option<String>,
    /// Start at this offset, or read this range of offsets; see below.
    #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true)]
    offset: Option<String>,
    /// Start with the first record. Same as -o start.
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Format of the records; see below [default: %v\n].
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only these partitions.
    #[arg(
        short,
        long,
        value_name = "N",
        value_delimiter = ',',
        conflicts_with = "group"
    )]
    partition: Vec<i32>,
    /// Join this consumer group, and commit the offsets of printed records.
    #[arg(short, long, add = completion::groups())]
    group: Option<String>,
    /// Take records from a queue as a worker of this share group, and acknowledge each after it was printed.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "partition"], add = completion::groups())]
    share_group: Option<String>,
    /// With --share-group: what happens to a printed record [default: accept].
    #[arg(long, value_name = "OUTCOME")]
    ack: Option<share::Ack>,
    /// Stop after this number of records.
    #[arg(short, long, alias = "max-messages", value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    num: Option<u64>,
    /// Print the records that are there now, then stop.
    #[arg(long)]
    until_end: bool,
    /// Print only records that match this jq expression; see below.
    #[arg(long, value_name = "EXPR")]
    filter: Option<String>,
    /// Print only records of committed transactions, and those without a transaction. This is the default.
    #[arg(long)]
    read_committed: bool,
    /// Also print the records of open and aborted transactions.
    #[arg(long, conflicts_with = "read_committed")]
    read_uncommitted: bool,
    #[command(flatten)]
    registry: RegistryOptions,
    #[command(flatten)]
    connect: Connect,
}

impl Consume {
    fn isolation(&self) -> Isolation {
        match self.read_uncommitted {
            true => Isolation::ReadUncommitted,
            false => Isolation::ReadCommitted,
        }
    }

    fn options(&self, reset: Reset) -> ConsumerOptions {
        ConsumerOptions {
            isolation: self.isolation(),
            reset,
            ..ConsumerOptions::default()
        }
    }
}

pub fn run(args: &Consume, output: Output) -> Result<Exit> {
    share::check(args)?;
    let (output, pieces) = match args.format.as_deref().unwrap_or(DEFAULT_FORMAT) {
        formats::JSON if output.is_text() => (Output::Jsonl, Vec::new()),
        formats::JSON => (output, Vec::new()),
        format => (output, formats::parse(format).map_err(Failure::usage)?),
    };
    let range = match &args.offset {
        Some(text) => Some(Range::parse(text, Timestamp::now()).map_err(Failure::usage)?),
        None => args.from_beginning.then_some(Range {
            from: Point::Start,
            until: None,
        }),
    };
    if let Some(include) = &args.include {
        whole_name(include)?;
    }
    let filter = match &args.filter {
        Some(text) => Some(Filter::parse(text).map_err(Failure::usage)?),
        None => None,
    };
    let connect = &args.connect;
    let registry = args.registry.named(&connect.target, connect.timeout)?;
    let mut sink = Sink::new(args, pieces, output, filter, registry.map(Schemas::new));
    let end = match (&args.group, &args.share_group) {
        (None, None) => {
            connect.stream(async |env, options| read(args, env, options, range, &mut sink).await)
        }
        (None, Some(name)) => {
            connect.stream_with_signals(WITH_HEARTBEATS, async |env, options, signals| {
                share::read(args, name, env, options, signals, &mut sink).await
            })
        }
        (Some(name), _) => {
            connect.stream_with_signals(WITH_HEARTBEATS, async |env, options, signals| {
                group::read(args, name, env, options, signals, range, &mut sink).await
            })
        }
    };
    if let Some(warning) = sink.filter.as_ref().and_then(Filter::warning) {
        tell!("ottla: {}", output::Lines(warning));
    }
    if let Some(warning) = sink.schemas.as_ref().and_then(Schemas::warning) {
        tell!("ottla: {warning}");
    }
    end
}

/// Prints records.
struct Sink {
    out: BufWriter<output::Escaping<StdoutLock<'static>>>,
    pieces: Vec<Piece>,
    /// Whether the records of internal topics are decoded instead of printed as `pieces`.
    is_default_format: bool,
    output: Output,
    filter: Option<Filter>,
    schemas: Option<Schemas>,
    /// Whether a person would see the bytes of a record with a schema, and has not been told why.
    may_suggest_registry: bool,
    left: Option<u64>,
    progress: Progress,
}

impl Sink {
    fn new(
        args: &Consume,
        pieces: Vec<Piece>,
        output: Output,
        filter: Option<Filter>,
        schemas: Option<Schemas>,
    ) -> Sink {
        Sink {
            out: BufWriter::with_capacity(1 << 16, output::stdout(output)),
            pieces,
            is_default_format: args.format.is_none(),
            output,
            filter,
            may_suggest_registry: schemas.is_none()
                && args.registry.schemas.is_none()
                && io::stdout().is_terminal(),
            schemas,
            left: args.num,
            progress: Progress::new("consumed", io::stdout().is_terminal()),
        }
    }

    /// Prints records until `--num` is reached. Returns how many it has processed, with those that the filter left out.
    async fn take(&mut self, records: &[ConsumerRecord]) -> Result<usize> {
        self.take_deliveries(records.iter().map(|record| (record, None)))
            .await
    }

    /// The same for records with their delivery counts.
    async fn take_deliveries<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a ConsumerRecord, Option<i16>)> + Clone,
    ) -> Result<usize> {
        if let Some(schemas) = &mut self.schemas {
            for (record, _) in records.clone() {
                schemas.fetch(record).await?;
            }
        }
        let (mut taken, mut printed, mut bytes) = (0, 0, 0);
        for (record, delivery_count) in records {
            if self.left == Some(printed) {
                break;
            }
            taken += 1;
            if self.may_suggest_registry && schemas::seems_to_have_schema(record) {
                self.may_suggest_registry = false;
                tell!("note: some records seem to have a schema; `--schemas URL` decodes them");
            }
            let fields = self.schemas.as_mut().and_then(|it| it.decode(record));
            if let Some(filter) = &mut self.filter
                && !filter.selects(record, fields.as_ref())
            {
                continue;
            }
            printed += 1;
            if !self.output.is_text() {
                let record = PrintedRecord::new(record, delivery_count).with(fields.as_ref());
                output::item(&mut self.out, self.output, &record)?;
            } else if self.is_default_format
                && let Some(line) = printed::internal_line(record)
            {
                writeln!(self.out, "{line}")?;
            } else if let Some(fields) = fields.filter(|_| !schemas::keeps_bytes(&self.pieces)) {
                write::write(&mut self.out, &self.pieces, &fields.apply(record))?;
            } else {
                write::write(&mut self.out, &self.pieces, record)?;
            }
            bytes += record.value.as_ref().map_or(0, Bytes::len)
                + record.key.as_ref().map_or(0, Bytes::len);
        }
        self.out.flush()?;
        if let Some(left) = &mut self.left {
            *left -= printed;
        }
        self.progress.add(printed, bytes as u64);
        Ok(taken)
    }

    fn is_done(&self) -> bool {
        self.left == Some(0)
    }
}

/// Waits until a member has left its group, so that the other members take over at once. After an error this must
/// not keep the user waiting, and returns `None` if it takes too long.
async fn leave<T>(
    env: &TokioEnv,
    has_failed: bool,
    leaving: impl Future<Output = T>,
    signals: &mut Signals,
) -> Result<Option<T>> {
    let until = env.clock().mono().after_ms(LEAVE_MS);
    let late = async {
        match has_failed {
            true => env.clock().sleep_until(until).await,
            false => std::future::pending().await,
        }
    };
    match race3(leaving, signals.next(), late).await {
        Either3::First(left) => Ok(Some(left)),
        Either3::Second(_) => Err(interrupted()),
        Either3::Third(()) => Ok(None),
    }
}

fn interrupted() -> anyhow::Error {
    Failure::new(Exit::Interrupted, "interrupted").into()
}

/// How often [`stdout_closed`] looks.
const STDOUT_CHECK_MS: i64 = 200;

/// Completes when nobody reads stdout any more (`| head -1`).
async fn stdout_closed(env: &TokioEnv) {
    loop {
        let stdout = io::stdout();
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        let at_once = Timespec::default();
        let is_closed = poll(&mut watched, Some(&at_once)).is_ok()
            && (watched[0].revents()).intersects(PollFlags::ERR | PollFlags::HUP);
        if is_closed {
            return;
        }
        let clock = env.clock();
        clock
            .sleep_until(clock.mono().after_ms(STDOUT_CHECK_MS))
            .await;
    }
}

/// Fails the command if records that exist do not arrive in time.
struct StallTimer {
    limit: Duration,
    until: Mono,
    /// The sum of the consumer's positions at the last look.
    positions: i128,
}

impl StallTimer {
    fn new(env: &TokioEnv, limit: Duration) -> StallTimer {
        let until = env.clock().mono().after(limit);
        StallTimer {
            limit,
            until,
            positions: 0,
        }
    }

    fn progress(&mut self, env: &TokioEnv) {
        self.until = env.clock().mono().after(self.limit);
    }

    /// Aborted records are progress too, although they are never returned.
    fn follow(&mut self, env: &TokioEnv, consumer: &Consumer<TokioEnv>) {
        let known = consumer.assignment().filter_map(|at| consumer.position(at));
        let positions = known.map(|(offset, _)| i128::from(offset.0)).sum();
        if std::mem::replace(&mut self.positions, positions) != positions {
            self.progress(env);
        }
    }

    /// `at` has more records.
    fn check_partition(
        &self,
        env: &TokioEnv,
        consumer: &Consumer<TokioEnv>,
        at: &TopicPartition,
    ) -> Result<()> {
        let error = consumer.trouble(at);
        let checked = self.check(env, &at.to_string(), error);
        if checked.is_err()
            && error.and_then(Error::code) == Some(ErrorCode::CORRUPT_MESSAGE)
            && let Some((offset, _)) = consumer.position(at)
        {
            let others =
                "to read on after them, use `-o OFFSET`, or `ottla group seek` for a group";
            return Err(Failure::damaged(at, offset.0, others).into());
        }
        checked
    }

    /// `what` has more records. `error` is the last error of the consumer, if there was one.
    fn check(&self, env: &TokioEnv, what: &str, error: Option<&Error>) -> Result<()> {
        if env.clock().mono() < self.until {
            return Ok(());
        }
        let text = format!(
            "no record arrived for {:?}, but {what} has more records",
            self.limit
        );
        let next = "`ottla topic describe` shows whether the partition has a leader, and `ottla quota list` what can slow a client down; `--timeout 60s` waits longer";
        let failure = match error {
            Some(error) => Failure::client(&text, error),
            None => Failure::new(Exit::Unreachable, text).next(next),
        };
        Err(failure.into())
    }
}

/// The names of the topics.
async fn topics(admin: &mut Admin<TokioEnv>, args: &Consume) -> Result<Vec<String>> {
    let mut names = args.topics.clone();
    if let Some(include) = &args.include {
        let include = whole_name(include)?;
        let all = list(admin).await?;
        let matches = all
            .iter()
            .filter(|topic| !topic.internal && include.matches(&topic.name))
            .map(|topic| topic.name.to_string());
        names.extend(matches);
        names.sort();
        names.dedup();
    }
    if names.is_empty() {
        return Err(Failure::new(Exit::NotFound, "no topic matches --include")
            .next("`ottla topic list` shows all topics")
            .into());
    }
    Ok(names)
}

/// The partitions of the topics. If a topic is missing, this prints an error and returns the exit code.
async fn partitions(
    admin: &mut Admin<TokioEnv>,
    args: &Consume,
    topics: &[String],
) -> Result<Result<Vec<TopicPartition>, Exit>> {
    let mut tally = Tally::default();
    let mut partitions = Vec::new();
    for topic in find(admin, topics, &mut tally).await? {
        partitions.extend(partitions_of(&topic, &args.partition)?);
    }
    Ok(match tally.exit() {
        Exit::Ok => Ok(partitions),
        exit => Err(exit),
    })
}

/// Prints records without a group.
async fn read(
    args: &Consume,
    env: TokioEnv,
    options: ClientOptions,
    range: Option<Range>,
    sink: &mut Sink,
) -> Result<Exit> {
    let mut admin = Admin::new(&env, options.clone());
    let topics = topics(&mut admin, args).await?;
    let partitions = match partitions(&mut admin, args, &topics).await? {
        Ok(partitions) => partitions,
        Err(exit) => return Ok(exit),
    };
    let range = range.unwrap_or(Range {
        from: if args.until_end {
            Point::Start
        } else {
            Point::End
        },
        until: None,
    });
    let isolation = Isolation::ReadUncommitted;
    let written = range::ends(&mut admin, &partitions, isolation).await?;
    let ends = held::readable(&mut admin, args, &written).await?;
    // A time, an offset or the end of a live tail can lie behind the start of an open transaction.
    let from = match range.from {
        Point::BeforeEnd(_) => &ends,
        _ => &written,
    };
    let from = range::resolve(&mut admin, from, range.from, isolation).await?;
    if (range.from, range.until, args.until_end) == (Point::End, None, false) {
        tell!("waiting for new records; --from-beginning prints the existing ones, too");
    }
    // An offset after the end is waited for. Records before it are not printed.
    let first = match range.from {
        Point::Offset(offset) => Some(offset),
        _ => None,
    };
    let mut until: BTreeMap<TopicPartition, i64> = BTreeMap::new();
    if let Some(point) = range.until {
        until = match point {
            // This, too, may be after the end.
            Point::Offset(offset) => ends.keys().map(|at| (at.clone(), offset)).collect(),
            point => range::resolve(&mut admin, &written, point, isolation).await?,
        };
    }
    let mut held = Held::default();
    for (at, written) in &written {
        if args.until_end {
            let until = until.entry(at.clone()).or_insert(written.end);
            *until = (*until).min(written.end);
        }
        // A range that exists ends at an open transaction, and does not wait for it.
        if let Some(until) = until.get_mut(at)
            && (ends[at].end.max(from[at]) + 1..=written.end).contains(until)
            && ends[at].end < written.end
        {
            held.tell(at, ends[at].end, *until);
            *until = ends[at].end;
        }
    }
    drop(admin);
    let wanted =
        |(at, from): &(&TopicPartition, &i64)| until.get(*at).is_none_or(|until| **from < *until);
    let starts: Vec<(TopicPartition, Start)> = from
        .iter()
        .filter(wanted)
        .map(|(at, offset)| (at.clone(), Start::Offset(Offset(*offset), None)))
        .collect();
    if starts.is_empty() {
        if let Some(first) = first
            && written.values().all(|ends| first > ends.end)
        {
            let end = written.values().map(|ends| ends.end).max().unwrap_or(0);
            let text = format!("offset {first} does not exist yet: the end offset is {end}");
            return Err(Failure::new(Exit::NotFound, text)
                .next(
                    "`ottla topic offsets` shows the offsets; without `--until-end` the command waits for the record",
                )
                .into());
        }
        return Ok(Exit::Ok);
    }
    if let Some(first) = first
        && let Some(end) = written
            .values()
            .map(|ends| ends.end)
            .max()
            .filter(|end| first > *end)
    {
        tell!("waiting for offset {first}; the end offset is {end}");
    }
    let mut consumer = Consumer::new(&env, options, args.options(Reset::Earliest));
    consumer.assign(starts);
    let mut stall = StallTimer::new(&env, args.connect.timeout);
    let mut closed = pin!(stdout_closed(&env));
    loop {
        let polled = match race(consumer.poll(POLL), &mut closed).await {
            Either::First(polled) => polled,
            Either::Second(()) => return Ok(Exit::Ok),
        };
        let mut records = polled.map_err(|error| Failure::client("consuming", &error))?;
        if !records.is_empty() {
            records.retain(|record| {
                first.is_none_or(|first| record.offset.0 >= first)
                    && until
                        .get(&record.at)
                        .is_none_or(|until| record.offset.0 < *until)
            });
            sink.take(&records).await?;
            // After the write, because a slow reader of stdout is no stall.
            stall.progress(&env);
        }
        if sink.is_done() {
            return Ok(Exit::Ok);
        }
        held.watch(&env, &consumer);
        stall.follow(&env, &consumer);
        // Positions count: the last records may be transaction markers or aborted, and are never returned.
        let finished: Vec<TopicPartition> = consumer
            .assignment()
            .filter(|at| {
                let position = consumer.position(at).map(|(offset, _)| offset.0);
                until
                    .get(*at)
                    .zip(position)
                    .is_some_and(|(until, position)| position >= *until)
            })
            .cloned()
            .collect();
        for at in finished {
            stall.progress(&env);
            consumer.unassign(&at);
        }
        if consumer.assignment().next().is_none() {
            return Ok(Exit::Ok);
        }
        // Records that exist must arrive in time. Records that do not exist yet may take any time.
        let is_there = |at: &&TopicPartition| {
            let until = until.get(*at).zip(ends.get(*at));
            until.is_some_and(|(until, ends)| *until <= ends.end)
        };
        if let Some(unfinished) = consumer.assignment().find(is_there) {
            stall.check_partition(&env, &consumer, unfinished)?;
        }
    }
}
