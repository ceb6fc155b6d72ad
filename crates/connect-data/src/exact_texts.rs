//! The header in which the PostgreSQL source sends the values that their schemas cannot hold exactly.
//!
//! It is a JSON object with PostgreSQL's own text for each such field.

use std::collections::BTreeMap;

use crate::{Record, Value};

const HEADER: &str = "__ottla.texts";
/// The same for the old row of a change without a key.
const OLD_HEADER: &str = "__ottla.old.texts";

/// The texts by the names of their fields.
#[must_use]
pub fn of(record: &Record) -> BTreeMap<String, String> {
    read(record, HEADER)
}

/// The texts of the old row, for an update or a delete without a key.
#[must_use]
pub fn of_old_row(record: &Record) -> BTreeMap<String, String> {
    read(record, OLD_HEADER)
}

/// Follows a transform that renames fields, or that removes or masks those for which `rename` gives `None`.
pub(crate) fn rename(record: &mut Record, rename: impl Fn(&str) -> Option<String>) {
    for key in [HEADER, OLD_HEADER] {
        let texts = read(record, key).into_iter();
        let kept = texts.filter_map(|(name, text)| Some((rename(&name)?, text)));
        replace(record, key, kept);
    }
}

/// Follows `Flatten`, which gives the fields of an envelope's rows their paths as names. The key keeps its names.
pub(crate) fn flatten(record: &mut Record, delimiter: &str) {
    for (key, row) in [(HEADER, "after"), (OLD_HEADER, "before")] {
        let mut texts = BTreeMap::new();
        for (name, text) in read(record, key) {
            texts.insert([row, delimiter, &name].concat(), text.clone());
            if record.key.value.field(&name).is_some() {
                texts.insert(name, text);
            }
        }
        replace(record, key, texts);
    }
}

fn read(record: &Record, key: &str) -> BTreeMap<String, String> {
    let header = record.headers.iter().rfind(|it| it.key == key);
    let text = header.and_then(|it| it.data.value.to_text());
    text.and_then(|it| serde_json::from_str(&it).ok())
        .unwrap_or_default()
}

fn replace(record: &mut Record, key: &str, texts: impl IntoIterator<Item = (String, String)>) {
    if let Some(header) = record.headers.iter_mut().rfind(|it| it.key == key) {
        header.data.value = Value::from(serde_json::Value::from_iter(texts).to_string());
    }
}
