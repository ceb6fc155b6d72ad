//! `ottla format`

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use admin::address::is_wildcard;
use admin::connect;
use admin::exit::{self, Exit, Failure};
use admin::ids::fresh;
use admin::output::{self, Output, rows};
use admin::owner::act_as_owner;
use admin::user::{read_password, user_name};
use anyhow::Result;
use broker::BrokerConfig;
use broker::config::address;
use clap::Args;
use env::Env;
use env_tokio::TokioEnv;
use security::sasl::scram::{Credential, Hash, Salt};
use storage::StorageError;
use storage::dirs::dir::LogDir;
use types::ClusterId;

use crate::settings::cluster::VOTERS;
use crate::settings::machine::Machine;
use crate::settings::security::first_users;
use crate::settings::{FORMATTED_FILE, Sources, node_config};

/// Format a data directory: store the ids of its cluster and its node.
///
/// `ottla serve` formats an empty directory itself. Use this command to choose the cluster id, or to bootstrap a cluster
/// of several nodes: run it on each with the same --cluster-id and --voters. It never changes a directory that is
/// already formatted.
#[derive(Debug, Default, Args)]
#[command(after_help = "\
Examples:
  ottla format --random-id
  ottla format --data /var/lib/ottla --cluster-id MkU3OEVBNTcwNTJENDM2Qk --node-id 1
  ottla format --data /var/lib/ottla -t shop --node-id 2 --voters 1@a:9092,2@b:9092,3@c:9092
  ottla format --config server.properties --ignore-formatted

Replaces: kafka-storage.sh format, kafka-storage.sh random-uuid")]
pub struct Format {
    /// Data directory [default: log.dirs of the configuration].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Cluster id [default: cluster.id of the configuration, or a new id].
    #[arg(short = 't', long, value_name = "ID", allow_hyphen_values = true)]
    pub cluster_id: Option<ClusterId>,
    /// Node id [default: node.id of the configuration, or 1].
    #[arg(long, value_name = "N")]
    pub node_id: Option<u16>,
    /// The first voters of a new cluster [default: controller.quorum.voters of the configuration].
    #[arg(long, value_name = "ID@HOST:PORT,...")]
    pub voters: Option<String>,
    /// This node bootstraps the cluster as its only voter, although controller.quorum.bootstrap.servers is set.
    #[arg(short, long, conflicts_with = "voters")]
    pub standalone: bool,
    /// The first SCRAM user of a new cluster. Give all first voters the same user and password.
    #[arg(long, value_name = "NAME", requires = "password_file", value_parser = user_name)]
    pub user: Option<String>,
    /// File with the password of that user, or - for stdin.
    #[arg(long, value_name = "FILE", requires = "user")]
    pub password_file: Option<PathBuf>,
    /// Succeed if the directory is already formatted.
    #[arg(short = 'g', long)]
    pub ignore_formatted: bool,
    /// Only print a new cluster id.
    #[arg(long, exclusive = true)]
    pub random_id: bool,
    /// More first users.
    #[arg(skip)]
    pub credentials: Vec<(String, Credential)>,
    #[command(flatten)]
    pub sources: Sources,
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

pub fn run(args: &Format, output: Output) -> Result<Exit> {
    if args.random_id {
        let id = connect::run(None, async |env, _| Ok(fresh::<1>(&env)))?[0].to_string();
        output::value(output, &FreshId { id: id.clone() }, &id)?;
        return Ok(Exit::Ok);
    }
    let formatted = format(args)?;
    let how = if formatted.formatted {
        "formatted"
    } else {
        "was already formatted"
    };
    let text = format!(
        "{}: {how}, cluster {}, node {}",
        formatted.data, formatted.cluster_id, formatted.node_id
    );
    output::value(output, &formatted, &text)?;
    Ok(Exit::Ok)
}

pub fn format(args: &Format) -> Result<Formatted> {
    let data = args.data.as_ref();
    let settings = args.sources.gather(&[
        ("log.dirs", data.map(|dir| dir.display().to_string())),
        ("node.id", args.node_id.map(|id| id.to_string())),
        ("cluster.id", args.cluster_id.map(|id| id.to_string())),
        (VOTERS, args.voters.clone()),
    ])?;
    settings.check(false).map_err(exit::configuration)?;
    let config =
        node_config::broker_config(&settings, 1, Machine::this()).map_err(exit::configuration)?;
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
    let password = args
        .password_file
        .as_deref()
        .map(read_password)
        .transpose()?;
    act_as_owner([&dir])?;
    if !before {
        store_voters(args, &config)?;
    }
    let formatted = connect::run(None, async |env, _| {
        let mut users = args.credentials.clone();
        if let Some((user, password)) = args.user.as_ref().zip(password.as_ref()) {
            users.extend(credentials(&env, user, password));
        }
        if !before && !users.is_empty() {
            let stored = first_users::store(&dir, &users).map_err(StorageError::io(&dir));
            stored.map_err(|error| Failure::storage("cannot store the first user", error))?;
        }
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
    if before && (args.user.is_some() || !args.credentials.is_empty()) {
        tracing::warn!(
            target: "ottla::commands::format",
            "no user was created, because the directory was formatted before: use `ottla user create`"
        );
    }
    Ok(formatted)
}

/// A first user's credentials for all SCRAM mechanisms.
pub(crate) fn credentials(
    env: &TokioEnv,
    user: &str,
    password: &security::Secret,
) -> Vec<(String, Credential)> {
    let random = fresh::<1>(env)[0].0;
    let credential =
        |hash| Credential::from_password(hash, Salt::derive(&random, hash, user), password);
    Vec::from(Hash::ALL.map(|hash| (user.to_owned(), credential(hash))))
}

/// Stores the voters before the ids: a directory with ids and without voters would bootstrap a cluster of one.
fn store_voters(args: &Format, config: &BrokerConfig) -> Result<()> {
    let cluster = &config.cluster;
    let has_others = cluster.voters.keys().any(|id| *id != config.node_id)
        || !(args.standalone || cluster.bootstrap_servers.is_empty());
    if has_others && config.cluster_id.is_none() {
        let next = "add `--cluster-id ID`; `ottla format --random-id` prints one for a new cluster";
        return Err(
            Failure::usage("all nodes of a cluster need the same cluster id")
                .next(next)
                .into(),
        );
    }
    let voters = match &args.voters {
        Some(voters) => voters.clone(),
        None if args.standalone => format!("{}@{}", config.node_id, controller_address(config)?),
        None => return Ok(()),
    };
    let dir = &config.log_dir;
    let store = || {
        std::fs::create_dir_all(dir)?;
        let mut file = File::create(dir.join(FORMATTED_FILE))?;
        writeln!(file, "node.id={}\n{VOTERS}={voters}", config.node_id)?;
        file.sync_all()?;
        File::open(dir)?.sync_all()
    };
    let stored = store().map_err(StorageError::io(dir));
    Ok(stored.map_err(|error| Failure::storage("cannot format the directory", error))?)
}

/// Where other nodes reach the controller of this node.
fn controller_address(config: &BrokerConfig) -> Result<String> {
    let mut listeners = config.listeners.iter();
    let own = listeners.find(|listener| listener.name == config.controller_listener());
    let own =
        own.ok_or_else(|| Failure::usage("--standalone needs a node that is a controller"))?;
    Ok(match (&own.advertised, &config.cluster.host_name) {
        (Some((host, port)), _) => address(host, *port),
        (None, Some(name)) if is_wildcard(&own.host) => address(name, own.port),
        (None, _) => address(&own.host, own.port),
    })
}
