//! The digests of sectors, which [`crate::format::claims`] keeps. Every written byte passes through here.

use crate::format::claims::SECTOR;

/// The CRC-32C of a sector that was never written.
const CRC_OF_ZEROS: u32 = 0x30fc_edc0;

/// The CRC-32C of a sector, folded to 16 bits.
pub(crate) fn digest(sector: &[u8; SECTOR]) -> u16 {
    fold(records::crc32c(sector))
}

/// Adds the digest of each sector to `out`.
pub(crate) fn extend(out: &mut Vec<u16>, sectors: &[[u8; SECTOR]]) {
    // Each of the four checksums walks through its own quarter, so the processor can prefetch.
    let (first, quarter) = (out.len(), sectors.len() / 4);
    out.resize(first + 4 * quarter, 0);
    for at in 0..quarter {
        let [a, b, c, d] = [at, at + quarter, at + 2 * quarter, at + 3 * quarter];
        let out = &mut out[first..];
        [out[a], out[b], out[c], out[d]] =
            of_four([&sectors[a], &sectors[b], &sectors[c], &sectors[d]]);
    }
    out.extend(sectors[4 * quarter..].iter().map(digest));
}

/// Replaces each digest that also fits the old content of its sector. That is one in 65,536.
/// Recovery would not see that such a sector is missing, and would report a torn write as damage.
/// `before_first` has the CRCs of what earlier writes left in the first sector.
pub(crate) fn avoid_collisions(
    digests: &mut [u16],
    sectors: &[[u8; SECTOR]],
    before_first: impl Iterator<Item = u32> + Clone,
) {
    let may_look_empty = digests.contains(&fold(CRC_OF_ZEROS));
    let mut all = digests.iter_mut().zip(sectors);
    if let Some((digest, sector)) = all.next() {
        avoid(digest, sector, before_first.chain([CRC_OF_ZEROS]));
    }
    if may_look_empty {
        all.for_each(|(digest, sector)| avoid(digest, sector, [CRC_OF_ZEROS].into_iter()));
    }
}

fn avoid(digest: &mut u16, sector: &[u8; SECTOR], old: impl Iterator<Item = u32> + Clone) {
    let is_taken = |digest| old.clone().any(|crc| fold(crc) == digest);
    if !is_taken(*digest) || *sector == [0; SECTOR] {
        return;
    }
    // A sector that only got zeros needs its digest. Without it, it would always count as missing.
    let crc = records::crc32c(sector);
    if old.clone().all(|it| it != crc) {
        while is_taken(*digest) {
            *digest = digest.wrapping_add(1);
        }
    }
}

fn of_four(sectors: [&[u8; SECTOR]; 4]) -> [u16; 4] {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") {
        #[allow(unsafe_code, reason = "the library takes one buffer at a time")]
        // SAFETY: the processor has the instructions.
        return unsafe { interleaved(sectors) }.map(fold);
    }
    sectors.map(digest)
}

/// Each step of a checksum waits for the step before it. The processor computes the other
/// checksums meanwhile.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn interleaved(sectors: [&[u8; SECTOR]; 4]) -> [u32; 4] {
    let [a, b, c, d] = sectors.map(|it| it.as_chunks().0);
    let step = |crc, word| std::arch::x86_64::_mm_crc32_u64(crc, u64::from_le_bytes(word));
    let mut crcs = [u64::from(u32::MAX); 4];
    for at in 0..SECTOR / 8 {
        crcs[0] = step(crcs[0], a[at]);
        crcs[1] = step(crcs[1], b[at]);
        crcs[2] = step(crcs[2], c[at]);
        crcs[3] = step(crcs[3], d[at]);
    }
    crcs.map(|crc| !crc as u32)
}

fn fold(crc: u32) -> u16 {
    (crc ^ (crc >> 16)) as u16
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn many_sectors_get_the_digests_of_single_ones(bytes in vec(any::<u8>(), 0..20 * SECTOR)) {
            let (sectors, mut digests) = (bytes.as_chunks().0, vec![7]);
            extend(&mut digests, sectors);
            prop_assert_eq!(digests.remove(0), 7);
            prop_assert_eq!(digests, sectors.iter().map(digest).collect::<Vec<_>>());
        }
    }
}
