//! Finds the places in a record that made it match a filter, so that the browser can highlight them.

use std::ops::Range;

use super::filter::{Part, Term};

/// For one key, value or header.
const MARKS_MAX: usize = 200;

/// The ranges of bytes in `text` that these terms have found: sorted, and without overlaps.
///
/// `header` is the name, if `text` is a header's value.
pub(super) fn find(
    terms: &[&Term],
    part: Part,
    header: Option<&[u8]>,
    text: &str,
) -> Vec<Range<usize>> {
    let mut marks = Vec::from_iter(terms.iter().flat_map(|it| it.places(part, header, text)));
    marks.retain(|it| !it.is_empty());
    marks.sort_by_key(|it| it.start);
    marks.dedup_by(|later, kept| {
        let touches = later.start <= kept.end;
        if touches {
            kept.end = kept.end.max(later.end);
        }
        touches
    });
    marks.truncate(MARKS_MAX);
    marks
}

/// The parts of `marks` that lie in `shown`, counted from its start as JavaScript counts: in units of UTF-16.
pub(super) fn for_browser(
    marks: &[Range<usize>],
    text: &str,
    shown: &Range<usize>,
) -> Vec<[usize; 2]> {
    let (mut bytes, mut units) = (shown.start, 0);
    let mut advance = |to: usize| {
        let to = to.clamp(shown.start, shown.end);
        units += text[bytes..to].encode_utf16().count();
        bytes = to;
        units
    };
    let marks = marks.iter().map(|it| [advance(it.start), advance(it.end)]);
    marks.filter(|[start, end]| start < end).collect()
}

#[cfg(test)]
mod tests {
    use super::super::filter::{Filter, Scratch, Subject};
    use super::*;

    /// The value with its marks in brackets.
    fn marked(filter: &str, value: &str) -> String {
        let filter = Filter::parse(filter).unwrap();
        let subject = Subject {
            key: None,
            value: Some(value.as_bytes()),
            headers: None,
        };
        let terms = filter.reasons(&subject, &mut Scratch::default());
        let mut text = value.to_owned();
        for mark in find(&terms, Part::Value, None, value).iter().rev() {
            text.insert(mark.end, '»');
            text.insert(mark.start, '«');
        }
        text
    }

    #[test]
    fn only_what_made_the_record_match_is_marked() {
        let json = r#" {"é":"Bern", "items" : [1, {"id": 7.5 ,"a/b":"in Bern"}], "id":7.5}"#;
        for (filter, value, expected) in [
            ("PAID", "paid, Paid", "«paid», «Paid»"),
            ("abc bcd OR x", "abcde", "«abcd»e"),
            ("a OR (b c)", "a b", "«a» b"),
            ("a NOT (b c)", "a b", "«a» b"),
            ("NOT (-a OR z)", "a b", "«a» b"),
            ("key:a OR b \"\"", "a b", "a «b»"),
            ("z", "a b", "a b"),
            ("üll", r#"["\n M\u00dcller"]"#, r#"["\n M«\u00dcll»er"]"#),
            (
                ".a[].b = 2",
                r#"{"a":[{"b":1},{"b":2.0}]}"#,
                r#"{"a":[{"b":1},{"b":«2.0»}]}"#,
            ),
            (".items.1.id > 7", json, &json.replace("7.5 ", "«7.5» ")),
            (
                ".items.1.a/b:bern",
                json,
                &json.replace("in Bern", "in «Bern»"),
            ),
        ] {
            assert_eq!(marked(filter, value), expected, "{filter}");
        }
    }

    #[test]
    fn the_browser_gets_units_of_utf16() {
        let text = "é😀ab cd";
        assert_eq!(
            for_browser(&[6..8, 9..11], text, &(0..10)),
            [[3, 5], [6, 7]]
        );
        assert_eq!(for_browser(&[0..2, 6..8], text, &(7..11)), [[0, 1]]);
    }
}
