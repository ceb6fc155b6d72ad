//! Looks for text in upper or lower case, also where JSON has escaped it.

use std::io::Write as _;
use std::ops::Range;

use memchr::memchr;
use memchr::memmem::Finder;

use super::json;

/// For one key, value or header.
const PLACES_MAX: usize = 200;

pub(super) struct Word {
    /// In lower case.
    text: String,
    finder: Finder<'static>,
    has_ascii_letters: bool,
    /// The other forms of its letters beyond ASCII, each with its letter.
    capitals: Vec<(Finder<'static>, char)>,
    /// Its own and those forms, sorted.
    characters: Vec<char>,
    /// What the escapes of its characters begin with.
    escape: Finder<'static>,
}

/// A buffer for text in lower case.
#[derive(Default)]
pub(in crate::search) struct Scratch(Vec<u8>);

impl Word {
    pub fn new(word: &str) -> Word {
        let text: String = word.chars().map(lower).collect();
        // No other letter's upper case leads to the sigma that ends Greek words.
        let forms = word.chars().chain(text.chars().map(upper)).chain(['ς']);
        let mut forms: Vec<char> = forms
            .filter(|it| !it.is_ascii() && lower(*it) != *it && text.contains(lower(*it)))
            .collect();
        forms.sort_unstable();
        forms.dedup();
        let mut characters = Vec::from_iter(text.chars().chain(forms.iter().copied()));
        characters.sort_unstable();
        let finder = |text: &str| Finder::new(text).into_owned();
        Word {
            finder: finder(&text),
            has_ascii_letters: text.contains(|it: char| it.is_ascii_alphabetic()),
            capitals: (forms.into_iter())
                .map(|it| (finder(&it.to_string()), lower(it)))
                .collect(),
            escape: finder(
                if text.contains(|it: char| it.is_control() || "\"\\/".contains(it)) {
                    "\\"
                } else if text.is_ascii() {
                    "\\u00"
                } else {
                    "\\u"
                },
            ),
            characters,
            text,
        }
    }

    /// In JSON, only the characters of escapes count: `"a\nice"` has no `nice`. Other data can have backslashes of their
    /// own, or JSON in their midst, so there both readings count.
    pub fn is_in(&self, bytes: &[u8], scratch: &mut Scratch) -> bool {
        if bytes.len() < self.text.len() {
            return false;
        }
        let is_written = self.is_in_plain(bytes, scratch);
        let Some(first) = memchr(b'\\', bytes) else {
            return is_written;
        };
        (is_written || self.may_be_escaped_in(&bytes[first..]))
            && (self.is_in_plain(&json::unescaped(bytes), scratch)
                || (is_written && !json::is_valid(bytes)))
    }

    /// For text that has no escapes.
    pub fn is_in_plain(&self, bytes: &[u8], scratch: &mut Scratch) -> bool {
        self.finder.find(self.lowered(bytes, scratch)).is_some()
    }

    pub fn is_in_integer(&self, number: i64, scratch: &mut Scratch) -> bool {
        !self.has_ascii_letters && {
            scratch.0.clear();
            write!(scratch.0, "{number}").expect("a vector takes all bytes");
            self.finder.find(&scratch.0).is_some()
        }
    }

    /// Where [`Word::is_in`] finds it. A place includes the whole escapes of its characters.
    pub fn places(&self, text: &str) -> Vec<Range<usize>> {
        let bytes = text.as_bytes();
        let find = |bytes: &[u8]| -> Vec<Range<usize>> {
            let mut scratch = Scratch::default();
            let starts = self.finder.find_iter(self.lowered(bytes, &mut scratch));
            let places = starts.map(|it| it..it + self.text.len());
            places.take(PLACES_MAX).collect()
        };
        if self.text.is_empty() {
            return Vec::new();
        }
        let places = find(&json::unescaped(bytes));
        if places.is_empty() && !json::is_valid(bytes) {
            return find(bytes);
        }
        let (mut escapes, mut shift) = (json::escapes(bytes).peekable(), 0);
        let mut stored = |at: usize| {
            while let Some((place, character)) = escapes.next_if(|it| it.0.start < at + shift) {
                shift += place.len() - character.len_utf8();
            }
            at + shift
        };
        let places = places.into_iter();
        places.map(|it| stored(it.start)..stored(it.end)).collect()
    }

    /// Whether something that looks like an escape stands for one of its characters.
    fn may_be_escaped_in(&self, bytes: &[u8]) -> bool {
        let starts = self.escape.find_iter(bytes);
        let mut escapes = starts.filter_map(|it| json::escape(&bytes[it..]));
        escapes.any(|(_, it)| {
            self.characters
                .binary_search(&it.to_ascii_lowercase())
                .is_ok()
        })
    }

    /// `bytes` with the letters of this word in lower case. All characters keep their places.
    fn lowered<'a>(&self, bytes: &'a [u8], Scratch(copy): &'a mut Scratch) -> &'a [u8] {
        let has_capitals = !self.capitals.is_empty() && !bytes.is_ascii();
        if !self.has_ascii_letters && !has_capitals {
            return bytes;
        }
        copy.clear();
        copy.extend_from_slice(bytes);
        make_ascii_lowercase(copy);
        for (capital, letter) in self.capitals.iter().filter(|_| has_capitals) {
            for at in capital.find_iter(bytes) {
                letter.encode_utf8(&mut copy[at..]);
            }
        }
        copy
    }
}

/// Takes eight bytes at a time. This crate is optimized for size, and there the method of slices takes one.
fn make_ascii_lowercase(bytes: &mut [u8]) {
    const EACH: u64 = u64::from_ne_bytes([1; 8]);
    let (blocks, rest) = bytes.as_chunks_mut();
    for block in blocks {
        let all = u64::from_ne_bytes(*block);
        // The high bit of each byte says whether its other bits are at least `first`.
        let reaches = |first: u8| (all & (0x7f * EACH)) + u64::from(0x80 - first) * EACH;
        let capitals = reaches(b'A') & !reaches(b'Z' + 1) & !all & (0x80 * EACH);
        *block = (all | capitals >> 2).to_ne_bytes();
    }
    rest.make_ascii_lowercase();
}

fn lower(letter: char) -> char {
    same_size(letter, upper(letter).to_lowercase())
}

fn upper(letter: char) -> char {
    same_size(letter, letter.to_uppercase())
}

/// The few letters whose other case has another length in UTF-8, such as `ß`, stay as they are.
fn same_size(letter: char, mut other: impl ExactSizeIterator<Item = char>) -> char {
    match (other.len(), other.next()) {
        (1, Some(other)) if other.len_utf8() == letter.len_utf8() => other,
        _ => letter,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_byte_gets_its_lower_case_in_each_place() {
        for start in 0..8 {
            let bytes = Vec::from_iter((0..=u8::MAX).cycle().skip(start).take(300));
            let mut lowered = bytes.clone();
            super::make_ascii_lowercase(&mut lowered);
            assert_eq!(lowered, bytes.to_ascii_lowercase());
        }
    }
}
