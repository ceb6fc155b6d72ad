//! `ottla backup`
//!
//! A backup is a manifest and the chunks of records that it names. Backups in one location share chunks. The commands
//! are ordinary clients, so the cluster can be Apache Kafka, too. See `docs/internals/design-notes.md`.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

mod create;
mod download;
mod groups;
mod key;
mod leader;
mod loss;
mod manifest;
mod moment;
mod offset_map;
mod older;
mod prune;
mod restore;
mod running;
mod schemas;
mod store;
mod stored;
mod upload;
mod visible;

use std::cell::RefCell;

use admin::exit::Exit;
use admin::output::Output;
use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use client::Admin;
use env_tokio::TokioEnv;
use futures_util::future::try_join_all;

pub use create::Created;
pub use restore::Restored;
pub use stored::{Listed, Verified};

/// How many partitions are copied at one time.
const WORKERS: usize = 4;

/// Copy topics, offsets, settings and ACLs to a folder or to object storage, and back.
#[derive(Debug, Args)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Create(create::Create),
    List(stored::List),
    Verify(stored::Verify),
    Restore(restore::Restore),
    Prune(prune::Prune),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    // With the offsets of groups in them.
    Topics,
    Groups,
    Schemas,
    Defaults,
    Quotas,
    Acls,
}

pub fn run(args: &BackupArgs, output: Output) -> Result<Exit> {
    match &args.command {
        Command::Create(args) => create::run(args, output),
        Command::List(args) => stored::list(args, output),
        Command::Verify(args) => stored::verify(args, output),
        Command::Restore(args) => restore::run(args, output),
        Command::Prune(args) => prune::run(args, output),
    }
}

/// Does `work` for each item, [`WORKERS`] at a time, each worker with its own connections. The results have the order
/// of the items. The first error ends all work.
async fn in_parallel<I, T>(
    admin: &mut Admin<TokioEnv>,
    items: Vec<I>,
    work: impl AsyncFn(&mut Admin<TokioEnv>, I) -> Result<T>,
) -> Result<Vec<T>> {
    let cluster = &*admin.cluster();
    let queue = RefCell::new(items.into_iter().enumerate());
    let next = || queue.borrow_mut().next();
    let worker = async || {
        let mut admin = Admin::new(cluster.env(), cluster.options().clone());
        // A client never goes back to an older leader, whichever broker it asks.
        *admin.cluster().metadata_mut() = cluster.metadata().clone();
        let mut done = Vec::new();
        while let Some((place, item)) = next() {
            done.push((place, work(&mut admin, item).await?));
        }
        anyhow::Ok(done)
    };
    let done = try_join_all((0..WORKERS).map(|_| worker())).await?;
    let mut done: Vec<_> = done.into_iter().flatten().collect();
    done.sort_by_key(|(place, _)| *place);
    Ok(done.into_iter().map(|(_, result)| result).collect())
}
