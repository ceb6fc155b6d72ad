//! The logs that this node has had, so that a missing one is not taken for a new one.
//!
//! The metadata cannot tell the two apart: a node can crash after a topic was created, and before it has made the
//! log. So the first log directory has the folder `known-logs`, with an empty file for each log. The file is durable
//! before the log takes a record.
//!
//! A folder without the file `complete` may not list all logs of its node. Then each log counts as known that
//! the metadata expect. So a new node takes no replicas until it has written that file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::MutexGuard;

use env::{Disk, Mutex, OpenOptions};
use futures_util::future::join_all;
use types::{TopicPartition, Uuid};

use crate::dirs::logs::Logs;
use crate::format::files;
use crate::format::identity::LogIdentity;
use crate::format::names::{self, parse_dir_name, short_name, short_name_of};

const FOLDER: &str = "known-logs";
const COMPLETE: &str = "complete";
const FILES_AT_ONCE: usize = 16;

/// What this process knows of a log that the node has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// An earlier process has had it.
    Expected,
    /// This process has opened it.
    Found,
    /// Its directory is gone or empty.
    Missing,
    /// It is missing, and the controller must hear of that before an empty log takes its place.
    Unreported,
    /// The partition has no leader until the log is back, or an operator accepts the loss.
    Awaited,
}

#[derive(Default)]
pub struct KnownLogs(Mutex<State>);

#[derive(Default)]
struct State {
    logs: BTreeMap<TopicPartition, Presence>,
    /// A part of `logs`, which is asked for often.
    unreported: BTreeSet<TopicPartition>,
    /// The logs whose files could not be written yet.
    unstored: BTreeMap<TopicPartition, String>,
    /// Whether the file `complete` has yet to be written.
    is_incomplete: bool,
    /// The files at the start. It is `None` unless this is a node that keeps the folder.
    listed: Option<Vec<String>>,
}

impl State {
    /// Returns the earlier value.
    fn set(&mut self, id: TopicPartition, presence: Option<Presence>) -> Option<Presence> {
        match presence {
            Some(Presence::Unreported) => self.unreported.insert(id),
            _ => self.unreported.remove(&id),
        };
        match presence {
            Some(presence) => self.logs.insert(id, presence),
            None => self.logs.remove(&id),
        }
    }
}

impl KnownLogs {
    /// `None` if the node has never had the log.
    #[must_use]
    pub fn presence(&self, id: TopicPartition) -> Option<Presence> {
        self.state().logs.get(&id).copied()
    }

    pub fn set(&self, id: TopicPartition, presence: Presence) {
        self.state().set(id, Some(presence));
    }

    /// Whether the node has had the log, and has lost it.
    #[must_use]
    pub fn is_lost(&self, id: TopicPartition) -> bool {
        !matches!(
            self.presence(id),
            None | Some(Presence::Expected | Presence::Found)
        )
    }

    /// The logs with [`Presence::Unreported`].
    #[must_use]
    pub fn unreported(&self) -> Vec<TopicPartition> {
        self.state().unreported.iter().copied().collect()
    }

    /// Up to `count` open logs, in order. They follow `last`.
    #[must_use]
    pub fn found_after(&self, last: Option<TopicPartition>, count: usize) -> Vec<TopicPartition> {
        let start = last.map_or(Bound::Unbounded, Bound::Excluded);
        let state = self.state();
        let logs = state.logs.range((start, Bound::Unbounded));
        let found = logs.filter(|(_, it)| **it == Presence::Found);
        found.map(|(id, _)| *id).take(count).collect()
    }

    /// Whether this node has no logs, and could not note that yet. If it got a replica and crashed before it made the
    /// log, the next start would take that log for a lost one.
    #[must_use]
    pub fn is_unprepared(&self) -> bool {
        let state = self.state();
        state.is_incomplete && state.logs.is_empty()
    }

    /// Whether these are the logs of a node, which has called [`Logs::load_known`].
    pub(crate) fn is_kept(&self) -> bool {
        self.state().listed.is_some()
    }

    pub(crate) fn note_missing(&self, id: TopicPartition) {
        if let Some(it @ (Presence::Expected | Presence::Found)) = self.state().logs.get_mut(&id) {
            *it = Presence::Missing;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl<D: Disk> Logs<D> {
    /// Reads which logs the node has had. Call this before a journal is read. A folder that cannot be read counts as
    /// one that is not complete.
    pub async fn load_known(&self) {
        let entries = self.disk.list(&self.known_folder()).await;
        let listed = Vec::from_iter(entries.into_iter().flatten().map(|it| it.name));
        let mut absent =
            BTreeSet::from_iter(listed.iter().filter_map(|it| parse(it).map(|it| it.0)));
        for dir in self.placement().online() {
            for entry in self.disk.list(&dir.path).await.into_iter().flatten() {
                short_name_of(&entry.name).map(|it| absent.remove(&*it));
            }
        }
        // The journal can have the only copy of the newest records of a log that comes back.
        for journal in self.journals.iter() {
            journal.await_logs(absent.iter().map(ToString::to_string).collect());
        }
        let mut state = self.known().state();
        let ids = listed.iter().filter_map(|it| parse(it));
        state.logs = ids.map(|(_, id)| (id, Presence::Expected)).collect();
        state.listed = Some(listed);
    }

    /// Brings the folder up to date with the first metadata of this process, before a log is opened. `expected` are
    /// the logs that they rely on, and `is_hosted` tells whether the node has a replica at all.
    pub async fn review_known(
        &self,
        expected: Vec<LogIdentity>,
        is_hosted: impl Fn(TopicPartition) -> bool,
    ) {
        let listed = self.known().state().listed.replace(Vec::new());
        let listed = listed.unwrap_or_default();
        for name in &listed {
            if let Some((_, id)) = parse(name).filter(|(_, id)| !is_hosted(*id)) {
                self.known().state().logs.remove(&id);
                let _ = files::remove(&self.disk, &self.known_folder().join(name)).await;
            }
        }
        if listed.iter().any(|it| it == COMPLETE) {
            return;
        }
        for log in expected {
            let (id, mut state) = (log.topic_partition(), self.known().state());
            state.logs.insert(id, Presence::Expected);
            state.unstored.insert(id, file_name(&log));
        }
        self.known().state().is_incomplete = true;
        if let Err(error) = self.store_known().await
            && self.known().is_unprepared()
        {
            tracing::warn!(event = "metadata_write_failed",
                dir = %self.known_folder().display(), %error,
                "the node cannot begin the list of its logs, and takes no replicas until it can");
        }
    }

    /// Writes the files that could not be written before.
    ///
    /// # Errors
    /// The disk is full, or fails. Call this again later.
    pub async fn store_known(&self) -> io::Result<()> {
        let (unstored, is_incomplete) = {
            let state = self.known().state();
            (state.unstored.clone(), state.is_incomplete)
        };
        if !unstored.is_empty() {
            let names = Vec::from_iter(unstored.values().cloned());
            self.create_known(&names).await?;
            let mut state = self.known().state();
            state.unstored.retain(|id, _| !unstored.contains_key(id));
        }
        if is_incomplete {
            self.create_known(&[COMPLETE.to_owned()]).await?;
            self.known().state().is_incomplete = false;
        }
        Ok(())
    }

    /// Whether the directory of an open log is gone, or has lost its topic id. An error of the disk proves neither.
    pub async fn has_vanished(&self, topic: &str, id: TopicPartition) -> bool {
        let Ok(parent) = self.placement().path_for(id) else {
            return false;
        };
        let dir = parent.join(names::log_dir(topic, id.partition));
        let path = dir.join(names::PARTITION_METADATA);
        let opened = self.disk.open(&path, OpenOptions::READ).await;
        opened.is_err_and(|it| it.kind() == io::ErrorKind::NotFound)
            // A move changes the directory, and a deletion forgets the log first.
            && self.placement().path_for(id).is_ok_and(|it| it == parent)
            && self.known().presence(id) == Some(Presence::Found)
    }

    /// A log is open. It also serves if the first disk cannot take its file now.
    pub(crate) async fn note_found(&self, log: &LogIdentity) {
        let (id, name) = (log.topic_partition(), file_name(log));
        {
            let mut state = self.known().state();
            if state.listed.is_none() || log.is_metadata() {
                return;
            }
            match state.set(id, Some(Presence::Found)) {
                None => {}
                Some(Presence::Expected | Presence::Found) => return,
                // A lost log need not have had a file, as after a change of the first disk.
                Some(_) => self.release_journals(log),
            }
        }
        if self
            .create_known(std::slice::from_ref(&name))
            .await
            .is_err()
        {
            self.known().state().unstored.insert(id, name);
        }
    }

    /// A log is about to be deleted. If its file stays, the next start removes it.
    pub(crate) async fn forget_known(&self, log: &LogIdentity) {
        let id = log.topic_partition();
        if self.known().is_lost(id) {
            self.release_journals(log);
        }
        let was_known = {
            let mut state = self.known().state();
            state.unstored.remove(&id);
            state.set(id, None).is_some()
        };
        if was_known {
            let _ = files::remove(&self.disk, &self.known_folder().join(file_name(log))).await;
        }
    }

    /// Nothing waits for the return of this lost log any more.
    fn release_journals(&self, log: &LogIdentity) {
        for journal in self.journals.iter() {
            journal.release_log(&log.dir_name());
        }
    }

    async fn create_known(&self, names: &[String]) -> io::Result<()> {
        let folder = self.known_folder();
        for part in names.chunks(FILES_AT_ONCE) {
            let mut created = self.create_files(part).await;
            if (created.as_ref()).is_err_and(|it| it.kind() == io::ErrorKind::NotFound) {
                self.check_mounted(self.path())
                    .await
                    .map_err(io::Error::other)?;
                self.disk.create_dir_all(&folder).await?;
                self.disk.sync_dir(self.path()).await?;
                created = self.create_files(part).await;
            }
            created?;
        }
        self.disk.sync_dir(&folder).await
    }

    async fn create_files(&self, names: &[String]) -> io::Result<()> {
        let paths = Vec::from_iter(names.iter().map(|it| self.known_folder().join(it)));
        let opened = paths
            .iter()
            .map(|it| self.disk.open(it, OpenOptions::CREATE));
        let opened = join_all(Vec::from_iter(opened)).await;
        opened.into_iter().try_for_each(|it| it.map(drop))
    }

    fn known_folder(&self) -> PathBuf {
        self.path().join(FOLDER)
    }
}

/// `TOPIC-PARTITION.ID`
fn file_name(log: &LogIdentity) -> String {
    let id = u128::from_be_bytes(log.topic_id.0);
    format!("{}.{id:032x}", short_name(&log.topic, log.partition))
}

/// Returns the short name, too.
fn parse(file_name: &str) -> Option<(&str, TopicPartition)> {
    let (name, id) = file_name.rsplit_once('.')?;
    let id = TopicPartition {
        topic_id: Uuid(u128::from_str_radix(id, 16).ok()?.to_be_bytes()),
        partition: parse_dir_name(name)?.1,
    };
    Some((name, id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_name_of_a_log_fits_into_a_file_name() {
        let log = LogIdentity {
            cluster_id: None,
            topic_id: Uuid([0xab; 16]),
            topic: "a.b".repeat(83),
            partition: types::PartitionIndex(i32::MAX),
        };
        let name = file_name(&log);
        assert!(name.len() <= 255);
        let short = short_name_of(&log.dir_name()).unwrap();
        assert_eq!(parse(&name), Some((&*short, log.topic_partition())));
        assert_eq!(parse(COMPLETE), None);
    }
}
