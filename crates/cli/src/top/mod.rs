//! `ottla top`
//!
//! It is a Kafka client, so it works from any machine, and shows what its user may describe.

mod look;
mod ranking;

use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use admin::connect::{self, Connect};
use admin::exit::Exit;
use admin::group::lag::Lag;
use admin::output::{self, Output, Row, lines, table, tell};
use anyhow::Result;
use clap::Args;
use client::Admin;
use env::{Clock, Env as _};

use self::look::Look;

pub use self::ranking::Activity;

const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";
const THROTTLED_UNKNOWN: &str = "throttled clients are not shown: that needs brokers of this version, and DescribeConfigs on the cluster";

/// Watch the nodes, the busiest partitions, the groups with the most lag, and slow clients.
///
/// Slow clients are the consumers with the most lag, and the clients that a quota has made wait in the last 10 seconds.
/// Each broker names up to 20 of those, to users with the permission DescribeConfigs on the cluster.
///
/// Rates are differences of offsets, so they include the markers of transactions. The rate of a group changes only when
/// it commits. A LAG with `+` leaves out partitions without a committed offset. LEADS leaves out the partitions of
/// internal topics.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla top
  ottla top --interval 1s --rows 20 -n 1
  ottla top -n 1 --output json | jq .groups")]
pub struct Top {
    #[command(flatten)]
    connect: Connect,
    /// Time between two updates.
    #[arg(long, default_value = "2s", value_name = "DURATION", value_parser = connect::timeout)]
    interval: Duration,
    /// Show at most so many partitions, groups, consumers and throttled clients.
    #[arg(long, default_value_t = 5, value_name = "N")]
    rows: usize,
    /// End after so many updates, or at the first failure [default: go on until Ctrl-C].
    #[arg(short = 'n', long, value_name = "N")]
    count: Option<u64>,
}

pub fn run(args: &Top, output: Output) -> Result<Exit> {
    let redraws = args.count.is_none()
        && stdout().is_terminal()
        && !std::env::var("TERM").is_ok_and(|it| it == "dumb");
    args.connect.stream(async |env, options| {
        let (mut admin, clock) = (Admin::new(&env, options), env.clock());
        let mut before = Look::take(&mut admin, None).await?;
        for _ in 0..args.count.unwrap_or(u64::MAX) {
            clock.sleep_until(clock.mono().after(args.interval)).await;
            match Look::take(&mut admin, Some(&before)).await {
                Ok(now) => {
                    print(
                        output,
                        &Activity::between(&before, &now, args.rows),
                        redraws,
                    )?;
                    before = now;
                }
                Err(error) if args.count.is_some() => return Err(error),
                Err(error) => tell!("ottla: {error:#}"),
            }
        }
        Ok(Exit::Ok)
    })
}

fn print(output: Output, activity: &Activity, redraws: bool) -> Result<()> {
    if !output.is_text() {
        return Ok(output::item(&mut output::stdout(output), output, activity)?);
    }
    let mut text = String::new();
    text += &section(output, &activity.nodes, "there are no brokers");
    text += &section(output, &activity.partitions, "no partition has new records");
    text += &section(output, &activity.groups, "no group was found");
    text += &section(output, &activity.consumers, "no running consumer is behind");
    text += &match &activity.throttled {
        Some(clients) => section(output, clients, "no client is throttled"),
        None => format!("{THROTTLED_UNKNOWN}\n\n"),
    };
    let lags = activity.groups.iter().map(|it| it.lag);
    if lags
        .chain(activity.consumers.iter().map(|it| it.lag))
        .any(|it| it.is_partial)
    {
        text += &format!("{}\n", Lag::LEGEND);
    }
    if let Some(missing) = &activity.missing {
        text += &lines!("incomplete: {missing}\n");
    }
    if redraws {
        stdout().write_all(CLEAR_SCREEN.as_bytes())?;
    }
    output::value(output, activity, &text)
}

fn section<R: Row>(output: Output, rows: &[R], if_empty: &str) -> String {
    match rows.is_empty() {
        true => format!("{if_empty}\n\n"),
        false => table(output, rows) + "\n",
    }
}
