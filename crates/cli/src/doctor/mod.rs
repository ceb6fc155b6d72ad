//! `ottla doctor`

pub(crate) mod bucket;
mod bundle;
mod cluster;
mod connect;
mod connectors;
mod copies;
mod host;
mod journals;
mod schemas;

use admin::exit::{Exit, Failure};
use admin::output::{self, Output, lines, rows};
use anyhow::Result;
use clap::{Args, Subcommand};

pub use bundle::Bundled;

const OK: &str = "ok";
const WARNING: &str = "warning";
const FAILED: &str = "failed";

/// Find out what is wrong with a machine, a connection or a cluster, and what to do.
#[derive(Debug, Args)]
pub struct DoctorArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Host(host::Host),
    Connect(connect::Steps),
    Cluster(cluster::Examine),
    Bundle(bundle::Bundle),
}

rows! {
    /// The result of a check.
    struct Check {
        /// `ok`, `warning` or `failed`.
        status: String => "STATUS",
        /// What was checked.
        check: String => "CHECK",
        /// What was found.
        what: String => "WHAT",
        /// What to do.
        next: Option<String>,
    }
}

pub fn run(args: &DoctorArgs, output: Output) -> Result<Exit> {
    let Checks(checks) = match &args.command {
        Command::Host(args) => host::run(args)?,
        Command::Connect(args) => connect::run(args)?,
        Command::Cluster(args) => cluster::run(args)?,
        Command::Bundle(args) => return bundle::run(args, output),
    };
    output::list_as(output, &checks, &text(&checks))?;
    Ok(match checks.iter().any(|it| it.status == FAILED) {
        true => Exit::Failed,
        false => Exit::Ok,
    })
}

#[derive(Default)]
struct Checks(Vec<Check>);

impl Checks {
    fn ok(&mut self, check: &str, what: impl Into<String>) {
        self.add(OK, check, what.into(), None);
    }

    fn warn(&mut self, check: &str, what: impl Into<String>, next: impl Into<String>) {
        self.add(WARNING, check, what.into(), Some(next.into()));
    }

    fn fail(&mut self, check: &str, what: impl Into<String>, next: impl Into<String>) {
        self.add(FAILED, check, what.into(), Some(next.into()));
    }

    fn failure(&mut self, check: &str, failure: Failure) {
        self.add(FAILED, check, failure.message, failure.next);
    }

    /// A warning if there is advice.
    fn advise(&mut self, check: &str, what: String, next: Option<&str>) {
        let status = next.map_or(OK, |_| WARNING);
        self.add(status, check, what, next.map(str::to_owned));
    }

    fn add(&mut self, status: &str, check: &str, what: String, next: Option<String>) {
        self.0.push(Check {
            status: status.to_owned(),
            check: check.to_owned(),
            what,
            next,
        });
    }
}

fn text(checks: &[Check]) -> String {
    let width = checks.iter().map(|it| it.check.len()).max().unwrap_or(0);
    let mut text = String::new();
    for it in checks {
        text.push_str(&lines!(
            "{:7}  {:width$}  {}\n",
            it.status,
            it.check,
            it.what
        ));
        if let Some(next) = &it.next {
            text.push_str(&lines!("{:7}  {:width$}  next: {next}\n", "", ""));
        }
    }
    text
}
