//! The language of filters. A record must match all terms.
//!
//! | Term | Matches if |
//! |---|---|
//! | `word`, `"two words"` | the key, the value or a header contains it, in upper or lower case |
//! | `key:word`, `value:word`, `header:word` | that part contains it |
//! | `key=word` | the key is exactly this |
//! | `.items.0.price > 100` | the value is JSON with such a field; also `=`, `!=`, `<`, `<=`, `>=`, and `:` for "contains" |
//! | `-term` | the term does not |
//!
//! It runs in the broker's process, so a term takes time only in proportion to the size of the record. The jq of
//! `ottla consume --filter` can loop for ever, fill the memory, and read the environment.

use std::cmp::Ordering;

use memchr::memmem::Finder;
use records::RecordView;
use serde_json::Value;

const TERMS_MAX: usize = 16;
const TEXT_BYTES_MAX: usize = 2_000;
/// A larger value has no fields. Parsed, it would take many times its size.
const JSON_BYTES_MAX: usize = 1 << 20;

/// An operator, and the results of a comparison that it accepts. Longer ones come before their prefixes.
const COMPARISONS: [(&str, &[Ordering]); 7] = [
    (">=", &[Ordering::Greater, Ordering::Equal]),
    ("<=", &[Ordering::Less, Ordering::Equal]),
    ("!=", &[Ordering::Less, Ordering::Greater]),
    ("==", &[Ordering::Equal]),
    ("=", &[Ordering::Equal]),
    (">", &[Ordering::Greater]),
    ("<", &[Ordering::Less]),
];

/// Each term with whether it must match.
pub(super) struct Filter(Vec<(bool, Term)>);

enum Term {
    Contains(Part, Box<Finder<'static>>),
    KeyIs(String),
    /// A JSON pointer, and what the field must be.
    Field(String, &'static [Ordering], Value),
    FieldContains(String, Box<Finder<'static>>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Any,
    Key,
    Value,
    Header,
}

/// A buffer for text in lower case.
#[derive(Default)]
pub(super) struct Scratch(Vec<u8>);

impl Filter {
    pub fn parse(text: &str) -> Result<Filter, String> {
        let (mut rest, mut terms) = (text.trim(), Vec::new());
        while !rest.is_empty() {
            if terms.len() == TERMS_MAX || text.len() > TEXT_BYTES_MAX {
                return Err(format!(
                    "a filter can have {TERMS_MAX} terms and {TEXT_BYTES_MAX} bytes"
                ));
            }
            let is_wanted = !skip(&mut rest, "-");
            terms.push((is_wanted, term(&mut rest)?));
            rest = rest.trim_start();
        }
        // Text is cheaper to test than JSON.
        terms.sort_by_key(|(_, it)| matches!(it, Term::Field(..) | Term::FieldContains(..)));
        Ok(Filter(terms))
    }

    pub fn matches(&self, record: &RecordView<'_>, scratch: &mut Scratch) -> bool {
        let json = std::cell::LazyCell::new(|| {
            let bytes = record.value.filter(|it| it.len() <= JSON_BYTES_MAX)?;
            serde_json::from_slice::<Value>(bytes).ok()
        });
        let field = |pointer: &str| (*json).as_ref()?.pointer(pointer);
        self.0.iter().all(|(is_wanted, term)| {
            let is_true = match term {
                Term::Contains(part, word) => contains(record, *part, word, scratch),
                Term::KeyIs(key) => record.key == Some(key.as_bytes()),
                Term::Field(pointer, accepted, wanted) => {
                    field(pointer).is_some_and(|found| match compare(found, wanted) {
                        Some(order) => accepted.contains(&order),
                        // Values of different types are only unequal.
                        None => *accepted == [Ordering::Less, Ordering::Greater],
                    })
                }
                Term::FieldContains(pointer, word) => {
                    field(pointer).is_some_and(|found| match found {
                        Value::String(text) => scratch.has(text.as_bytes(), word),
                        other => scratch.has(other.to_string().as_bytes(), word),
                    })
                }
            };
            is_true == *is_wanted
        })
    }
}

impl Scratch {
    fn has(&mut self, bytes: &[u8], word: &Finder<'_>) -> bool {
        if !word.needle().iter().any(u8::is_ascii_alphabetic) {
            return word.find(bytes).is_some();
        }
        self.0.clear();
        self.0.extend_from_slice(bytes);
        self.0.make_ascii_lowercase();
        word.find(&self.0).is_some()
    }
}

fn contains(record: &RecordView<'_>, part: Part, word: &Finder<'_>, scratch: &mut Scratch) -> bool {
    let mut has = |bytes: Option<&[u8]>| bytes.is_some_and(|it| scratch.has(it, word));
    let covers = |it| part == Part::Any || part == it;
    (covers(Part::Key) && has(record.key))
        || (covers(Part::Value) && has(record.value))
        || (covers(Part::Header)
            && record
                .headers()
                .any(|(key, value)| has(Some(key)) || has(value)))
}

fn compare(found: &Value, wanted: &Value) -> Option<Ordering> {
    match (found, wanted) {
        (Value::Number(a), Value::Number(b)) => match a.as_i128().zip(b.as_i128()) {
            Some((a, b)) => Some(a.cmp(&b)),
            None => a.as_f64()?.partial_cmp(&b.as_f64()?),
        },
        (Value::String(a), Value::String(b)) => Some(a.cmp(b)),
        // Ids and amounts are often strings of digits.
        (Value::String(a), Value::Number(_)) => compare(&Value::Number(a.parse().ok()?), wanted),
        _ => (found == wanted).then_some(Ordering::Equal),
    }
}

fn term(rest: &mut &str) -> Result<Term, String> {
    if skip(rest, "key=") {
        return Ok(Term::KeyIs(word(rest)?.to_owned()));
    }
    if !skip(rest, ".") {
        let parts = [
            ("key:", Part::Key),
            ("value:", Part::Value),
            ("header:", Part::Header),
        ];
        let part = parts.into_iter().find(|(prefix, _)| skip(rest, prefix));
        return Ok(Term::Contains(
            part.map_or(Part::Any, |it| it.1),
            finder(word(rest)?),
        ));
    }
    let end = rest.find(|it: char| it.is_whitespace() || "=!<>:".contains(it));
    let (path, after) = rest.split_at(end.unwrap_or(rest.len()));
    let steps = path.split(['.', '[', ']']).filter(|it| !it.is_empty());
    let pointer = steps
        .map(|it| format!("/{}", it.replace('~', "~0").replace('/', "~1")))
        .collect();
    *rest = after.trim_start();
    let comparison = COMPARISONS
        .into_iter()
        .find(|(operator, _)| skip(rest, operator));
    if comparison.is_none() && !skip(rest, ":") {
        return Err(format!(
            "`.{path}` needs a comparison, such as `.{path} = 5`; to look for this text, put it in quotes"
        ));
    }
    *rest = rest.trim_start();
    let (is_quoted, word) = (rest.starts_with('"'), word(rest)?);
    Ok(match comparison {
        None => Term::FieldContains(pointer, finder(word)),
        Some((_, accepted)) => {
            let literal = word.parse().ok().filter(|_| !is_quoted);
            Term::Field(
                pointer,
                accepted,
                literal.unwrap_or_else(|| Value::from(word)),
            )
        }
    })
}

fn word<'a>(rest: &mut &'a str) -> Result<&'a str, String> {
    let text = *rest;
    let (word, after) = match text.strip_prefix('"') {
        Some(quoted) => quoted
            .split_once('"')
            .ok_or("the filter has a quote that is not closed")?,
        None if text.is_empty() || text.starts_with(char::is_whitespace) => {
            return Err("the filter lacks a word after `-`, `:` or a comparison".to_owned());
        }
        None => text.split_once(char::is_whitespace).unwrap_or((text, "")),
    };
    *rest = after;
    Ok(word)
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    let after = rest.strip_prefix(prefix);
    *rest = after.unwrap_or(rest);
    after.is_some()
}

fn finder(word: &str) -> Box<Finder<'static>> {
    Box::new(Finder::new(&word.to_ascii_lowercase()).into_owned())
}

#[cfg(test)]
mod tests {
    use records::{Batch, BatchBuilder, Codec, Header, RecordViews};
    use types::TimestampMs;

    use super::*;

    /// The numbers of the records that match.
    fn chosen(filter: &str) -> Result<Vec<i32>, String> {
        let mut builder = BatchBuilder::new(Codec::None);
        let trace = [Header::new("trace", Some("abc".into()))];
        for (key, value, headers) in [
            (
                "Ann",
                r#"{"sum":5,"city":"New York","items":[{"id":"7"}]}"#,
                &[][..],
            ),
            (
                "bob",
                r#"{"sum":500.5,"city":"Bern","paid":true,"n":9007199254740993}"#,
                &trace[..],
            ),
            ("Anna", "no JSON, says Bob", &[][..]),
        ] {
            builder.append(
                TimestampMs(1),
                Some(key.as_bytes()),
                Some(value.as_bytes()),
                headers,
            );
        }
        let body = Batch::parse(&builder.build()).unwrap().body(0).unwrap();
        let (filter, mut scratch) = (Filter::parse(filter)?, Scratch::default());
        let records = RecordViews::new(&body, 3).unwrap().map(Result::unwrap);
        Ok(records
            .filter(|it| filter.matches(it, &mut scratch))
            .map(|it| it.offset_delta)
            .collect())
    }

    #[test]
    fn terms_choose_records() {
        for (filter, expected) in [
            ("", &[0, 1, 2][..]),
            ("BOB", &[1, 2]),
            ("key:bob", &[1]),
            ("value:bob", &[2]),
            ("key=Ann", &[0]),
            ("header:trace abc", &[1]),
            ("ann -\"new york\"", &[2]),
            (".sum > 100", &[1]),
            (".sum<=5 .city=\"New York\"", &[0]),
            (".city != Bern", &[0]),
            (".city:york", &[0]),
            (".items[0].id = 7", &[0]),
            (".paid = true", &[1]),
            ("-.paid = true", &[0, 2]),
            (".n = 9007199254740992", &[]),
        ] {
            assert_eq!(chosen(filter).unwrap(), expected, "{filter}");
        }
    }

    #[test]
    fn mistakes_are_refused() {
        for filter in ["\"open", "key:", "- a", ".sum", ".sum >", &"a ".repeat(17)] {
            assert!(chosen(filter).is_err(), "{filter}");
        }
    }
}
