//! Keys, values and headers that are integers of 8 bytes, as Kafka's `LongSerializer` writes them.

/// The number, if there are 8 bytes and they are no text. Nothing in a record says for certain what its bytes are.
pub(crate) fn read(bytes: &[u8]) -> Option<i64> {
    let bytes: [u8; 8] = bytes.try_into().ok()?;
    let is_control = |it: &u8| it.is_ascii_control() && !it.is_ascii_whitespace();
    let is_text = !bytes.iter().any(is_control) && std::str::from_utf8(&bytes).is_ok();
    (!is_text).then(|| i64::from_be_bytes(bytes))
}
