//! A load generator for Kafka brokers, which also compares Ottla with Apache Kafka.
//!
//! | Module | Content |
//! |---|---|
//! | `rows` | the workloads |
//! | `frames` | requests that are encoded once |
//! | `produce`, `steady`, `fetch` | the load: as fast as possible, at a fixed rate, reading |
//! | `transactions`, `groups` | the load of the coordinators |
//! | `rounds`, `connection` | what these two share |
//! | `admin` | creates and deletes topics |
//! | `peer` | starts and stops brokers |
//! | `usage` | CPU time and memory of a process |
//! | `report` | medians, ratios, and the table |

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "native: a program of its own that measures from outside"
)]

mod admin;
mod connection;
mod fetch;
mod frames;
mod groups;
mod peer;
mod produce;
mod report;
mod rounds;
mod rows;
mod steady;
mod transactions;
mod usage;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::{Args, Parser, Subcommand};

use crate::peer::Peer;
use crate::report::Report;
use crate::rows::{ROWS, Row};

#[derive(Parser)]
#[command(version, about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Measure Ottla and Apache Kafka in turns, and compare them
    Compare {
        /// The program `ottla`, built with `--profile dist`
        #[arg(long)]
        ottla: PathBuf,
        /// The folder for Kafka's jars. Without it, only Ottla is measured
        #[arg(long)]
        kafka_libs: Option<PathBuf>,
        /// Nodes on each side, and replicas of each partition. With several, only workloads with acks=all run
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
        nodes: u16,
        /// Number of turns
        #[arg(long, default_value_t = 5)]
        pairs: usize,
        /// The folder for the data of both brokers. It must be on the disk that you want to measure
        #[arg(long)]
        data: Option<PathBuf>,
        #[command(flatten)]
        load: Load,
    },
    /// Measure a broker that is already running
    Load {
        #[arg(long)]
        address: SocketAddr,
        /// Its process id, to measure CPU time and memory
        #[arg(long)]
        pid: Option<u32>,
        /// The broker is Apache Kafka: `synced` workloads need a topic with flush.messages=1
        #[arg(long)]
        kafka: bool,
        #[command(flatten)]
        load: Load,
    },
    /// List the workloads and their durability
    Rows,
}

#[derive(Args)]
struct Load {
    /// Only run workloads whose names start with one of these
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// How many seconds each workload is measured
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// How many seconds each workload runs before it is measured
    #[arg(long, default_value_t = 2.0)]
    warm_up: f64,
    /// Print a JSON object for each run instead of a table
    #[arg(long)]
    json: bool,
}

impl Load {
    fn rows(&self) -> Result<Vec<&'static Row>> {
        let wanted = |row: &&Row| {
            self.only.is_empty() || self.only.iter().any(|name| row.name.starts_with(&**name))
        };
        let rows: Vec<&Row> = ROWS.iter().filter(wanted).collect();
        if rows.is_empty() {
            bail!("there is no such workload: see `ottla-bench rows`");
        }
        Ok(rows)
    }

    fn times(&self) -> Result<rows::Times> {
        let seconds = |value: f64, what: &str| {
            Duration::try_from_secs_f64(value).with_context(|| format!("--{what}"))
        };
        Ok(rows::Times {
            warm_up: seconds(self.warm_up, "warm-up")?,
            measure: seconds(self.seconds, "seconds")?,
        })
    }
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("ottla-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    match Cli::parse().command {
        Command::Rows => report::print_rows(),
        Command::Load {
            address,
            pid,
            kafka,
            load,
        } => {
            let peer = Peer::running(address, pid, kafka);
            let mut report = Report::new(load.json);
            for row in load.rows()? {
                let sample = rows::run(row, &peer, load.times()?)?;
                report.add(row, "broker", sample)?;
            }
            report.print()
        }
        Command::Compare {
            ottla,
            kafka_libs,
            nodes,
            pairs,
            data,
            load,
        } => {
            let data = data.unwrap_or_else(std::env::temp_dir);
            let mut rows = load.rows()?;
            rows.retain(|row| nodes == 1 || row.durability.acks() == -1);
            let mut report = Report::new(load.json);
            let mut peers = vec![("Ottla", Peer::ottla(&ottla, &data, nodes)?)];
            if let Some(libs) = &kafka_libs {
                peers.push(("Kafka", Peer::kafka(libs, &data, nodes)?));
            }
            for (name, peer) in &peers {
                report.start(name, peer.rest(Duration::from_secs(10))?)?;
            }
            for turn in 0..pairs {
                for row in &rows {
                    // Each turn starts with the other broker.
                    for place in 0..peers.len() {
                        let (name, peer) = &peers[(place + turn) % peers.len()];
                        let sample = rows::run(row, peer, load.times()?)
                            .with_context(|| format!("{} on {name}", row.name))?;
                        report.add(row, name, sample)?;
                    }
                }
            }
            for (name, peer) in &peers {
                report.after(name, peer.memory_bytes()?)?;
            }
            report.print()
        }
    }
}
