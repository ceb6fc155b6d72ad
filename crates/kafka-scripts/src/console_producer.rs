//! `kafka-console-producer.sh`

use std::collections::VecDeque;
use std::io::{self, BufRead, IsTerminal as _};
use std::path::PathBuf;

use admin::arguments::key_value;
use admin::connect;
use admin::formats::read::Decoding;
use admin::input::{self, Chunk};
use admin::output::tell;
use anyhow::{Result, bail};
use bytes::Bytes;
use clap::Parser;
use client::{Delivery, Header, Producer, ProducerRecord, Str};
use env::{Either, Either3, race, race3};
use env_tokio::{Signals, TokioEnv};
use text::Finding;
use tokio::sync::mpsc::Receiver;

use super::client::{Brokers, Settings};
use super::{Ended, Script, ended_by, print, say, usage};

/// Write each line of stdin as a record.
#[derive(Debug, Parser)]
pub(super) struct ConsoleProducer {
    #[command(flatten)]
    brokers: Brokers,
    /// The topic.
    #[arg(long)]
    topic: String,
    /// Wait for each record before the next is sent, and end at the first failure.
    #[arg(long)]
    sync: bool,
    /// none, gzip, snappy, lz4 or zstd.
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Sets batch.size.
    #[arg(long, value_name = "BYTES", alias = "max-partition-memory-bytes")]
    batch_size: Option<u32>,
    /// Sets linger.ms.
    #[arg(long, value_name = "MS")]
    timeout: Option<u32>,
    /// Sets acks.
    #[arg(long, value_name = "ACKS")]
    request_required_acks: Option<String>,
    /// Sets request.timeout.ms.
    #[arg(long, value_name = "MS")]
    request_timeout_ms: Option<u32>,
    /// Sets retry.backoff.ms.
    #[arg(long, value_name = "MS")]
    retry_backoff_ms: Option<u32>,
    /// Sets metadata.max.age.ms.
    #[arg(long, value_name = "MS")]
    metadata_expiry_ms: Option<u32>,
    /// Sets buffer.memory.
    #[arg(long, value_name = "BYTES")]
    max_memory_bytes: Option<u64>,
    /// A setting of the producer. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    command_property: Vec<(String, String)>,
    /// How lines are read: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator,
    /// headers.key.separator, null.marker, ignore.error. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    reader_property: Vec<(String, String)>,
    /// File with such properties.
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    #[arg(long, hide = true, value_parser = key_value, conflicts_with = "command_property")]
    producer_property: Vec<(String, String)>,
    #[arg(
        long = "producer.config",
        hide = true,
        conflicts_with = "command_config"
    )]
    producer_config: Option<PathBuf>,
    #[arg(long, hide = true, value_parser = key_value, conflicts_with = "reader_property")]
    property: Vec<(String, String)>,
}

impl Script for ConsoleProducer {
    const UNSUPPORTED: &[(&str, &str)] = &[
        (
            "--line-reader",
            "it cannot load Java classes; `ottla produce --format` reads other formats",
        ),
        (
            "--message-send-max-retries",
            "the producer tries until delivery.timeout.ms",
        ),
        (
            "--max-block-ms",
            "the producer waits until delivery.timeout.ms",
        ),
        (
            "--socket-buffer-size",
            "the operating system chooses the size",
        ),
    ];

    fn run(self) -> Result<()> {
        for (is_used, old, new) in [
            (
                !self.producer_property.is_empty(),
                "producer-property",
                "command-property",
            ),
            (
                self.producer_config.is_some(),
                "producer.config",
                "command-config",
            ),
            (!self.property.is_empty(), "property", "reader-property"),
        ] {
            if is_used {
                say!(
                    "Warning: --{old} is deprecated and will be removed in a future version. Use --{new} instead."
                );
            }
        }
        let properties = [&self.reader_property[..], &self.property].concat();
        let lines = Lines::new(
            &self.topic,
            Settings::read(self.reader_config.as_deref(), &properties)?,
        )?;
        let config = self.settings()?.config("console-producer")?;
        connect::run_with_signals(env_tokio::Workers::Caller, async |env, mut signals| {
            let producer = Producer::new(&env, config.client, config.producer)?;
            let warn = |finding| {
                if finding == Finding::Utf16 {
                    tell!(
                        "WARN The input is UTF-16, and is written as UTF-8. `ottla produce --raw` takes the bytes untouched."
                    );
                }
            };
            let records = input::start(None, Decoding::Lines, warn, move |input, count| {
                lines.next(input, count)
            })?;
            let mut sent = Sent::default();
            let end = self.send(&producer, records, &mut sent, &mut signals).await;
            // The records before a bad line or a signal are still written.
            if let Either::Second(signal) = race(sent.finish(&producer), signals.next()).await {
                return Err(ended_by(signal));
            }
            end?;
            match sent.failed {
                0 => Ok(()),
                failed => bail!("{failed} of the records failed"),
            }
        })
    }
}

impl ConsoleProducer {
    fn settings(&self) -> Result<Settings> {
        let file = self
            .brokers
            .command_config
            .as_ref()
            .or(self.producer_config.as_ref());
        let properties = [&self.command_property[..], &self.producer_property].concat();
        let mut settings = Settings::read(file.map(PathBuf::as_path), &properties)?;
        if settings.get("transactional.id").is_some() {
            return Err(usage(
                "this script has no transactions: use `ottla produce --txn`",
            ));
        }
        settings.set("bootstrap.servers", self.brokers.bootstrap_server.as_ref());
        settings.set("compression.type", self.compression_codec.as_ref());
        settings.set("batch.size", self.batch_size);
        settings.set("linger.ms", self.timeout);
        settings.set("acks", self.request_required_acks.as_ref());
        settings.set("request.timeout.ms", self.request_timeout_ms);
        settings.set("retry.backoff.ms", self.retry_backoff_ms);
        settings.set("metadata.max.age.ms", self.metadata_expiry_ms);
        settings.set("buffer.memory", self.max_memory_bytes);
        Ok(settings)
    }

    async fn send(
        &self,
        producer: &Producer<TokioEnv>,
        mut records: Receiver<Chunk>,
        sent: &mut Sent,
        signals: &mut Signals,
    ) -> Result<()> {
        loop {
            let chunk = match race3(signals.next(), sent.next(), records.recv()).await {
                Either3::First(signal) => return Err(ended_by(signal)),
                Either3::Second(()) => continue,
                Either3::Third(None) => return Ok(()),
                Either3::Third(Some(chunk)) => chunk?,
            };
            for record in chunk {
                match producer.send(record).await {
                    Ok(delivery) => sent.deliveries.push_back(delivery),
                    Err(error) => sent.fail(error),
                }
                if self.sync {
                    sent.finish(producer).await;
                    if sent.failed > 0 {
                        return Err(Ended(1).into());
                    }
                }
            }
        }
    }
}

#[derive(Default)]
struct Sent {
    deliveries: VecDeque<Delivery>,
    failed: u64,
}

impl Sent {
    /// Waits for the result of the oldest record. It can be cancelled.
    async fn next(&mut self) {
        let Some(oldest) = self.deliveries.front_mut() else {
            return std::future::pending().await;
        };
        let result = oldest.await;
        self.deliveries.pop_front();
        if let Err(error) = result {
            self.fail(error);
        }
    }

    async fn finish(&mut self, producer: &Producer<TokioEnv>) {
        // This only ends the lingering. Each record has its own time limit.
        let _ = producer.flush(std::time::Duration::from_secs(1)).await;
        while !self.deliveries.is_empty() {
            self.next().await;
        }
    }

    fn fail(&mut self, error: impl std::fmt::Display) {
        tell!("ERROR Error when sending message: {error}");
        self.failed += 1;
    }
}

/// Makes records of lines: `HEADERS<delimiter>KEY<separator>VALUE`.
struct Lines {
    topic: Str,
    headers_delimiter: Option<String>,
    headers_separator: String,
    headers_key_separator: String,
    key_separator: Option<String>,
    null_marker: Option<String>,
    ignores_errors: bool,
    has_prompt: bool,
}

impl Lines {
    fn new(topic: &str, mut settings: Settings) -> Result<Lines> {
        let mut flag = |key| {
            settings
                .take(key)
                .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
        };
        let [has_key, has_headers, ignores_errors] =
            ["parse.key", "parse.headers", "ignore.error"].map(&mut flag);
        let mut text = |key, default: &str| match settings.take(key) {
            Some(text) if text.is_empty() => Err(usage(format!("{key} must not be empty"))),
            text => Ok(text.unwrap_or_else(|| default.to_owned())),
        };
        let lines = Lines {
            topic: Str::from(topic),
            headers_delimiter: has_headers.then_some(text("headers.delimiter", "\t")?),
            headers_separator: text("headers.separator", ",")?,
            headers_key_separator: text("headers.key.separator", ":")?,
            key_separator: has_key.then_some(text("key.separator", "\t")?),
            null_marker: settings.take("null.marker"),
            ignores_errors,
            has_prompt: io::stdin().is_terminal() && io::stdout().is_terminal(),
        };
        settings.finish()?;
        Ok(lines)
    }

    fn next(&self, input: &mut dyn BufRead, count: &mut u64) -> io::Result<Option<ProducerRecord>> {
        if self.has_prompt {
            print(">")?;
        }
        let mut line = Vec::new();
        if input.read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        line.pop_if(|it| *it == b'\n');
        line.pop_if(|it| *it == b'\r');
        *count += 1;
        let number = *count;
        let needs_separator = self.key_separator.is_some() || self.headers_delimiter.is_some();
        if line.is_empty()
            && needs_separator
            && !self.ignores_errors
            && !self.has_prompt
            && is_blank_to_end(input)?
        {
            return Ok(None);
        }
        let mut rest = Bytes::from(line);
        let cut = |rest: &mut Bytes, separator: Option<&String>, what: &str| {
            let Some(separator) = separator else {
                return Ok(None);
            };
            match split_off(rest, separator) {
                None if !self.ignores_errors => Err(io::Error::other(format!(
                    "No {what} found on line number {number}"
                ))),
                part => Ok(part),
            }
        };
        let all_headers = cut(
            &mut rest,
            self.headers_delimiter.as_ref(),
            "headers delimiter",
        )?;
        let key = cut(&mut rest, self.key_separator.as_ref(), "key separator")?;
        let mut headers = Vec::new();
        let mut unread = all_headers
            .and_then(|it| self.or_null(it))
            .unwrap_or_default();
        while !unread.is_empty() {
            let pair = split_off(&mut unread, &self.headers_separator);
            let mut pair = pair.unwrap_or_else(|| std::mem::take(&mut unread));
            headers.push(
                match cut(
                    &mut pair,
                    Some(&self.headers_key_separator),
                    "header key separator",
                )? {
                    Some(key) => Header::new(key, self.or_null(pair)),
                    None => Header::new(pair, None),
                },
            );
        }
        Ok(Some(ProducerRecord {
            topic: self.topic.clone(),
            key: key.and_then(|it| self.or_null(it)),
            value: self.or_null(rest),
            headers,
            ..ProducerRecord::default()
        }))
    }

    fn or_null(&self, text: Bytes) -> Option<Bytes> {
        Some(text).filter(|text| {
            self.null_marker
                .as_ref()
                .is_none_or(|marker| text != marker)
        })
    }
}

/// Skips empty lines. Returns whether the input ends with them.
fn is_blank_to_end(input: &mut dyn BufRead) -> io::Result<bool> {
    while input.fill_buf()?.starts_with(b"\n") {
        input.consume(1);
    }
    Ok(input.fill_buf()?.is_empty())
}

/// Takes what stands before the separator, and removes the separator.
fn split_off(text: &mut Bytes, separator: &str) -> Option<Bytes> {
    let at = text
        .windows(separator.len())
        .position(|it| it == separator.as_bytes())?;
    Some(text.split_to(at + separator.len()).slice(..at))
}
