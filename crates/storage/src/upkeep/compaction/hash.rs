//! SipHash-2-4 with 128 bits. The map of keys stores this hash instead of the key.
//!
//! If two keys had the same hash, compaction would lose a record. With 128 bits this does not
//! happen by chance. A secret prevents that a client makes such keys on purpose.

use siphasher::sip128::SipHasher24;

pub(crate) fn hash([k0, k1]: [u64; 2], bytes: &[u8]) -> [u64; 2] {
    let hash = SipHasher24::new_with_keys(k0, k1).hash(bytes);
    [hash.h1, hash.h2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_authors_test_vectors() {
        let secret = [0x0706_0504_0302_0100, 0x0f0e_0d0c_0b0a_0908];
        let input: Vec<u8> = (0..64).collect();
        let hex = |len: usize| {
            let hash = hash(secret, &input[..len]);
            let bytes = hash.iter().flat_map(|half| half.to_le_bytes());
            bytes.map(|byte| format!("{byte:02x}")).collect::<String>()
        };
        assert_eq!(hex(0), "a3817f04ba25a8e66df67214c7550293");
        assert_eq!(hex(1), "da87c1d86b99af44347659119b22fc45");
        assert_eq!(hex(2), "8177228da4a45dc7fca38bdef60affe4");
        assert_eq!(hex(63), "5150d1772f50834a503e069a973fbd7c");
    }
}
