//! Closes a log cleanly: syncs everything, cuts off allocated space, and writes a marker, so that
//! the next start does not need a scan.

use bytes::Bytes;
use env::{Disk, File, SyncKind};
use partition::LogState;

use crate::error::StorageError;
use crate::format::epochs;
use crate::format::files;
use crate::format::names;
use crate::format::state::CleanMarker;
use crate::log::{Health, Log};
use crate::segment::closed_segments::write_index_files;

impl<D: Disk> Log<D> {
    /// Closes the log. The marker is written last, and only if everything else succeeded. `state`
    /// is the current state of the log.
    ///
    /// # Errors
    /// The disk fails. The log is closed anyway, and the next start recovers it.
    ///
    /// # Panics
    /// If a job, a sync or upkeep is running.
    pub async fn close(mut self, state: &LogState) -> Result<(), StorageError> {
        assert!(
            self.schedule.is_idle(),
            "a log is closed when nothing is under way"
        );
        // Their upkeep removes the marker.
        let writes_indexes = self.save_rebuilt_indexes();
        // The files of a clean stop would use up the reserve. Without them, the next start scans the log.
        let has_room = self.dir.has_room_for_files();
        if has_room && (writes_indexes || !self.upkeep.has_clean_marker()) {
            self.keep_snapshot(self.log_end_offset().0, state);
        }
        // This limits how many logs have open files while all logs are closed.
        let dir = self.dir.clone();
        let _turn = dir.turn().await;
        self.flush().await?;
        dir.settle().await.map_err(|it| it.at(dir.path()))?;
        let sound = self.health() == Health::Online && self.progress.durable() == self.tail.mark();
        if !sound {
            let kind = std::io::ErrorKind::Other;
            return Err(StorageError::io(self.dir())(kind.into()));
        }
        if !has_room {
            return Ok(());
        }
        if self.upkeep.has_clean_marker() {
            // Nothing was written since the last clean stop.
            if self.high_watermark != self.high_watermark_at_open || self.aging.has_changed {
                self.write_state(&state.epochs).await?;
            }
            return Ok(());
        }
        let mark = self.tail.mark();
        let path = self.dir.segment_file(mark.segment, names::LOG);
        match self.dir.disk().open(&path, files::WRITE).await {
            Ok(file) => {
                let io = || StorageError::io(&path);
                file.set_len(u64::from(mark.position)).await.map_err(io())?;
                file.sync(SyncKind::All).await.map_err(io())?;
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && mark.position == 0 => {}
            Err(error) => return Err(StorageError::io(&path)(error)),
        }
        let active = self.segments.active();
        let index = active.builder().snapshot();
        write_index_files(&self.dir, mark.segment, mark.chain, &index).await?;
        let epochs = Bytes::from(epochs::encode(&state.epochs));
        self.dir.replace(names::EPOCH_CHECKPOINT, epochs).await?;
        self.write_state(&state.epochs).await?;
        let marker = Bytes::from(self.marker().encode());
        self.dir.replace_durably(names::CLEAN, marker).await
    }

    /// Describes the end of the log.
    pub(crate) fn marker(&self) -> CleanMarker {
        let active = self.segments.active();
        CleanMarker {
            end: self.tail.place(),
            first_timestamp: active.first_timestamp(),
            created: active.created().0,
            claims: self.progress.last_claim(),
            unstable: active.start().unstable,
        }
    }
}
