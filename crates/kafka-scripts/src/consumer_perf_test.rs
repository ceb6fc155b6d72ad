//! `kafka-consumer-perf-test.sh`. It measures the client's consumer; `ottla bench` measures the broker.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use admin::arguments::key_value;
use admin::connect;
use anyhow::Result;
use clap::{Parser, value_parser};
use client::{Bytes, Polled};

use super::client::{Brokers, Settings};
use super::reading::{Reader, new_group};
use super::{Script, say};

/// Consume records in a group, and print the throughput.
#[derive(Debug, Parser)]
pub(super) struct ConsumerPerfTest {
    #[command(flatten)]
    brokers: Brokers,
    /// The topic.
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,
    /// Read the topics that match this regular expression.
    #[arg(long, value_name = "REGEX", conflicts_with = "topic")]
    include: Option<String>,
    /// End after at least this many records.
    #[arg(long, value_name = "N", required_unless_present = "messages")]
    num_records: Option<u64>,
    /// The group [default: a new one].
    #[arg(long)]
    group: Option<String>,
    /// Start at the end, unless the group has committed an offset.
    #[arg(long)]
    from_latest: bool,
    /// Sets max.partition.fetch.bytes.
    #[arg(long, value_name = "BYTES")]
    fetch_size: Option<u32>,
    /// End if no record comes for this long.
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    timeout: u64,
    /// Print a line for each interval instead of a summary.
    #[arg(long)]
    show_detailed_stats: bool,
    /// The length of an interval.
    #[arg(long, value_name = "MS", default_value_t = 5000, value_parser = value_parser!(u64).range(1..))]
    reporting_interval: u64,
    /// Do not print the names of the columns.
    #[arg(long)]
    hide_header: bool,
    /// A setting of the consumer. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    command_property: Vec<(String, String)>,
    #[arg(long, hide = true, conflicts_with = "num_records")]
    messages: Option<u64>,
    #[arg(
        long = "consumer.config",
        hide = true,
        conflicts_with = "command_config"
    )]
    consumer_config: Option<PathBuf>,
}

impl Script for ConsumerPerfTest {
    const UNSUPPORTED: &[(&str, &str)] = &[
        ("--print-metrics", "they are those of the Java client"),
        (
            "--socket-buffer-size",
            "the operating system chooses the size",
        ),
        ("--date-format", "times have the default format"),
    ];

    fn run(self) -> Result<()> {
        if self.messages.is_some() {
            say!("Warning: --messages is deprecated. Use --num-records instead.");
        }
        if self.consumer_config.is_some() {
            say!("Warning: --consumer.config is deprecated. Use --command-config instead.");
        }
        let file = self
            .brokers
            .command_config
            .as_deref()
            .or(self.consumer_config.as_deref());
        let mut settings = Settings::read(file, &self.command_property)?;
        settings.set("bootstrap.servers", self.brokers.bootstrap_server.as_ref());
        settings.set(
            "group.id",
            Some(
                self.group
                    .clone()
                    .unwrap_or_else(|| new_group("perf-consumer")),
            ),
        );
        settings.set("max.partition.fetch.bytes", self.fetch_size);
        settings.set(
            "auto.offset.reset",
            Some(if self.from_latest {
                "latest"
            } else {
                "earliest"
            }),
        );
        settings.set_default("check.crcs", "false");
        let config = settings.config("perf-consumer-client")?;
        if !self.hide_header {
            say!(
                "{}, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, \
                 fetch.MB.sec, fetch.nMsg.sec",
                if self.show_detailed_stats {
                    "time, threadId"
                } else {
                    "start.time, end.time"
                }
            );
        }
        connect::run(None, async |env, _| {
            let mut reader =
                Reader::in_group(&env, config, self.topic.as_deref(), self.include.as_deref())?;
            self.measure(&mut reader).await?;
            Ok(reader.close(&[]).await?)
        })
    }
}

/// The sums since the start.
#[derive(Clone, Copy, Default)]
struct Totals {
    time: Duration,
    /// The part of the time in which the member had no partitions.
    joining: Duration,
    records: u64,
    bytes: usize,
}

impl ConsumerPerfTest {
    async fn measure(&self, reader: &mut Reader) -> Result<()> {
        let (began, began_text) = (Instant::now(), now());
        let (mut totals, mut reported) = (Totals::default(), Totals::default());
        let (mut partitions, mut last_record) = (0, began);
        while Some(totals.records) < self.num_records.or(self.messages) {
            if last_record.elapsed() > Duration::from_millis(self.timeout) {
                say!(
                    "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. You \
                     can use the --timeout option to increase the timeout.",
                    self.timeout
                );
                break;
            }
            let polled = reader.poll(Duration::from_millis(100)).await?;
            let before = std::mem::replace(&mut totals.time, began.elapsed());
            if partitions == 0 {
                totals.joining += totals.time - before;
            }
            match polled {
                Polled::Assigned(added) => partitions += added.len(),
                Polled::Revoked(gone) | Polled::Lost(gone) => {
                    partitions = usize::saturating_sub(partitions, gone.len())
                }
                Polled::Records(records) if records.is_empty() => {}
                Polled::Records(records) => {
                    last_record = Instant::now();
                    totals.records += records.len() as u64;
                    let parts = records.iter().flat_map(|it| it.key.iter().chain(&it.value));
                    totals.bytes += parts.map(Bytes::len).sum::<usize>();
                }
            }
            if self.show_detailed_stats
                && totals.time - reported.time >= Duration::from_millis(self.reporting_interval)
            {
                say!("{}, 0, {}", now(), totals.since(reported));
                reported = totals;
            }
        }
        if !self.show_detailed_stats {
            say!(
                "{began_text}, {}, {}",
                now(),
                totals.since(Totals::default())
            );
        }
        Ok(())
    }
}

impl Totals {
    /// The sums, and the rates since `before`.
    fn since(self, before: Totals) -> String {
        let mebibytes = |bytes: usize| bytes as f64 / f64::from(1 << 20);
        let (time, joining) = (self.time - before.time, self.joining - before.joining);
        let rates = |time: Duration| {
            let amounts = [
                mebibytes(self.bytes - before.bytes),
                (self.records - before.records) as f64,
            ];
            amounts.map(|amount| amount / time.as_secs_f64().max(0.001))
        };
        let ([megabytes, records], [fetched_megabytes, fetched_records]) =
            (rates(time), rates(time - joining));
        format!(
            "{:.4}, {megabytes:.4}, {}, {records:.4}, {}, {}, {fetched_megabytes:.4}, {fetched_records:.4}",
            mebibytes(self.bytes),
            self.records,
            joining.as_millis(),
            (time - joining).as_millis()
        )
    }
}

fn now() -> String {
    jiff::ZonedDateTime::now()
        .strftime("%Y-%m-%d %H:%M:%S:%3f")
        .to_string()
}
