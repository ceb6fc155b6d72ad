//! `ottla format`

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use env::{Entropy, Env};
use env_tokio::TokioEnv;
use rand_core::Rng;
use storage::dir::LogDir;
use types::{ClusterId, Uuid};

use crate::connect;
use crate::exit::{self, Exit, Failure};
use crate::output::{self, Output, rows};
use crate::settings::machine::Machine;
use crate::settings::{Sources, node};

/// Format a data directory: store the ids of its cluster and its node.
///
/// `ottla serve` formats an empty directory itself. Use this command to choose the cluster id. It never changes a
/// directory that is already formatted.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla format --random-id
  ottla format --data /var/lib/ottla --cluster-id MkU3OEVBNTcwNTJENDM2Qk --node-id 1
  ottla format --config server.properties --ignore-formatted

Replaces: kafka-storage.sh format, kafka-storage.sh random-uuid")]
pub(crate) struct Format {
    /// Data directory [default: log.dirs of the configuration].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Cluster id [default: cluster.id of the configuration, or a new id].
    #[arg(short = 't', long, value_name = "ID")]
    cluster_id: Option<ClusterId>,
    /// Node id [default: node.id of the configuration, or 1].
    #[arg(long, value_name = "N")]
    node_id: Option<u16>,
    /// Succeed if the directory is already formatted.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// Only print a new cluster id.
    #[arg(long, exclusive = true)]
    random_id: bool,
    #[command(flatten)]
    sources: Sources,
}

rows! {
    /// A data directory.
    struct Formatted {
        /// Path of the directory.
        data: String,
        /// Id of the cluster.
        cluster_id: String,
        /// Id of the node.
        node_id: i32,
        /// Id of the directory.
        directory_id: String,
        /// Whether this command formatted the directory; false if it was formatted before.
        formatted: bool,
    }
    /// A new cluster id.
    struct FreshId {
        /// The id.
        id: String,
    }
}

pub(crate) fn run(args: &Format, output: Output) -> Result<Exit> {
    if args.random_id {
        let id = connect::run(None, async |env, _| Ok(fresh::<1>(&env)))?[0].to_string();
        output::value(output, &FreshId { id: id.clone() }, &id)?;
        return Ok(Exit::Ok);
    }
    let data = args.data.as_ref();
    let settings = args.sources.gather(&[
        ("log.dirs", data.map(|dir| dir.display().to_string())),
        ("node.id", args.node_id.map(|id| id.to_string())),
        ("cluster.id", args.cluster_id.map(|id| id.to_string())),
    ])?;
    settings.check(false).map_err(exit::configuration)?;
    let config = node::broker_config(&settings, 1, Machine::this()).map_err(exit::configuration)?;
    let dir = config.log_dir.clone();
    let before = dir.join("meta.properties").exists();
    if before && !args.ignore_formatted {
        let text = format!(
            "{} is already formatted; nothing was changed",
            dir.display()
        );
        let next = "`--ignore-formatted` accepts that; to format it again, delete its files first";
        return Err(Failure::new(Exit::Precondition, text).next(next).into());
    }
    let formatted = connect::run(None, async |env, _| {
        let opened = LogDir::open(
            env.disk(),
            dir.clone(),
            config.node_id,
            config.cluster_id,
            fresh(&env),
        )
        .await;
        let opened =
            opened.map_err(|error| Failure::storage("cannot format the directory", error))?;
        Ok(Formatted {
            data: dir.display().to_string(),
            cluster_id: opened.cluster_id().to_string(),
            node_id: config.node_id.0,
            directory_id: opened.directory_id().to_string(),
            formatted: !before,
        })
    })?;
    let how = if before {
        "was already formatted"
    } else {
        "formatted"
    };
    let text = format!(
        "{}: {how}, cluster {}, node {}",
        formatted.data, formatted.cluster_id, formatted.node_id
    );
    output::value(output, &formatted, &text)?;
    Ok(Exit::Ok)
}

/// New random ids.
pub(crate) fn fresh<const N: usize>(env: &TokioEnv) -> [Uuid; N] {
    let mut stream = env.entropy().stream("format", 0);
    std::array::from_fn(|_| {
        let mut bytes = [0; 16];
        stream.fill_bytes(&mut bytes);
        Uuid::from_random(bytes)
    })
}
