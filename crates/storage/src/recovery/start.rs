//! Reads and writes [the copy](crate::format::log_start) of the start of a log.

use env::Disk;
use types::{NextOffset, Offset};

use crate::error::StorageError;
use crate::format::log_start::{KAFKA_STARTS, decode, encode, kafka_start};
use crate::format::{files, names};
use crate::recovery::Recovery;

impl<D: Disk> Recovery<'_, D> {
    /// Reads the copy. Returns `None` if there is none.
    ///
    /// # Errors
    /// The disk fails, or [`StorageError::Damaged`] if the checksum is wrong.
    pub(crate) async fn read_start(&self) -> Result<Option<(Offset, NextOffset)>, StorageError> {
        let Some(bytes) = self.dir.read(names::START).await? else {
            return Ok(None);
        };
        let start = decode(&bytes).ok_or_else(|| {
            let path = self.dir.file(names::START);
            StorageError::damaged(&path, "checksum mismatch")
        });
        start.map(Some)
    }

    /// The start of the log and the end of possible gaps, if there is no `log-state`. `first` is
    /// the start of the first segment.
    ///
    /// # Errors
    /// The process has too many open files. The copy can still be good.
    pub(crate) async fn start_without_state(
        &self,
        first: i64,
        is_ours: bool,
        alarms: &mut Vec<String>,
    ) -> Result<(Offset, NextOffset), StorageError> {
        let found = match self.read_start().await {
            // Kafka may have compacted it.
            Ok(None) if !is_ours => self
                .start_by_kafka()
                .await
                .map(|start| Some((start.unwrap_or_default(), NextOffset(i64::MAX)))),
            other => other,
        };
        Ok(match found {
            Ok(found) => {
                let (start, gaps_to) = found.unwrap_or_default();
                (start.max(Offset(first)), gaps_to)
            }
            Err(error) if error.is_starved() => return Err(error),
            Err(error) => {
                alarms.push(format!(
                    "{error}: nothing says any more where the log starts. It is taken to start with its \
                     first segment, at {first}; if records were deleted after that, delete them again. Records \
                     that compaction took count as damaged"
                ));
                (Offset(first), NextOffset(0))
            }
        })
    }

    /// The start offset in Kafka's file, which is beside the directories of the logs.
    async fn start_by_kafka(&self) -> Result<Option<Offset>, StorageError> {
        let Some(dir) = self.dir.path().parent() else {
            return Ok(None);
        };
        let path = dir.join(KAFKA_STARTS);
        let bytes = files::read_whole(self.dir.disk(), &path).await;
        let Some(bytes) = bytes.map_err(StorageError::io(&path))? else {
            return Ok(None);
        };
        let identity = self.dir.identity();
        kafka_start(&bytes, &identity.topic, identity.partition.0)
            .map_err(|reason| StorageError::damaged(&path, reason))
    }

    /// Writes the copy durably, unless it is already correct.
    pub(crate) async fn write_start(&self) -> Result<(), StorageError> {
        let copy = self.read_start().await;
        let wanted = (
            self.contents.start.offset(),
            self.upkeep.compacted.gaps_to(),
        );
        let is_fine = matches!(copy, Ok(copy) if copy.unwrap_or_default() == wanted);
        if is_fine || (wanted.1 == NextOffset(0) && self.dir.omits_start_copy().await) {
            return Ok(());
        }
        let copy = encode(wanted.0, wanted.1);
        self.dir.replace_durably(names::START, copy).await
    }
}
