//! Creates and opens logs.
//!
//! After a clean stop nothing is scanned. The marker and `log-state` have all information, and only
//! the last batch is checked. Otherwise the active segment is read and checked from its last
//! checkpoint on ([`crate::recovery::scan`], [`crate::format::checkpoint`]), after it has got its newest batches back
//! from the [`crate::write::journal`].
//! For closed segments only the length is checked, because they were durable before the active one
//! existed. Then the torn tail is cut off and the rest synced, the claims are written again, and
//! `log-state` is replaced. After a crash at any point, the next start comes to the same result.
//!
//! If there is no `log-state`, the log was written by Kafka, or the file was lost. Then everything
//! is read (`import`).

use std::io;
use std::path::Path;

use bytes::Bytes;
use env::{Disk, File, IoClass, OpenOptions, SyncKind, Wall};
use partition::{EpochCache, LogState};
use records::{BatchHeader, layout};
use types::{LeaderEpoch, NextOffset, Offset, Uuid, sometimes};

use crate::contents::Contents;
use crate::error::StorageError;
use crate::format::checkpoint::Checkpoint;
use crate::format::claims::{Claim, Claims};
use crate::format::epoch_note::EpochNote;
use crate::format::files::{self, BLOCK};
use crate::format::forward_reader::ForwardReader;
use crate::format::index::{IndexBuilder, SegmentIndex};
use crate::format::listing::{Listing, list, read_metadata};
use crate::format::log_start::LogStart;
use crate::format::names::{self, segment_file};
use crate::format::state::{CleanMarker, FaultyRange, Mark, Place, StateFile};
use crate::format::{bad_sectors, epochs};
use crate::recovery::Recovery;
use crate::recovery::expectation::{Expectation, Trust};
use crate::recovery::producer_recovery::lost_producers;
use crate::recovery::scan::{Scanned, damage, scan, scan_bad_sectors, scan_from};
use crate::segment::closed_segments::load_index;
use crate::segment::damage::Damage;
use crate::segment::{Active, SegmentStart};
use crate::upkeep::compaction::Compacted;
use crate::write::journal::{CLAIMS_SKIPPED, first_claim};

/// The result of opening a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// Whether the last stop was clean.
    pub clean: bool,
    /// The first offset of the log.
    pub log_start: Offset,
    /// The end of the log. Everything before is durable.
    pub log_end: NextOffset,
    /// A lower bound of the high watermark, if one was stored.
    pub high_watermark: Option<NextOffset>,
    /// The size of the torn tail that was cut off.
    pub torn_bytes: u64,
    /// The damaged ranges.
    pub faulty: Vec<FaultyRange>,
    /// The leader epochs and producers, for the replica. The log does not keep a copy.
    pub state: LogState,
    /// Messages for the operator.
    pub alarms: Vec<String>,
}

impl Recovered {
    /// For a new log.
    pub(crate) fn of_new_log<D: Disk>(contents: &Contents<D>) -> Recovered {
        Recovered {
            clean: true,
            log_start: contents.start.offset(),
            log_end: contents.end(),
            high_watermark: None,
            torn_bytes: 0,
            faulty: Vec::new(),
            state: LogState::default(),
            alarms: Vec::new(),
        }
    }
}

impl<D: Disk> Recovery<'_, D> {
    pub(crate) async fn create(&mut self, now: Wall) -> Result<(), StorageError> {
        let dir = &self.dir;
        let (disk, path) = (dir.disk(), dir.path());
        let made = disk.create_dir_all(path).await;
        made.map_err(StorageError::io(path))?;
        if !list(disk, path).await?.segments.is_empty() {
            return Err(StorageError::damaged(path, "holds a log already"));
        }
        self.dir.leave_journal();
        self.write_metadata().await?;
        self.write_start().await?;
        self.reset_claims(first_claim(now), false).await?;
        self.write_state(&EpochCache::default()).await?;
        self.dir.sync_parent().await?;
        Ok(())
    }

    /// `trust` applies to a log without `log-state`.
    pub(crate) async fn open(
        &mut self,
        trust: Trust,
        now: Wall,
    ) -> Result<Recovered, StorageError> {
        let dir = &self.dir;
        dir.settle().await.map_err(|it| it.at(dir.path()))?;
        let mut listing = list(dir.disk(), dir.path()).await?;
        let found_id = read_metadata(dir.disk(), dir.path()).await;
        let mut alarms = Vec::new();
        let file = self.read_state(&mut alarms).await?;
        let expected = self.dir.identity().topic_id;
        // `partition.metadata` has no checksum, like in Kafka. So if `log-state` has another id,
        // that one counts.
        let is_ours = (file.as_ref()).is_some_and(|file| file.identity.topic_id == expected);
        let found_id = match found_id {
            Ok(Some(id)) if id != expected && is_ours => {
                alarms.push(format!(
                    "partition.metadata is damaged (names {id}): written anew"
                ));
                None
            }
            Err(StorageError::Damaged { reason, .. }) if is_ours => {
                alarms.push(format!(
                    "partition.metadata is damaged ({reason}): written anew"
                ));
                None
            }
            found => found?,
        };
        check_identity(self.dir.path(), found_id, expected)?;
        for name in &listing.temporary {
            sometimes!(Common: "recovery deletes a temporary file");
            self.dir.remove(name).await?;
        }
        if let Some(file) = &file {
            check_identity(self.dir.path(), Some(file.identity.topic_id), expected)?;
        }
        if found_id.is_none() {
            self.write_metadata().await?;
        }
        self.place_compacted(&listing, file.as_ref()).await?;
        if let Some(file) = file.as_ref().filter(|file| file.truncation.is_some()) {
            self.finish_truncation(&listing, file).await?;
            listing = list(self.dir.disk(), self.dir.path()).await?;
        }
        let floor = file.as_ref().map_or(0, |file| file.claims_floor);
        let (claims, epoch_note) = self.read_claims(&listing, floor, &mut alarms).await?;
        let claims = self.replay_journal(file.as_ref(), claims).await?;
        let clean_state = match &file {
            Some(file) => self.open_clean(&listing, file, &claims).await,
            None => None,
        };
        let clean = clean_state.is_some();
        let (mut state, mut torn_bytes) = (clean_state.unwrap_or_default(), 0);
        if clean {
            sometimes!(Common: "a log opens after a clean stop");
            self.upkeep.opened_clean();
            (self.upkeep.checkpoints).opened_clean(self.contents.tail.mark());
            let active = self.contents.segments.active().base();
            self.delete_old_segments(&listing, active).await?;
        } else {
            // The directory's own name may not be durable yet.
            self.dir.sync_parent().await?;
            (state, torn_bytes) = match &file {
                Some(file) => {
                    self.open_unclean(&listing, file, &claims, &epoch_note, now, &mut alarms)
                        .await?
                }
                None => {
                    self.prepare_import(&mut listing).await?;
                    let imported = self.import(&listing, &claims, trust, now, &mut alarms);
                    (imported.await?, 0)
                }
            };
        }
        self.dir.leave_journal();
        self.contents.guess_io_mode();
        // Damage that was found before and was not checked now.
        for range in file.iter().flat_map(|file| &file.faulty) {
            let alarm = damage(range, "found by an earlier start or read");
            let about = |alarm: &str| alarm.split_once(" (").map(|(about, _)| about.to_owned());
            if self.contents.damage.ranges().contains(range)
                && !alarms.iter().any(|told| about(told) == about(&alarm))
            {
                alarms.push(alarm);
            }
        }
        let lost = self
            .upkeep
            .lost_producers(self.contents)
            .map(lost_producers);
        alarms.extend(lost.filter(|it| !alarms.contains(it)));
        let recovered = Recovered {
            clean,
            log_start: self.contents.start.offset(),
            log_end: self.contents.end(),
            high_watermark: self.upkeep.high_watermark,
            torn_bytes,
            faulty: self.contents.damage.ranges().to_vec(),
            state,
            alarms,
        };
        for alarm in &recovered.alarms {
            tracing::error!(event = "log_damaged",
                dir = %self.dir.path().display(), "{alarm}");
        }
        Ok(recovered)
    }

    async fn write_metadata(&self) -> Result<(), StorageError> {
        let text = format!("version: 0\ntopic_id: {}", self.dir.identity().topic_id);
        let text = Bytes::from(text);
        self.dir.replace(names::PARTITION_METADATA, text).await
    }

    async fn read_state(
        &self,
        alarms: &mut Vec<String>,
    ) -> Result<Option<StateFile>, StorageError> {
        let Some(bytes) = self.dir.read_around_bad_sectors(names::STATE).await? else {
            return Ok(None);
        };
        match StateFile::decode(&bytes) {
            Ok(state) => Ok(Some(state)),
            Err(reason) => {
                sometimes!(Uncommon: "log-state is damaged");
                alarms.push(format!(
                    "log-state is damaged ({reason}): the whole log is read"
                ));
                Ok(None)
            }
        }
    }

    async fn read_claims(
        &self,
        listing: &Listing,
        floor: u64,
        alarms: &mut Vec<String>,
    ) -> Result<(Claims, EpochNote), StorageError> {
        let bytes = match self.dir.read(names::CLAIMS).await {
            Ok(bytes) => bytes,
            // The file can still be good, so do not continue without it.
            Err(error) if error.is_starved() => return Err(error),
            Err(error) => {
                sometimes!(Uncommon: "the claims cannot be read");
                alarms.push(format!("the claims cannot be read: {error}"));
                None
            }
        };
        let claims = Claims::decode(bytes.as_deref(), self.dir.seed(), floor);
        if claims == Claims::Damaged && listing.claims {
            sometimes!(Uncommon: "both claims are damaged");
            alarms.push("the claims are damaged: nothing is taken for torn".to_owned());
        }
        let note = bytes.and_then(|it| EpochNote::decode(&it, self.dir.seed()));
        Ok((claims, note.unwrap_or_default()))
    }

    /// Writes both slots of the claims. Everything in the log is durable. The next numbers start
    /// after `last`. A damaged file is replaced, because a write to a part of an unreadable block fails.
    async fn reset_claims(&mut self, last: u64, is_damaged: bool) -> Result<(), StorageError> {
        let mark = self.contents.progress.durable();
        let name = self.dir.file(names::CLAIMS);
        let path = match is_damaged {
            true => name.with_extension(names::TEMPORARY),
            false => name.clone(),
        };
        let io = || StorageError::io(&path);
        let file = self.dir.disk().open(&path, OpenOptions::CREATE).await;
        let file = file.map_err(io())?.for_class(IoClass::Background);
        for number in [last + 1, last + 2] {
            let claim =
                Claim::confirming(number, mark, self.contents.progress.waypoints_before(mark));
            file.write_at(claim.slot_offset(), vec![claim.encode(self.dir.seed())])
                .await
                .map_err(io())?;
        }
        file.sync(SyncKind::All).await.map_err(io())?;
        if is_damaged {
            self.dir.disk().rename(&path, &name).await.map_err(io())?;
            self.dir.sync().await?;
        }
        self.contents.progress.claimed(last + 2);
        Ok(())
    }

    /// Replaces `log-state` durably. `epochs` has the leader epochs of the whole log.
    pub(crate) async fn write_state(&mut self, epochs: &EpochCache) -> Result<(), StorageError> {
        let state = self.upkeep.state_file(
            self.contents,
            self.contents.progress.durable(),
            epochs.clone(),
        );
        let state = Bytes::from(state.encode());
        self.dir.replace_durably(names::STATE, state).await?;
        self.upkeep.dir_synced();
        Ok(())
    }

    /// Uses the segments and the other data of `log-state`.
    fn adopt(&mut self, state: &StateFile) {
        self.contents.start = LogStart::new(state.log_start);
        self.contents.segments.adopt(&state.segments);
        self.contents.damage = Damage::new(state);
        self.upkeep.aging.ages = state.ages.clone();
        self.upkeep.compacted = Compacted::new(state.compacted, state.gaps_to);
        self.upkeep.high_watermark = state.high_watermark;
        self.upkeep.high_watermark_at_open = state.high_watermark;
    }

    /// Opens the log without a scan, if the marker and everything else match.
    async fn open_clean(
        &mut self,
        listing: &Listing,
        state: &StateFile,
        claims: &Claims,
    ) -> Option<LogState> {
        if !listing.clean {
            return None;
        }
        let bytes = self.dir.read(names::CLEAN).await.ok()??;
        let marker = CleanMarker::decode(&bytes)?;
        self.try_clean(listing, state, claims, marker).await
    }

    async fn try_clean(
        &mut self,
        listing: &Listing,
        state: &StateFile,
        claims: &Claims,
        marker: CleanMarker,
    ) -> Option<LogState> {
        let mark = marker.end.mark;
        let no_later_claim = match claims {
            Claims::Intact(claim) => claim
                .as_ref()
                .is_none_or(|last| last.number <= marker.claims),
            Claims::Damaged => false,
        };
        let all_there = state
            .segments
            .iter()
            .all(|row| listing.segments.binary_search(&row.base).is_ok());
        if state.recovery != mark || !no_later_claim || !all_there {
            sometimes!(Uncommon: "the marker of a clean stop is outdated");
            return None;
        }
        let index = load_index(&self.dir, mark.segment, mark.position, mark.chain).await;
        let index = match (mark.position, index) {
            (0, _) => SegmentIndex::default(),
            (_, index) => index.ok()??,
        };
        let mut carry = Bytes::new();
        if mark.position > 0 {
            let path = self.dir.segment_file(mark.segment, names::LOG);
            let file = self.dir.disk().open(&path, OpenOptions::READ).await.ok()?;
            if file.len().await.ok()? != u64::from(mark.position) {
                return None;
            }
            let len = mark.position.checked_sub(marker.end.index.last_batch)? as usize;
            let batch = file
                .read_at(u64::from(marker.end.index.last_batch), len)
                .await
                .ok()?;
            let header = BatchHeader::parse(&batch).ok()?;
            let whole = batch.len() == header.total_size() && layout::verify_crc(&batch).is_ok();
            if !whole || header.next_offset() != mark.offset {
                return None;
            }
            carry = read_carry(&file, mark.position).await.ok()?;
        }
        let builder = IndexBuilder::resume(
            mark.segment,
            self.dir.seed(),
            self.contents.config.index_interval_bytes,
            index,
            marker.end.index,
        )?;
        self.adopt(state);
        let (first_timestamp, created) = (marker.first_timestamp, Wall(marker.created));
        let epochs = EpochCache::from_entries(state.epochs.iter().copied());
        let start = SegmentStart {
            epochs: epochs.clone(),
            unstable: marker.unstable,
        };
        let active = Active::new(mark.segment, builder, first_timestamp, created, start);
        let row = active.row(mark);
        self.contents.segments.set_active(active);
        self.contents.start_at(marker.end, carry);
        let waypoints = state.waypoints.iter().copied().chain([mark.into()]);
        self.contents.progress.set_waypoints(waypoints.collect());
        self.contents.progress.claimed(marker.claims);
        let mut alarms = Vec::new();
        let rebuilt = self.rebuild_state(
            listing,
            epochs,
            mark.offset,
            Some(row),
            state.snapshot,
            &mut alarms,
        );
        // New damage needs a full recovery, which reports and stores it.
        rebuilt.await.ok().filter(|_| alarms.is_empty())
    }

    /// Opens the log with a scan. Returns its state and the size of the torn tail.
    async fn open_unclean(
        &mut self,
        listing: &Listing,
        state: &StateFile,
        claims: &Claims,
        epoch_note: &EpochNote,
        now: Wall,
        alarms: &mut Vec<String>,
    ) -> Result<(LogState, u64), StorageError> {
        self.adopt(state);
        // A job announces a gap in `log-start` first, and in `log-state` after the batches.
        let gaps_to = match self.read_start().await {
            Ok(Some((_, gaps_to))) => gaps_to.max(state.gaps_to),
            Err(error) if error.is_starved() => return Err(error),
            Ok(None) | Err(_) => state.gaps_to,
        };
        self.upkeep.compacted = Compacted::new(state.compacted, gaps_to);
        let base = state.recovery.segment;
        self.check_closed_segments(listing, state, alarms).await?;
        for stray in listing.segments.iter().filter(|segment| **segment > base) {
            sometimes!(Rare: "recovery sets a stray segment aside");
            // A segment is created only after `log-state` names it, so this one does not belong to
            // the log.
            let name = segment_file(*stray, names::LOG);
            let from = self.dir.file(&name);
            let to = self.dir.file(&format!("{name}{}", names::STRAY_SUFFIX));
            let renamed = self.dir.disk().rename(&from, &to).await;
            renamed.map_err(StorageError::io(&from))?;
            alarms.push(format!("segment {stray} is not of this log: set aside"));
        }
        let epochs = EpochCache::from_entries(state.epochs.iter().copied());
        let epoch = epochs.epoch_at(Offset(base - 1));
        let before = self.rebuild_state(
            listing,
            epochs,
            NextOffset(base),
            None,
            state.snapshot,
            alarms,
        );
        let before = before.await?;
        if base > 0 || self.dir.has_room_for_files() {
            self.upkeep.keep_snapshot(self.contents, base, &before);
        }
        let expected = Expectation {
            base,
            log_start: state.log_start,
            seed: self.dir.seed(),
            is_metadata: self.dir.identity().is_metadata(),
            interval: self.contents.config.index_interval_bytes,
            claims,
            recovery: state.recovery,
            epoch: epoch.unwrap_or(LeaderEpoch::NONE),
            epoch_max: self.contents.config.leader_epoch_max,
            epoch_note,
            expired_end: self.upkeep.aging.ages.expired_end,
            dense: NextOffset(base) >= gaps_to,
            next_base: None,
            waypoints: &state.waypoints,
            trust: Trust::Proof,
            has_checkpoint: listing.checkpoint,
        };
        let floor = state.claims_floor;
        let (state, torn) = self.recover_segment(&expected, before, now, alarms).await?;
        let last = match claims {
            Claims::Intact(Some(claim)) => claim.number.max(floor),
            _ => floor,
        };
        self.finish_recovery(last, claims, &state.epochs).await?;
        Ok((state, torn))
    }

    /// Scans a segment and continues the log after it. `before` is the state of the log at its
    /// start. Returns the state at its end, and the size of the torn tail.
    pub(crate) async fn recover_segment(
        &mut self,
        expected: &Expectation<'_>,
        before: LogState,
        now: Wall,
        alarms: &mut Vec<String>,
    ) -> Result<(LogState, u64), StorageError> {
        let base = expected.base;
        let path = self.dir.segment_file(base, names::LOG);
        let start = SegmentStart::new(base, &before);
        let mut source = self.contents.source(base).await?;
        let (scanned, builder) = self.scan_segment(&mut source, expected, before).await?;
        alarms.extend(scanned.alarms(&path));
        let torn = (scanned.torn).map_or(0, |at| source.len().saturating_sub(u64::from(at)));
        self.cut_torn_tail(base, &scanned).await?;
        if scanned.torn.is_none() && scanned.faulty.is_empty() {
            let used = u64::from(scanned.position).next_multiple_of(BLOCK.into());
            self.dir.grant().set(source.len().saturating_sub(used));
        }
        let active = Active::new(base, builder, scanned.first_timestamp, now, start);
        Ok((self.activate(active, scanned, now).await?, torn))
    }

    /// Scans a segment, and scans it again if the first result does not have to be the last word.
    async fn scan_segment(
        &mut self,
        source: &mut ForwardReader<D>,
        expected: &Expectation<'_>,
        before: LogState,
    ) -> Result<(Scanned, IndexBuilder), StorageError> {
        let path = self.dir.segment_file(expected.base, names::LOG);
        let mut scanned = match self.scan_from_checkpoint(source, expected).await {
            Some(scanned) => Ok(scanned),
            None => scan(source, expected, before.clone()).await,
        };
        let claim = (expected.claim()).filter(|it| it.intended.segment == expected.base);
        if let (Ok((Scanned { torn: Some(at), .. }, _)), Some(claim)) = (&scanned, claim)
            && *at < claim.intended.position
            && Box::pin(self.restore_flipped_bit(source, claim)).await?
        {
            *source = self.contents.source(expected.base).await?;
            scanned = scan(source, expected, before.clone()).await;
        }
        // Without the claims, nothing says how many offsets an unreadable end has used.
        let is_bounded =
            *expected.claims != Claims::Damaged || self.contents.config.accepts_unreadable_end;
        if scanned.is_err() && is_bounded && bad_sectors::disk_reads(self.dir.disk(), &path).await {
            scanned = Box::pin(scan_bad_sectors(source, expected, before)).await;
        }
        scanned.map_err(StorageError::io(&path))
    }

    /// Cuts off the torn tail and syncs the rest.
    async fn cut_torn_tail(&mut self, base: i64, scanned: &Scanned) -> Result<(), StorageError> {
        let path = self.dir.segment_file(base, names::LOG);
        let file = match self.dir.disk().open(&path, files::WRITE).await {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(StorageError::io(&path)(error)),
        };
        if let Some(position) = scanned.torn {
            file.set_len(u64::from(position))
                .await
                .map_err(StorageError::io(&path))?;
        }
        file.sync(SyncKind::All)
            .await
            .map_err(StorageError::io(&path))
    }

    /// Durably sets the size of a file.
    pub(crate) async fn trim(&self, path: &Path, size: u32) -> Result<(), StorageError> {
        let file = self.dir.disk().open(path, files::WRITE).await;
        let file = file.map_err(StorageError::io(path))?;
        file.set_len(u64::from(size))
            .await
            .map_err(StorageError::io(path))?;
        file.sync(SyncKind::All)
            .await
            .map_err(StorageError::io(path))
    }

    /// Makes the scanned segment the active one, or a new segment if it is damaged. Returns the
    /// state at the end of the log.
    async fn activate(
        &mut self,
        active: Active<D>,
        scanned: Scanned,
        now: Wall,
    ) -> Result<LogState, StorageError> {
        let (base, index) = (active.base(), active.builder().mark());
        for (range, _) in &scanned.faulty {
            let from = range.from.max(self.contents.start.offset());
            self.contents.damage.add(FaultyRange { from, to: range.to });
        }
        let mut state = scanned.state;
        state
            .epochs
            .truncate_from_start(self.contents.start.offset());
        let mark = Mark {
            offset: scanned.end,
            segment: base,
            position: scanned.position,
            chain: index.chain,
        };
        self.contents.segments.set_active(active);
        // Missing records before the start of the log do not matter, but offsets must not be used
        // twice.
        let end = scanned.end.max(self.contents.start.offset().end_before());
        if end > scanned.end {
            sometimes!(Rare: "recovery ends before the log start");
            state.producers.skip_deleted_batches();
        }
        if end > scanned.end || !scanned.faulty.is_empty() {
            // Keep the damaged segment unchanged, and append to a new one. Write its index, because
            // only its tags prove the batches around the damage.
            let next = self.contents.new_active(end.0, &state, now);
            self.contents.segments.roll(mark, next, now);
            self.contents.segments.closed_on_disk(1);
            self.contents.write_index(base).await?;
            self.upkeep.keep_snapshot(self.contents, end.0, &state);
            self.contents
                .start_at(self.contents.segment_start(end.0), Bytes::new());
            return Ok(state);
        }
        let mut carry = Bytes::new();
        if !mark.position.is_multiple_of(BLOCK) {
            let path = self.dir.segment_file(base, names::LOG);
            let file = self.dir.disk().open(&path, OpenOptions::READ).await;
            let file = file.map_err(StorageError::io(&path))?;
            carry = read_carry(&file, mark.position)
                .await
                .map_err(StorageError::io(&path))?;
        }
        self.contents.start_at(Place { mark, index }, carry);
        self.contents.progress.set_waypoints(scanned.waypoints);
        Ok(state)
    }

    /// Writes the claims, `log-state` and the leader epochs. Everything in the log is durable and
    /// checked.
    pub(crate) async fn finish_recovery(
        &mut self,
        last_claim: u64,
        claims: &Claims,
        epochs: &EpochCache,
    ) -> Result<(), StorageError> {
        let end = self.contents.end();
        self.upkeep.aging.ages.truncate(end);
        let last_claim = last_claim + CLAIMS_SKIPPED;
        if !self.upkeep.checkpoints.has_checkpoint() {
            self.dir.remove(names::CHECKPOINT).await?;
        }
        // Sync the names of the files, too, because this may not have happened before.
        self.dir.sync().await?;
        if !self.contents.damage.ranges().is_empty() {
            // The old claims showed the damage, so they stay until `log-state` has it.
            self.contents.progress.claimed(last_claim);
            self.write_state(epochs).await?;
        }
        self.reset_claims(last_claim, *claims == Claims::Damaged)
            .await?;
        self.dir.remove(names::CLEAN).await?;
        let (name, text) = (names::EPOCH_CHECKPOINT, Bytes::from(epochs::encode(epochs)));
        // Only Kafka's tools read this file.
        if self.dir.has_room_for_files()
            && !matches!(self.dir.read(name).await, Ok(Some(old)) if old == text)
        {
            self.dir.replace(name, text).await?;
        }
        self.write_state(epochs).await?;
        self.write_start().await
    }

    /// Scans the active segment from the checkpoint on. `None` if it must be read from its start.
    pub(crate) async fn scan_from_checkpoint(
        &mut self,
        source: &mut ForwardReader<D>,
        expected: &Expectation<'_>,
    ) -> Option<(Scanned, IndexBuilder)> {
        if !expected.has_checkpoint || !self.contents.damage.ranges().is_empty() {
            return None;
        }
        let bytes = self.dir.read(names::CHECKPOINT).await.ok()??;
        let (seed, interval) = (self.dir.seed(), self.contents.config.index_interval_bytes);
        let decoded = self.dir.compute(bytes.len(), move || {
            Checkpoint::decode(&bytes, seed, interval)
        });
        let checkpoint = decoded.await?;
        let mark = checkpoint.mark;
        let (end, len) = (u64::from(mark.position), mark.position % BLOCK);
        if !expected.can_prove(mark) || source.len() < end {
            return None;
        }
        let block = source.bytes(end - u64::from(len), len as usize).await;
        if records::crc32c(&block.ok()?) != checkpoint.block_crc {
            return None;
        }
        let (scanned, builder) = scan_from(source, expected, checkpoint).await.ok()?;
        // If the first stretch is torn, nothing has proven the checkpoint.
        if !scanned.faulty.is_empty() || scanned.torn == Some(mark.position) {
            return None;
        }
        self.upkeep.checkpoints.used(mark);
        Some((scanned, builder))
    }
}

/// Compares topic ids. A directory without an id is accepted.
fn check_identity(dir: &Path, found: Option<Uuid>, expected: Uuid) -> Result<(), StorageError> {
    match found {
        Some(found) if found != expected => Err(StorageError::Identity {
            dir: dir.to_path_buf(),
            found,
            expected,
        }),
        _ => Ok(()),
    }
}

/// The start of the block that contains `position`, up to `position`.
async fn read_carry<F: File>(file: &F, position: u32) -> io::Result<Bytes> {
    let len = position % BLOCK;
    if len == 0 {
        return Ok(Bytes::new());
    }
    let bytes = file
        .read_at(u64::from(position - len), len as usize)
        .await?;
    if bytes.len() < len as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Bytes::copy_from_slice(&bytes))
}
