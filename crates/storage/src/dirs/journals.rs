//! The [journals](crate::write::journal) of all log directories: their writers, their troubles, and the logs that they hold.

use std::path::{Path, PathBuf};

use env::{Disk, OpenMode};
use types::Uuid;

use crate::dirs::log_dir::{read_state, set_aside};
use crate::dirs::logs::Logs;
use crate::error::StorageError;
use crate::format::files;
use crate::format::identity::LogIdentity;
use crate::format::names::ENDS_IN_DOUBT;
use crate::write::journal::replay::{is_needed, write_again};
use crate::write::journal::{Size, Trouble, Writer};

impl<D: Disk> Logs<D> {
    /// The writer for the journal of the log directory with the index `dir`. `id` must be random.
    /// With a `size` of zero, it only deletes the files of earlier processes.
    pub fn journal_writer<C>(
        &self,
        dir: usize,
        clock: C,
        id: Uuid,
        size: Size,
        mode: OpenMode,
    ) -> Writer<D, C> {
        let (journal, disk) = (self.journals[dir].clone(), self.disk.clone());
        Writer::new(journal, disk, clock, id, size, mode)
    }

    /// What is wrong with the journals of the log directories that are online.
    #[must_use]
    pub fn journal_troubles(&self) -> Vec<Trouble> {
        let journals = self.placement().dirs().iter().zip(self.journals.iter());
        let online = journals.filter(|(dir, _)| dir.is_online());
        let mut troubles = Vec::from_iter(online.flat_map(|(_, journal)| journal.troubles()));
        // All log directories share a disk for their journals.
        troubles.dedup();
        troubles
    }

    /// Whether a log may lack the newest records that it had synced. Ask before any log is opened.
    pub async fn has_uncertain_ends(&self) -> bool {
        for (dir, journal) in self.placement().dirs().iter().zip(self.journals.iter()) {
            // After an error, a later attempt can find uncertain ends.
            if dir.is_online()
                && (journal.load(&self.disk).await.is_err() || journal.has_uncertain_ends())
            {
                return true;
            }
        }
        false
    }

    /// The controller has compared the logs with those of other replicas. If a note stays, the next
    /// start has them compared again.
    pub async fn forget_uncertain_ends(&self) {
        for journal in self.journals.iter() {
            if journal.has_uncertain_ends() {
                let _ = files::remove(&self.disk, &journal.dir().join(ENDS_IN_DOUBT)).await;
            }
        }
    }

    /// Lets a log open without the records that the journal has lost, because its leader has them. Returns
    /// whether it was held.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn release(&self, identity: &LogIdentity) -> Result<bool, StorageError> {
        let parent = self.placement().path_for(identity.topic_partition())?;
        let (journal, name) = (self.journal_of(parent), identity.dir_name());
        journal.release(&self.disk, parent, &name).await
    }

    /// Renames a log that is not open, as [`set_aside`] does. An operator may want its records, so
    /// it gets those of the journal first.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn set_aside(
        &self,
        dir: &Path,
        topic_id: Option<Uuid>,
    ) -> Result<PathBuf, StorageError> {
        let journal = self.journal_of(dir.parent().expect("a log has a parent"));
        let mut entries = journal.old_entries(&self.disk, dir).await?;
        if !entries.is_empty()
            && let Some(state) = read_state(&self.disk, dir).await?
        {
            let known = (state.claims_floor, state.recovery);
            entries.retain(|(entry, _)| is_needed(entry, state.identity.topic_id, known));
            write_again(&self.disk, dir, &entries).await?;
        }
        let to = set_aside(&self.disk, dir, topic_id).await?;
        journal.drop_old_entries(&dir.file_name().unwrap_or_default().to_string_lossy());
        Ok(to)
    }
}
