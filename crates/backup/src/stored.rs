//! `ottla backup list`, `verify` and `prune`. They need no cluster.

use std::collections::BTreeSet;

use admin::confirm::Consent;
use admin::connect;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, Size, Time, counted, printable, rows, tell};
use admin::progress::Progress;
use anyhow::{Context as _, Result, ensure};
use clap::Args;

use super::loss;
use super::manifest::{CHUNKS, Chunk, Manifest, Partition, check_present, records};
use super::store::{Location, Store};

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

/// Delete old backups, and the records that no other backup has.
///
/// An old backup stays as long as a newer one names it for records that the cluster has lost.
///
/// The exit code is 3 if the bucket protects some of the files. The others are deleted.
///
/// Do not run it while `backup create` writes to the same location.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla backup prune backups --keep 7 --dry-run
  ottla backup prune s3://acme-backups/events --keep 30 --yes")]
pub(super) struct Prune {
    #[command(flatten)]
    location: Location,
    /// How many of the newest backups stay.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    keep: u32,
    #[command(flatten)]
    consent: Consent,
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
        let (id, manifest) = Manifest::choose(&store, args.id.as_deref()).await?;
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
        tell!("next: `ottla backup create {store} --full` makes a new backup without these files");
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

pub(super) fn prune(args: &Prune, output: Output) -> Result<Exit> {
    let store = args.location.open_existing()?;
    connect::run(None, async |_, deadline| {
        let ids = Manifest::ids(&store).await?;
        let keep = usize::try_from(args.keep)?;
        let mut unused = BTreeSet::from_iter(store.list(CHUNKS).await?);
        // Without any backup, the files are those of a first `create` that can still go on.
        unused.retain(|name| Chunk::is_name(name) && !ids.is_empty());
        let mut is_safe = ids.len() <= keep;
        let (mut old, mut named, mut topic_ids) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for (age, id) in ids.iter().rev().enumerate() {
            if age >= keep {
                if !named.contains(id) {
                    old.insert(0, id);
                    continue;
                }
                tell!("backup {id} stays: it has records that a newer one lacks");
            }
            let manifest = Manifest::load(&store, id).await;
            let manifest = manifest
                .context("nothing is deleted, because a backup that stays cannot be read")?;
            for chunk in manifest.chunks() {
                unused.remove(&chunk.name());
            }
            is_safe =
                is_safe || age < keep && check_present(&store, manifest.chunks()).await.is_ok();
            named.extend(manifest.losses.into_iter().filter_map(|it| it.older));
            topic_ids.extend(manifest.topics.into_values().map(|it| it.id));
        }
        ensure!(
            is_safe,
            output::Lines(
                "nothing is deleted, because each backup that stays lacks a file\nnext: make a new backup first"
            )
        );
        let mut rows = Vec::new();
        for &id in &old {
            match Manifest::load(&store, id).await {
                Ok(manifest) => {
                    for loss in &manifest.losses {
                        if let Some(older) = loss.older.as_ref().filter(|it| old.contains(it)) {
                            let name = printable(&loss.topic);
                            tell!(
                                "warning: backup {older} may have the last copy of some records of topic {name}"
                            );
                        }
                    }
                    for (name, topic) in &manifest.topics {
                        if topic_ids.insert(topic.id.clone()) {
                            let name = printable(name);
                            tell!(
                                "warning: only the old backups have topic {name}, for example {id}"
                            );
                        }
                    }
                    rows.push(Listed::of(id.clone(), &manifest));
                }
                Err(error) => tell!("{error:#}; it is among the old ones"),
            }
        }
        let plan = format!(
            "This deletes {}, and {} of records:\n{}",
            counted(old.len(), "backup"),
            counted(unused.len(), "file"),
            output::table(Output::Table, &rows)
        );
        let mut tally = Tally::default();
        if old.is_empty() && unused.is_empty() {
            tell!(
                "nothing to delete: {store} has {}",
                counted(ids.len(), "backup")
            );
        } else if args.consent.to(&plan, deadline).await? {
            let locked = delete(&store, &old, unused, &mut tally).await?;
            rows.retain(|it| !locked.contains(&it.id));
        }
        if !rows.is_empty() && output.is_text() && (args.consent.yes || args.consent.dry_run) {
            tell!(
                "{} these backups:",
                if args.consent.dry_run {
                    "would delete"
                } else {
                    "deleted"
                }
            );
        }
        args.consent.report(output, &rows, &tally)?;
        Ok(tally.exit())
    })
}

/// Deletes the `old` backups, and the `unused` chunks. Returns the backups that the bucket protects.
///
/// If this is interrupted, each backup that is left is complete, and the next run finds the other files.
async fn delete(
    store: &Store,
    old: &[&String],
    mut unused: BTreeSet<String>,
    tally: &mut Tally,
) -> Result<Vec<String>> {
    let (mut locked, mut locked_files) = (Vec::new(), 0);
    for &id in old {
        if !Manifest::delete(store, id).await? {
            let manifest = Manifest::load(store, id).await;
            let manifest = manifest
                .context("no records are deleted, because a locked backup cannot be read")?;
            for chunk in manifest.chunks() {
                unused.remove(&chunk.name());
            }
            locked.push(id.clone());
        }
    }
    for name in &unused {
        locked_files += usize::from(!store.delete(CHUNKS, name.clone()).await?);
    }
    let amount = |backups, files| {
        format!(
            "{} and {} of records",
            counted(backups, "backup"),
            counted(files, "file")
        )
    };
    tell!(
        "deleted {}",
        amount(old.len() - locked.len(), unused.len() - locked_files)
    );
    tally.done();
    if locked.len() + locked_files > 0 {
        let what = format!(
            "a retention policy or a hold protects {}",
            amount(locked.len(), locked_files)
        );
        tally.failed(
            &Failure::new(Exit::Partial, what).next("run this again when the protection has ended"),
        );
    }
    Ok(locked)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::Range;
    use std::sync::Mutex;

    use bytes::Bytes;
    use env::ObjectStore;
    use env::objects::{ErrorKind, Listed, ObjectError, Page, Refusal, Request};
    use futures_util::FutureExt;

    use super::*;
    use crate::manifest::{FORMAT, Topic};

    /// A bucket that protects the objects with the word `locked`.
    #[derive(Debug, Default)]
    struct Bucket(Mutex<BTreeMap<String, Bytes>>);

    impl ObjectStore for Bucket {
        fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> Request<'a, ()> {
            self.0.lock().unwrap().insert(key.to_owned(), bytes);
            Box::pin(async { Ok(()) })
        }

        fn get<'a>(&'a self, key: &'a str, _: Range<u64>) -> Request<'a, Bytes> {
            Box::pin(async move { Ok(self.0.lock().unwrap()[key].clone()) })
        }

        fn list<'a>(&'a self, _: &'a str, _: Option<&'a str>) -> Request<'a, Page> {
            let keys = Vec::from_iter(self.0.lock().unwrap().keys().cloned());
            let objects = keys
                .into_iter()
                .map(|key| Listed { key, size: 0 })
                .collect();
            Box::pin(async {
                Ok(Page {
                    objects,
                    next: None,
                })
            })
        }

        fn delete<'a>(&'a self, keys: &'a [String]) -> Request<'a, ()> {
            Box::pin(async move {
                let mut objects = self.0.lock().unwrap();
                if String::from_utf8_lossy(&objects[&keys[0]]).contains("locked") {
                    return Err(ObjectError::new(
                        ErrorKind::Refused(Refusal::Locked),
                        "a hold",
                    ));
                }
                objects.remove(&keys[0]);
                Ok(())
            })
        }
    }

    /// Saves a backup with one chunk.
    async fn save(store: &Store, number: i64, topic: &str, content: &'static str) -> String {
        let chunk = Chunk {
            sha256: number.to_string(),
            start: 0,
            end: 1,
            records: 1,
            bytes: 1,
            oldest_ms: 0,
        };
        store
            .put(CHUNKS, chunk.name(), content.into())
            .await
            .unwrap();
        let partition = Partition {
            start: 0,
            end: 1,
            last_epoch: 0,
            last_crc: 0,
            chunks: vec![chunk],
            unreadable: None,
            missed_end: None,
        };
        let saved = Topic {
            id: String::new(),
            replicas: 1,
            configs: BTreeMap::new(),
            partitions: vec![partition],
        };
        let manifest = Manifest {
            format: FORMAT,
            created_ms: number,
            topics: [(topic.to_owned(), saved)].into(),
            ..Manifest::default()
        };
        manifest.save(store, None).await.unwrap()
    }

    #[test]
    fn prune_passes_locked_files_and_leaves_a_locked_backup_whole() {
        let test = async {
            let (store, mut tally) = (Store::of(Bucket::default()), Tally::quiet());
            let ids = [
                save(&store, 1, "locked", "").await,
                save(&store, 2, "orders", "locked").await,
                save(&store, 3, "orders", "").await,
            ];
            let unused = BTreeSet::from_iter(store.list(CHUNKS).await.unwrap());
            let locked = delete(&store, &ids.each_ref(), unused, &mut tally).await;
            assert_eq!(locked.unwrap(), ids[..1]);
            assert_eq!(Manifest::ids(&store).await.unwrap(), ids[..1]);
            assert_eq!(store.list(CHUNKS).await.unwrap(), ["1.log", "2.log"]);
            assert_eq!(tally.exit(), Exit::Partial);
        };
        test.now_or_never().unwrap();
    }
}
