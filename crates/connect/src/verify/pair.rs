//! A table of the copy, the source's tables that go there, and the state of their comparison.

use std::collections::BTreeSet;

use super::Outcome;
use super::api::{Key, Name, Selection, Table};
use crate::{Error, Str};

/// With more wrong rows, a repair copies the whole table.
const REPAIRED_KEYS_MAX: usize = 1000;

pub(super) struct Pair {
    pub sources: Vec<Part>,
    pub copy: Part,
    pub topics: BTreeSet<Str>,
    pub strategy: Strategy,
    pub upserts: bool,
    pub follows_deletes: bool,
    /// The rows that have differed once.
    pub suspects: BTreeSet<Identity>,
    /// The keys of the rows that are missing or different, unless they are too many.
    pub wrong_keys: Option<Vec<Key>>,
    /// Whether a table has changed its form, so that the result is void.
    pub is_outdated: bool,
    /// Whether a wait for the connectors has been in vain. It is not repeated for each further batch of suspects.
    pub is_late: bool,
    pub outcome: Outcome,
}

/// One table, as it was when the comparison began.
pub(super) struct Part {
    pub selection: Selection,
    pub form: Option<Table>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Strategy {
    /// The copy lacks the table.
    Absent,
    /// Both sides sort the key alike, and compute checksums over the same ranges.
    Ranges,
    /// Each side is read in its own order, and the other finds those keys.
    Lookups,
    /// There is no key, so equal rows are counted.
    Hashes,
}

/// What a row is known by.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Identity {
    Key(Key),
    Hash(i64),
}

impl Pair {
    pub fn new<'a>(copy: &Name, sources: impl Iterator<Item = &'a Name>) -> Pair {
        let selection = Selection {
            table: copy.clone(),
            columns: Vec::new(),
            key: Vec::new(),
            has_fast_hash: false,
        };
        Pair {
            sources: Vec::new(),
            copy: Part {
                selection,
                form: None,
            },
            topics: BTreeSet::new(),
            strategy: Strategy::Absent,
            upserts: false,
            follows_deletes: false,
            suspects: BTreeSet::new(),
            wrong_keys: Some(Vec::new()),
            is_outdated: false,
            is_late: false,
            outcome: Outcome {
                tables: sources.map(Name::to_string).collect(),
                copy: Some(copy.to_string()),
                ..Outcome::default()
            },
        }
    }

    /// Whether the comparison can go on.
    pub fn is_sound(&self) -> bool {
        !self.is_outdated && self.outcome.error.is_none()
    }

    pub fn fail(&mut self, error: &Error) {
        self.outcome.error.get_or_insert_with(|| error.to_string());
        self.suspects.clear();
    }

    pub fn note_wrong(&mut self, identity: &Identity) {
        match (identity, &mut self.wrong_keys) {
            (Identity::Key(key), Some(keys)) if keys.len() < REPAIRED_KEYS_MAX => {
                keys.push(key.clone())
            }
            _ => self.wrong_keys = None,
        }
    }
}

impl Part {
    /// How the key is sorted, if an index has its columns in the order of the selection.
    pub fn order(&self) -> Option<Vec<&str>> {
        let (form, key) = (self.form.as_ref()?, &self.selection.key);
        let names = Vec::from_iter(key.iter().map(|it| it.0.clone()));
        let order = |name: &String| {
            let column = form.columns.iter().find(|it| it.name == *name)?;
            column.order.as_deref()
        };
        let order = names.iter().map(order).collect::<Option<_>>();
        order.filter(|_| form.keys.contains(&names))
    }
}
