//! `ottla bench`: a load generator for any Kafka broker.
//!
//! It often shares a machine with the broker, so it must cost far less. One thread serves all connections, and no work
//! is done per record (docs/internals/design-notes.md).
//!
//! | Module | Content |
//! |---|---|
//! | `workloads` | the commands: which load each starts |
//! | `options` | the options that they share |
//! | `target` | the topic and its leaders |
//! | `run` | warm-up, measurement, and the end |
//! | `load` | the clients: producers, consumers, transactions, groups, idle connections |
//! | `link`, `pace` | a connection; the times at which requests are due |
//! | `recorder` | counters and histograms |
//! | `report`, `compare`, `page` | the result, two results side by side, and their charts |

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

mod compare;
mod link;
mod load;
mod options;
mod pace;
mod page;
mod recorder;
mod report;
mod run;
mod target;
mod usage;
mod workloads;

use std::rc::Rc;

use admin::connect::Connect;
use admin::exit::Exit;
use admin::output::{self, Output};
use anyhow::Result;
use clap::{Args, Subcommand};
use client::Admin;
use tokio::task::LocalSet;

use self::page::Page;
use self::run::Run;
use self::target::Target;
use self::workloads::Workload;
use crate::usage::Usage;

pub use compare::Difference;
pub use report::Report;

/// Measure throughput and latency of any Kafka broker.
#[derive(Debug, Args)]
pub struct BenchArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Produce(workloads::Produce),
    Consume(workloads::Consume),
    E2e(workloads::EndToEnd),
    Mixed(workloads::Mixed),
    Txn(workloads::Txn),
    Connections(workloads::Connections),
    Rebalance(workloads::Rebalance),
    Compare(compare::Compare),
}

pub fn run(args: &BenchArgs, output: Output) -> Result<Exit> {
    let connect = &args.connect;
    match &args.command {
        Command::Produce(workload) => measure(connect, workload, output),
        Command::Consume(workload) => measure(connect, workload, output),
        Command::E2e(workload) => measure(connect, workload, output),
        Command::Mixed(workload) => measure(connect, workload, output),
        Command::Txn(workload) => measure(connect, workload, output),
        Command::Connections(workload) => measure(connect, workload, output),
        Command::Rebalance(workload) => measure(connect, workload, output),
        Command::Compare(args) => compare::run(args, output),
    }
}

fn measure<W: Workload>(connect: &Connect, workload: &W, output: Output) -> Result<Exit> {
    let common = workload.common();
    // These can fail, and should do so before the run.
    Usage::of(&common.pid)?;
    let page = common.html.as_deref().map(Page::create).transpose()?;
    admin::process::claim_descriptors();
    let (report, ended) = connect.stream_with_signals(
        env_tokio::Workers::Caller,
        async |env, options, signals| {
            let address = |(host, port): &(String, u16)| match host.contains(':') {
                true => format!("[{host}]:{port}"),
                false => format!("{host}:{port}"),
            };
            let bootstrap = Vec::from_iter(options.bootstrap.iter().map(address)).join(",");
            let mut admin = Admin::new(&env, options);
            let topic = target::choose(&mut admin, common, workload.partitions()).await?;
            let measure = async {
                let target = Rc::new(Target::find(&mut admin, &topic).await?);
                let mut run = Run::new(W::NAME, &bootstrap, target, common, signals);
                let ended = workload.measure(&mut run).await;
                anyhow::Ok((run.report(&ended), ended))
            };
            // The clients end with the set, before their topic does.
            let report = LocalSet::new().run_until(measure).await;
            target::clean_up(&mut admin, common, &topic).await;
            report
        },
    )?;
    let shown = report.as_ref().map_or(Ok(()), |report| {
        page.map_or(Ok(()), |page| page.write(&[report]))?;
        output::value(output, report, &report.text())
    });
    ended.and(shown)?;
    Ok(match report.is_some_and(|it| it.interrupted) {
        true => Exit::Interrupted,
        false => Exit::Ok,
    })
}
