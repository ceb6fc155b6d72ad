//! The file `quorum-committed` says how much of the metadata log this node knows to be committed.
//!
//! Raft needs no such file. It lets a node that has restarted notice a leader that lacks committed
//! records (see `ahead`). It follows the high watermark with a delay, so no commit waits for it. The
//! only voter follows no leader, and does not write it.

use std::path::{Path, PathBuf};

use env::{Disk, Env};
use raft::QuorumReplica;
use storage::error::StorageError;
use storage::format::files;
use types::{Mono, NextOffset};

use super::open::{directory, read_small};
use super::{Job, Jobs};

pub(crate) const NAME: &str = "quorum-committed";
/// The commits of this time share one write.
const DELAY_MS: i64 = 500;
/// The pause after a write has failed.
const REST_MS: i64 = 10_000;

pub(crate) struct CommittedFile {
    path: PathBuf,
    stored: NextOffset,
    /// What the replica has last known.
    pub end: NextOffset,
    due: Option<Mono>,
    is_busy: bool,
}

impl CommittedFile {
    /// `stored` is the content of the file.
    pub fn new(log_dir: &Path, stored: NextOffset) -> CommittedFile {
        CommittedFile {
            path: directory(log_dir).join(NAME),
            stored,
            end: stored,
            due: None,
            is_busy: false,
        }
    }

    /// Starts a write if one is due. Returns when to call this again.
    pub fn start<E: Env>(
        &mut self,
        env: &E,
        now: Mono,
        replica: &QuorumReplica,
        jobs: &mut Jobs<E>,
    ) -> Option<Mono> {
        self.end = replica.committed_end().min(replica.durable_end());
        if self.is_busy || self.end <= self.stored {
            return None;
        }
        let due = *self.due.get_or_insert(now.after_ms(DELAY_MS));
        if now < due {
            return Some(due);
        }
        self.write(env, jobs);
        None
    }

    /// Starts a write at once, if there is something new.
    pub fn write<E: Env>(&mut self, env: &E, jobs: &mut Jobs<E>) {
        if self.is_busy || self.end <= self.stored {
            return;
        }
        (self.is_busy, self.due) = (true, None);
        let (disk, path, end) = (env.disk().clone(), self.path.clone(), self.end);
        jobs.push(Box::pin(async move {
            let written = files::replace_durably(&disk, &path, print(end).into()).await;
            Job::CommittedStored(written.ok().map(|()| end))
        }));
    }

    /// A write has ended. A disk that refuses it also refuses the log, which reports that.
    pub fn finish(&mut self, now: Mono, stored: Option<NextOffset>) {
        self.is_busy = false;
        match stored {
            Some(end) => self.stored = end,
            None => self.due = Some(now.after_ms(REST_MS)),
        }
    }
}

/// `None` if there is no file.
pub(crate) async fn load(
    disk: &impl Disk,
    log_dir: &Path,
) -> Result<Option<NextOffset>, StorageError> {
    let path = directory(log_dir).join(NAME);
    let Some(bytes) = read_small(disk, &path).await? else {
        return Ok(None);
    };
    let reason = "fails its checksum".into();
    (parse(&bytes).map(Some)).ok_or(StorageError::Damaged { path, reason })
}

/// The offset, and the CRC-32C of its digits.
fn print(end: NextOffset) -> String {
    let digits = end.0.to_string();
    format!("{digits} {}\n", records::crc32c(digits.as_bytes()))
}

fn parse(bytes: &[u8]) -> Option<NextOffset> {
    let text = std::str::from_utf8(bytes).ok()?;
    let end = NextOffset(text.split_once(' ')?.0.parse().ok()?);
    (print(end) == text).then_some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_unless_a_bit_has_flipped() {
        let text = b"123456789 3808858755\n";
        assert_eq!(parse(text), Some(NextOffset(123_456_789)));
        for bit in 0..8 * text.len() {
            let mut flipped = *text;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(parse(&flipped), None, "bit {bit}");
        }
    }
}
