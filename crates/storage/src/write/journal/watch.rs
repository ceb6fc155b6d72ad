//! Watches a journal that is in use. No acknowledgement waits for any of this.
//!
//! * It stores the journal's [position](super::position) in the log directory.
//! * It reads the newest group back by the name of the file. So it notices a file that was deleted or
//!   replaced, and a disk that was unmounted, while the logs can still settle.
//! * It [compares](super::lag) a disk of the journal's own with that of the logs.
//!
//! The logs then *bypass* the journal, until a probe of its disk succeeds.

use std::io;

use bytes::Bytes;
use env::{Clock, Disk, File};
use types::sometimes;

use crate::error::{StorageError, is_starved};
use crate::format::files::{self, BLOCK};
use crate::write::journal::own_disk::Link;
use crate::write::journal::position::{Position, TABLE_BYTES_MAX};
use crate::write::journal::sectors::{Key, Stamp};
use crate::write::journal::writer::{RETRY_MS, Writer};

/// The stored position is at most so old. A journal on the disk of the logs goes back only with them.
const POSITION_MS: i64 = 1_000;
const POSITION_APART_MS: i64 = 100;
const CHECK_MS: i64 = 1_000;

/// Why the logs sync their own files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Bypass {
    Failing(String),
    Slow,
}

/// The last durable group.
#[derive(Clone, Copy, Default)]
pub(super) struct Newest {
    pub(super) position: u64,
    /// Where it begins in the file.
    pub(super) at: u64,
}

impl<D: Disk, C: Clock> Writer<D, C> {
    /// The file has its first group. From now on, a start needs it.
    pub(super) async fn mark(&self) -> Result<(), StorageError> {
        let (home, logs) = (&self.journal.home, self.journal.dir());
        if let Some(folder) = home.apart() {
            let generation = self.journal.state.lock().generation + 1;
            let link = Link {
                folder: folder.into(),
                generation,
            };
            (link.write(&self.disk, logs).await).map_err(StorageError::io(logs))?;
            self.journal.state.lock().generation = generation;
            let stored = self.unless_hung(link.write(&self.disk, folder)).await;
            stored.map_err(StorageError::io(folder))?;
        }
        let _turn = self.position_turn.lock().await;
        let position = self.position(0);
        (home.mark(&self.disk, self.id, &position).await).map_err(StorageError::io(logs))?;
        self.watched.lock().is_marked = true;
        Ok(())
    }

    /// So many `logs` had groups before `position`, and have settled. Returns whether the next group may say so.
    pub(super) async fn note_settled(&self, position: u64, logs: usize) -> bool {
        // Logs on the same disk cannot be older than their journal.
        let turn = match self.journal.home.apart() {
            Some(_) => Some(self.position_turn.lock().await),
            None => None,
        };
        let is_stored = turn.is_none() || self.store_position(position).await;
        if is_stored {
            self.space.lock().settle(position, logs);
            self.has_new_position.notify_one();
        }
        is_stored
    }

    /// Never ends.
    pub(super) async fn keep_storing_position(&self) {
        let interval_ms = match self.journal.home.apart() {
            Some(_) => POSITION_APART_MS,
            None => POSITION_MS,
        };
        loop {
            self.pause(interval_ms).await;
            self.has_new_position.notified().await;
            let _turn = self.position_turn.lock().await;
            self.store_position(0).await;
        }
    }

    /// Returns `false` after an error. The caller has the turn.
    async fn store_position(&self, settled: u64) -> bool {
        if !self.watched.lock().is_marked {
            return true;
        }
        let (path, began) = (self.journal.home.position(self.id), self.clock.mono());
        let position = self.position(settled);
        match (position.write(&self.disk, &path, files::WRITE, self.id)).await {
            Ok(()) => {
                let took = self.clock.mono().since(began);
                self.watched.lock().lag.note_sync_of_logs(took);
                true
            }
            Err(error) => {
                self.give_up_file(StorageError::io(&path)(error));
                false
            }
        }
    }

    /// The logs have settled at least up to `settled`.
    fn position(&self, settled: u64) -> Position {
        let (head, known) = {
            let space = self.space.lock();
            (space.head(), space.settled())
        };
        Position {
            head,
            settled: settled.max(known),
            tables: Bytes::from(self.watched.lock().tables.fitting(TABLE_BYTES_MAX).concat()),
        }
    }

    /// Never ends.
    pub(super) async fn keep_checking_file(&self) {
        loop {
            self.has_new_group.notified().await;
            loop {
                self.pause(CHECK_MS).await;
                if !self.watched.lock().is_marked {
                    break;
                }
                if let Err(error) = self.check_file().await {
                    self.give_up_file(StorageError::io(&self.path())(error));
                }
                if self.journal.state.lock().unsettled.is_empty() {
                    break;
                }
            }
        }
    }

    async fn check_file(&self) -> io::Result<()> {
        let newest = self.watched.lock().newest;
        let file = files::open_direct(&self.disk, &self.path()).await?;
        let block = file.read_at(newest.at, BLOCK as usize).await?;
        let stamp = (block.first_chunk()).and_then(|it| Key::of(self.id).stamp(newest.at, it));
        match stamp {
            // A small ring can turn meanwhile.
            Some(Stamp::Group { position, .. }) if position >= newest.position => Ok(()),
            _ => Err(io::Error::other("it lacks what was written to it")),
        }
    }

    fn give_up_file(&self, error: StorageError) {
        if self.watched.lock().is_marked && !error.is_starved() {
            sometimes!(Rare: "a running journal is given up");
            self.bypass(Bypass::Failing(error.to_string()));
        }
    }

    /// The logs settle, and then sync their own files.
    pub(super) fn bypass(&self, why: Bypass) {
        let dir = self.journal.dir().display();
        let before = self.journal.state.lock().bypass.replace(why.clone());
        match why {
            _ if before.is_some() => {}
            Bypass::Failing(error) => {
                tracing::warn!(event = "journal_paused", %dir, error,
                    "cannot use the journal: logs sync their own files for now, which is slower")
            }
            Bypass::Slow => {
                tracing::warn!(event = "journal_slow", %dir,
                    "the journal's disk is much slower than that of the logs: they sync their own files until it recovers")
            }
        }
        self.journal.wake.notify_one();
    }

    /// Waits until the journal is worth another try. `has_file`: a log still needs the last one.
    pub(super) async fn wait_for_recovery(&self, has_file: bool) {
        self.pause(RETRY_MS).await;
        let is_due = {
            let state = self.journal.state.lock();
            state.bypass.is_some() && !state.is_disk_full
        };
        if !is_due || has_file {
            return;
        }
        // No producer waits for this probe, however long it takes.
        match self.probe().await {
            Ok(took)
                if self.journal.home.apart().is_some() && self.watched.lock().lag.is_long(took) =>
            {
                self.bypass(Bypass::Slow);
            }
            Ok(_) => {
                self.journal.state.lock().bypass = None;
                tracing::info!(dir = %self.journal.dir().display(),
                    "the logs use the journal again");
            }
            Err(error) if is_starved(&error) => {}
            Err(error) => self.note_failure(error),
        }
    }

    pub(super) fn note_failure(&self, error: io::Error) {
        let error = StorageError::io(&self.path())(error);
        self.bypass(Bypass::Failing(error.to_string()));
    }
}
