//! Compares the filter with an evaluation that never sees the text of a record.
//!
//! Each case is a tree of big integers and strings. The filter gets it as JSON in a random spelling. The expected result
//! comes from the tree, by the arithmetic of `num-bigint` and the methods of `str`.

use std::cmp::Ordering;

use num_bigint::BigInt;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;

use super::{Filter, Part, Scratch, Subject};

const NAMES: [&str; 3] = ["a", "b", "ü"];
const OPERATORS: [&str; 6] = ["=", "!=", "<", "<=", ">", ">="];
/// With those that make up escapes, so that a search in the spelling would find them.
const CHARACTERS: [char; 14] = [
    'n', 'N', 'u', '0', 'f', 'ü', 'Ü', 'я', 'Я', '😀', '/', '\n', '"', '\\',
];

#[derive(Clone, Debug)]
enum Tree {
    Number(Number),
    /// A number in a string.
    Amount(Number),
    Text(String),
    Array(Vec<Tree>),
    Object(Vec<(&'static str, Tree)>),
}

/// `digits × 10^power`
#[derive(Clone, Debug)]
struct Number {
    digits: BigInt,
    power: i32,
}

/// Neighbours of a few large numbers, which an `f64` cannot tell apart.
fn number() -> impl Strategy<Value = Number> {
    let bases = [
        "0",
        "9007199254740992",
        "-9400111899223197503550",
        "340282366920938463463374607431768211456000",
    ];
    let power = select(vec![0, 0, 0, 1, -1, -30]);
    (select(bases.to_vec()), -1..=1, power).prop_map(|(base, step, power): (_, i32, _)| Number {
        digits: base.parse::<BigInt>().unwrap() + step,
        power,
    })
}

fn text(length_max: usize) -> impl Strategy<Value = String> {
    vec(select(CHARACTERS.to_vec()), 1..=length_max).prop_map(String::from_iter)
}

/// An object whose members are `leaves`, or arrays and objects of them.
fn tree(leaves: impl Strategy<Value = Tree> + 'static) -> impl Strategy<Value = Tree> {
    fn object(members: BoxedStrategy<Tree>) -> impl Strategy<Value = Tree> {
        let members = btree_map(select(NAMES.to_vec()), members, 2..=3);
        members.prop_map(|it| Tree::Object(it.into_iter().collect()))
    }
    let nested = leaves.prop_recursive(2, 8, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Tree::Array),
            object(inner)
        ]
    });
    object(nested.boxed())
}

/// The choices of a writer of JSON.
struct Speller(std::iter::Cycle<std::vec::IntoIter<usize>>);

impl Speller {
    fn new(choices: Vec<usize>) -> Speller {
        Speller(choices.into_iter().cycle())
    }

    fn below(&mut self, count: usize) -> usize {
        self.0.next().unwrap() % count
    }

    fn tree(&mut self, tree: &Tree) -> String {
        let comma = [",", " ,\n"][self.below(2)];
        match tree {
            Tree::Number(number) => self.number(number, true),
            Tree::Amount(number) => {
                let amount = self.number(number, false);
                self.string(&amount)
            }
            Tree::Text(text) => self.string(text),
            Tree::Array(items) => {
                let items = Vec::from_iter(items.iter().map(|it| self.tree(it)));
                format!("[{}]", items.join(comma))
            }
            Tree::Object(members) => {
                let members = (members.iter())
                    .map(|(name, it)| format!("{}: {}", self.string(name), self.tree(it)));
                format!("{{{}}}", Vec::from_iter(members).join(comma))
            }
        }
    }

    fn number(&mut self, number: &Number, has_exponent: bool) -> String {
        let exponent = match has_exponent {
            true => [0, 0, -2, 25][self.below(4)],
            false => 0,
        };
        let places = (exponent - number.power).max(0) + self.below(3) as i32;
        let scaled = number.scaled(exponent - places);
        let width = places as usize + 1;
        let mut text = format!("{:0>width$}", scaled.magnitude().to_string());
        if places > 0 {
            text.insert(text.len() - places as usize, '.');
        }
        if exponent != 0 {
            text += &format!("{}{exponent}", ["e", "E"][self.below(2)]);
        }
        let sign = if scaled < BigInt::ZERO { "-" } else { "" };
        format!("{sign}{text}")
    }

    fn string(&mut self, text: &str) -> String {
        let mut json = String::new();
        for character in text.chars() {
            let units = character.encode_utf16(&mut [0; 2]).to_vec().into_iter();
            match (self.below(4), character) {
                (0, _) => json.extend(units.map(|it| format!("\\u{it:04x}"))),
                (1, _) => json.extend(units.map(|it| format!("\\u{it:04X}"))),
                (_, '\n') => json += "\\n",
                (2, '/') | (_, '"' | '\\') => json.extend(['\\', character]),
                _ => json.push(character),
            }
        }
        format!("\"{json}\"")
    }
}

impl Number {
    /// The number in units of `10^power`.
    fn scaled(&self, power: i32) -> BigInt {
        &self.digits * BigInt::from(10).pow((self.power - power).try_into().unwrap())
    }
}

impl Tree {
    fn at(&self, path: &[&str]) -> Vec<&Tree> {
        match (self, path) {
            (_, []) => vec![self],
            (Tree::Object(members), [name, rest @ ..]) => {
                let named = members.iter().filter(|it| it.0 == *name);
                named.flat_map(|it| it.1.at(rest)).collect()
            }
            (Tree::Array(items), _) => {
                let objects = items.iter().filter(|it| matches!(it, Tree::Object(_)));
                objects.flat_map(|it| it.at(path)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The result of a comparison, in which `order` compares one value with the operand.
    fn passes(
        &self,
        path: &[&str],
        operator: &str,
        order: impl Fn(&Tree) -> Option<Ordering>,
    ) -> bool {
        let found = self.at(path);
        let items = found.iter().flat_map(|it| match it {
            Tree::Array(items) => &items[..],
            other => std::slice::from_ref(*other),
        });
        let mut orders = items.filter_map(order);
        match operator {
            "=" => orders.any(Ordering::is_eq),
            "!=" => !found.is_empty() && orders.all(Ordering::is_ne),
            "<" => orders.any(Ordering::is_lt),
            "<=" => orders.any(Ordering::is_le),
            ">" => orders.any(Ordering::is_gt),
            _ => orders.any(Ordering::is_ge),
        }
    }
}

/// Whether the value matches. The places of its matches must be there, and lie between characters.
fn matches(filter: &str, value: &str) -> bool {
    let subject = Subject {
        key: None,
        value: Some(value.as_bytes()),
        headers: None,
    };
    let (filter, mut scratch) = (Filter::parse(filter).unwrap(), Scratch::default());
    for term in filter.reasons(&subject, &mut scratch) {
        let places = term.places(Part::Value, None, value);
        assert!(!places.is_empty());
        assert!(places.into_iter().all(|it| value.get(it).is_some()));
    }
    filter.matches(&subject, &mut scratch)
}

fn choices() -> impl Strategy<Value = Vec<usize>> {
    vec(0..12usize, 23)
}

fn path() -> impl Strategy<Value = Vec<&'static str>> {
    vec(select(NAMES.to_vec()), 1..=2)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn numbers_compare_as_big_integers_do(
        tree in tree(prop_oneof![number().prop_map(Tree::Number), number().prop_map(Tree::Amount)]),
        path in path(),
        operand in number(),
        choices in choices(),
    ) {
        let mut speller = Speller::new(choices);
        let (json, written) = (speller.tree(&tree), speller.number(&operand, false));
        for operator in OPERATORS {
            let expected = tree.passes(&path, operator, |it| match it {
                Tree::Number(it) | Tree::Amount(it) => Some(it.scaled(-30).cmp(&operand.scaled(-30))),
                _ => None,
            });
            let filter = format!(".{} {operator} {written}", path.join("."));
            prop_assert_eq!(matches(&filter, &json), expected, "{} in {}", filter, json);
        }
    }

    #[test]
    fn strings_compare_as_their_characters_do(
        tree in tree(text(1).prop_map(Tree::Text)),
        path in path(),
        operand in text(1),
        choices in choices(),
    ) {
        let json = Speller::new(choices).tree(&tree);
        for operator in OPERATORS {
            let expected = tree.passes(&path, operator, |it| match it {
                Tree::Text(it) => Some(it.cmp(&operand)),
                _ => None,
            });
            let filter = format!(".{} {operator} '{operand}'", path.join("."));
            prop_assert_eq!(matches(&filter, &json), expected, "{} in {}", filter, json);
        }
    }

    #[test]
    fn a_word_is_found_in_any_spelling(text in text(30), word in text(2), choices in choices()) {
        let json = Speller::new(choices).string(&text);
        // A word with an escape also stands for its character.
        let meant = serde_json::from_str(&format!("\"{word}\"")).unwrap_or(word.clone());
        let has = |text: &str| [&word, &meant].iter().any(|it| text.to_lowercase().contains(&it.to_lowercase()));
        prop_assert_eq!(matches(&format!("'{word}'"), &json), has(&format!("\"{text}\"")), "{} in {}", word, json);
        prop_assert_eq!(matches(&format!(".0:'{word}'"), &format!("[{json}]")), has(&text), "{} in {}", word, json);
    }

    #[test]
    fn any_filter_is_read_or_refused(
        pieces in vec(select(vec![
            "key", "value", "header", ".", "[", "]", "*", "(", ")", "\"", "'", "“", "”", "\\", " ", "=", "<", "!", ":", "-", "1", "e", "ü", "OR",
        ]), 1..8),
    ) {
        match Filter::parse(&pieces.concat()) {
            Ok(filter) => {
                let value = Some(r#"{"e":[1,"\u00fc"],"1":{}}"#.as_bytes());
                let (subject, mut scratch) = (Subject { key: value, value, headers: None }, Scratch::default());
                let has_reasons = !filter.reasons(&subject, &mut scratch).is_empty();
                prop_assert!(!has_reasons || filter.matches(&subject, &mut scratch));
            }
            Err(why) => prop_assert!(!why.is_empty()),
        }
    }
}
