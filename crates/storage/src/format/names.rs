//! The names of the files of a log. Files that Kafka has, too, have the same names.

use types::{PartitionIndex, Uuid};

use crate::format::state::SegmentRow;

/// Segments.
pub const LOG: &str = "log";
pub const INDEX: &str = "index";
pub const TIME_INDEX: &str = "timeindex";
pub const TXN_INDEX: &str = "txnindex";
pub const SNAPSHOT: &str = "snapshot";
/// The tags of a closed segment. Kafka does not have this file.
pub const TAGS: &str = "tags";
/// A segment that compaction wrote, until it gets its place. Kafka does not have this file.
pub const COMPACTED: &str = "compacted";
/// All files of a segment, except producer snapshots.
pub(crate) const SEGMENT_FILES: [&str; 5] = [LOG, INDEX, TIME_INDEX, TXN_INDEX, TAGS];

/// The topic id.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// The start offsets of leader epochs, for Kafka's tools. Ottla uses [`STATE`].
pub const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// Describes the log up to its recovery point. Kafka does not have this file.
pub const STATE: &str = "log-state";
/// A copy of the start offset. Kafka does not have this file.
pub const START: &str = "log-start";
/// Claims about durable records after the recovery point. Kafka does not have this file.
pub const CLAIMS: &str = "durable-claims";
/// Lets recovery skip a part of the active segment. Kafka does not have this file.
pub const CHECKPOINT: &str = "recovery-checkpoint";
/// Exists while the log is cleanly closed. Kafka does not have this file.
pub const CLEAN: &str = "clean-shutdown";

/// A journal, followed by its id. It is in the log directory, unless it has a disk of its own.
pub const JOURNAL_PREFIX: &str = "journal.";
/// A file in the log directory, which says that the journal with the same id has had a durable group.
pub const JOURNAL_MARKER_PREFIX: &str = "needs-journal.";
/// A file in the log directory, which says how far the journal with the same id reaches. Its name lacks the
/// word "journal", so that it stays if somebody deletes all files with that word.
pub const JOURNAL_POSITION_PREFIX: &str = "wal-position.";
/// An empty file in the log directory, which says that a start has dealt with a loss in the journal with the same id.
pub const JOURNAL_LOSS_PREFIX: &str = "journal-loss.";
/// Links a log directory and its folder on the disk of the journals. Both have this file.
pub const JOURNAL_DISK: &str = "journal-disk";
/// An empty file of a log that stays closed, because the journal may have lost its newest records.
pub const MAY_LACK_RECORDS: &str = "may-lack-records";
/// The owner of a log directory.
pub const META_PROPERTIES: &str = "meta.properties";
/// An empty file in the log directory, which says that any log may lack the newest records that it had synced.
pub const ENDS_IN_DOUBT: &str = "ends-in-doubt";

/// A file in the first log directory, which says how far each replicated log is committed.
pub const COMMITTED_ENDS: &str = "committed-ends";

/// A file in the first log directory and in a further one, followed by the id of that one. It shows which is older.
pub const GENERATION_PREFIX: &str = "generation.";

/// The suffix of a file that is being written.
pub const TEMPORARY: &str = "tmp";
/// The suffix of a directory that is being deleted.
pub const DELETE_SUFFIX: &str = "-delete";
/// The suffix of an unfinished copy. It ends with [`DELETE_SUFFIX`], so a start deletes it.
pub const MOVE_SUFFIX: &str = "-move-delete";
/// The suffix of a directory without a known partition.
pub const STRAY_SUFFIX: &str = "-stray";
/// The suffix of a directory with committed records that the leader lacks.
pub const KEPT_SUFFIX: &str = "-kept";

/// The longest name that common file systems allow.
const NAME_BYTES_MAX: usize = 255;

/// The name of a log's directory.
pub(crate) fn log_dir(topic: &str, partition: PartitionIndex) -> String {
    format!("{topic}-{}", partition.0)
}

/// The name of a segment's file: the base offset with twenty digits, and a suffix.
#[must_use]
pub fn segment_file(base_offset: i64, suffix: &str) -> String {
    format!("{base_offset:020}.{suffix}")
}

/// The name of a segment that compaction is writing. The next start deletes it.
pub(crate) fn unfinished(base_offset: i64) -> String {
    format!("{}.{TEMPORARY}", segment_file(base_offset, COMPACTED))
}

/// The name of a finished segment from compaction, until it gets its place. It contains the
/// segment's row in `log-state`.
pub(crate) fn of_compacted(row: &SegmentRow) -> String {
    let place = segment_file(row.base, COMPACTED);
    format!("{place}.{}.{:08x}", row.size, row.chain)
}

/// The new name of a log's directory before it is deleted, or if it has no known topic. A long name of a
/// topic is shortened, as in Kafka. The id and the partition keep the result unique.
pub(crate) fn renamed(name: &str, topic_id: Uuid, suffix: &str) -> String {
    let id = u128::from_be_bytes(topic_id.0);
    let (topic, partition) = name.split_at(name.rfind('-').unwrap_or(name.len()));
    let end = format!("{partition}.{id:032x}{suffix}");
    let kept = topic.floor_char_boundary(NAME_BYTES_MAX.saturating_sub(end.len()));
    format!("{}{end}", &topic[..kept])
}

/// Splits the name of a segment's file into base offset and suffix.
#[must_use]
pub fn parse_segment_file(name: &str) -> Option<(i64, &str)> {
    let (digits, suffix) = name.split_once('.')?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some((digits.parse().ok()?, suffix))
}

/// Splits `topic-partition`. Returns `None` for other names.
#[must_use]
pub fn parse_dir_name(name: &str) -> Option<(String, PartitionIndex)> {
    if name.ends_with(DELETE_SUFFIX) || name.ends_with(STRAY_SUFFIX) {
        return None;
    }
    let (topic, partition) = name.rsplit_once('-')?;
    let digits = !partition.is_empty() && partition.bytes().all(|byte| byte.is_ascii_digit());
    if topic.is_empty() || !digits {
        return None;
    }
    Some((topic.to_owned(), PartitionIndex(partition.parse().ok()?)))
}

/// So much of a topic's name fits into a file name, beside its partition and its id.
const TOPIC_BYTES_MAX: usize = 200;

pub(crate) fn short_name(topic: &str, partition: PartitionIndex) -> String {
    log_dir(topic.get(..TOPIC_BYTES_MAX).unwrap_or(topic), partition)
}

/// The name under which `known-logs` has the log with this directory.
pub(crate) fn short_name_of(dir_name: &str) -> Option<String> {
    parse_dir_name(dir_name).map(|(topic, partition)| short_name(&topic, partition))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_names() {
        assert_eq!(segment_file(42, LOG), "00000000000000000042.log");
        assert_eq!(
            parse_segment_file("00000000000000000042.timeindex"),
            Some((42, "timeindex"))
        );
        for bad in [
            "42.log",
            "0000000000000000004x.log",
            "log-state",
            "99999999999999999999.log",
        ] {
            assert_eq!(parse_segment_file(bad), None, "{bad}");
        }
    }
}
