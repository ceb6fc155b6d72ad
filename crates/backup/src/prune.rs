//! `ottla backup prune`
//!
//! The order of its steps makes it safe beside other commands (see [`super::running`]). It lists the files first, so
//! each of them has a marker or a manifest by the time that it lists those.

use std::collections::BTreeSet;

use admin::confirm::Consent;
use admin::connect;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, counted, printable, tell};
use anyhow::{Context as _, Result, ensure};
use clap::Args;

use super::manifest::{CHUNKS, Chunk, Damaged, Manifest, check_present};
use super::running::{self, Run};
use super::store::{Location, Store, is_missing};
use super::stored::Listed;

/// Delete old backups, and the records that no other backup has.
///
/// An old backup stays as long as a newer one names it for records that the cluster has lost.
///
/// The exit code is 3 if the bucket protects some of the files. The others are deleted.
///
/// It spares what a running `backup create` or `backup restore` needs. If one of them was killed, it waits 30 seconds
/// to be sure of that.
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

pub(super) fn run(args: &Prune, output: Output) -> Result<Exit> {
    let store = args.location.open_existing()?;
    connect::run(None, async |_, deadline| {
        let mut unused = BTreeSet::from_iter(store.list(CHUNKS).await?.into_keys());
        let (alive, silent) = running::alive_and_silent(&store).await?;
        let ids = Manifest::ids(&store).await?;
        let keep = usize::try_from(args.keep)?;
        // Without any backup, nothing shows that the key is right, or that the manifests are not only mislaid.
        unused.retain(|name| Chunk::is_name(name) && !ids.is_empty());
        unused.retain(|name| !alive.iter().any(|it| it.has_written(name)));
        let mut is_safe = ids.len() <= keep;
        let (mut old, mut named, mut topic_ids) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for (age, id) in ids.iter().rev().enumerate() {
            if age >= keep {
                if named.contains(id) {
                    tell!("backup {id} stays: it has records that a newer one lacks");
                } else if alive.iter().any(|it| it.backup == *id) {
                    tell!("backup {id} stays: a running command uses it");
                } else {
                    old.insert(0, id);
                    continue;
                }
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
            Failure::new(
                Exit::Failed,
                "nothing is deleted, because each backup that stays lacks a file"
            )
            .next("make a new backup first")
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
                Err(error) if error.is::<Damaged>() || is_missing(&error) => {
                    tell!("{error:#}; it is among the old ones");
                }
                Err(error) => return Err(error.context("nothing is deleted")),
            }
        }
        let plan = format!(
            "This deletes {}, and {} of records:\n{}",
            counted(old.len(), "backup"),
            counted(unused.len(), "file"),
            output::table(Output::Table, &rows)
        );
        let mut tally = Tally::default();
        if old.is_empty() && unused.is_empty() && silent.is_empty() {
            tell!(
                "nothing to delete: {store} has {}",
                counted(ids.len(), "backup")
            );
        } else if args.consent.to(&plan, deadline).await? {
            for run in &silent {
                run.end(&store).await?;
            }
            let locked = delete(&store, (&ids, &old), unused, &mut tally).await?;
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

/// Deletes the `old` ones of the backups `ids`, and the `unused` chunks. Returns the backups that the bucket protects.
///
/// If this is interrupted, each backup that is left is complete, and the next run finds the other files.
async fn delete(
    store: &Store,
    (ids, old): (&[String], &[&String]),
    mut unused: BTreeSet<String>,
    tally: &mut Tally,
) -> Result<Vec<String>> {
    let (mut locked, mut locked_files) = (Vec::new(), 0);
    for &id in old {
        if !Manifest::delete(store, id).await? {
            locked.push(id.clone());
        }
    }
    let is_known = |id: &String| ids.contains(id) && !locked.contains(id);
    let spared = spare_needed(store, is_known, &mut unused).await;
    spared.context("no records are deleted")?;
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

/// Takes the files out of `unused` that the plan did not know to be needed: those of commands that have begun or ended
/// since, and those of locked backups.
async fn spare_needed(
    store: &Store,
    is_known: impl Fn(&String) -> bool,
    unused: &mut BTreeSet<String>,
) -> Result<()> {
    let runs = Run::all(store).await?;
    let ids = Manifest::ids(store).await?;
    if (runs.iter()).any(|it| !it.backup.is_empty() && !ids.contains(&it.backup)) {
        tell!(
            "the files of records stay until the next `prune`: a running command uses a deleted backup"
        );
        unused.clear();
    }
    unused.retain(|name| !runs.iter().any(|it| it.has_written(name)));
    for id in ids.iter().filter(|it| !is_known(it)) {
        for chunk in Manifest::load(store, id).await?.chunks() {
            unused.remove(&chunk.name());
        }
    }
    Ok(())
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
    use crate::manifest::{FORMAT, Partition, Topic};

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
                if (objects.get(&keys[0]))
                    .is_some_and(|it| String::from_utf8_lossy(it).contains("locked"))
                {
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

    fn file(number: i64) -> String {
        format!("{number:064}.log")
    }

    async fn files(store: &Store) -> BTreeSet<String> {
        store.list(CHUNKS).await.unwrap().into_keys().collect()
    }

    /// Saves a backup with one chunk.
    async fn save(store: &Store, number: i64, topic: &str, content: &'static str) -> String {
        let chunk = Chunk {
            sha256: file(number).replace(".log", ""),
            ..Chunk::default()
        };
        store
            .put(CHUNKS, chunk.name(), content.into())
            .await
            .unwrap();
        let partition = Partition {
            chunks: vec![chunk],
            ..Partition::default()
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
            let unused = files(&store).await;
            let locked = delete(&store, (&ids, &ids.each_ref()), unused, &mut tally).await;
            assert_eq!(locked.unwrap(), ids[..1]);
            assert_eq!(Manifest::ids(&store).await.unwrap(), ids[..1]);
            assert_eq!(files(&store).await, [file(1), file(2)].into());
            assert_eq!(tally.exit(), Exit::Partial);
        };
        test.now_or_never().unwrap();
    }

    #[test]
    fn prune_spares_what_other_commands_have_begun_to_need_since_its_plan() {
        let test = async {
            let (store, mut tally) = (Store::of(Bucket::default()), Tally::quiet());
            let ids = [
                save(&store, 1, "t", "").await,
                save(&store, 2, "t", "").await,
            ];
            let (plan, old) = ((&ids[..], &[&ids[0]][..]), Run::new(ids.first()).unwrap());
            // One `create` has ended, one runs, and a restore reads the old backup.
            save(&store, 3, "t", "").await;
            let create = Run::new(ids.last()).unwrap();
            let new = format!("{}.log", create.new_file().unwrap());
            store.put(CHUNKS, new.clone(), Bytes::new()).await.unwrap();
            for run in [&create, &old] {
                run.begin(&store).await.unwrap();
            }
            let unused = BTreeSet::from([file(1), file(3), new.clone()]);
            delete(&store, plan, unused.clone(), &mut tally)
                .await
                .unwrap();
            assert_eq!(files(&store).await.len(), 4);
            old.end(&store).await.unwrap();
            delete(&store, plan, unused, &mut tally).await.unwrap();
            assert_eq!(files(&store).await, [file(2), file(3), new].into());
        };
        test.now_or_never().unwrap();
    }
}
