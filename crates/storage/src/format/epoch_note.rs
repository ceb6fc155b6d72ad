//! The *epoch note* says where leader epochs start among the batches that are not synced yet.
//!
//! The checksum of a batch does not cover its leader epoch, and the chain proves it only with the next
//! [claim](super::claims). So a job writes the note before the first batch of an epoch, and before the first batch
//! after the log was opened. Recovery keeps a batch without a proof only if it has the epoch that the note says.
//!
//! The note follows the slots in `durable-claims`, and needs no sync of its own. It survives `kill -9`, and a power
//! loss that takes it may take those batches, too. Without a note, recovery only checks that an epoch is plausible.

use bytes::{Buf, BufMut, Bytes};
use partition::EpochEntry;
use types::{LeaderEpoch, NextOffset, Offset};

use crate::format::claims::{SECTOR, SLOT_STRIDE};

/// The position of the note in its file.
pub(crate) const POSITION: u64 = 2 * SLOT_STRIDE;

const ENTRY: usize = 4 + 8;
/// The note fits into a sector, so it cannot be torn.
const STARTS_MAX: usize = (SECTOR - 4 - 1 - 4) / ENTRY;

#[derive(Debug, Default)]
pub(crate) struct EpochNote {
    /// The oldest first.
    starts: Vec<EpochEntry>,
    /// The file lacks the newest start.
    is_due: bool,
}

impl EpochNote {
    /// A batch was appended at `start`. The log is durable up to `durable`.
    pub(crate) fn add(&mut self, epoch: LeaderEpoch, start: Offset, durable: NextOffset) {
        if self.starts.last().is_some_and(|last| last.epoch == epoch) {
            return;
        }
        self.starts.push(EpochEntry { epoch, start });
        let proven = self.starts[1..].partition_point(|next| next.start <= durable.position());
        let surplus = self.starts.len().saturating_sub(STARTS_MAX);
        self.starts.drain(..proven.max(surplus));
        self.is_due = true;
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_due
    }

    /// What the next write must put at [`POSITION`] first. `seed` is the identity of the log.
    pub(crate) fn take_due(&mut self, seed: u32) -> Option<Bytes> {
        std::mem::take(&mut self.is_due).then(|| self.encode(seed))
    }

    /// The epoch of the batch at `offset`, if the note goes back so far.
    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let entry = self.starts.iter().rfind(|it| it.start <= offset);
        entry.map(|it| it.epoch)
    }

    fn encode(&self, seed: u32) -> Bytes {
        let mut out = Vec::with_capacity(SECTOR);
        out.put_u32(seed);
        out.put_u8(self.starts.len() as u8);
        for entry in &self.starts {
            out.put_i32(entry.epoch.0);
            out.put_i64(entry.start.0);
        }
        out.put_u32(records::crc32c(&out));
        out.into()
    }

    /// Returns `None` if the file of the claims has no intact note of this log.
    pub(crate) fn decode(file: &[u8], seed: u32) -> Option<EpochNote> {
        let note = file.get(POSITION as usize..)?;
        let (body, rest) = note.split_at_checked(4 + 1 + ENTRY * usize::from(*note.get(4)?))?;
        let is_intact = body.starts_with(&seed.to_be_bytes())
            && rest.starts_with(&records::crc32c(body).to_be_bytes());
        let starts = super::entries::<ENTRY>(&body[4 + 1..]).map(|mut it| EpochEntry {
            epoch: LeaderEpoch(it.get_i32()),
            start: Offset(it.get_i64()),
        });
        is_intact.then(|| EpochNote {
            starts: starts.collect(),
            is_due: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_starts_fit_into_a_sector_and_every_flipped_bit_is_noticed() {
        let mut note = EpochNote::default();
        for epoch in 0..100 {
            note.add(
                LeaderEpoch(epoch),
                Offset(10 * i64::from(epoch)),
                NextOffset(0),
            );
        }
        let bytes = note.take_due(7).unwrap();
        assert!(bytes.len() <= SECTOR && !note.is_due());
        let mut file = [&[0; POSITION as usize][..], &bytes].concat();
        let read = EpochNote::decode(&file, 7).unwrap();
        let epochs = [0, 989, 990].map(|it| read.epoch_at(Offset(it)).map(|it| it.0));
        assert_eq!(epochs, [None, Some(98), Some(99)]);
        assert!(EpochNote::decode(&file, 8).is_none());
        for bit in POSITION as usize * 8..file.len() * 8 {
            file[bit / 8] ^= 1 << (bit % 8);
            assert!(EpochNote::decode(&file, 7).is_none(), "bit {bit}");
            file[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
