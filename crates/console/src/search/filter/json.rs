//! Finds fields and escapes in the text of JSON. It builds no tree, so numbers keep their digits, and values their places.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

use memchr::memchr;
use serde::de::{Deserializer as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// A step of a path.
#[derive(Clone)]
pub(super) enum Step {
    /// A member of an object. In an array, it is an index, or else a member of each item.
    Name(String),
    /// All items or members.
    Each,
}

/// Passes on the text of each value at `path`. Returns false if `json` is no valid object or array; what was passed on
/// then means nothing.
pub(super) fn visit_fields<'a>(
    json: &'a str,
    path: &[Step],
    visitor: &mut dyn FnMut(&'a str),
) -> bool {
    let Some((step, rest)) = path.split_first() else {
        visitor(json);
        return true;
    };
    // By the number of steps that their names take. Of two members with one name, readers take the last.
    let mut members: Vec<(usize, &str)> = Vec::new();
    let mut index = 0;
    let is_valid = visit_children(json, &mut |name, child| {
        match (step, name) {
            (Step::Each, _) => _ = visit_fields(child, rest, visitor),
            (Step::Name(_), Some(name)) => {
                if let Some(steps) = string(name.as_bytes()).and_then(|it| steps_of(&it, path)) {
                    members.retain(|it| it.0 != steps);
                    members.push((steps, child));
                }
            }
            (Step::Name(wanted), None) => match wanted.parse::<usize>() {
                Ok(wanted) if wanted == index => _ = visit_fields(child, rest, visitor),
                Err(_) if child.starts_with('{') => _ = visit_fields(child, path, visitor),
                _ => {}
            },
        }
        index += 1;
    });
    for (steps, child) in members {
        visit_fields(child, &path[steps..], visitor);
    }
    is_valid
}

/// How many steps a member's name stands for. A name with dots, such as `http.status`, stands for several.
fn steps_of(mut name: &[u8], path: &[Step]) -> Option<usize> {
    for (index, step) in path.iter().enumerate() {
        let Step::Name(wanted) = step else {
            return None;
        };
        match name.strip_prefix(wanted.as_bytes())? {
            [] => return Some(index + 1),
            [b'.', rest @ ..] => name = rest,
            _ => return None,
        }
    }
    None
}

/// Gets the JSON of a member's name, and that of the member or the item.
type ChildVisitor<'a, 'v> = dyn FnMut(Option<&'a str>, &'a str) + 'v;

/// Returns false if `json` is no valid object or array.
pub(super) fn visit_children<'a>(json: &'a str, visitor: &mut ChildVisitor<'a, '_>) -> bool {
    let json = json.trim_start_matches('\u{feff}').trim_ascii_start();
    let mut reader = serde_json::Deserializer::from_str(json);
    json.starts_with(['{', '['])
        && reader.deserialize_any(Children(visitor)).is_ok()
        && reader.end().is_ok()
}

struct Children<'a, 'r, 'v>(&'r mut ChildVisitor<'a, 'v>);

impl<'a> Visitor<'a> for Children<'a, '_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut members: A) -> Result<(), A::Error> {
        while let Some((name, value)) = members.next_entry::<&RawValue, &RawValue>()? {
            self.0(Some(name.get()), value.get());
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element::<&RawValue>()? {
            self.0(None, item.get());
        }
        Ok(())
    }
}

pub(super) fn is_valid(bytes: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}

/// The text of a string.
pub(super) fn string(json: &[u8]) -> Option<Cow<'_, [u8]>> {
    Some(unescaped(json.strip_prefix(b"\"")?.strip_suffix(b"\"")?))
}

/// `bytes` with the character of each escape in its place.
pub(super) fn unescaped(bytes: &[u8]) -> Cow<'_, [u8]> {
    if !bytes.contains(&b'\\') {
        return bytes.into();
    }
    let (mut plain, mut done) = (Vec::new(), 0);
    for (place, character) in escapes(bytes) {
        plain.extend_from_slice(&bytes[done..place.start]);
        plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        done = place.end;
    }
    plain.extend_from_slice(&bytes[done..]);
    plain.into()
}

/// The places and the characters of the escapes in any bytes. A backslash that begins no valid escape is left out.
pub(super) fn escapes(bytes: &[u8]) -> impl Iterator<Item = (Range<usize>, char)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        loop {
            let start = at + memchr(b'\\', &bytes[at..])?;
            at = start + 1;
            if let Some((length, character)) = escape(&bytes[start..]) {
                at = start + length;
                return Some((start..at, character));
            }
        }
    })
}

/// The length and the character of the escape at the start.
pub(super) fn escape(bytes: &[u8]) -> Option<(usize, char)> {
    let character = match *bytes.get(1)? {
        same @ (b'"' | b'\\' | b'/') => same.into(),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let first = unit(bytes)?;
            if let Some(character) = char::from_u32(first.into()) {
                return Some((6, character));
            }
            let mut pair = char::decode_utf16([first, unit(&bytes[6..])?]);
            return Some((12, pair.next()?.ok()?));
        }
    };
    Some((2, character))
}

/// The unit of UTF-16 in the `\uXXXX` at the start.
fn unit(bytes: &[u8]) -> Option<u16> {
    let [b'\\', b'u', a, b, c, d, ..] = *bytes else {
        return None;
    };
    let digit = |it: u8| char::from(it).to_digit(16);
    Some((digit(a)? << 12 | digit(b)? << 8 | digit(c)? << 4 | digit(d)?) as u16)
}
