//! Finds the right text of a place, and writes the wrong one.
//!
//! Texts are compared as tokens, without white space, comments and trailing commas. So neither rustfmt
//! nor a new comment breaks a place. A wrong text adds no lines, so a panic in the copy names the line of
//! the source.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::catalogue::{Bug, Place};

const SWITCH: &str = "::switches::is_on!";

/// The files with places, and their texts with the bugs.
pub(super) fn plant(
    bugs: &[Bug],
    read: impl Fn(&str) -> Option<String>,
    problems: &mut Vec<String>,
) -> BTreeMap<String, String> {
    check_switches(bugs, problems);
    let mut files = BTreeMap::<_, Vec<_>>::new();
    for bug in bugs {
        for place in &bug.places {
            files.entry(&place.file).or_default().push((bug, place));
        }
    }
    let mut texts = BTreeMap::new();
    for (file, places) in files {
        let text = read(file).unwrap_or_default();
        let source = Source::new(&text);
        let mut edits = Vec::new();
        for (number, (bug, place)) in places.into_iter().enumerate() {
            match source.find(place) {
                Ok(range) => edits.extend(Edit::of(bug, place, range, number)),
                Err(problem) => problems.push(format!("{}: {problem}", bug.label())),
            }
        }
        texts.insert(file.clone(), apply(&text, edits, problems));
    }
    texts
}

/// Each bug must have a switch, and each switch a bug.
fn check_switches(bugs: &[Bug], problems: &mut Vec<String>) {
    let names = BTreeSet::from_iter(bugs.iter().map(|it| it.name.as_str()));
    let mut switched = BTreeSet::new();
    for bug in bugs {
        for rest in (bug.places.iter()).flat_map(|it| it.wrong.split("$bug").skip(1)) {
            let other = rest.strip_prefix("(\"").and_then(|it| it.split('"').next());
            let name = other.unwrap_or(&bug.name);
            if !names.contains(name) {
                problems.push(format!("{}: no bug is called {name}", bug.label()));
            }
            switched.insert(name);
        }
    }
    for bug in bugs
        .iter()
        .filter(|it| !switched.contains(it.name.as_str()))
    {
        problems.push(format!("{}: no wrong text has its `$bug`", bug.label()));
    }
}

struct Source<'a> {
    words: Vec<&'a str>,
    /// Where each word begins in the text.
    starts: Vec<usize>,
}

impl<'a> Source<'a> {
    fn new(text: &'a str) -> Source<'a> {
        let (mut words, mut starts) = (Vec::new(), Vec::new());
        for (start, word) in tokens(text) {
            if matches!(word, ")" | "]" | "}") && words.pop_if(|it| *it == ",").is_some() {
                starts.pop();
            }
            words.push(word);
            starts.push(start);
        }
        Source { words, starts }
    }

    /// The bytes of the right text.
    fn find(&self, place: &Place) -> Result<Range<usize>, String> {
        let Place { file, right, .. } = place;
        let (scopes, scope) = match &place.function {
            Some(name) => (self.functions(name), format!("`{name}` of {file}")),
            None => (Vec::from_iter(Some(0..self.words.len())), file.clone()),
        };
        if scopes.is_empty() {
            return Err(format!("there is no function {scope}"));
        }
        let words = Source::new(right).words;
        let is_right = |at: &usize| !words.is_empty() && self.words[*at..].starts_with(&words);
        match Vec::from_iter(scopes.into_iter().flatten().filter(is_right))[..] {
            [first] => {
                let last = first + words.len() - 1;
                Ok(self.starts[first]..self.starts[last] + self.words[last].len())
            }
            ref all => Err(format!("`{right}` occurs {} times in {scope}", all.len())),
        }
    }

    /// The words of all functions with this name.
    fn functions(&self, name: &str) -> Vec<Range<usize>> {
        let end_of = |start: usize| {
            let mut depth = 0;
            (start..self.words.len()).find(|at| {
                let word = self.words[*at];
                depth += i32::from(matches!(word, "(" | "[" | "{"));
                depth -= i32::from(matches!(word, ")" | "]" | "}"));
                depth == 0 && matches!(word, "}" | ";")
            })
        };
        let starts =
            (0..self.words.len()).filter(|at| self.words[*at..].starts_with(&["fn", name]));
        starts.filter_map(|at| Some(at..end_of(at)? + 1)).collect()
    }
}

/// Words, literals and single signs with their positions, and no comments.
fn tokens(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut rest = text;
    let all = std::iter::from_fn(move || {
        rest = rest.trim_start();
        let (start, token);
        (start, (token, rest)) = (text.len() - rest.len(), rest.split_at(token_len(rest)?));
        Some((start, token))
    });
    all.filter(|(_, token)| !token.starts_with("//") && !token.starts_with("/*"))
}

fn token_len(text: &str) -> Option<usize> {
    let through = |from: usize, end: &str| Some(from + text.get(from..)?.find(end)? + end.len());
    let is_word = |it: char| it.is_alphanumeric() || it == '_';
    let first = text.chars().next()?;
    match text.as_bytes() {
        [b'/', b'/', ..] => text.find('\n').or(Some(text.len())),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'r', b'"', ..] => through(2, "\""),
        [b'r', b'#', b'"', ..] => through(3, "\"#"),
        [b'"', rest @ ..] => {
            let mut at = 0;
            while *rest.get(at)? != b'"' {
                at += 1 + usize::from(rest[at] == b'\\');
            }
            Some(at + 2)
        }
        [b'\'', b'\\', ..] => through(3, "'"),
        [b'\'', _, b'\'', ..] => Some(3),
        _ if is_word(first) => text.find(|it| !is_word(it)).or(Some(text.len())),
        _ => Some(first.len_utf8()),
    }
}

/// Replaces some bytes of a file, or inserts a text if there are none.
struct Edit<'a> {
    range: Range<usize>,
    order: Order,
    text: String,
    bug: &'a Bug,
}

/// Of edits that begin at the same byte. It nests the places that surround their right texts. If two
/// surround the same text, the later entry is the outer one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Order {
    After {
        start: Reverse<usize>,
        number: usize,
    },
    Before {
        end: Reverse<usize>,
        number: Reverse<usize>,
    },
    Instead,
}

impl<'a> Edit<'a> {
    fn of(bug: &'a Bug, place: &Place, right: Range<usize>, number: usize) -> Vec<Edit<'a>> {
        let edit = |range, order, text: &str| {
            let text = (one_line(text).replace("$bug(", &format!("{SWITCH}(")))
                .replace("$bug", &format!("{SWITCH}({:?})", bug.name));
            Edit {
                range,
                order,
                text,
                bug,
            }
        };
        let Some((before, after)) = place.wrong.split_once("$right") else {
            return vec![edit(right, Order::Instead, &place.wrong)];
        };
        let Range { start, end } = right;
        let opens = Order::Before {
            end: Reverse(end),
            number: Reverse(number),
        };
        let closes = Order::After {
            start: Reverse(start),
            number,
        };
        vec![
            edit(start..start, opens, before),
            edit(end..end, closes, after),
        ]
    }
}

fn one_line(text: &str) -> String {
    let (mut line, mut end) = (String::new(), 0);
    for (start, token) in tokens(text) {
        line.extend((start > end).then_some(' '));
        line += token;
        end = start + token.len();
    }
    line
}

fn apply(text: &str, mut edits: Vec<Edit<'_>>, problems: &mut Vec<String>) -> String {
    edits.sort_by_key(|it| (it.range.start, it.order));
    let (mut planted, mut end, mut last) = (String::new(), 0, "");
    for Edit {
        range,
        text: wrong,
        bug,
        ..
    } in edits
    {
        if range.start < end {
            problems.push(format!(
                "{}: {last} replaces a part of its place",
                bug.label()
            ));
            continue;
        }
        planted.extend([&text[end..range.start], " ", &wrong, " "]);
        planted.extend(text[range.clone()].matches('\n'));
        (end, last) = (range.end, &bug.name);
    }
    planted + &text[end..]
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = r#"
fn first(a: [u8; 2]) -> bool {
    log("} a == b", '"');
    call(
        a, // a == b
        b,
    );
    a == b
}

fn second() -> bool { a == b || a == bb }
"#;

    /// Plants a bug for each function, right text and wrong text. Returns the words and the problems.
    fn planted(places: &[(&str, &str, &str)]) -> (String, Vec<String>) {
        let bugs = places
            .iter()
            .enumerate()
            .map(|(number, (function, right, wrong))| {
                let place = format!(
                    "file = 'a.rs'\nfunction = '{function}'\nright = '{right}'\nwrong = {wrong:?}"
                );
                let entry =
                    format!("name = 'bug-{number}'\nwhat = ''\nbreaks = []\n[[place]]\n{place}");
                toml::from_str(&entry).unwrap()
            });
        let mut problems = Vec::new();
        let texts = plant(
            &Vec::from_iter(bugs),
            |_| Some(SOURCE.to_owned()),
            &mut problems,
        );
        assert_eq!(texts["a.rs"].lines().count(), SOURCE.lines().count());
        (one_line(&texts["a.rs"]).replace(SWITCH, "on"), problems)
    }

    #[test]
    fn layout_comments_strings_and_other_functions_do_not_count() {
        let (text, problems) = planted(&[
            (
                "first",
                "call(a, b);",
                "if !$bug { // Not always.\n call(b, a); }",
            ),
            ("first", "a==b", "$right || $bug"),
            ("second", "a == b", "$bug(\"bug-1\") && $bug"),
        ]);
        assert_eq!(problems, [""; 0]);
        let first = r#"if !on("bug-0") { call(b, a); } a == b || on("bug-1") }"#;
        let second = r#"{ on("bug-1") && on("bug-2") || a == bb }"#;
        assert!(text.contains(first) && text.ends_with(second), "{text}");
    }

    #[test]
    fn places_that_keep_their_right_texts_nest() {
        let (text, _) = planted(&[
            ("second", "a == b || a == bb", "[$right, $bug]"),
            ("second", "a == b", "($right && $bug)"),
            ("second", "a == b", "{$right; $bug}"),
        ]);
        let nested = r#"[ { ( a == b && on("bug-1")) ; on("bug-2")} || a == bb , on("bug-0")] }"#;
        assert!(text.ends_with(nested), "{text}");
    }

    #[test]
    fn each_problem_names_its_bug() {
        let (_, problems) = planted(&[
            ("third", "a", "$bug"),
            ("first", "a != b", "$bug"),
            ("second", "a ==", "$bug"),
            ("second", "a == b || a", "$bug(\"other\")"),
            ("second", "a == bb", "$right && $bug"),
        ]);
        let expected = [
            ": bug-3: no bug is called other",
            ": bug-3: no wrong text has its `$bug`",
            ": bug-0: there is no function `third` of a.rs",
            ": bug-1: `a != b` occurs 0 times in `first` of a.rs",
            ": bug-2: `a ==` occurs 2 times in `second` of a.rs",
            ": bug-4: bug-3 replaces a part of its place",
        ];
        assert_eq!(problems, expected);
    }
}
