//! Remembers across a crash how far the replicated logs of a node are committed.
//!
//! A log stores its high watermark only now and then. But a replica must know it after a crash, to notice that its
//! leader has an old disk. So the node writes those of all its logs into one file, about once a second.
//!
//! Each row is a [`Tip`], which counts only if the log still has it. So an outdated, damaged or missing file is harmless.

use std::collections::BTreeMap;
use std::io;

use bytes::{Buf, BufMut};
use env::{Disk, Mutex};
use partition::Tip;
use tokio::sync::Notify;
use types::{LeaderEpoch, NextOffset, TopicPartition, Uuid};

use crate::dirs::logs::Logs;
use crate::format::{files, names};

const VERSION: u8 = 1;
/// The topic id, the partition, the leader epoch and the end.
const ROW_BYTES: usize = 32;

type Rows = BTreeMap<TopicPartition, Tip>;

#[derive(Default)]
pub struct CommittedEnds {
    rows: Mutex<Rows>,
    has_changed: Notify,
}

impl CommittedEnds {
    /// The last tip that was noted, by this process or an earlier one.
    #[must_use]
    pub fn of(&self, id: TopicPartition) -> Option<Tip> {
        self.rows.lock().get(&id).copied()
    }

    pub fn note(&self, id: TopicPartition, tip: Tip) {
        if tip.epoch != LeaderEpoch::NONE && self.rows.lock().insert(id, tip) != Some(tip) {
            self.has_changed.notify_one();
        }
    }

    /// Waits until there is something to store.
    pub async fn changed(&self) {
        self.has_changed.notified().await;
    }
}

impl<D: Disk> Logs<D> {
    /// Call this before any log is opened.
    pub async fn load_committed_ends(&self) {
        let path = self.path().join(names::COMMITTED_ENDS);
        if let Ok(Some(bytes)) = files::read_whole(&self.disk, &path).await {
            *self.committed.rows.lock() = decode(&bytes).unwrap_or_default();
        }
    }

    /// Stores the rows of the logs that `is_hosted` selects, and forgets the others.
    ///
    /// # Errors
    /// The disk fails. The next call of [`CommittedEnds::changed`] then returns at once.
    pub async fn store_committed_ends(
        &self,
        is_hosted: impl Fn(TopicPartition) -> bool,
    ) -> io::Result<()> {
        let contents = {
            let mut rows = self.committed.rows.lock();
            rows.retain(|id, _| is_hosted(*id));
            encode(&rows)
        };
        let path = self.path().join(names::COMMITTED_ENDS);
        let stored = files::replace_durably(&self.disk, &path, contents.into()).await;
        stored.inspect_err(|_| self.committed.has_changed.notify_one())
    }
}

fn encode(rows: &Rows) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    for (id, tip) in rows {
        bytes.put_slice(&id.topic_id.0);
        bytes.put_i32(id.partition.0);
        bytes.put_i32(tip.epoch.0);
        bytes.put_i64(tip.end.0);
    }
    bytes.put_u32(records::crc32c(&bytes));
    bytes
}

fn decode(bytes: &[u8]) -> Option<Rows> {
    let (body, crc) = bytes.split_last_chunk()?;
    let rows = body.strip_prefix(&[VERSION])?;
    let row = |mut row: &[u8]| {
        let id = TopicPartition::new(Uuid(row.get_u128().to_be_bytes()), row.get_i32());
        let tip = Tip {
            epoch: LeaderEpoch(row.get_i32()),
            end: NextOffset(row.get_i64()),
        };
        (id, tip)
    };
    let (rows, _) = rows.as_chunks::<ROW_BYTES>();
    (records::crc32c(body) == u32::from_be_bytes(*crc))
        .then(|| rows.iter().map(|it| row(it)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_file_has_rows() {
        let id = TopicPartition::new(Uuid(std::array::from_fn(|at| at as u8)), 3);
        let tip = Tip {
            epoch: LeaderEpoch(7),
            end: NextOffset(1 << 40),
        };
        let rows = Rows::from([(id, tip)]);
        let bytes = encode(&rows);
        assert_eq!(decode(&bytes), Some(rows));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 4;
            assert_eq!((decode(&flipped), decode(&bytes[..at])), (None, None));
        }
    }
}
