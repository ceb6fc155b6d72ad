//! Sectors that prove themselves, and the parity that repairs them.
//!
//! A disk writes a sector whole or not at all. So each sector of a journal ends with a *stamp*: the
//! group that it belongs to, and a checksum. Recovery can then tell a sector of the newest group from
//! one that the group has not reached, and both from a damaged one. A *blank* belongs to no group.
//!
//! The checksum depends on the sector's place, and on the random id of the file. So neither a
//! misdirected write nor a producer can make a valid sector.
//!
//! A group with `n` parity blocks has `n` *stripes*, which take its blocks in turn. The payloads of a
//! stripe have an XOR of zero. So any `n` blocks in a row can be repaired.

use std::ops::Range;

use env::DiskBuffer;
use types::Uuid;

pub(super) const SECTOR: usize = 512;
const BLOCK: usize = crate::format::files::BLOCK as usize;
const SECTORS: usize = BLOCK / SECTOR;
const CRC: usize = 4;
/// The bytes of a sector before its stamp.
pub(super) const PAYLOAD: usize = SECTOR - 8 - CRC;
/// The most blocks of a stripe, without its parity.
const STRIPE_BLOCKS: usize = 32;
/// A stamp has two counts of blocks with so many bits.
const COUNT_BITS: u32 = 10;

/// The size of a group with a payload of so many bytes.
pub(super) const fn group_len(payload: usize) -> u64 {
    let blocks = payload.div_ceil(SECTORS * PAYLOAD);
    ((blocks + blocks.div_ceil(STRIPE_BLOCKS)) * BLOCK) as u64
}

/// The size of the payload of a group with `len` bytes.
pub(super) fn payload_len(len: u64) -> usize {
    let blocks = len as usize / BLOCK;
    (blocks - stripes(blocks)) * SECTORS * PAYLOAD
}

fn stripes(blocks: usize) -> usize {
    blocks.div_ceil(STRIPE_BLOCKS + 1)
}

/// What the id of a file adds to the checksums.
#[derive(Clone, Copy)]
pub(super) struct Key(u32);

/// What a valid sector says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stamp {
    Blank,
    Group {
        position: u64,
        blocks: usize,
        /// Its index among the sectors of the group.
        sector: usize,
    },
}

impl Key {
    pub(super) fn of(id: Uuid) -> Key {
        Key(records::crc32c(&id.0))
    }

    /// Sectors less than two terabytes apart get different values.
    fn at(self, offset: u64) -> u32 {
        let number = (offset / SECTOR as u64) as u32;
        self.0.wrapping_add(number.wrapping_mul(0x9e37_79b1))
    }

    /// The stamp of the sector at `offset` in the file. `None` if it is damaged.
    pub(super) fn stamp(self, offset: u64, sector: &[u8; SECTOR]) -> Option<Stamp> {
        let (body, crc) = sector.split_last_chunk::<CRC>()?;
        if records::crc32c(body) ^ self.at(offset) != u32::from_be_bytes(*crc) {
            return None;
        }
        let word = u64::from_be_bytes(*body.last_chunk()?);
        let count = |shift: u32| (word >> shift) as usize % (1 << COUNT_BITS);
        let (block, blocks) = (count(COUNT_BITS), count(0));
        match word {
            0 => Some(Stamp::Blank),
            _ => (block < blocks && blocks > 1).then_some(Stamp::Group {
                position: (word >> (2 * COUNT_BITS)) * BLOCK as u64,
                blocks,
                sector: block * SECTORS + offset as usize % BLOCK / SECTOR,
            }),
        }
    }

    /// Fills `out` with the blanks for `offset` in the file.
    pub(super) fn blanks(self, offset: u64, out: &mut [u8]) {
        out.fill(0);
        let crc = records::crc32c(&[0; SECTOR - CRC]);
        for (sector, at) in out.as_chunks_mut().0.iter_mut().zip(places(offset)) {
            self.seal(sector, at, crc);
        }
    }

    /// Fills `out` with the group at `position`, for `offset` in the file. It has the [`group_len`] of
    /// all `pieces`.
    pub(super) fn group<'a>(
        self,
        offset: u64,
        position: u64,
        pieces: impl Iterator<Item = &'a [u8]>,
        out: &mut [u8],
    ) {
        let used = spread(pieces, out);
        out[used..].fill(0);
        let blocks = out.as_chunks_mut::<BLOCK>().0;
        let (count, stripes) = (blocks.len(), stripes(blocks.len()));
        let (data, parity) = blocks.split_at_mut(count - stripes);
        // The first parity block continues the turns of the stripes.
        let shift = stripes - data.len() % stripes;
        for (index, block) in data.iter().enumerate() {
            xor(&mut parity[(index + shift) % stripes], block);
        }
        let sectors = out.as_chunks_mut::<SECTOR>().0.iter_mut();
        for (index, (sector, at)) in sectors.zip(places(offset)).enumerate() {
            let word = (position / BLOCK as u64) << (2 * COUNT_BITS)
                | ((index / SECTORS) << COUNT_BITS | count) as u64;
            sector[PAYLOAD..SECTOR - CRC].copy_from_slice(&word.to_be_bytes());
            self.seal(sector, at, records::crc32c(&sector[..SECTOR - CRC]));
        }
    }

    fn seal(self, sector: &mut [u8; SECTOR], offset: u64, crc: u32) {
        sector[SECTOR - CRC..].copy_from_slice(&(crc ^ self.at(offset)).to_be_bytes());
    }
}

/// `len` bytes of memory that `fill` has written.
pub(super) fn filled(
    buffer: impl FnOnce(usize) -> DiskBuffer,
    len: usize,
    fill: impl FnOnce(&mut [u8]),
) -> bytes::Bytes {
    let mut buffer = buffer(len.next_power_of_two());
    fill(&mut buffer.as_mut()[..len]);
    bytes::Bytes::from_owner(buffer).slice(..len)
}

pub(super) fn places(first: u64) -> impl Iterator<Item = u64> {
    (first..).step_by(SECTOR)
}

/// Copies the pieces into the payloads of `out`. Returns where they end.
fn spread<'a>(pieces: impl Iterator<Item = &'a [u8]>, out: &mut [u8]) -> usize {
    let mut at = 0;
    for mut piece in pieces {
        while !piece.is_empty() {
            let (part, rest) = piece.split_at(piece.len().min(PAYLOAD - at % SECTOR));
            out[at..at + part.len()].copy_from_slice(part);
            (at, piece) = (at + part.len(), rest);
            if at % SECTOR == PAYLOAD {
                at += SECTOR - PAYLOAD;
            }
        }
    }
    at
}

/// In wide words, because builds without optimization run this too.
fn xor<const N: usize>(into: &mut [u8; N], other: &[u8; N]) {
    let ((words, rest), (others, other_rest)) = (into.as_chunks_mut(), other.as_chunks());
    for (word, other) in words.iter_mut().zip(others) {
        *word = (u128::from_ne_bytes(*word) ^ u128::from_ne_bytes(*other)).to_ne_bytes();
    }
    rest.iter_mut().zip(other_rest).for_each(|(a, b)| *a ^= b);
}

/// The sectors of a group that were found so far.
pub(super) struct Found {
    payloads: Vec<[u8; PAYLOAD]>,
    is_present: Vec<bool>,
}

impl Found {
    pub(super) fn new(blocks: usize) -> Found {
        Found {
            payloads: vec![[0; PAYLOAD]; blocks * SECTORS],
            is_present: vec![false; blocks * SECTORS],
        }
    }

    /// The size of the group in the file.
    pub(super) fn len(&self) -> u64 {
        (self.payloads.len() * SECTOR) as u64
    }

    pub(super) fn add(&mut self, index: usize, sector: &[u8; SECTOR]) {
        if let Some(payload) = self.payloads.get_mut(index) {
            payload.copy_from_slice(&sector[..PAYLOAD]);
            self.is_present[index] = true;
        }
    }

    /// The payload of the whole group, unless too many sectors are missing.
    pub(super) fn repaired(&mut self) -> Option<&[u8]> {
        let all = self.payloads.len();
        // Sectors so far apart are at the same place in neighbouring blocks of a stripe.
        let step = stripes(all / SECTORS) * SECTORS;
        for missing in 0..all - step {
            let others = (missing % step..all).step_by(step);
            let others = others.filter(|it| *it != missing);
            if self.is_present[missing] || !others.clone().all(|it| self.is_present[it]) {
                continue;
            }
            let mut payload = [0; PAYLOAD];
            others.for_each(|it| xor(&mut payload, &self.payloads[it]));
            (self.payloads[missing], self.is_present[missing]) = (payload, true);
        }
        self.intact(0..(all - step) * PAYLOAD)
    }

    /// These bytes of the payload, if their sectors were found or [repaired](Found::repaired).
    pub(super) fn intact(&self, bytes: Range<usize>) -> Option<&[u8]> {
        let sectors = (self.is_present).get(bytes.start / PAYLOAD..bytes.end.div_ceil(PAYLOAD))?;
        (sectors.iter().all(|it| *it)).then(|| &self.payloads.as_flattened()[bytes])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KEY: Key = Key(7);
    const AT: u64 = 3 * BLOCK as u64;

    fn encoded(payload: &[u8], cut: usize) -> Vec<u8> {
        let mut out = vec![0xee; group_len(payload.len()) as usize];
        let pieces: [&[u8]; 2] = payload.split_at(cut % payload.len()).into();
        KEY.group(AT, 5 << 40, pieces.into_iter(), &mut out);
        out
    }

    fn decoded(bytes: &[u8]) -> Option<Vec<u8>> {
        let mut found = Found::new(bytes.len() / BLOCK);
        for (bytes, at) in bytes.as_chunks().0.iter().zip(places(AT)) {
            if let Some(Stamp::Group {
                position, sector, ..
            }) = KEY.stamp(at, bytes)
            {
                assert_eq!(position, 5 << 40);
                found.add(sector, bytes);
            }
        }
        found.repaired().map(<[u8]>::to_vec)
    }

    proptest! {
        #[test]
        fn as_many_blocks_in_a_row_are_repaired_as_there_are_stripes(
            len in prop_oneof![1..9_000usize, 127_000..129_000usize, 1..400_000usize],
            cut: usize,
            first: usize,
        ) {
            let payload = Vec::from_iter((0..len).map(|it| (it * 31 + it / 251) as u8 | 1));
            let mut bytes = encoded(&payload, cut);
            let (blocks, stripes) = (bytes.len() / BLOCK, stripes(bytes.len() / BLOCK));
            let first = first % (blocks - stripes) * BLOCK;
            bytes[first..][..stripes * BLOCK].fill(0);
            prop_assert!(decoded(&bytes).is_some_and(|it| it.starts_with(&payload)));
            bytes[first + stripes * BLOCK] ^= 1;
            prop_assert_eq!(decoded(&bytes), None);
        }
    }

    #[test]
    fn a_sector_is_valid_only_at_its_place_in_its_file() {
        let mut blank = [1; SECTOR];
        KEY.blanks(AT, &mut blank);
        assert_eq!(KEY.stamp(AT, &blank), Some(Stamp::Blank));
        for sector in [&blank, encoded(b"batch", 0).first_chunk().unwrap()] {
            assert!(KEY.stamp(AT, sector).is_some());
            assert_eq!(KEY.stamp(AT + BLOCK as u64, sector), None);
            assert_eq!(Key(8).stamp(AT, sector), None);
        }
        assert_eq!(KEY.stamp(AT, &[0; SECTOR]), None);
    }
}
