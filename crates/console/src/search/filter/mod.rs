//! The language of filters. docs/using/console.md has its terms.
//!
//! A term compares values, and not their spelling: `1.50` is `1.5`, `\u00fc` is `ü`, and no number is rounded.
//!
//! It runs in the broker's process, so a term takes time only in proportion to the size of the record. The jq of
//! `ottla consume --filter` can loop for ever, fill the memory, and read the environment.
//!
//! | Module | Contents |
//! |---|---|
//! | `parse` | reads a filter, and refuses terms that cannot mean what they seem to mean |
//! | `word` | "contains" |
//! | `compare` | `=`, `<` and the others |
//! | `decimal` | numbers of any length |
//! | `json` | fields and escapes |

mod compare;
mod decimal;
mod json;
mod parse;
mod word;

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;

use records::RecordView;
use serde::Serialize;

use self::compare::Comparison;
use self::json::Step;
use self::word::Word;
use super::integer;

pub(super) use self::word::Scratch;

/// A larger key or value has no fields. Each step of each path reads it again.
const JSON_BYTES_MAX: usize = 8 << 20;

pub(crate) struct Filter(Node);

enum Node {
    Term(Box<Term>),
    Not(Box<Node>),
    All(Vec<Node>),
    Any(Vec<Node>),
}

pub(super) struct Term {
    target: Target,
    condition: Condition,
}

#[derive(Clone)]
enum Target {
    Part(Part),
    /// The values of the headers with this name.
    Header(String),
    Field(Field),
}

enum Condition {
    Contains(Box<Word>),
    Compare(Comparison),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Any,
    Key,
    Value,
    Header,
}

#[derive(Clone)]
struct Field {
    /// As the user has written it.
    name: String,
    part: Part,
    path: Vec<Step>,
    /// Whether a record has had it. `None` before it was looked for.
    was_found: Cell<Option<bool>>,
    has_met_other_data: Cell<bool>,
}

/// What a filter looks at.
pub(super) struct Subject<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// The record with the headers.
    pub headers: Option<&'a RecordView<'a>>,
}

/// What the records so far say about the fields of a filter. It explains why a search misses records.
#[derive(Default, Serialize)]
pub(super) struct Fields<'a> {
    /// The fields that were looked for, and whether a record has had them.
    found: BTreeMap<&'a str, bool>,
    /// Whether a key or a value could not be read as JSON.
    has_other_data: bool,
}

impl Filter {
    pub fn parse(text: &str) -> Result<Filter, String> {
        match text.trim().is_empty() {
            true => Ok(Filter::everything()),
            false => parse::filter(text).map(Filter),
        }
    }

    pub fn everything() -> Filter {
        Filter(Node::All(Vec::new()))
    }

    pub(super) fn matches(&self, subject: &Subject<'_>, scratch: &mut Scratch) -> bool {
        self.0.passes(subject, scratch)
    }

    /// The terms that a record has and that make it match. It is empty if the record does not match.
    pub(super) fn reasons(&self, subject: &Subject<'_>, scratch: &mut Scratch) -> Vec<&Term> {
        let mut terms = Vec::new();
        self.0.add_reasons(subject, scratch, true, &mut terms);
        terms
    }

    pub(super) fn fields(&self) -> Fields<'_> {
        let mut fields = Fields::default();
        self.0.add_fields(&mut fields);
        fields
    }
}

impl Node {
    fn passes(&self, subject: &Subject<'_>, scratch: &mut Scratch) -> bool {
        match self {
            Node::Term(term) => term.holds(subject, scratch),
            Node::Not(node) => !node.passes(subject, scratch),
            Node::All(nodes) => nodes.iter().all(|it| it.passes(subject, scratch)),
            Node::Any(nodes) => nodes.iter().any(|it| it.passes(subject, scratch)),
        }
    }

    /// Adds the terms that the record has, and that help this node to have the result `wanted`.
    fn add_reasons<'a>(
        &'a self,
        subject: &Subject<'_>,
        scratch: &mut Scratch,
        wanted: bool,
        terms: &mut Vec<&'a Term>,
    ) {
        if self.passes(subject, scratch) != wanted {
            return;
        }
        match self {
            Node::Term(term) => terms.extend(wanted.then_some(&**term)),
            Node::Not(node) => node.add_reasons(subject, scratch, !wanted, terms),
            Node::All(nodes) | Node::Any(nodes) => {
                (nodes.iter()).for_each(|it| it.add_reasons(subject, scratch, wanted, terms));
            }
        }
    }

    fn add_fields<'a>(&'a self, fields: &mut Fields<'a>) {
        match self {
            Node::Term(term) => {
                let Target::Field(field) = &term.target else {
                    return;
                };
                if let Some(was_found) = field.was_found.get() {
                    *fields.found.entry(&field.name).or_default() |= was_found;
                }
                fields.has_other_data |= field.has_met_other_data.get();
            }
            Node::Not(node) => node.add_fields(fields),
            Node::All(nodes) | Node::Any(nodes) => {
                nodes.iter().for_each(|it| it.add_fields(fields));
            }
        }
    }

    fn needs_json(&self) -> bool {
        match self {
            Node::Term(term) => matches!(term.target, Target::Field(_)),
            Node::Not(node) => node.needs_json(),
            Node::All(nodes) | Node::Any(nodes) => nodes.iter().any(Node::needs_json),
        }
    }
}

impl Term {
    /// One of several values is enough, except for `!=`, which holds if there are values and none is equal.
    fn holds(&self, subject: &Subject<'_>, scratch: &mut Scratch) -> bool {
        let (mut exists, mut has_hit) = (false, false);
        let headers = || subject.headers.into_iter().flat_map(RecordView::headers);
        let mut hits = |bytes| self.condition.hits_bytes(bytes, scratch);
        match &self.target {
            Target::Part(part) => {
                exists = true;
                has_hit = (part.covers(Part::Key) && hits(subject.key))
                    || (part.covers(Part::Value) && hits(subject.value))
                    || (part.covers(Part::Header)
                        && headers().any(|(key, value)| hits(Some(key)) || hits(value)));
            }
            Target::Header(name) => {
                for (_, value) in headers().filter(|it| it.0 == name.as_bytes()) {
                    exists = true;
                    has_hit |= hits(value);
                }
            }
            Target::Field(field) => {
                exists = field.visit(subject, &mut |json| {
                    has_hit = has_hit || self.condition.hits_json(json, scratch);
                });
            }
        }
        exists && has_hit != self.condition.is_negative()
    }

    /// The places in the `text` of a part that have made this term hold. `header` is the name, if `text` is a header's value.
    pub fn places(&self, part: Part, header: Option<&[u8]>, text: &str) -> Vec<Range<usize>> {
        let mut places = Vec::new();
        let mut add = |found: &str| {
            let start = found.as_ptr().addr() - text.as_ptr().addr();
            match &self.condition {
                Condition::Contains(word) => {
                    let within = word.places(found).into_iter();
                    places.extend(within.map(|it| start + it.start..start + it.end));
                }
                Condition::Compare(_) => places.push(start..start + found.len()),
            }
        };
        match &self.target {
            Target::Part(searched) if searched.covers(part) => add(text),
            Target::Header(name) if header == Some(name.as_bytes()) => add(text),
            Target::Field(field) if field.part == part => {
                let (condition, mut scratch) = (&self.condition, Scratch::default());
                json::visit_fields(text, &field.path, &mut |json| {
                    if condition.hits_json(json, &mut scratch) != condition.is_negative() {
                        add(json);
                    }
                });
            }
            _ => {}
        }
        places
    }
}

impl Condition {
    /// For `!=`, a hit is an equal value.
    fn is_negative(&self) -> bool {
        matches!(self, Condition::Compare(it) if it.is_negative())
    }

    /// Tests a whole key, value or header.
    fn hits_bytes(&self, bytes: Option<&[u8]>, scratch: &mut Scratch) -> bool {
        match (self, bytes) {
            (Condition::Compare(comparison), _) => comparison.hits_bytes(bytes),
            (Condition::Contains(_), None) => false,
            (Condition::Contains(word), Some(bytes)) => match integer::read(bytes) {
                Some(number) => word.is_in_integer(number, scratch),
                None => word.is_in(bytes, scratch),
            },
        }
    }

    fn hits_json(&self, json: &str, scratch: &mut Scratch) -> bool {
        match self {
            Condition::Compare(comparison) => comparison.hits_json(json),
            Condition::Contains(word) => match json::string(json.as_bytes()) {
                Some(text) => word.is_in_plain(&text, scratch),
                None => word.is_in(json.as_bytes(), scratch),
            },
        }
    }
}

impl Field {
    /// Passes on the JSON of each value that the path leads to. Returns whether the record is JSON and has one.
    fn visit(&self, subject: &Subject<'_>, visitor: &mut dyn FnMut(&str)) -> bool {
        let bytes = match self.part {
            Part::Key => subject.key,
            _ => subject.value,
        };
        let Some(bytes) = bytes else {
            return false;
        };
        let mut exists = false;
        let is_json = bytes.len() <= JSON_BYTES_MAX
            && std::str::from_utf8(bytes).is_ok_and(|text| {
                json::visit_fields(text, &self.path, &mut |json| {
                    exists = true;
                    visitor(json);
                })
            });
        match is_json {
            true => self.was_found.update(|it| it.max(Some(exists))),
            false => self.has_met_other_data.set(true),
        }
        is_json && exists
    }
}

impl Part {
    fn covers(self, part: Part) -> bool {
        self == Part::Any || self == part
    }
}
