//! Reads a filter.
//!
//! Operators are in capitals and without quotes. Parentheses inside a word, as in `main()`, belong to the word.
//!
//! A search that finds nothing looks like an answer. So what resembles the syntax of another tool is refused, and not
//! searched as text. Quotes make anything text.

use std::cell::Cell;
use std::cmp::Ordering::{Equal, Greater, Less};

use super::compare::{Comparison, Operator};
use super::decimal::Decimal;
use super::json::{self, Step};
use super::word::Word;
use super::{Condition, Field, Node, Part, Target, Term};

const TERMS_MAX: usize = 16;
const DEPTH_MAX: usize = 8;
const STEPS_MAX: usize = 16;
const TEXT_BYTES_MAX: usize = 2_000;

const QUOTE_IT: &str = "to look for this text, put it in quotes";

const PREFIXES: [(&str, Part); 3] = [
    ("key:", Part::Key),
    ("value:", Part::Value),
    ("header:", Part::Header),
];

/// Longer ones come before their prefixes.
const OPERATORS: [(&str, Operator); 7] = [
    (">=", Operator::Order(&[Greater, Equal])),
    ("<=", Operator::Order(&[Less, Equal])),
    ("!=", Operator::Unequal),
    ("==", Operator::Equal),
    ("=", Operator::Equal),
    (">", Operator::Order(&[Greater])),
    ("<", Operator::Order(&[Less])),
];

/// Chats, wikis and phones turn the first two into the others.
const QUOTES: [(char, char); 5] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’'), ('„', '“')];

pub(super) fn filter(text: &str) -> Result<Node, String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(too_long());
    }
    let mut parser = Parser {
        rest: text,
        terms: 0,
    };
    let node = parser.any(Part::Any, 0, "at its start")?;
    match parser.rest.is_empty() {
        true => Ok(node),
        false => Err(format!("the filter has a `)` without a `(`; {QUOTE_IT}")),
    }
}

/// In its methods, `part` is where a word without a prefix is searched, and `place` tells errors what came before.
struct Parser<'a> {
    rest: &'a str,
    terms: usize,
}

impl Parser<'_> {
    /// Reads up to a `)` or the end.
    fn any(&mut self, part: Part, depth: usize, place: &str) -> Result<Node, String> {
        let mut nodes = vec![self.all(part, depth, place)?];
        while self.take_operator("OR") {
            nodes.push(self.all(part, depth, "after OR")?);
        }
        Ok(joined(Node::Any, nodes))
    }

    fn all(&mut self, part: Part, depth: usize, place: &str) -> Result<Node, String> {
        let mut nodes = vec![self.operand(part, depth, place)?];
        loop {
            let has_and = self.take_operator("AND");
            if !has_and && (self.is_at_end() || self.is_at("OR")) {
                return Ok(joined(Node::All, nodes));
            }
            nodes.push(self.operand(part, depth, "after AND")?);
        }
    }

    fn operand(&mut self, part: Part, depth: usize, place: &str) -> Result<Node, String> {
        if depth > DEPTH_MAX {
            return Err(format!(
                "parentheses and NOT can be nested {DEPTH_MAX} deep in a filter"
            ));
        }
        if self.take_operator("NOT") {
            let node = self.operand(part, depth + 1, "after NOT")?;
            return Ok(Node::Not(Box::new(node)));
        }
        if self.is_at_end() || self.is_at("OR") || self.is_at("AND") {
            return Err(format!(
                "the filter lacks a term {place}; to look for OR, AND, NOT or a parenthesis, put it in quotes"
            ));
        }
        if !skip(&mut self.rest, "-") {
            return self.term_or_group(part, depth);
        }
        let word = &self.rest[..word_end(self.rest)];
        if Decimal::parse(word).is_some() {
            return Err(format!(
                "`-{word}` can mean two things; write `\"-{word}\"` for the negative number, or `NOT {word}`"
            ));
        }
        Ok(Node::Not(Box::new(self.term_or_group(part, depth)?)))
    }

    fn term_or_group(&mut self, part: Part, depth: usize) -> Result<Node, String> {
        let prefix = PREFIXES
            .into_iter()
            .find(|(prefix, _)| skip(&mut self.rest, prefix));
        let part = prefix.map_or(part, |it| it.1);
        if skip(&mut self.rest, "(") {
            let node = self.any(part, depth + 1, "after `(`")?;
            return match skip(&mut self.rest, ")") {
                true => Ok(node),
                false => Err(format!(
                    "the filter has a `(` that is not closed; {QUOTE_IT}"
                )),
            };
        }
        self.terms += 1;
        if self.terms > TERMS_MAX {
            return Err(too_long());
        }
        let rest = &mut self.rest;
        if prefix.is_none()
            && let Some(target) = target(rest, part)?
        {
            return condition(rest, &target);
        }
        let (text, is_quoted) = word(rest)?;
        if prefix.is_none() && !is_quoted {
            check_text(text)?;
        }
        let node = contains(&Target::Part(part), text);
        // `header:trace=abc` is also how people name a header and its value.
        Ok(match text.split_once('=') {
            Some((name, value)) if part == Part::Header && !is_quoted => {
                let header = Target::Header(name.to_owned());
                Node::Any(vec![node, compares(&header, Operator::Equal, value, true)])
            }
            _ => node,
        })
    }

    fn is_at_end(&self) -> bool {
        self.rest.is_empty() || self.rest.starts_with(')')
    }

    fn is_at(&self, operator: &str) -> bool {
        let ends_word = |it: char| it.is_whitespace() || "()".contains(it);
        (self.rest.strip_prefix(operator))
            .is_some_and(|after| after.chars().next().is_none_or(ends_word))
    }

    /// Skips blanks, too.
    fn take_operator(&mut self, operator: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.is_at(operator) && skip(&mut self.rest, operator)
    }
}

fn too_long() -> String {
    format!("a filter can have {TERMS_MAX} terms and {TEXT_BYTES_MAX} bytes")
}

fn joined(join: fn(Vec<Node>) -> Node, mut nodes: Vec<Node>) -> Node {
    // Text is cheaper to test than JSON.
    nodes.sort_by_key(Node::needs_json);
    match nodes.len() {
        1 => nodes.remove(0),
        _ => join(nodes),
    }
}

/// Takes the left side of a comparison. `key`, `value.id` and `header.trace` are one only before an operator.
fn target(rest: &mut &str, part: Part) -> Result<Option<Target>, String> {
    let (text, mut after) = (*rest, *rest);
    let field = |part, path, after: &str| {
        Target::Field(Field {
            name: text[..text.len() - after.len()].to_owned(),
            part,
            path,
            was_found: Cell::new(None),
            has_met_other_data: Cell::new(false),
        })
    };
    let has_operator = |after: &str| operator(&mut after.trim_start()).is_some();
    if text.starts_with('.') {
        let part = if part == Part::Key { part } else { Part::Value };
        let path = path(rest)?;
        if !has_operator(rest) && !rest.trim_start().starts_with(':') {
            let name = &text[..text.len() - rest.len()];
            return Err(format!(
                "`{name}` needs a comparison, such as `{name} = 5`, or `{name}:text` for \"contains\"; {QUOTE_IT}"
            ));
        }
        return Ok(Some(field(part, path, rest)));
    }
    let parts = [("key", Part::Key), ("value", Part::Value)];
    let target = if skip(&mut after, "header.") {
        name(&mut after, "").ok().map(Target::Header)
    } else if let Some((_, part)) = parts.into_iter().find(|it| skip(&mut after, it.0)) {
        match after.starts_with(['.', '[']) {
            true => path(&mut after).ok().map(|it| field(part, it, after)),
            false => Some(Target::Part(part)),
        }
    } else {
        None
    };
    let target = target.filter(|_| has_operator(after) || after.starts_with(':'));
    if target.is_some() {
        *rest = after;
    }
    Ok(target)
}

fn path(rest: &mut &str) -> Result<Vec<Step>, String> {
    let (text, mut steps) = (*rest, Vec::new());
    let wrong = |_| {
        format!(
            "`{}` is no path; write `.customer.id`, `.items[0].sku`, `.items[].sku` or `.\"first name\"`; {QUOTE_IT}",
            &text[..word_end(text)]
        )
    };
    while rest.starts_with(['.', '[']) {
        let step = if skip(rest, ".[") || skip(rest, "[") {
            let step = match rest.chars().next() {
                Some(']') => Ok(Step::Each),
                Some('*') if skip(rest, "*") => Ok(Step::Each),
                Some('-') => Err(()),
                _ => name(rest, "]").map(Step::Name),
            };
            step.and_then(|it| skip(rest, "]").then_some(it).ok_or(()))
        } else if skip(rest, ".*") {
            Ok(Step::Each)
        } else {
            skip(rest, ".");
            name(rest, ".[]").map(Step::Name)
        };
        steps.push(step.map_err(wrong)?);
    }
    match steps.len() <= STEPS_MAX {
        true => Ok(steps),
        false => Err(format!("a path can have {STEPS_MAX} steps")),
    }
}

/// The name of a field or a header. Without quotes, it ends at a blank, an operator, or one of `ends`.
fn name(rest: &mut &str, ends: &str) -> Result<String, ()> {
    if let Some(name) = quoted(rest).map_err(drop)? {
        return Ok(unescaped(name));
    }
    let end = rest.find(|it: char| it.is_whitespace() || "=!<>:".contains(it) || ends.contains(it));
    let (name, after) = rest.split_at(end.unwrap_or(rest.len()));
    *rest = after;
    (!name.is_empty()).then(|| name.to_owned()).ok_or(())
}

fn operator(rest: &mut &str) -> Option<Operator> {
    let found = OPERATORS.into_iter().find(|it| skip(rest, it.0));
    found.map(|it| it.1)
}

/// Takes an operator or a colon, and the operand.
fn condition(rest: &mut &str, target: &Target) -> Result<Node, String> {
    *rest = rest.trim_start();
    let operator = operator(rest);
    if operator.is_none() {
        skip(rest, ":");
    }
    *rest = rest.trim_start();
    let (operand, is_quoted) = word(rest)?;
    let Some(operator) = operator else {
        return Ok(contains(target, operand));
    };
    if !is_quoted {
        check_operand(target, operator, operand)?;
        check_next_word(target, operand, rest)?;
    }
    // Keys that differ in their spelling are different keys.
    let is_key = matches!(target, Target::Part(Part::Key));
    let is_exact = is_quoted || (is_key && !matches!(operator, Operator::Order(_)));
    Ok(compares(target, operator, operand, is_exact))
}

fn contains(target: &Target, text: &str) -> Node {
    let terms = readings(target, text, |it| {
        Condition::Contains(Box::new(Word::new(it)))
    });
    joined(Node::Any, terms)
}

fn compares(target: &Target, operator: Operator, operand: &str, is_quoted: bool) -> Node {
    let terms = readings(target, operand, |it| {
        Condition::Compare(Comparison::new(operator, it, is_quoted))
    });
    match operator {
        Operator::Unequal => joined(Node::All, terms),
        _ => joined(Node::Any, terms),
    }
}

/// A term for each meaning of `text`. `C:\new` is typed as it is meant, but `M\u00fcller` is copied from JSON.
fn readings(target: &Target, text: &str, condition: impl Fn(&str) -> Condition) -> Vec<Node> {
    let mut texts = vec![text.to_owned(), unescaped(text)];
    texts.dedup();
    let term = |it: &String| Term {
        target: target.clone(),
        condition: condition(it),
    };
    let nodes = texts.iter().map(|it| Node::Term(Box::new(term(it))));
    nodes.collect()
}

fn unescaped(text: &str) -> String {
    String::from_utf8_lossy(&json::unescaped(text.as_bytes())).into_owned()
}

/// Refuses a word without quotes that is meant as an operator or a comparison.
fn check_text(word: &str) -> Result<(), String> {
    let first = word.split('(').next().unwrap_or_default();
    let meant = match first.to_ascii_lowercase().as_str() {
        "or" | "||" | "|" => Some("OR"),
        "and" | "&&" => Some("AND"),
        "not" | "!" => Some("NOT"),
        other => (other.starts_with('!') && !other.starts_with("!=")).then_some("NOT"),
    };
    if let Some(meant) = meant {
        return Err(format!(
            "`{word}` has no operator; write `{meant}` in capitals; {QUOTE_IT}"
        ));
    }
    let after = word.trim_start_matches(|it: char| it.is_alphanumeric() || "_.$[]".contains(it));
    let operand = after.trim_start_matches(['=', '!', '<', '>']);
    let is_number = Decimal::parse(operand).is_some();
    // Logs have `status=paid`, XML has `<b>`, and base64 ends with `==`.
    let is_comparison = match (&after[..after.len() - operand.len()], after == word) {
        ("=" | "==" | "===" | "!=", true) => true,
        ("==" | "===" | "!=", false) => !operand.is_empty(),
        ("<" | ">" | "<=" | ">=", is_first) => is_number || (is_first && operand.is_empty()),
        _ => false,
    };
    match is_comparison {
        true => Err(format!(
            "`{word}` has no field to compare; a field begins with a dot, as in `.amount > 100`; {QUOTE_IT}"
        )),
        false => Ok(()),
    }
}

/// Refuses an operand without quotes that no value would match as it is meant.
fn check_operand(target: &Target, operator: Operator, operand: &str) -> Result<(), String> {
    let after_digits = operand.trim_start_matches(|it: char| it.is_ascii_digit());
    let is_time = after_digits != operand && after_digits.starts_with(['-', ':']);
    let why = if operand.starts_with(['=', '<', '>', '~']) {
        "the operators are `=`, `!=`, `<`, `<=`, `>`, `>=`, and `:` for \"contains\""
    } else if matches!(operator, Operator::Order(_)) && !is_time {
        match Decimal::parse(operand) {
            Some(_) => return Ok(()),
            None => "write a number such as `1000.5`, or a time such as `2026-01-31T12:00:00Z`",
        }
    } else if !operand.starts_with(['[', '{']) || ["[]", "{}"].contains(&operand) {
        return Ok(());
    } else if matches!(target, Target::Field(_)) {
        "compare one item or member, and join several terms with OR"
    } else if operand.ends_with([']', '}']) {
        return Ok(());
    } else {
        "an operand ends at a blank"
    };
    Err(format!(
        "cannot compare with `{operand}`; {why}; to compare text, put it in quotes"
    ))
}

/// Refuses `.city = New York`, which would look for the city `New`, and for `York` anywhere.
fn check_next_word(target: &Target, operand: &str, rest: &str) -> Result<(), String> {
    let rest = rest.trim_start();
    let next = &rest[..word_end(rest)];
    let is_time = next.starts_with(|it: char| it.is_ascii_digit());
    let is_word = next.starts_with(char::is_alphanumeric)
        && (is_time || !next.contains([':', '=', '<', '>', '(']))
        && !["and", "or", "not"].contains(&next.to_ascii_lowercase().as_str())
        && operator(&mut rest[next.len()..].trim_start()).is_none();
    match is_word && matches!(target, Target::Field(_)) && Decimal::parse(operand).is_none() {
        true => Err(format!(
            "`{operand} {next}` can mean two things; write `\"{operand} {next}\"` for one text, or `AND {next}` for another term"
        )),
        false => Ok(()),
    }
}

/// Takes a word, and returns it with whether it had quotes.
fn word<'a>(rest: &mut &'a str) -> Result<(&'a str, bool), String> {
    let text = *rest;
    if let Some(word) = quoted(rest)? {
        return match word_end(rest) {
            0 => Ok((word, true)),
            end => Err(format!(
                "`{}` goes on after its quotes; a field is compared as in `.status = paid`, and text with quotes in it \
                 needs the other kind of quotes around it",
                &text[..text.len() - rest.len() + end]
            )),
        };
    }
    let word;
    (word, *rest) = text.split_at(word_end(text));
    if word.is_empty() {
        return Err("the filter lacks a word after `-`, `:` or a comparison".to_owned());
    }
    if word.starts_with('*') || word.ends_with('*') {
        return Err(format!(
            "`{word}` has a wildcard, and a filter has none; a word and `.field:text` match any part of a text; {QUOTE_IT}"
        ));
    }
    Ok((word, false))
}

/// Takes text in quotes. A quote after a backslash ends it only if no other does, as in `"C:\temp\"`.
fn quoted<'a>(rest: &mut &'a str) -> Result<Option<&'a str>, String> {
    let opened = |(open, close)| Some((rest.strip_prefix::<char>(open)?, close));
    let Some((text, close)) = QUOTES.into_iter().find_map(opened) else {
        return Ok(None);
    };
    let mut ends = text.match_indices(close).map(|it| it.0);
    let is_bare = |end: &usize| !json::escapes(text.as_bytes()).any(|it| it.0.contains(end));
    let end = (ends.clone().find(is_bare).or_else(|| ends.next()))
        .ok_or("the filter has a quote that is not closed")?;
    *rest = &text[end + close.len_utf8()..];
    Ok(Some(&text[..end]))
}

/// A word ends at a blank, or at a `)` that it has not opened.
fn word_end(text: &str) -> usize {
    let mut open = 0;
    let end = text.find(|it: char| {
        open += i32::from(it == '(') - i32::from(it == ')');
        it.is_whitespace() || open < 0
    });
    end.unwrap_or(text.len())
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    let after = rest.strip_prefix(prefix);
    *rest = after.unwrap_or(rest);
    after.is_some()
}
