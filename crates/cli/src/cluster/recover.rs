//! `ottla cluster quorum recover`

use std::path::PathBuf;

use admin::confirm::Consent;
use admin::connect;
use admin::exit::{self, Exit, Failure};
use admin::output::{self, Output, Time, rows, table, tell};
use admin::owner::act_as_owner;
use anyhow::Result;
use broker::{QuorumRecovery, RecoveryRequest};
use broker_tokio::recover_quorum;
use clap::Args;
use metadata::Image;
use node::settings::machine::Machine;
use node::settings::{Settings, Sources, bucket, node_config};
use tier::key::SnapshotKey;
use types::BrokerId;

/// Make one surviving controller the only voter, when half of the voters or more are lost for good.
///
/// Stop all nodes first, and run the command on one node only. It uses the newest metadata of all survivors, so name
/// each other node with --survivor or --lost. Changes that no survivor had copied are lost, unless the configuration
/// names a bucket that has newer metadata.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster quorum recover --data data --dry-run
  ottla cluster quorum recover --config server.properties --lost 1,2
  ottla cluster quorum recover --data data --lost 1,2 --survivor copy-of-node-4")]
pub(super) struct Recover {
    /// Data directory [default: log.dirs of the configuration].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Data directory of another surviving node, or a folder with copies of its meta.properties and __cluster_metadata-0.
    #[arg(long, value_name = "DIR")]
    survivor: Vec<PathBuf>,
    /// Ids of the nodes that have lost their disks.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    lost: Vec<u16>,
    /// Use only the survivors' metadata, even if the bucket has newer ones or cannot be read.
    #[arg(long)]
    without_bucket: bool,
    #[command(flatten)]
    sources: Sources,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// The surviving node with the newest metadata.
    struct Survivor {
        /// Id of the node.
        node: i32 => "NODE",
        /// Epoch of its last metadata record.
        epoch: i32 => "EPOCH",
        /// End of its metadata log.
        end: i64 => "END",
        /// Time of its last metadata record. Later changes are lost.
        last_change: Option<Time> => "LAST-CHANGE",
        /// Ids of the voters before the recovery.
        voters: Vec<i32> => "OLD-VOTERS",
        /// Ids of the brokers.
        brokers: Vec<i32> => "BROKERS",
        /// Number of topics.
        topics: usize => "TOPICS",
    }
}

pub(super) fn run(args: &Recover, output: Output) -> Result<Exit> {
    let settings = args.sources.gather(&[(
        "log.dirs",
        args.data.as_ref().map(|dir| dir.display().to_string()),
    )])?;
    let config =
        node_config::broker_config(&settings, 1, Machine::this()).map_err(exit::configuration)?;
    let node = config.node_id;
    act_as_owner([&config.log_dir])?;
    let refused = |error| {
        Failure::new(
            Exit::Precondition,
            format!("cannot recover the quorum: {error}"),
        )
        .next("stop the node, and check `--data DIR`")
    };
    let request = RecoveryRequest {
        survivors: args.survivor.clone(),
        lost: args.lost.iter().map(|id| BrokerId((*id).into())).collect(),
        ..RecoveryRequest::default()
    };
    // Each call has an environment of its own, which holds the lock of the directory.
    let found = connect::run(None, async |env, _| {
        Ok(
            (recover_quorum(&env, &config.log_dir, node, request.clone()).await)
                .map_err(refused)?,
        )
    })?;
    match found.check_complete() {
        Err(error) if args.consent.dry_run => tell!("{error}"),
        Err(error) => {
            let text = format!("cannot recover the quorum: {error}");
            return Err(Failure::new(Exit::Precondition, text)
                .next("`ottla cluster quorum recover --help` has examples")
                .into());
        }
        Ok(()) => {}
    }
    let newer = match args.without_bucket {
        true => None,
        false => newer_metadata(&settings, &found)?,
    };
    let source = newer.as_ref().map_or(
        format!("the last record of node {}", found.node),
        |(key, _)| {
            format!(
                "the bucket's newer metadata of {}",
                Time(key.written_at.0).utc()
            )
        },
    );
    let found = survivor(found);
    let text = table(output, std::slice::from_ref(&found));
    if args.consent.dry_run && newer.is_some() {
        tell!("the recovery would use {source}");
    }
    let plan =
        format!("node {node} will be the only voter; what changed after {source} is lost:\n{text}");
    if connect::run(None, async |_, deadline| {
        args.consent.to(&plan, deadline).await
    })? {
        let has_newer = newer.is_some();
        connect::run(None, async |env, _| {
            let request = RecoveryRequest {
                newer: newer.map(|(_, image)| image),
                execute: true,
                ..request
            };
            let recovered = recover_quorum(&env, &config.log_dir, node, request).await;
            Ok(recovered.map_err(refused)?)
        })?;
        tell!("node {node} is the only voter; topics, settings and leaders are as of {source}");
        tell!("next: start it, then the other nodes; never start a lost node with its old disk");
        if has_newer {
            tell!(
                "a partition whose replicas in sync are all lost then needs `ottla cluster partitions elect --unclean`"
            );
        }
    }
    output::value(output, &found, &text)?;
    Ok(Exit::Ok)
}

/// The metadata in the bucket, if they are ahead of the survivor's.
fn newer_metadata(
    settings: &Settings,
    found: &QuorumRecovery,
) -> Result<Option<(SnapshotKey, Image)>> {
    if settings.get(bucket::URL).is_none() {
        if found.has_bucket {
            tell!(
                "warning: the cluster has tiered topics, and its bucket can have newer metadata, without which their newest \
                 records are out of reach\nnext: name the bucket with `--config FILE` or `-X {}=URL`",
                bucket::URL
            );
        }
        return Ok(None);
    }
    let newest =
        crate::objects::newest_of_cluster(settings, found.cluster_id).map_err(|error| {
            Failure::of("looking for newer metadata in the bucket", error)
                .next("`--without-bucket` uses only the survivors' metadata")
        })?;
    let is_newer = |(_, image): &(_, Image)| {
        let (end, epoch) = image.position();
        (epoch, end) > (found.last_epoch, found.log_end)
    };
    Ok(newest.filter(is_newer))
}

fn survivor(found: QuorumRecovery) -> Survivor {
    Survivor {
        node: found.node.0,
        epoch: found.last_epoch.0,
        end: found.log_end.0,
        last_change: found.last_change.map(|time| Time(time.0)),
        voters: found.voters.iter().map(|id| id.0).collect(),
        brokers: found.brokers.iter().map(|id| id.0).collect(),
        topics: found.topics,
    }
}
