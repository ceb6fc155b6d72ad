//! Finishes a sync that lacks a single bit.
//!
//! A sync may change only one bit of a sector, for example if its last batch ends just after the start of that
//! sector. If this bit flips back, the sector looks as if it was never written, and the sync looks torn. But its
//! records may have been acknowledged. So recovery sets the bit. That is also right if the sync was torn.

use bytes::Bytes;
use env::{Disk, File, SyncKind};
use records::BatchHeader;
use records::layout::verify_crc;

use crate::error::StorageError;
use crate::format::claims::{Claim, SECTOR, SectorState};
use crate::format::forward_reader::ForwardReader;
use crate::format::{files, index, names};
use crate::recovery::Recovery;

impl<D: Disk> Recovery<'_, D> {
    /// Returns whether it has changed the segment, which `source` reads. Then the sync of `claim` is complete.
    pub(crate) async fn restore_flipped_bit(
        &self,
        source: &mut ForwardReader<D>,
        claim: &Claim,
    ) -> Result<bool, StorageError> {
        let start = claim.confirmed.position as usize / SECTOR * SECTOR;
        let end = claim.intended.position as usize;
        let len = end.next_multiple_of(SECTOR).saturating_sub(start);
        let mut bytes = match source.bytes(start as u64, len).await {
            Ok(bytes) if start + bytes.len() >= end => bytes.to_vec(),
            _ => return Ok(false),
        };
        bytes.resize(len, 0);
        let Some(at) = flip_bit(claim, start, &mut bytes) else {
            return Ok(false);
        };
        let path = self.dir.segment_file(claim.intended.segment, names::LOG);
        let written = async {
            let file = self.dir.disk().open(&path, files::WRITE).await?;
            let byte = Bytes::copy_from_slice(&bytes[at..=at]);
            file.write_at((start + at) as u64, vec![byte]).await?;
            file.sync(SyncKind::Data).await
        };
        written.await.map_err(StorageError::io(&path))?;
        Ok(true)
    }
}

/// Flips the bit that `sectors` lack, if it is only one, and returns the index of its byte. They begin at the
/// position `start`.
fn flip_bit(claim: &Claim, start: usize, sectors: &mut [u8]) -> Option<usize> {
    let state = |sectors: &[u8], at: usize| {
        claim.compare_sector((start + at) as u32, &sectors[at..at + SECTOR])
    };
    let all = (0..sectors.len()).step_by(SECTOR);
    let missing = Vec::from_iter(all.filter(|at| state(sectors, *at) == SectorState::Missing));
    let [sector] = missing[..] else { return None };
    let batches =
        claim.confirmed.position as usize - start..claim.intended.position as usize - start;
    for bit in 8 * sector..8 * (sector + SECTOR) {
        sectors[bit / 8] ^= 1 << (bit % 8);
        // A digest has only 16 bits, so the batches decide.
        if state(sectors, sector) == SectorState::New
            && are_claimed(claim, &sectors[batches.clone()])
        {
            return Some(bit / 8);
        }
        sectors[bit / 8] ^= 1 << (bit % 8);
    }
    None
}

fn are_claimed(claim: &Claim, mut batches: &[u8]) -> bool {
    let mut chain = claim.confirmed.chain;
    while let Ok(header) = BatchHeader::parse(batches)
        && let Some(batch) = batches.split_off(..header.total_size())
        && verify_crc(batch).is_ok()
    {
        chain = index::chain(chain, &header);
    }
    batches.is_empty() && chain == claim.intended.chain
}
