//! UTF-8 and UTF-16, and how to tell them apart.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Utf8,
    Utf16 { big_endian: bool },
}

/// The byte order marks.
pub(crate) const MARKS: [(&[u8], Encoding); 3] = [
    (b"\xef\xbb\xbf", Encoding::Utf8),
    (b"\xff\xfe", Encoding::Utf16 { big_endian: false }),
    (b"\xfe\xff", Encoding::Utf16 { big_endian: true }),
];

impl Encoding {
    /// The encoding that a byte order mark names, and the bytes after the mark.
    pub(crate) fn marked(bytes: &[u8]) -> Option<(Encoding, &[u8])> {
        (MARKS.iter()).find_map(|(mark, encoding)| Some((*encoding, bytes.strip_prefix(*mark)?)))
    }

    /// The encoding of bytes that must be text, and the bytes after the mark. Without a mark, a zero in the first
    /// character shows UTF-16.
    pub(crate) fn of_file(bytes: &[u8]) -> (Encoding, &[u8]) {
        let unmarked = match bytes {
            [0, 1..=0x7f, ..] => Encoding::Utf16 { big_endian: true },
            [1..=0x7f, 0, ..] => Encoding::Utf16 { big_endian: false },
            _ => Encoding::Utf8,
        };
        Encoding::marked(bytes).unwrap_or((unmarked, bytes))
    }

    /// Appends the characters before the first that is invalid or incomplete. Returns how many bytes they took.
    pub(crate) fn decode(self, bytes: &[u8], text: &mut String) -> usize {
        let Encoding::Utf16 { big_endian } = self else {
            let valid = bytes.utf8_chunks().next().map_or("", |it| it.valid());
            text.push_str(valid);
            return valid.len();
        };
        let units = bytes.as_chunks().0.iter().map(|pair| match big_endian {
            true => u16::from_be_bytes(*pair),
            false => u16::from_le_bytes(*pair),
        });
        let mut taken = 0;
        for character in char::decode_utf16(units).map_while(Result::ok) {
            text.push(character);
            taken += 2 * character.len_utf16();
        }
        taken
    }
}
