//! `ottla backup list` and `verify`. They need no cluster.

use admin::connect;
use admin::exit::{self, Exit};
use admin::output::{self, Output, Size, Time, command, printable, rows, tell};
use admin::progress::Progress;
use anyhow::{Result, ensure};
use clap::Args;

use super::loss;
use super::manifest::{Chunk, Manifest, Partition, records};
use super::store::{Location, Store, is_missing};

/// List the backups in a location, oldest first.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla backup list backups
  ottla backup list s3://acme-backups/events --output json")]
pub(super) struct List {
    #[command(flatten)]
    location: Location,
}

/// Read every record of a backup, and check that it is complete and intact.
///
/// The exit code is 1 if a file is missing or damaged. It is 3 if the files are intact, but `backup create` has
/// reported that the backup lacks something.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla backup verify backups
  ottla backup verify s3://acme-backups/events")]
pub(super) struct Verify {
    #[command(flatten)]
    location: Location,
    /// The backup [default: the newest].
    #[arg(long, value_name = "ID")]
    id: Option<String>,
}

rows! {
    /// A backup.
    struct Listed {
        /// Id of the backup.
        id: String => "ID",
        /// When it began.
        created: Time => "CREATED",
        /// Id of the cluster.
        cluster_id: String,
        /// Number of topics.
        topics: usize => "TOPICS",
        /// Number of records.
        records: u64 => "RECORDS",
        /// Bytes of the records, including those that other backups have, too.
        bytes: Size => "SIZE",
        /// Number of groups.
        groups: usize => "GROUPS",
        /// Number of ACLs.
        acls: usize => "ACLS",
    }
    /// A topic in a backup.
    struct Verified {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of partitions.
        partitions: usize => "PARTITIONS",
        /// Number of records.
        records: u64 => "RECORDS",
        /// Whether a restore gives each record the offset that it had.
        same_offsets: bool => "SAME-OFFSETS",
        /// Whether all its files can be read, and `backup create` has reported no loss for it.
        intact: bool => "INTACT",
    }
}

impl Listed {
    pub fn of(id: String, manifest: &Manifest) -> Listed {
        Listed {
            id,
            created: Time(manifest.created_ms),
            cluster_id: manifest.cluster_id.clone(),
            topics: manifest.topics.len(),
            records: manifest.chunks().map(|it| it.records).sum(),
            bytes: Size(manifest.chunks().map(|it| it.bytes).sum()),
            groups: manifest.groups.len(),
            acls: manifest.acls.len(),
        }
    }
}

pub(super) fn list(args: &List, output: Output) -> Result<Exit> {
    let store = args.location.open_existing()?;
    connect::run(None, async |_, _| {
        let (mut rows, mut exit) = (Vec::new(), Exit::Ok);
        for id in Manifest::ids(&store).await? {
            match Manifest::load(&store, &id).await {
                Ok(manifest) => {
                    for loss in &manifest.losses {
                        tell!("backup {id}: {}", printable(&loss.message));
                    }
                    rows.push(Listed::of(id, &manifest));
                }
                // `prune` has deleted it meanwhile.
                Err(error) if is_missing(&error) => {}
                Err(error) if exit::of(&error) == Some(Exit::NotAuthorised) => return Err(error),
                Err(error) => {
                    tell!("ottla: {error:#}");
                    exit = Exit::Partial;
                }
            }
        }
        output::list(output, &rows)?;
        Ok(exit)
    })
}

pub(super) fn verify(args: &Verify, output: Output) -> Result<Exit> {
    let store = args.location.open_existing()?;
    connect::run(None, async |_, _| {
        let id = Manifest::choose(&store, args.id.as_deref()).await?;
        let manifest = Manifest::load(&store, &id).await?;
        tell!("backup {id}");
        let exit = loss::report(&manifest.losses);
        let (mut rows, mut progress) = (Vec::new(), Progress::new("checked", false));
        let mut are_files_intact = true;
        for (name, topic) in &manifest.topics {
            let mut intact = manifest.losses.iter().all(|it| it.topic != *name);
            for (number, partition) in topic.partitions.iter().enumerate() {
                for chunk in &partition.chunks {
                    if let Err(error) = verify_chunk(&store, chunk).await {
                        let (name, first, last) = (printable(name), chunk.start, chunk.end - 1);
                        tell!("ottla: {name}-{number}, offsets {first} to {last}: {error:#}");
                        (intact, are_files_intact) = (false, false);
                    }
                    progress.add(chunk.records, chunk.bytes);
                }
            }
            rows.push(Verified {
                topic: name.clone(),
                partitions: topic.partitions.len(),
                records: topic.chunks().map(|it| it.records).sum(),
                same_offsets: topic.partitions.iter().all(Partition::keeps_offsets),
                intact,
            });
        }
        drop(progress);
        output::list(output, &rows)?;
        if are_files_intact {
            return Ok(exit);
        }
        ensure!(
            Manifest::ids(&store).await?.contains(&id),
            "backup {id} was deleted while it was checked"
        );
        let create = command!("ottla backup create {} --full", store);
        tell!("next: {create} makes a new backup without these files");
        Ok(Exit::Failed)
    })
}

async fn verify_chunk(store: &Store, chunk: &Chunk) -> Result<()> {
    let (mut count, mut next) = (0, chunk.start);
    for (_, record) in records(chunk.load(store).await?) {
        let offset = record.offset.0;
        ensure!(
            (next..chunk.end).contains(&offset),
            "offset {offset} is out of order"
        );
        (count, next) = (count + 1, offset + 1);
    }
    ensure!(
        count == chunk.records,
        "{count} of {} records can be read",
        chunk.records
    );
    Ok(())
}
