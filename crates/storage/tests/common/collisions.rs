//! Checks of sectors whose old and new content have the same digest. `damaged_sectors.rs` runs them as
//! they are, and `checks` with planted bugs.

use storage::format::claims::{Claim, DIGESTS_MAX, SECTOR, SectorState, Unsynced};
use storage::format::state::Mark;
use types::NextOffset;

use super::storage;

/// The bytes before this position are durable.
const CONFIRMED: usize = 100;

fn block_filled_to(end: usize) -> Vec<u8> {
    let mut block = vec![0; 4096];
    block[..end].fill(7);
    block
}

/// The claim of a write that extends the block up to `end`.
fn claim(block: &[u8], end: usize) -> Claim {
    let mark = |position: usize| Mark {
        offset: NextOffset(position as i64),
        segment: 0,
        position: position as u32,
        chain: 0,
    };
    let mut unsynced = Unsynced::default();
    unsynced.ends_at(CONFIRMED as u32, &block[..CONFIRMED]);
    unsynced.note(0, CONFIRMED as u32, end as u32, block);
    unsynced.claim(1, mark(CONFIRMED), mark(end), DIGESTS_MAX)
}

fn is_missing(claim: &Claim, block: &[u8], at: usize) -> bool {
    claim.compare_sector(at as u32, &block[at..][..SECTOR]) == SectorState::Missing
}

pub fn a_lost_sector_is_missing_although_its_digest_fits() {
    let old = block_filled_to(CONFIRMED);
    // The only sector, partial or full. Then the first, the middle and the last of three.
    for (at, end) in [(0, 300), (0, 512), (0, 1400), (512, 1400), (1024, 1400)] {
        let digest = |block: &[u8]| {
            let crc = records::crc32c(&block[at..][..SECTOR]);
            (crc ^ (crc >> 16)) as u16
        };
        let (mut new, wanted) = (block_filled_to(end), digest(&old));
        let collides = (0..u32::MAX).any(|value| {
            new[at + 200..][..4].copy_from_slice(&value.to_be_bytes());
            digest(&new) == wanted
        });
        assert!(collides);
        let claim = claim(&new, end);
        assert!(is_missing(&claim, &old, at), "{at} of {end}");
        assert!(!is_missing(&claim, &new, at), "{at} of {end}");
    }
}

/// Otherwise damage beside it would cut off acknowledged records.
pub fn a_sector_that_only_got_zeros_is_not_missing() {
    let block = block_filled_to(CONFIRMED);
    for end in [300, 512, 1400] {
        let claim = claim(&block, end);
        for at in (0..end).step_by(SECTOR) {
            assert!(!is_missing(&claim, &block, at), "{at} of {end}");
        }
    }
}
