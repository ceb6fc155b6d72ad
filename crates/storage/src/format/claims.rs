//! The file `durable-claims` says which bytes after the recovery point may have been acknowledged.
//!
//! After a crash, a batch with a wrong checksum is either torn (not written completely and never
//! acknowledged) or damaged (acknowledged, then changed). To tell them apart, more information must
//! be durable before the acknowledgement (Alagappan et al., *Protocol-Aware Recovery*, FAST'18: the
//! persist record).
//!
//! A job that makes the log durable writes a *claim* and syncs it together with the data, so it
//! costs no extra round trip. A claim has two marks:
//!
//! * **confirmed**: everything up to here was durable before this job. If it fails its checks, it
//!   is damaged.
//! * **intended**: everything up to here is durable after this job. The claim has a digest of each
//!   512-byte sector between the two marks. After a crash, a sector is *new* (its digest matches),
//!   *missing* (zeros, or the content of an earlier write), or *garbage*. A missing sector proves
//!   that the job did not finish, so incomplete batches are torn. Without a missing sector the job
//!   may have finished, so garbage is damage.
//!
//! The metadata log writes a claim only after its data is durable, so both marks are the same. So does a
//! sync with more sectors than a claim has digests, and the first sync of a segment.
//!
//! Each mark contains a checksum chain over all batches of the segment and the identity of the log.
//! The waypoints have earlier values of the chain ([`crate::format::proof`]).
//!
//! The file has two slots, which are written in turn, so a torn write damages only one. Claims up
//! to the number in `log-state` are outdated. After the slots comes the epoch note.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use env::Disk;
use types::NextOffset;

use crate::format::digests::{self, digest};
use crate::format::files::BLOCK;
use crate::format::forward_reader::ForwardReader;
use crate::format::proof::{WAYPOINTS_MAX, Waypoint};
use crate::format::state::Mark;

/// The disk writes a sector completely or not at all.
pub const SECTOR: usize = 512;
/// The distance between the two slots.
pub const SLOT_STRIDE: u64 = 64 << 10;
/// The highest number of digests in a claim, so that it fits into its slot.
pub const DIGESTS_MAX: usize = 30_000;
/// The highest number of partial sectors in a claim.
pub const PARTIAL_MAX: usize = 512;
const _: () = assert!(
    FIXED + 2 * DIGESTS_MAX + 8 * (PARTIAL_MAX + WAYPOINTS_MAX + 1) <= SLOT_STRIDE as usize,
    "a claim fits its slot"
);

const MAGIC: u32 = 0x4f54_4332; // "OTC2"
const FIXED: usize = 4 + 4 + 4 + 8 + 4 + 2 * MARK + 4 + 4 + 4;
const MARK: usize = 8 + 8 + 4 + 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// One more than the number of the previous claim.
    pub number: u64,
    /// Everything up to here was durable when the claim was written.
    pub confirmed: Mark,
    /// Everything up to here is durable when the job of the claim is done.
    pub intended: Mark,
    /// The position of the first sector with a digest. A multiple of [`SECTOR`].
    pub digests_from: u32,
    /// The digests of all sectors up to the end of the intended range.
    pub digests: Vec<u16>,
    /// The last sectors of the writes since the confirmed mark, and the sector of that mark.
    pub partial: Vec<PartialSector>,
    /// The waypoints before the intended mark. They follow the claim with a checksum of their own,
    /// so a program that does not know them reads the claim, too.
    pub waypoints: Vec<Waypoint>,
}

/// A sector that a write filled only partly. The next write adds to it. If that is not durable at a
/// crash, the sector can still have this content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartialSector {
    /// Where the write ended. The rest of the sector is zeros.
    end: u32,
    crc: u32,
}

impl PartialSector {
    /// The sector that contains `end`, or `None` if `end` is at its boundary. `sector` has the
    /// content before `end`.
    fn new(end: u32, sector: &[u8]) -> Option<PartialSector> {
        let mut whole = [0u8; SECTOR];
        let filled = end as usize % SECTOR;
        whole[..filled].copy_from_slice(&sector[..filled]);
        let crc = records::crc32c(&whole);
        (filled > 0).then_some(PartialSector { end, crc })
    }
}

/// What was written to a segment since the durable mark. The next claim is made from it.
#[derive(Clone, Debug, Default)]
pub struct Unsynced {
    /// The position of the first sector with a digest.
    from: u32,
    digests: Vec<u16>,
    partial: Vec<PartialSector>,
}

impl Unsynced {
    /// The file ends at `end`. `before` is the start of its last block.
    pub fn ends_at(&mut self, end: u32, before: &[u8]) {
        let sector = &before[before.len() / SECTOR * SECTOR..];
        self.partial.extend(PartialSector::new(end, sector));
    }

    /// Whether a sync is needed before the next write, because the next claim is nearly full.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.partial.len() >= PARTIAL_MAX / 2
    }

    #[must_use]
    pub fn is_half_full(&self) -> bool {
        self.partial.len() >= PARTIAL_MAX / 4
    }

    /// Adds a write. `blocks` starts at `aligned_start`, and its new bytes are from `start` to
    /// `end`. Drops the digests that earlier writes left from the sector of `start` on.
    pub fn note(&mut self, aligned_start: u32, start: u32, end: u32, blocks: &[u8]) {
        let sector = SECTOR as u32;
        let first = start / sector * sector;
        match (first.checked_sub(self.from)).map(|before| before as usize / SECTOR) {
            Some(kept) if kept <= self.digests.len() => self.digests.truncate(kept),
            // The write does not continue the previous one. Start again.
            _ => (self.from, self.digests) = (first, Vec::new()),
        }
        let [from, to] = [first, end.next_multiple_of(sector)].map(|it| it - aligned_start);
        let sectors = blocks[from as usize..to as usize].as_chunks().0;
        digests::extend(&mut self.digests, sectors);
        let last = end / sector * sector;
        let new = self.digests.len() - sectors.len();
        let full = &sectors[..(last - first) as usize / SECTOR];
        // Only the first sector can have had other content than zeros.
        let earlier = self.partial.iter().rev().take_while(|it| it.end > first);
        digests::avoid_collisions(&mut self.digests[new..], full, earlier.map(|it| it.crc));
        self.partial.extend(PartialSector::new(
            end,
            &blocks[(last - aligned_start) as usize..],
        ));
        if self.digests.len() > 2 * DIGESTS_MAX {
            self.forget_digests_before(end - DIGESTS_MAX as u32 * sector);
        }
    }

    /// Everything before `position` is durable.
    pub fn forget_before(&mut self, position: u32) {
        self.partial.retain(|partial| partial.end >= position);
        self.forget_digests_before(position);
    }

    fn forget_digests_before(&mut self, position: u32) {
        let whole = position.saturating_sub(self.from) as usize / SECTOR;
        let whole = whole.min(self.digests.len());
        self.digests.drain(..whole);
        self.from += (whole * SECTOR) as u32;
        if self.digests.is_empty() {
            self.digests = Vec::new();
        }
    }

    /// The claim for a sync between two marks of this segment. If there are too many digests, it
    /// has the newest.
    #[must_use]
    pub fn claim(&self, number: u64, confirmed: Mark, intended: Mark, digests_max: usize) -> Claim {
        let end = intended.position;
        let len = end.saturating_sub(self.from) as usize;
        let len = len.div_ceil(SECTOR).min(self.digests.len());
        let skipped = len.saturating_sub(digests_max.min(DIGESTS_MAX));
        let digests_from = match len {
            0 => end / SECTOR as u32 * SECTOR as u32,
            _ => self.from + (skipped * SECTOR) as u32,
        };
        Claim {
            number,
            confirmed,
            intended,
            digests_from,
            digests: self.digests[skipped..len].to_vec(),
            partial: self.partial.clone(),
            waypoints: Vec::new(),
        }
    }
}

/// The content of a sector, compared with a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SectorState {
    /// The job of the claim wrote it.
    New,
    /// The content before that job: zeros, or the end of an earlier write.
    Missing,
    /// Neither, as far as the claim shows. A later write or a replaced digest also has this result.
    Garbage,
}

impl Claim {
    /// Says that everything up to `mark` is durable.
    pub(crate) fn confirming(number: u64, mark: Mark, waypoints: Vec<Waypoint>) -> Claim {
        Claim {
            number,
            confirmed: mark,
            intended: mark,
            digests_from: 0,
            digests: Vec::new(),
            partial: Vec::new(),
            waypoints,
        }
    }

    /// Recovery would take zeros in the records without a digest for a torn write.
    pub(crate) fn lacks_digests(&self) -> bool {
        self.confirmed != self.intended && self.digests_from > self.confirmed.position
    }

    /// The position of the claim's slot in the file.
    #[must_use]
    pub fn slot_offset(&self) -> u64 {
        (self.number % 2) * SLOT_STRIDE
    }

    /// `seed` is the identity of the log.
    #[must_use]
    pub fn encode(&self, seed: u32) -> Bytes {
        assert!(
            self.digests.len() <= DIGESTS_MAX,
            "a claim must fit its slot"
        );
        assert!(
            self.partial.len() <= PARTIAL_MAX,
            "a claim must fit its slot"
        );
        let len = FIXED + 2 * self.digests.len() + 8 * self.partial.len();
        let mut out = BytesMut::with_capacity(len + 8 * (self.waypoints.len() + 1));
        out.put_u32(MAGIC);
        out.put_u32(len as u32);
        out.put_u32(seed);
        out.put_u64(self.number);
        for mark in [&self.confirmed, &self.intended] {
            out.put_i64(mark.offset.0);
            out.put_i64(mark.segment);
            out.put_u32(mark.position);
            out.put_u32(mark.chain);
        }
        out.put_u32(self.digests_from);
        out.put_u32(self.digests.len() as u32);
        out.put_u32(self.partial.len() as u32);
        for digest in &self.digests {
            out.put_u16(*digest);
        }
        for partial in &self.partial {
            out.put_u32(partial.end);
            out.put_u32(partial.crc);
        }
        let crc = records::crc32c(&out);
        out.put_u32(crc);
        assert_eq!(out.len(), len, "the length was computed before");
        out.put_u32(self.waypoints.len() as u32);
        for point in &self.waypoints {
            out.put_u32(point.position);
            out.put_u32(point.chain);
        }
        let crc = records::crc32c(&out);
        out.put_u32(crc);
        out.freeze()
    }

    /// The bytes for its slot. To write a part of a block, the kernel may have to read it first, and the
    /// shard would wait for that.
    pub(crate) fn blocks(&self, seed: u32) -> Vec<Bytes> {
        static ZEROS: [u8; BLOCK as usize] = [0; _];
        let bytes = self.encode(seed);
        let missing = bytes.len().next_multiple_of(ZEROS.len()) - bytes.len();
        vec![bytes, Bytes::from_static(&ZEROS[..missing])]
    }

    /// Reads a slot. Returns `None` if it has no complete claim of this log.
    #[must_use]
    pub fn decode(slot: &[u8], seed: u32) -> Option<Claim> {
        let mut bytes = slot;
        if bytes.len() < FIXED || bytes.get_u32() != MAGIC {
            return None;
        }
        let len = bytes.get_u32() as usize;
        if len < FIXED || len > slot.len() {
            return None;
        }
        let (body, crc) = slot[..len].split_at(len - 4);
        if records::crc32c(body).to_be_bytes() != crc || bytes.get_u32() != seed {
            return None;
        }
        let number = bytes.get_u64();
        let mut mark = || Mark {
            offset: NextOffset(bytes.get_i64()),
            segment: bytes.get_i64(),
            position: bytes.get_u32(),
            chain: bytes.get_u32(),
        };
        let (confirmed, intended) = (mark(), mark());
        let digests_from = bytes.get_u32();
        let digests_len = bytes.get_u32() as usize;
        let partial_len = bytes.get_u32() as usize;
        if digests_len > DIGESTS_MAX
            || partial_len > PARTIAL_MAX
            || FIXED + 2 * digests_len + 8 * partial_len != len
        {
            return None;
        }
        let digests = (0..digests_len).map(|_| bytes.get_u16()).collect();
        let partial = (0..partial_len).map(|_| PartialSector {
            end: bytes.get_u32(),
            crc: bytes.get_u32(),
        });
        let partial = partial.collect();
        Some(Claim {
            number,
            confirmed,
            intended,
            digests_from,
            digests,
            partial,
            waypoints: decode_waypoints(slot, len).unwrap_or_default(),
        })
    }

    /// The newest complete claim in the two slots of `file`.
    pub(crate) fn newest(file: &[u8], seed: u32) -> Option<Claim> {
        let slots = [0, SLOT_STRIDE as usize].into_iter();
        let claims = slots.filter_map(|at| Claim::decode(file.get(at..)?, seed));
        claims.max_by_key(|it| it.number)
    }

    /// Whether the segment shows that the sync of this claim did not finish.
    pub(crate) async fn has_missing_sector<D: Disk>(
        &self,
        segment: &mut ForwardReader<D>,
    ) -> io::Result<bool> {
        let first = self.confirmed.position / SECTOR as u32 * SECTOR as u32;
        for position in (first..self.intended.position).step_by(SECTOR) {
            let bytes = segment.bytes(u64::from(position), SECTOR).await?;
            if self.compare_sector(position, &bytes) == SectorState::Missing {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Compares the sector at `position`, a multiple of [`SECTOR`]. `sector` can be shorter at the
    /// end of the file.
    #[must_use]
    pub fn compare_sector(&self, position: u32, sector: &[u8]) -> SectorState {
        let mut whole = [0u8; SECTOR];
        let len = sector.len().min(SECTOR);
        whole[..len].copy_from_slice(&sector[..len]);
        let expected = position
            .checked_sub(self.digests_from)
            .and_then(|from| self.digests.get(from as usize / SECTOR));
        let crc = records::crc32c(&whole);
        let end = self.intended.position;
        let is_here = |it: &PartialSector| it.end / SECTOR as u32 == position / SECTOR as u32;
        let is_new = match self.partial.iter().find(|it| it.end == end && is_here(it)) {
            // The digest of the last sector can fit by chance, or include a later write that was cut off.
            Some(last) => last.crc == crc,
            None => expected == Some(&digest(&whole)),
        };
        if is_new {
            return SectorState::New;
        }
        let never_written = position >= self.confirmed.position && whole == [0u8; SECTOR];
        let is_earlier =
            |partial: &PartialSector| is_here(partial) && partial.end <= end && partial.crc == crc;
        match expected {
            _ if never_written || self.partial.iter().any(is_earlier) => SectorState::Missing,
            Some(_) => SectorState::Garbage,
            None => SectorState::New,
        }
    }
}

/// Reads the waypoints after a claim of `len` bytes. Their checksum covers the claim, too.
fn decode_waypoints(slot: &[u8], len: usize) -> Option<Vec<Waypoint>> {
    let count = u32::from_be_bytes(*slot[len..].first_chunk()?) as usize;
    let (body, rest) = slot.split_at_checked(len + 4 + 8 * count.min(WAYPOINTS_MAX))?;
    let points = super::entries::<8>(&body[len + 4..]).map(|mut point| Waypoint {
        position: point.get_u32(),
        chain: point.get_u32(),
    });
    rest.starts_with(&records::crc32c(body).to_be_bytes())
        .then(|| points.collect())
}

/// The content of the claims file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claims {
    /// The last complete claim. `None` if there is none since the floor.
    Intact(Option<Claim>),
    /// No slot is complete, or the file is too short. The claims are unknown.
    Damaged,
}

impl Claims {
    /// `file` is `None` if the file is missing or cannot be read.
    #[must_use]
    pub fn decode(file: Option<&[u8]>, seed: u32, floor: u64) -> Claims {
        let Some(file) = file else {
            return Claims::Damaged;
        };
        // Both slots are durable before the first batch is written. A torn write damages one of
        // them, but does not remove it.
        if file.len() < SLOT_STRIDE as usize + FIXED {
            return Claims::Damaged;
        }
        match Claim::newest(file, seed) {
            Some(last) => Claims::Intact((last.number > floor).then_some(last)),
            None => Claims::Damaged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(offset: i64, position: u32) -> Mark {
        Mark {
            offset: NextOffset(offset),
            segment: 0,
            position,
            chain: 1,
        }
    }

    fn claim(number: u64) -> Claim {
        Claim {
            number,
            confirmed: mark(5, 700),
            intended: mark(9, 1600),
            waypoints: vec![mark(2, 300).into()],
            digests_from: 512,
            digests: vec![
                digest(&[1; SECTOR]),
                digest(&[2; SECTOR]),
                digest(&[3; SECTOR]),
            ],
            partial: vec![
                PartialSector::new(700, &[1; SECTOR]).expect("it is not full"),
                PartialSector::new(900, &[1; SECTOR]).expect("it is not full"),
            ],
        }
    }

    #[test]
    fn round_trip_and_every_flipped_bit_is_noticed() {
        let claim = claim(8);
        let bytes = claim.encode(77);
        assert_eq!(Claim::decode(&bytes, 77), Some(claim.clone()));
        // Older programs write and read only the claim.
        let claim_len = bytes.len() - 16;
        let bare = Claim {
            waypoints: Vec::new(),
            ..claim
        };
        let left = |intact: usize| (intact >= claim_len).then(|| bare.clone());
        assert_eq!(Claim::decode(&bytes, 78), None, "another log's claim");
        for bit in 0..bytes.len() * 8 {
            let mut wrong = bytes.to_vec();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Claim::decode(&wrong, 77), left(bit / 8), "bit {bit}");
        }
        for cut in 0..bytes.len() {
            assert_eq!(Claim::decode(&bytes[..cut], 77), left(cut));
        }
    }

    #[test]
    fn the_newer_whole_slot_counts() {
        let mut file = vec![0u8; SLOT_STRIDE as usize * 2];
        assert_eq!(Claims::decode(Some(&file), 7, 0), Claims::Damaged);
        assert_eq!(Claims::decode(None, 7, 0), Claims::Damaged);
        for number in [1, 2] {
            let claim = claim(number);
            let at = claim.slot_offset() as usize;
            let bytes = claim.encode(7);
            file[at..at + bytes.len()].copy_from_slice(&bytes);
        }
        assert_eq!(
            Claims::decode(Some(&file), 7, 0),
            Claims::Intact(Some(claim(2)))
        );
        assert_eq!(Claims::decode(Some(&file), 7, 2), Claims::Intact(None));
        let newest = claim(2).slot_offset() as usize;
        assert_eq!(newest, 0);
        file[newest + 20] ^= 1;
        assert_eq!(
            Claims::decode(Some(&file), 7, 0),
            Claims::Intact(Some(claim(1)))
        );
        // The missing end may have had the newest claim.
        assert_eq!(
            Claims::decode(Some(&file[..SLOT_STRIDE as usize]), 7, 0),
            Claims::Damaged
        );
    }

    #[test]
    fn sectors_are_new_missing_or_garbage() {
        let claim = claim(1);
        assert_eq!(claim.compare_sector(1024, &[2; SECTOR]), SectorState::New);
        assert_eq!(
            claim.compare_sector(1024, &[0; SECTOR]),
            SectorState::Missing
        );
        assert_eq!(claim.compare_sector(1024, &[]), SectorState::Missing);
        assert_eq!(
            claim.compare_sector(1024, &[9; SECTOR]),
            SectorState::Garbage
        );
        // The first sector had 188 bytes (700 - 512) before the job, and 388 after an earlier
        // write.
        let held = |filled: usize, byte: u8| {
            let mut sector = [0u8; SECTOR];
            sector[..filled].fill(byte);
            claim.compare_sector(512, &sector)
        };
        assert_eq!(held(188, 1), SectorState::Missing);
        assert_eq!(held(388, 1), SectorState::Missing);
        assert_eq!(held(189, 1), SectorState::Garbage);
        assert_eq!(
            held(188, 2),
            SectorState::Garbage,
            "it ends there by chance"
        );
        assert_eq!(held(0, 0), SectorState::Garbage, "it held something");
    }

    #[test]
    fn the_last_sector_is_not_missing_whatever_became_of_a_later_write() {
        for later_end in [400, 4096] {
            let mut unsynced = Unsynced::default();
            let blocks = |end: usize| [vec![7; end], vec![0; 4096 - end]].concat();
            unsynced.note(0, 100, 300, &blocks(300));
            unsynced.note(0, 300, later_end as u32, &blocks(later_end));
            let claim = unsynced.claim(1, mark(1, 100), mark(2, 300), DIGESTS_MAX);
            for end in [300, later_end] {
                let state = claim.compare_sector(0, &blocks(end));
                assert_ne!(state, SectorState::Missing, "{end} of {later_end}");
            }
        }
    }

    #[test]
    fn a_claim_knows_what_each_write_left_in_its_last_sector() {
        let mut unsynced = Unsynced::default();
        unsynced.ends_at(1100, &[7; 1100]);
        let blocks = |end: usize| {
            let mut blocks = vec![0; 4096];
            blocks[..end].fill(7);
            blocks
        };
        for (start, end) in [(1100, 1200), (1200, 1700), (1700, 2048), (2048, 2100)] {
            unsynced.note(0, start, end, &blocks(end as usize));
        }
        let claim = unsynced.claim(1, mark(1, 1100), mark(9, 2100), DIGESTS_MAX);
        assert_eq!((claim.digests_from, claim.digests.len()), (1024, 3));
        let left = |end: usize| {
            let position = end / SECTOR * SECTOR;
            claim.compare_sector(position as u32, &blocks(end)[position..][..SECTOR])
        };
        for end in [1100, 1200, 1700] {
            assert_eq!(left(end), SectorState::Missing, "{end}");
        }
        assert_eq!(left(2100), SectorState::New);
        assert_eq!(left(1150), SectorState::Garbage, "no write ended there");
        unsynced.forget_before(1700);
        assert_eq!(unsynced.partial.len(), 2);
    }
}
