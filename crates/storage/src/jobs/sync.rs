//! Syncs written records while jobs write more.
//!
//! During a sync, jobs that only write can run. So appends that must only be *written* do not wait
//! for the disk. The next sync makes all their records durable together. If they are few, it uses
//! the [`crate::write::journal`].
//!
//! # Why this is safe
//! * A sync covers everything that was *written* when it started, and its claim says the same. A
//!   write at the same time can add data to the last block of the claim, but does not change the
//!   bytes before. So a sector has the content of the claim, or a continuation of it.
//! * Other work of a job (closing a segment, opening a file, cutting off a failed write) must have a
//!   certain order relative to syncs and claims. Such a job runs alone.
//! * The [schedule](crate::write::schedule) limits the writes during a sync, so that the next claim has room for all
//!   digests.

use std::sync::Arc;

use bytes::Bytes;
use env::Disk;
use futures_util::future::BoxFuture;
use types::NextOffset;

use crate::error::is_full;
use crate::format::state::Mark;
use crate::jobs::Jobs;
use crate::write::failure::Failure;
use crate::write::job::{JobOutcome, Syncing};
use crate::write::journal::{Entry, Handover, Journal, OpenFiles};
use crate::write::schedule::Health;

/// The result of a sync. Pass it to [`Jobs::finish_sync`].
pub struct SyncDone<D: Disk> {
    mark: Mark,
    /// The number of its claim.
    claim: Option<u64>,
    claims_file: Option<D::File>,
    dir_dirty: bool,
    failure: Option<Failure>,
}

impl<D: Disk> SyncDone<D> {
    /// Whether it failed because the disk is full. Then the reserve should be freed.
    #[must_use]
    pub fn ran_out_of_room(&self) -> bool {
        let failure = self.failure.as_ref();
        failure.is_some_and(|failure| is_full(&failure.error))
    }
}

impl<D: Disk> Jobs<'_, D> {
    /// Syncs everything that is written now. Returns `None` if it is already durable, or if a job
    /// must run first. A job with [`crate::Goal::Sync`] does both. `is_awaited` says whether a client
    /// waits for the sync.
    pub fn start_sync(&mut self, is_awaited: bool) -> Option<BoxFuture<'static, SyncDone<D>>> {
        let facts = self.facts();
        if !self.schedule.may_start_sync(&facts) {
            return None;
        }
        let (written, durable, is_dir_changed) =
            (facts.written, facts.durable, facts.is_dir_changed);
        let data = self.write_files.writer().map(|it| it.file.clone());
        self.schedule.start_sync(written);
        let handover = self.announcer.start_sync();
        let sync = match self.sync_by_journal(durable, written, is_awaited, handover) {
            Some(sync) => sync,
            None => Box::pin(sync_files(
                written,
                Syncing {
                    dir: self.contents.dir.clone(),
                    data,
                    claims_file: self.write_files.claims().cloned(),
                    claim: (written != durable).then(|| {
                        (self.contents.progress).claim(durable, written, &[], &self.contents.config)
                    }),
                    dir_dirty: is_dir_changed,
                },
            )),
        };
        if let Some(journal) = self.contents.dir.journal() {
            journal
                .gauge
                .note_sync(self.contents.progress.unsynced_bytes());
        }
        Some(sync)
    }

    /// Clients wait for the records before `awaited`. If the journal will get those right after the
    /// running sync, it learns that now. Call it whenever a job or a sync could start.
    pub fn announce_sync(&mut self, awaited: NextOffset) {
        let from = self.start_of_next_sync();
        let is_coming = awaited > from.offset
            && self.fits_journal(from, self.contents.tail.mark(), true)
            && self.can_write_plainly();
        self.announcer.announce(is_coming);
    }

    /// Drops written batches from memory, except those that the next sync may give to the journal.
    pub fn drop_cache(&mut self) {
        let written = self.contents.progress.written().mark;
        let from = self.start_of_next_sync();
        let may_be_needed = self.fits_journal(from, written, true);
        (self.contents.tail).evict_before(if may_be_needed { from } else { written });
    }

    pub(crate) fn start_of_next_sync(&self) -> Mark {
        self.schedule
            .running_sync()
            .unwrap_or(self.contents.progress.durable())
    }

    /// Whether the batches between the marks are few enough for an entry.
    pub(crate) fn fits_journal(&self, from: Mark, to: Mark, is_awaited: bool) -> bool {
        let takes = |it: &Arc<Journal>| it.gauge.takes(to.position - from.position, is_awaited);
        from.segment == to.segment && self.contents.dir.journal().is_some_and(takes)
    }

    /// The batches between the marks, if they are few and in memory.
    fn batches_for_entry(&self, from: Mark, to: Mark, is_awaited: bool) -> Option<Vec<Bytes>> {
        let batches = (self.fits_journal(from, to, is_awaited))
            .then(|| (self.contents.tail).bytes(to.segment, from.position, to.position))?;
        let len = batches.iter().map(Bytes::len).sum::<usize>();
        (len == self.contents.progress.unsynced_bytes() as usize).then_some(batches)
    }

    /// Gives the batches between the marks to the journal. If they do not suit it, but it has earlier
    /// ones, the log settles with them.
    fn sync_by_journal(
        &self,
        from: Mark,
        to: Mark,
        is_awaited: bool,
        handover: Handover,
    ) -> Option<BoxFuture<'static, SyncDone<D>>> {
        let (journal, partition) = (
            self.contents.dir.journal()?,
            self.contents.dir.identity().topic_partition(),
        );
        if self.upkeep.is_dir_changed() || !journal.is_open() {
            return None;
        }
        let batches = self.batches_for_entry(from, to, is_awaited);
        if batches.is_none() && !journal.is_unsettled(partition) {
            return None;
        }
        let (data, claims, _permit) = self.write_files.share()?;
        // The log can settle before its entry is durable, so the claim does not confirm `to`.
        let claim = (self.contents.progress).claim(from, to, &[], &self.contents.config);
        let (dir, number) = (self.contents.dir.clone(), claim.number);
        let claims_file = Some(claims.clone());
        let files = Arc::new(OpenFiles {
            data,
            claims,
            _permit,
            claim,
            seed: dir.seed(),
            deferred: dir.deferred().clone(),
            dir: Arc::downgrade(&dir),
        });
        let batches = batches.map(|batches| (batches, handover));
        Some(Box::pin(async move {
            let (identity, name) = (dir.identity(), dir.path().file_name().unwrap_or_default());
            let entry = Entry {
                name: &*name.to_string_lossy(),
                topic_id: identity.topic_id,
                claim: number,
                end: to,
            };
            let journal = dir.journal().expect("it is open");
            let synced = match batches {
                Some((batches, handover)) => {
                    journal
                        .commit(partition, entry, batches, files, handover)
                        .await
                }
                None => journal.settle_with(partition, files).await,
            };
            SyncDone {
                mark: to,
                claim: Some(number),
                claims_file,
                dir_dirty: false,
                failure: synced.err(),
            }
        }))
    }

    /// Applies the result of a sync.
    ///
    /// # Panics
    /// If no sync is running.
    pub fn finish_sync(&mut self, done: SyncDone<D>) -> JobOutcome {
        self.schedule.finish_sync(done.mark);
        self.announcer.finish_sync();
        self.write_files.set_claims(done.claims_file);
        let mut rolled_back = None;
        let error = match done.failure {
            // A job has failed meanwhile, so nothing counts as durable any more.
            None if self.contents.health == Health::Offline => None,
            None => {
                if let Some(number) = done.claim {
                    self.contents.progress.claimed(number);
                }
                if done.dir_dirty {
                    self.upkeep.dir_synced();
                }
                self.contents.progress.set_durable(done.mark);
                self.contents.progress.forget_digests_before(done.mark);
                None
            }
            Some(failure) if failure.fence => Some(self.go_offline(&failure)),
            Some(failure) => {
                // A write at the same time may still find space. Otherwise it reports the error
                // itself.
                if !self.schedule.has_job() {
                    rolled_back = self.handle_shortage(&failure);
                }
                Some(failure.shortage())
            }
        };
        self.outcome(rolled_back, error)
    }

    /// Bytes of the active segment that are written but not durable.
    #[must_use]
    pub fn unsynced_bytes(&self) -> u32 {
        self.contents.progress.unsynced_bytes()
    }
}

async fn sync_files<D: Disk>(mark: Mark, mut syncing: Syncing<D>) -> SyncDone<D> {
    let synced = match syncing.dir.settle().await {
        Ok(()) => syncing.run().await,
        failed => failed,
    };
    SyncDone {
        mark,
        claim: syncing.claim.map(|claim| claim.number),
        claims_file: syncing.claims_file,
        dir_dirty: syncing.dir_dirty,
        failure: synced.err(),
    }
}
