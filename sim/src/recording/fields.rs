//! The fields of a message, a record or a log line as a tree.
//!
//! The tree is read from `Debug` output, so every API and record type has one without code of its own.

use types::ErrorCode;

/// A value of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// A number, a word, or a string with its quotes.
    Atom(String),
    List(Vec<Value>),
    /// The name of a type, and its fields.
    Struct(String, Vec<(String, Value)>),
}

impl Value {
    /// Reads `Debug` output. Wrappers such as `Some(..)` are left out.
    pub(crate) fn parse(mut text: &str) -> Value {
        value(&mut text)
    }

    /// Reads the `name=value` pairs that follow the message of a log line.
    pub(crate) fn of_log_line(text: &str) -> Value {
        let mut fields: Vec<(String, String)> = Vec::new();
        for word in text.split(' ') {
            let pair = word.split_once('=').filter(|it| it.0.chars().all(is_name));
            match (pair, fields.last_mut()) {
                (Some((name, start)), _) => fields.push((name.to_owned(), start.to_owned())),
                (None, Some((_, text))) => text.extend([" ", word]),
                (None, None) => {}
            }
        }
        let fields = (fields.into_iter()).map(|(name, text)| (name, Value::parse(&text)));
        Value::Struct(String::new(), fields.collect())
    }

    pub(crate) fn fields(&self) -> &[(String, Value)] {
        match self {
            Value::Struct(_, fields) => fields,
            _ => &[],
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        let field = self.fields().iter().find(|it| it.0 == name);
        field.map(|it| &it.1)
    }

    /// The items of a list, or else this value.
    pub(crate) fn items(&self) -> &[Value] {
        match self {
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    /// An atom without its quotes.
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Value::Atom(text) => Some(text.trim_matches('"')),
            _ => None,
        }
    }

    pub(crate) fn number(&self) -> Option<i64> {
        self.text()?.parse().ok()
    }

    /// The value without the names of types and without empty values.
    pub(crate) fn brief(&self) -> String {
        let (items, open, close): (Vec<_>, _, _) = match self {
            Value::Atom(text) if EMPTY.contains(&text.as_str()) => return String::new(),
            Value::Atom(text) => return text.clone(),
            Value::List(items) => (items.iter().map(Value::brief).collect(), '[', ']'),
            Value::Struct(_, fields) => (fields.iter().map(brief_field).collect(), '{', '}'),
        };
        match Vec::from_iter(items.into_iter().filter(|it| !it.is_empty())) {
            items if items.is_empty() => String::new(),
            items => format!("{open}{}{close}", items.join(", ")),
        }
    }
}

const EMPTY: [&str; 6] = [
    "None",
    "false",
    "-1",
    "0 bytes",
    "\"\"",
    "AAAAAAAAAAAAAAAAAAAAAA",
];

fn brief_field((name, value): &(String, Value)) -> String {
    let (text, is_error) = (value.brief(), name.ends_with("error_code"));
    match text.parse() {
        _ if text.is_empty() || name.is_empty() => text,
        Ok(0) if is_error || name == "throttle_time_ms" => String::new(),
        Ok(code) if is_error => format!("{name}: {}", ErrorCode(code).name()),
        _ => format!("{name}: {text}"),
    }
}

fn is_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

fn value(rest: &mut &str) -> Value {
    if rest.starts_with('"') || rest.starts_with("b\"") {
        return Value::Atom(quoted(rest));
    }
    let end = rest.find(['{', '}', '[', ']', '(', ')', ',']);
    let word = take(rest, end.unwrap_or(rest.len())).trim().to_owned();
    let close = match rest.chars().next() {
        Some('{') => '}',
        Some('[') => ']',
        Some('(') => ')',
        _ => return Value::Atom(word),
    };
    let mut fields = Vec::new();
    while !rest.is_empty() && !rest.starts_with(close) {
        // The opening bracket, or a comma.
        take(rest, rest.ceil_char_boundary(1));
        *rest = rest.trim_start();
        if !rest.starts_with(close) {
            fields.push((name(rest).to_owned(), value(rest)));
        }
        *rest = rest.trim_start();
    }
    take(rest, 1);
    match close {
        '}' => Value::Struct(word, fields),
        ')' if fields.len() == 1 => fields.remove(0).1,
        _ => Value::List(fields.into_iter().map(|it| it.1).collect()),
    }
}

/// The name of a field, if one follows.
fn name<'a>(rest: &mut &'a str) -> &'a str {
    match rest.split_once(": ").filter(|it| it.0.chars().all(is_name)) {
        Some((name, after)) => {
            *rest = after;
            name
        }
        None => "",
    }
}

fn quoted(rest: &mut &str) -> String {
    let is_binary = take(rest, usize::from(rest.starts_with('b'))) == "b";
    let mut is_escaped = true;
    let end = rest.find(|letter| {
        let is_end = letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    });
    match take(rest, end.map_or(rest.len(), |at| at + 1)) {
        text if is_binary && text != "\"\"" => "(bytes)".to_owned(),
        text => text.to_owned(),
    }
}

pub(super) fn take<'a>(rest: &mut &'a str, bytes: usize) -> &'a str {
    let taken;
    (taken, *rest) = rest.split_at(bytes.min(rest.len()));
    taken
}
