//! `ottla produce`

mod encode;
mod values;
mod writer;

use std::collections::{BTreeMap, VecDeque};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use admin::arguments::Compression;
use admin::connect::Connect;
use admin::exit::{self, Exit, Failure, Tally};
use admin::formats::read::{Decoding, Reader};
use admin::input::Chunk;
use admin::output::{self, Output, rows, tell};
use admin::progress::Progress;
use admin::topic::{REQUEST_BYTES_MAX, find, partitions_of};
use admin::{completion, formats};
use anyhow::Result;
use bytes::Bytes;
use clap::{Args, ValueEnum};
use client::{
    Acks, Admin, ClientOptions, Delivered, Delivery, DeliveryError, ProducerOptions, ProducerRecord,
};
use env::{Clock, Either, Env, race};
use env_tokio::{Signals, TokioEnv, Workers};
use protocol::Str;
use records::Header;
use text::Finding;
use tokio::sync::mpsc;
use types::ErrorCode;

use self::encode::{Encoder, SchemaOptions};
use self::writer::Writer;

/// The default format.
const FORMAT: &str = "%v\\n";

/// Records that may wait for their acknowledgement before more input is read.
const UNDECIDED_MAX: usize = 10_000;

/// How long to wait for the end of the input, before a message says that there is more.
const END_WAIT_MS: i64 = 200;

const EXAMPLES: &str = "\
Examples:
  echo hello | ottla produce orders
  ottla produce orders -f '%k\\t%v\\n' -z zstd --file orders.tsv
  ottla produce orders -k customer-7 -H source:import --output json < order.txt
  ottla produce orders --txn import --file orders.tsv
  ottla produce orders --schema orders-value --file orders.jsonl
  ottla consume orders -o :end -f json | ottla produce copy -f json

Replaces: kafka-console-producer.sh";

const LINES: &str = "\
If the format ends with \\n, each line is a record. If it does not, the last field takes the rest of
the input, with its line ends.
Lines of text may end with \\n, \\r\\n or \\r, and may be UTF-16 or start with a byte order mark.
Binary data, and formats with sizes or without a separator at their end, are read untouched.";

/// Write records from stdin or a file to a topic. Each line is the value of a record.
///
/// The topic must exist: `ottla topic create` creates it.
#[derive(Debug, Args)]
#[command(after_help = format!("{EXAMPLES}\n\n{}\n\n{LINES}", formats::HELP))]
pub struct Produce {
    /// Topic of all records. Not needed if the records contain it (%t, or `topic` in JSON).
    #[arg(add = completion::topics())]
    topic: Option<String>,
    /// Format of the records; see below.
    #[arg(short, long, default_value = FORMAT, value_name = "FORMAT")]
    format: String,
    /// Key of records without one.
    #[arg(short, long)]
    key: Option<String>,
    /// A header for every record. Can be given several times.
    #[arg(short = 'H', long = "header", value_name = "KEY:VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
    /// Partition of records without one [default: the hash of the key decides].
    #[arg(short, long, value_name = "N")]
    partition: Option<i32>,
    /// Compression of batches.
    #[arg(short = 'z', long, value_enum, default_value_t)]
    compression: Compression,
    /// Which acknowledgement to wait for: none, the leader's, or that of all in-sync replicas.
    #[arg(long, value_enum, default_value_t)]
    acks: AckLevel,
    /// Write a null for an empty value. In a compacted topic this deletes the key.
    #[arg(short = 'Z', long)]
    tombstone: bool,
    /// Read from a file instead of stdin.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Take the bytes untouched: keep \r before \n, a byte order mark, and UTF-16.
    #[arg(long)]
    raw: bool,
    /// Time that a batch waits for more records.
    #[arg(long, value_name = "MS", default_value_t = 5)]
    linger_ms: u64,
    /// Write all records or none, in one transaction. Fences other producers with this id.
    #[arg(long, value_name = "ID", conflicts_with = "acks")]
    txn: Option<String>,
    /// Time after which the broker aborts the transaction.
    #[arg(long, value_name = "DURATION", default_value = "60s", requires = "txn")]
    #[arg(value_parser = admin::connect::timeout)]
    txn_timeout: Duration,
    #[command(flatten)]
    schemas: SchemaOptions,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum AckLevel {
    #[value(name = "0", alias = "none")]
    None,
    #[value(name = "1", alias = "leader")]
    Leader,
    #[default]
    #[value(name = "all", alias = "-1")]
    All,
}

fn header(text: &str) -> Result<(String, String), String> {
    match text.split_once(':') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("write KEY:VALUE".to_owned()),
    }
}

rows! {
    /// The outcome of all records.
    struct Produced {
        /// Number of records that were written.
        records: u64,
        /// Size of their keys and values.
        bytes: u64,
        /// Number of records that failed. Some of them may have been written.
        failed: u64,
        /// Duration in milliseconds.
        took_ms: f64,
        /// The partitions that were written to.
        partitions: Vec<ProducedPartition>,
    }
    /// The records written to a partition.
    struct ProducedPartition {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Number of records.
        records: u64 => "RECORDS",
        /// Offset of the first record; null with `--acks 0`.
        first_offset: Option<i64> => "FIRST",
        /// Offset of the last record; null with `--acks 0`.
        last_offset: Option<i64> => "LAST",
    }
}

pub fn run(args: &Produce, output: Output) -> Result<Exit> {
    let reader = Reader::new(&args.format).map_err(Failure::usage)?;
    let has_topic = match &reader {
        Reader::Json => true,
        Reader::Pieces(pieces) => pieces.contains(&formats::Piece::Topic),
    };
    if args.topic.is_none() && !has_topic {
        return Err(Failure::usage("the topic is missing")
            .next("write `ottla produce TOPIC`, or use %t in the format")
            .into());
    }
    if args.partition.is_some_and(|partition| partition < 0) {
        return Err(Failure::usage("--partition must be 0 or higher").into());
    }
    args.connect
        .stream_with_signals(Workers::Caller, async |env, options, signals| {
            produce(args, env, options, signals, reader, output).await
        })
}

fn options(args: &Produce) -> ProducerOptions {
    ProducerOptions {
        acks: match args.acks {
            AckLevel::None => Acks::None,
            AckLevel::Leader => Acks::Leader,
            AckLevel::All => Acks::All,
        },
        idempotent: args.acks == AckLevel::All,
        codec: args.compression.codec(),
        linger: Duration::from_millis(args.linger_ms),
        request_bytes_max: REQUEST_BYTES_MAX,
        buffer_bytes: REQUEST_BYTES_MAX,
        delivery_timeout: args.connect.timeout,
        is_patient: true,
        allow_auto_create: false,
        ..ProducerOptions::default()
    }
}

/// A record that was sent and not yet acknowledged.
struct Undecided {
    delivery: Delivery,
    record: Sent,
}

/// What messages about a record need.
#[derive(Clone)]
struct Sent {
    /// Its number in the input; the first is 1.
    number: u64,
    topic: Str,
    bytes: u64,
}

struct Outcomes {
    partitions: BTreeMap<(Str, i32), ProducedPartition>,
    records: u64,
    bytes: u64,
    /// Failed records by error message: many records fail for one reason.
    failures: BTreeMap<String, Failed>,
    progress: Progress,
    was_throttled: bool,
}

struct Failed {
    count: u64,
    first_number: u64,
    failure: Failure,
}

impl Outcomes {
    fn take(&mut self, record: &Sent, result: Result<Delivered, DeliveryError>) {
        match result {
            Ok(delivered) => {
                if delivered.was_throttled && !self.was_throttled {
                    self.was_throttled = true;
                    self.progress.clear();
                    tell!("a quota slows this client down: `ottla quota describe` shows it");
                }
                let key = (record.topic.clone(), delivered.partition);
                let partition = self
                    .partitions
                    .entry(key)
                    .or_insert_with(|| ProducedPartition {
                        topic: record.topic.to_string(),
                        partition: delivered.partition,
                        records: 0,
                        first_offset: None,
                        last_offset: None,
                    });
                partition.records += 1;
                if let Some(offset) = delivered.offset {
                    partition.first_offset = Some(
                        partition
                            .first_offset
                            .map_or(offset.0, |first| first.min(offset.0)),
                    );
                    partition.last_offset = Some(
                        partition
                            .last_offset
                            .map_or(offset.0, |last| last.max(offset.0)),
                    );
                }
                self.records += 1;
                self.bytes += record.bytes;
                self.progress.add(1, record.bytes);
            }
            Err(error) => self.fail(record, &error.error, &error.to_string()),
        }
    }

    fn fail(&mut self, record: &Sent, error: &client::Error, text: &str) {
        let text = format!("producing to {}: {text}", record.topic);
        let mut failure = Failure::client("", error);
        if matches!(error, client::Error::Timeout { .. }) {
            failure = failure.next(
                "`ottla cluster health` shows whether nodes are down, and `ottla doctor connect` whether this machine \
                 reaches them; `--timeout 60s` waits longer",
            );
        }
        let failed = self.failures.entry(text.clone()).or_insert_with(|| Failed {
            count: 0,
            first_number: record.number,
            failure: Failure {
                message: text,
                ..failure
            },
        });
        failed.count += 1;
        failed.first_number = failed.first_number.min(record.number);
    }

    fn failed(&self) -> u64 {
        self.failures.values().map(|failed| failed.count).sum()
    }
}

/// Looks up each topic of the records once. The producer alone would wait a long time for a topic that does not exist.
struct Topics {
    admin: Admin<TokioEnv>,
    looked_up: BTreeMap<Str, Option<client::Error>>,
}

impl Topics {
    async fn missing(&mut self, topic: &Str) -> Option<client::Error> {
        if let Some(found) = self.looked_up.get(topic) {
            return found.clone();
        }
        let described = self
            .admin
            .describe_topics(std::slice::from_ref(topic))
            .await;
        let missing = described
            .into_iter()
            .flatten()
            .filter_map(|(_, result)| result.err())
            // Every other error is left to the producer.
            .find(|error| error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        self.looked_up.insert(topic.clone(), missing.clone());
        missing
    }
}

async fn produce(
    args: &Produce,
    env: TokioEnv,
    client: ClientOptions,
    mut signals: Signals,
    reader: Reader,
    output: Output,
) -> Result<Exit> {
    let started = Instant::now();
    let mut topics = Topics {
        admin: Admin::new(&env, client.clone()),
        looked_up: BTreeMap::new(),
    };
    if let Some(topic) = &args.topic {
        // Before the input is read: whoever has mistyped the topic need not type the records.
        let mut tally = Tally::default();
        let found = find(&mut topics.admin, std::slice::from_ref(topic), &mut tally).await?;
        if tally.exit() != Exit::Ok {
            return Ok(tally.exit());
        }
        for topic in &found {
            partitions_of(topic, args.partition.as_slice())?;
        }
        topics.looked_up.insert(Str::from(topic), None);
    }
    let mut encoder =
        unless_interrupted(Encoder::fetch(&args.schemas, &args.connect), &mut signals).await??;
    let is_typed = args.file.is_none() && std::io::stdin().is_terminal();
    if is_typed {
        tell!("reading records from the terminal; Ctrl-D ends");
    }
    let decoding = match args.raw {
        true => Decoding::None,
        false => reader.decoding(),
    };
    // The encoding of JSON does not change its records.
    let note = if reader == Reader::Json {
        drop
    } else {
        note_finding
    };
    let mut input = admin::input::start(
        args.file.as_deref(),
        decoding,
        note,
        encoder.reader(reader, args.tombstone),
    )?;
    let mut owner = None;
    let starting = Writer::start(args, &env, client, &mut owner);
    let producer = unless_interrupted(starting, &mut signals).await??;
    let mut outcomes = Outcomes {
        partitions: BTreeMap::new(),
        records: 0,
        bytes: 0,
        failures: BTreeMap::new(),
        progress: Progress::new("produced", is_typed),
        was_throttled: false,
    };
    let mut undecided: VecDeque<Undecided> = VecDeque::new();
    let mut read_count = 0;
    // Ctrl-C ends the reading. Records that were read are still written and reported. A second Ctrl-C ends at once.
    let prepare = |record| {
        let line = encoder.next_line();
        match !args.tombstone && encoder.skips(&record) {
            true => Ok(None),
            false => encoder.encode(complete(record, args)?, line).map(Some),
        }
    };
    let reading = read(
        (args, prepare),
        &mut input,
        &producer,
        &mut topics,
        &mut undecided,
        &mut outcomes,
        &mut read_count,
    );
    let (broken, interrupted) = match race(reading, signals.next()).await {
        // Ctrl-C also ends the program that writes the input. That end must not commit half of it.
        Either::First(Ok(())) if args.txn.is_some() => {
            let pause = env
                .clock()
                .sleep_until(env.clock().mono().after_ms(SIGNAL_MS));
            (
                None,
                matches!(race(signals.next(), pause).await, Either::First(_)),
            )
        }
        Either::First(end) => (end.err(), false),
        Either::Second(_) => (None, true),
    };
    let settling = async {
        producer.flush(args.connect.timeout).await;
        while !undecided.is_empty() {
            settle(&mut undecided, &mut outcomes).await;
        }
    };
    unless_interrupted(settling, &mut signals).await?;
    let place = match read_count {
        0 => "before the first record".to_owned(),
        count => format!("after record {count}"),
    };
    let broken = match interrupted {
        true => Some(Failure::new(Exit::Interrupted, format!("interrupted {place}")).into()),
        false if read_count == 0 => broken.map(|error| error.context("the start of the input")),
        false => broken.map(|error| error.context(format!("the input {place}"))),
    };
    let is_complete = broken.is_none() && outcomes.failures.is_empty();
    let closing = producer.close(is_complete, args.connect.timeout);
    let broken = broken.or(unless_interrupted(closing, &mut signals).await?.err());
    if args.txn.is_some() {
        // Records that are not committed do not count as written.
        if !outcomes.failures.is_empty() {
            outcomes.records = 0;
        } else if let Some(error) = broken {
            return Err(error);
        }
    }
    report(outcomes, started, broken, output)
}

/// A signal that was sent before the end of the input is seen within this time.
const SIGNAL_MS: i64 = 5;

fn note_finding(finding: Finding) {
    const RAW: &str = "`--raw` takes the bytes untouched";
    match finding {
        Finding::ByteOrderMark => tell!("note: the byte order mark is left out; {RAW}"),
        Finding::Utf16 => tell!("note: the input is UTF-16, and is written as UTF-8; {RAW}"),
        Finding::LineEnd => tell!("note: the \\r at the end of lines is left out; {RAW}"),
        Finding::OtherEncoding => tell!(
            "note: lines that are not UTF-8 keep their encoding and their \\r; `iconv -f ENCODING -t UTF-8` converts them"
        ),
    }
}

async fn unless_interrupted<T>(work: impl Future<Output = T>, signals: &mut Signals) -> Result<T> {
    match race(work, signals.next()).await {
        Either::First(result) => Ok(result),
        Either::Second(_) => Err(Failure::new(Exit::Interrupted, "interrupted").into()),
    }
}

/// Sends the records of the input. Stops early if the first records fail: the others would fail, too. A transaction
/// stops at any failure.
///
/// # Errors
/// The input cannot be read, or does not match the format.
async fn read(
    (args, prepare): (
        &Produce,
        impl Fn(ProducerRecord) -> Result<Option<ProducerRecord>, Failure>,
    ),
    input: &mut mpsc::Receiver<Chunk>,
    producer: &Writer<'_>,
    topics: &mut Topics,
    undecided: &mut VecDeque<Undecided>,
    outcomes: &mut Outcomes,
    read_count: &mut u64,
) -> Result<()> {
    loop {
        // Counting acknowledgements while waiting for input keeps the progress up to date.
        let next = match undecided.front_mut() {
            None => Either::First(input.recv().await),
            Some(oldest) => race(input.recv(), &mut oldest.delivery).await,
        };
        match next {
            Either::First(None) => return Ok(()),
            Either::First(Some(records)) => {
                for record in records.map_err(bad_input)? {
                    let Some(record) = prepare(record)? else {
                        continue;
                    };
                    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len) as u64;
                    let sent = Sent {
                        number: *read_count + 1,
                        topic: record.topic.clone(),
                        bytes: size(&record.key) + size(&record.value),
                    };
                    let delivery = match topics.missing(&sent.topic).await {
                        Some(error) => Err(error),
                        None => producer.send(record).await,
                    };
                    match delivery {
                        Ok(delivery) => undecided.push_back(Undecided {
                            delivery,
                            record: sent,
                        }),
                        Err(error) => outcomes.fail(&sent, &error, &error.to_string()),
                    }
                    // Counted last: a signal may cancel this function while it waits.
                    *read_count += 1;
                    while undecided.len() > UNDECIDED_MAX {
                        settle(undecided, outcomes).await;
                    }
                }
            }
            Either::Second(result) => {
                if let Some(oldest) = undecided.pop_front() {
                    outcomes.take(&oldest.record, result);
                }
            }
        }
        if outcomes.failures.is_empty() {
            continue;
        }
        if args.txn.is_some() {
            return Ok(());
        }
        if outcomes.records == 0 {
            producer.flush(args.connect.timeout).await;
        }
        while outcomes.records == 0 && !undecided.is_empty() {
            settle(undecided, outcomes).await;
        }
        if outcomes.records == 0 {
            let clock = topics.admin.cluster().env().clock();
            let late = clock.sleep_until(clock.mono().after_ms(END_WAIT_MS));
            if !matches!(race(input.recv(), late).await, Either::First(None)) {
                tell!(
                    "ottla: stopped after record {read_count}, because all records failed: the rest of the input was not sent"
                );
            }
            return Ok(());
        }
    }
}

/// The failure for an input that cannot be read or does not match the format.
fn bad_input(error: std::io::Error) -> anyhow::Error {
    match error.kind() {
        std::io::ErrorKind::InvalidData => Failure::new(Exit::Failed, error.to_string())
            .next("`--format` describes the records: `ottla produce --help`")
            .into(),
        _ => error.into(),
    }
}

/// Waits for the acknowledgement of the oldest record.
async fn settle(undecided: &mut VecDeque<Undecided>, outcomes: &mut Outcomes) {
    // The record stays in the queue while this waits: the wait may be cancelled.
    if let Some(oldest) = undecided.front_mut() {
        let result = (&mut oldest.delivery).await;
        let oldest = undecided.pop_front().expect("the queue has a front");
        outcomes.take(&oldest.record, result);
    }
}

/// Applies the options of the command line to a record.
fn complete(mut record: ProducerRecord, args: &Produce) -> Result<ProducerRecord, Failure> {
    match &args.topic {
        Some(topic) => {
            // The partition of a record from another topic says nothing about this one.
            if !record.topic.is_empty() && record.topic != topic.as_str() {
                record.partition = None;
            }
            record.topic = Str::from(topic);
        }
        None if record.topic.is_empty() => {
            return Err(Failure::new(Exit::Failed, "the next record has no topic")
                .next("`ottla produce TOPIC` writes all records to one topic"));
        }
        None => {}
    }
    if record.key.is_none() {
        record.key = args
            .key
            .as_ref()
            .map(|key| Bytes::copy_from_slice(key.as_bytes()));
    }
    record.partition = record.partition.or(args.partition);
    if args.tombstone && record.value.as_ref().is_some_and(Bytes::is_empty) {
        record.value = None;
    }
    for (key, value) in &args.headers {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        record
            .headers
            .push(Header::new(bytes(key), Some(bytes(value))));
    }
    Ok(record)
}

fn report(
    outcomes: Outcomes,
    started: Instant,
    broken: Option<anyhow::Error>,
    output: Output,
) -> Result<Exit> {
    let failed = outcomes.failed();
    let Outcomes {
        partitions,
        records,
        bytes,
        failures,
        progress,
        ..
    } = outcomes;
    drop(progress);
    for failed in failures.values() {
        let Failed {
            count,
            first_number,
            failure,
        } = failed;
        match count {
            1 => tell!("ottla: record {first_number} failed: {failure}"),
            _ => tell!("ottla: {count} records failed, first record {first_number}: {failure}"),
        }
    }
    let produced = Produced {
        records,
        bytes,
        failed,
        took_ms: output::millis(started.elapsed()),
        partitions: partitions.into_values().collect(),
    };
    if records > 0 || failures.is_empty() {
        let text = output::table(output, &produced.partitions);
        let text = if records == 0 {
            "no records were read"
        } else {
            text.as_str()
        };
        match output::value(output, &produced, text) {
            // A closed stdout must not hide the failures below.
            Err(error) if exit::of(&error).is_none() => {}
            shown => shown?,
        }
    }
    if let Some(error) = broken {
        return Err(error);
    }
    let exit = failures.values().map(|failed| failed.failure.exit).next();
    Ok(match exit {
        None => Exit::Ok,
        Some(_) if records > 0 => Exit::Partial,
        Some(exit) => exit,
    })
}
