//! Bytes and bit strings.

/// Parses `\x00ff`.
pub(crate) fn parse_bytes(text: &str) -> Option<Vec<u8>> {
    base16ct::mixed::decode_vec(text.strip_prefix("\\x")?).ok()
}

pub(crate) fn write_bytes(bytes: &[u8], out: &mut String) {
    out.extend(["\\x", &base16ct::lower::encode_string(bytes)]);
}

/// Turns `0101` into a little-endian number without leading zeros, as Debezium does.
pub(crate) fn parse_bits(text: &str) -> Vec<u8> {
    let byte = |digits: &[u8]| digits.iter().fold(0, |byte, digit| byte << 1 | digit & 1);
    text.trim_start_matches('0')
        .as_bytes()
        .rchunks(8)
        .map(byte)
        .collect()
}

/// Writes at least `length` bits.
pub(crate) fn write_bits(bytes: &[u8], length: usize, out: &mut String) {
    let bit = |at: usize| {
        bytes
            .get(at / 8)
            .is_some_and(|byte| byte >> (at % 8) & 1 == 1)
    };
    let used = (0..bytes.len() * 8)
        .rfind(|at| bit(*at))
        .map_or(0, |at| at + 1);
    out.extend(
        (0..length.max(used))
            .rev()
            .map(|at| if bit(at) { '1' } else { '0' }),
    );
}
