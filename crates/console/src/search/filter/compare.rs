//! Compares a field, a key, a value or a header with the operand of a term.
//!
//! | The record has | It is equal to the operand if | It is ordered |
//! |---|---|---|
//! | a number | that is the same number | as a number |
//! | text | that is the same text, the same instant, or without quotes the same amount | as a number or an instant if both are one, or else as text |
//! | `true`, `false`, `null`, `[]`, `{}` | that is this word | not at all |
//! | an array | an item is | by each item |

use std::cmp::Ordering;

use jiff::Timestamp;

use super::decimal::Decimal;
use super::json;
use crate::search::integer;

const CONSTANTS: [&str; 5] = ["true", "false", "null", "[]", "{}"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    Unequal,
    /// The results that it accepts.
    Order(&'static [Ordering]),
}

pub(super) struct Comparison {
    operator: Operator,
    operand: String,
    /// Whether the operand may be compared with text that is no number, and only as it is written.
    is_text: bool,
    /// Whether text is a hit only if it has the operand's bytes.
    is_verbatim: bool,
    is_number: bool,
    integer: Option<i64>,
    instant: Option<Timestamp>,
    constant: Option<&'static str>,
}

impl Comparison {
    pub fn new(operator: Operator, operand: &str, is_quoted: bool) -> Comparison {
        let is_number = Decimal::parse(operand).is_some();
        let (is_text, instant) = (is_quoted || !is_number, operand.parse().ok());
        Comparison {
            operator,
            operand: operand.to_owned(),
            is_text,
            is_verbatim: is_text && instant.is_none() && !matches!(operator, Operator::Order(_)),
            is_number,
            integer: operand.parse().ok(),
            instant,
            constant: (CONSTANTS.into_iter()).find(|it| it.eq_ignore_ascii_case(operand)),
        }
    }

    /// For `!=`, a hit is an equal value.
    pub fn is_negative(&self) -> bool {
        self.operator == Operator::Unequal
    }

    /// Tests a whole key, value or header.
    pub fn hits_bytes(&self, bytes: Option<&[u8]>) -> bool {
        let Some(bytes) = bytes else {
            return self.hits_constant("null");
        };
        if self.is_verbatim && bytes.len() != 8 && bytes.first() != Some(&b'"') {
            return bytes == self.operand.as_bytes();
        }
        if let Some(number) = integer::read(bytes) {
            return match self.integer {
                Some(operand) => self.accepts(number.cmp(&operand)),
                None => self.is_number && self.hits_number(&number.to_string()),
            };
        }
        // The bytes of a few integers happen to be text.
        let is_integer = || self.integer.is_some_and(|it| it.to_be_bytes() == bytes);
        // A schema of a string gives JSON in quotes.
        match (json::string(bytes), self.operator) {
            (Some(text), Operator::Order(_)) => self.hits_text(&text),
            (None, Operator::Order(_)) => self.hits_text(bytes),
            (text, _) => {
                self.hits_text(bytes) || text.is_some_and(|it| self.hits_text(&it)) || is_integer()
            }
        }
    }

    pub fn hits_json(&self, json: &str) -> bool {
        let mut has_hit = self.hits_item(json);
        if json.starts_with('[') {
            json::visit_children(json, &mut |_, item| has_hit |= self.hits_item(item));
        }
        has_hit
    }

    fn hits_item(&self, json: &str) -> bool {
        match json::string(json.as_bytes()) {
            Some(text) => self.hits_text(&text),
            None => self.hits_number(json) || self.hits_constant(json),
        }
    }

    fn hits_number(&self, text: &str) -> bool {
        (self.numbers(text.as_bytes())).is_some_and(|[a, b]| self.accepts(a.compare(b)))
    }

    fn hits_constant(&self, json: &str) -> bool {
        let signs = json.bytes().filter(|it| !it.is_ascii_whitespace());
        !matches!(self.operator, Operator::Order(_))
            && self.constant.is_some_and(|it| signs.eq(it.bytes()))
    }

    fn hits_text(&self, text: &[u8]) -> bool {
        let instants = self.instant.and_then(|operand| {
            let found: Timestamp = std::str::from_utf8(text).ok()?.parse().ok()?;
            Some(found.cmp(&operand))
        });
        let as_text = || text.cmp(self.operand.as_bytes());
        // Ids and amounts are often strings of digits.
        let order = instants.or_else(|| match self.operator {
            Operator::Order(_) => match self.numbers(text) {
                Some([a, b]) => Some(a.compare(b)),
                None => self.is_text.then(as_text),
            },
            _ if self.is_text => Some(as_text()),
            _ => match self.numbers(text) {
                Some([a, b]) if a.is_plain && b.is_plain => Some(a.compare(b)),
                _ => Some(as_text()),
            },
        });
        order.is_some_and(|it| self.accepts(it))
    }

    /// `text` and the operand, if both are numbers.
    fn numbers<'a>(&'a self, text: &'a [u8]) -> Option<[Decimal<'a>; 2]> {
        if !self.is_number {
            return None;
        }
        let found = Decimal::parse(std::str::from_utf8(text).ok()?)?;
        Some([found, Decimal::parse(&self.operand)?])
    }

    fn accepts(&self, order: Ordering) -> bool {
        match self.operator {
            Operator::Order(accepted) => accepted.contains(&order),
            Operator::Equal | Operator::Unequal => order.is_eq(),
        }
    }
}
