//! Tells `prune` which commands are running in a location.
//!
//! ```text
//! running/<RUN>.uses-<BACKUP>   the marker of a `create` or a `restore`, and the backup whose files it needs
//! running/<RUN>.beat            a number that the command raises every few seconds
//! ```
//!
//! A command writes its marker before it reads that backup, and the names of its new files begin with its id. `prune`
//! spares both. No name of a file is used twice, so a deletion that arrives late cannot hit a later backup.
//!
//! `prune` deletes a marker whose beat stands still. Its command may only be paused. So `create` looks for its marker
//! after it has written its manifest, and `prune` lists the manifests after it has deleted the marker: one of the two
//! sees what the other has done. No clocks are compared.

use std::convert::Infallible;
use std::time::Duration;

use admin::output::tell;
use anyhow::Result;
use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use env::{Either, race};
use tokio::time::{Instant, sleep, timeout};

use super::key::random;
use super::manifest::is_hex;
use super::store::{Store, is_missing};

const MARKERS: &str = "running";
const ID_BYTES: usize = 16;
const BEAT_PAUSE: Duration = Duration::from_secs(3);
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// After so long without a beat, a command counts as killed.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// `prune` deletes a marker that is left, so a command does not wait long for that.
const END_WAIT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    id: String,
    /// The id of the backup that it reads or continues. It is empty for the first backup.
    pub backup: String,
}

impl Run {
    pub fn new(backup: Option<&String>) -> Result<Run> {
        Ok(Run {
            id: hex(&random::<ID_BYTES>()?),
            backup: backup.cloned().unwrap_or_default(),
        })
    }

    /// The runs that have a marker.
    pub async fn all(store: &Store) -> Result<Vec<Run>> {
        let names = store.list(MARKERS).await?;
        let runs = names.keys().filter_map(|name| {
            let (id, backup) = name.split_once(".uses-")?;
            let is_marker = is_hex(id, 2 * ID_BYTES)
                && (backup.is_empty() || super::manifest::time_of(backup).is_some());
            is_marker.then(|| Run {
                id: id.to_owned(),
                backup: backup.to_owned(),
            })
        });
        Ok(runs.collect())
    }

    pub async fn begin(&self, store: &Store) -> Result<()> {
        store.put(MARKERS, self.marker(), "running\n".into()).await
    }

    /// Beats until `work` is done, and then deletes the marker.
    pub async fn during<T>(&self, store: &Store, work: impl Future<Output = T>) -> T {
        let result = match race(work, self.beat(store)).await {
            Either::First(result) => result,
            Either::Second(never) => match never {},
        };
        let _ = timeout(END_WAIT, self.end(store)).await;
        result
    }

    async fn beat(&self, store: &Store) -> Infallible {
        let mut number = 0_u64;
        loop {
            sleep(BEAT_PAUSE).await;
            number += 1;
            let written = store.put(MARKERS, self.beat_name(), number.to_string().into());
            // A request that hangs must not hold back the next beat.
            let _ = timeout(SILENCE_MAX / 3, written).await;
        }
    }

    /// Deletes the marker, unless the bucket protects it.
    pub async fn end(&self, store: &Store) -> Result<()> {
        store.delete(MARKERS, self.beat_name()).await?;
        store.delete(MARKERS, self.marker()).await.map(drop)
    }

    /// Whether `prune` has spared the files of this run so far.
    pub async fn has_marker(&self, store: &Store) -> Result<bool> {
        Ok(read(store, self.marker()).await?.is_some())
    }

    /// A name that no other file has had.
    pub fn new_file(&self) -> Result<String> {
        Ok(format!("{}{}", self.id, hex(&random::<ID_BYTES>()?)))
    }

    pub fn has_written(&self, file: &str) -> bool {
        file.starts_with(&self.id)
    }

    fn marker(&self) -> String {
        format!("{}.uses-{}", self.id, self.backup)
    }

    fn beat_name(&self) -> String {
        format!("{}.beat", self.id)
    }
}

/// Watches the runs until each has shown that it is alive, or has been silent for too long. Returns these two kinds.
pub(super) async fn alive_and_silent(store: &Store) -> Result<(Vec<Run>, Vec<Run>)> {
    let (mut alive, mut silent) = (Vec::new(), Vec::new());
    for run in Run::all(store).await? {
        let beat = read(store, run.beat_name()).await?;
        silent.push((run, beat));
    }
    if !silent.is_empty() {
        let seconds = SILENCE_MAX.as_secs();
        tell!(
            "another command has begun to use {store}: waiting up to {seconds} s to see if it still runs"
        );
    }
    let until = Instant::now() + SILENCE_MAX;
    while !silent.is_empty() && Instant::now() < until {
        sleep(WATCH_PAUSE).await;
        for (run, before) in std::mem::take(&mut silent) {
            let beat = read(store, run.beat_name()).await?;
            if !run.has_marker(store).await? {
                continue;
            }
            match beat == before {
                true => silent.push((run, before)),
                false => alive.push(run),
            }
        }
    }
    Ok((alive, silent.into_iter().map(|it| it.0).collect()))
}

async fn read(store: &Store, name: String) -> Result<Option<Bytes>> {
    match store.get(MARKERS, name).await {
        Err(error) if is_missing(&error) => Ok(None),
        read => read.map(Some),
    }
}
