//! `ottla log`: reads and repairs log files without a broker.

mod dump;
mod repair;
mod verify;

mod dirs;
mod metadata;

use admin::connect;
use admin::exit::Exit;
use admin::output::Output;
use anyhow::Result;
use clap::{Args, Subcommand};

pub use self::dump::DumpEntry;
pub use self::repair::RepairedLog;
pub use self::verify::VerifiedLog;

/// Print, verify and repair log files. No broker is needed.
#[derive(Debug, Args)]
pub struct LogArgs {
    #[command(subcommand)]
    command: Command,
}

impl LogArgs {
    pub fn repairs(&self) -> bool {
        matches!(&self.command, Command::Repair(_))
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    Dump(dump::Dump),
    Verify(verify::Verify),
    Repair(repair::Repair),
}

pub fn run(args: &LogArgs, output: Output) -> Result<Exit> {
    connect::run(None, async |env, deadline| match &args.command {
        Command::Dump(args) => dump::run(&env, args, output).await,
        Command::Verify(args) => verify::run(&env, args, output).await,
        Command::Repair(args) => repair::run(&env, args, output, deadline).await,
    })
}
