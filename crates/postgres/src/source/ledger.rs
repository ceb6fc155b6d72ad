//! What the source knows of each table: its shape at the last survey, the snapshots that it needs, and the ways in
//! which its topic differs from it.
//!
//! Each entry is an offset of its own, so it is committed with the records, and an operator can remove it.

use std::collections::{BTreeMap, BTreeSet};

use connect::{Context, Env, Error, Json, Offsets, Result, Str, Trouble, json};
use serde::{Deserialize, Serialize};

use super::offset::Key;
use super::options::Options;
use super::survey::Shape;
use super::table::KeyPart;
use super::visibility::Visibility;

/// A doubt keeps its first causes.
const DOUBT_BYTES_MAX: usize = 1500;
/// A longer condition becomes a snapshot of the whole table.
pub(super) const CONDITION_BYTES_MAX: usize = 64 << 10;
/// The condition of [`Want::announcement`].
const NO_ROWS: &str = "false";

pub(super) struct Ledger {
    prefix: Str,
    entries: BTreeMap<u32, Entry>,
    /// The entries that differ from their offsets.
    changed: BTreeSet<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Entry {
    /// `SCHEMA.TABLE`.
    #[serde(skip)]
    pub name: String,
    pub topic: String,
    pub shape: Shape,
    /// The topics that have records of the table.
    pub written: Vec<String>,
    /// The names that columns no longer have, each with the column's number, or 0.
    pub former: Vec<(i16, String)>,
    /// What the schema of its keys was made from when it was first written.
    pub key_form: Vec<KeyPart>,
    pub wanted: Option<Want>,
    /// It is there while the table is copied.
    pub copying: Option<Want>,
    /// Whether its changes wait for the end of its snapshot, or are catching up.
    pub is_deferred: bool,
    /// The number of the last request of a sink that has led to a snapshot.
    pub served: i64,
    /// The transactions that the snapshot of a table without a key has seen, and an LSN behind their commits.
    /// Their changes would repeat rows.
    pub covered: Option<(Visibility, u64)>,
    /// Whether all rows of a leaf were replaced, and the stream has not shown a truncation yet.
    pub is_suspect: bool,
    /// Whether the stream has shown a truncation that the last survey had not seen.
    pub is_truncated: bool,
    /// Whether the table was not among the published and chosen ones at the last survey.
    pub is_gone: bool,
    /// Whether the stream has shown the table before the catalog did, as it does while a commit waits for a standby.
    pub is_early: bool,
    /// Why the topic lacks rows or values. A snapshot can add them.
    #[serde(skip)]
    pub missing: String,
    /// Why the topic has rows that the table lacks. Only a truncation removes them.
    #[serde(skip)]
    pub surplus: String,
}

/// The need for a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Want {
    /// A sentence. It is empty for the connector's first snapshot.
    pub cause: String,
    /// The SQL that chooses the rows, unless all are needed.
    pub condition: Option<String>,
    /// Whether it is the first snapshot of the table, or one that an operator has asked for.
    pub is_ordered: bool,
    /// Whether a truncation comes before the rows, because the topic may have rows that the table lacks.
    #[serde(default)]
    pub clears: bool,
    /// Whether a sink waits for its first event, so that an empty table needs one too.
    #[serde(default)]
    pub is_awaited: bool,
    /// It is there if the snapshot was interrupted. It goes on behind this key, or begins again if that is empty.
    #[serde(default)]
    pub done: Option<Key>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Flat {
    name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    missing: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    surplus: String,
    state: String,
}

impl Ledger {
    pub fn new(prefix: &Str) -> Ledger {
        Ledger {
            prefix: prefix.clone(),
            entries: BTreeMap::new(),
            changed: BTreeSet::new(),
        }
    }

    pub fn parse(prefix: &Str, offsets: &Offsets) -> Result<Ledger> {
        let mut ledger = Ledger::new(prefix);
        for (partition, offset) in offsets.iter().filter(|(_, it)| !it.is_null()) {
            let Some(oid) = ledger.table_of(partition) else {
                continue;
            };
            let parse = || -> serde_json::Result<Entry> {
                let Flat {
                    name,
                    missing,
                    surplus,
                    state,
                } = Flat::deserialize(offset)?;
                Ok(Entry {
                    name,
                    missing,
                    surplus,
                    ..serde_json::from_str(&state)?
                })
            };
            let invalid = |error| {
                Error::fatal(format_args!(
                    "the offset of {partition} is invalid: {error}. Set it to null, or remove only its fields missing and surplus"
                ))
            };
            ledger.entries.insert(oid, parse().map_err(invalid)?);
        }
        Ok(ledger)
    }

    /// The table that a partition of the offsets stands for.
    pub fn table_of(&self, partition: &Json) -> Option<u32> {
        let oid = partition["table"].as_u64()?.try_into().ok()?;
        (*partition == self.partition(oid)).then_some(oid)
    }

    pub fn get(&self, oid: u32) -> Option<&Entry> {
        self.entries.get(&oid)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u32, &Entry)> {
        self.entries.iter().map(|(oid, entry)| (*oid, entry))
    }

    pub fn select(&self, is_chosen: impl Fn(&Entry) -> bool) -> Vec<u32> {
        self.iter()
            .filter(|(_, it)| is_chosen(it))
            .map(|(oid, _)| oid)
            .collect()
    }

    /// Changes an entry, which is created if it is missing. Returns whether it differs afterwards.
    pub fn edit(&mut self, oid: u32, change: impl FnOnce(&mut Entry)) -> bool {
        let before = self.entries.get(&oid).cloned();
        let entry = self.entries.entry(oid).or_default();
        change(entry);
        let differs = before.as_ref() != Some(entry);
        self.changed.extend(differs.then_some(oid));
        differs
    }

    pub fn remove(&mut self, oid: u32) {
        self.entries.remove(&oid);
        self.changed.insert(oid);
    }

    /// Adds the changed entries to `offsets`, and shows their doubts.
    pub fn save<E: Env>(&mut self, context: &Context<E>, offsets: &mut Offsets) {
        for oid in std::mem::take(&mut self.changed) {
            let flat = self.get(oid).map(|it| Flat {
                name: it.name.clone(),
                missing: it.missing.clone(),
                surplus: it.surplus.clone(),
                state: json!(it).to_string(),
            });
            offsets.set(self.partition(oid), json!(flat));
            self.show(context, oid);
        }
    }

    /// Makes the status show the doubts about a table.
    pub fn show<E: Env>(&self, context: &Context<E>, oid: u32) {
        let key = format!("table {oid}");
        let Some(entry) = self.get(oid).filter(|it| it.is_in_doubt()) else {
            return context.resolve(&key);
        };
        let reset = format!(
            "stop the connector, and set the offset of the partition {} to null",
            self.partition(oid)
        );
        let remedy = match (entry.is_gone, entry.surplus.is_empty()) {
            (true, _) => format!(
                "Remove its rows from the copies if they shall not stay. To end this warning, {reset}."
            ),
            (false, true) => format!(
                "For a new snapshot of the table, send the signal execute-snapshot, or {reset}."
            ),
            (false, false) => format!(
                "For a new snapshot of the table, empty its copies, {reset}. To accept the difference, \
                 remove the fields missing and surplus from that offset."
            ),
        };
        let cause = format!("{} {}", entry.surplus, entry.missing);
        context.raise(key, Trouble::warning(&entry.name, cause.trim(), remedy));
    }

    fn partition(&self, oid: u32) -> Json {
        json!({"table": oid, "within": self.prefix.as_str()})
    }
}

impl Entry {
    pub fn is_in_doubt(&self) -> bool {
        !(self.missing.is_empty() && self.surplus.is_empty()
            || self.is_gone && self.written.is_empty())
    }

    pub fn has_key(&self) -> bool {
        !self.shape.key.is_empty()
    }

    /// Whether its present topic has records of it.
    pub fn has_written_topic(&self) -> bool {
        self.written.contains(&self.topic)
    }

    /// Whether a snapshot of all rows is wanted or running.
    pub fn awaits_all_rows(&self) -> bool {
        self.wanted.iter().chain(&self.copying).any(Want::is_whole)
    }

    /// Whether a snapshot has, or will have, the changes of a transaction, and could not be told from them.
    pub fn has_in_snapshot(&self, xid: u32) -> bool {
        // Without a key, a change needs its old row in the topic.
        let lacks_rows =
            |it: &Want| it.is_whole() && (self.written.is_empty() || it.done.is_some());
        self.covered.as_ref().is_some_and(|(it, _)| it.sees(xid))
            || !self.has_key()
                && self.copying.is_none()
                && self.wanted.as_ref().is_some_and(lacks_rows)
    }

    /// Adds a need. One snapshot serves all that wait, and begins after the last of them.
    pub fn want(&mut self, mut want: Want) {
        // Without a key, only a snapshot of all rows can be told from the changes.
        want.condition
            .take_if(|_| !want.is_ordered && !self.has_key());
        let Some(earlier) = &mut self.wanted else {
            return self.wanted = Some(want);
        };
        earlier.is_ordered |= want.is_ordered;
        earlier.clears |= want.clears;
        earlier.is_awaited |= want.is_awaited;
        earlier.done = earlier.done.take().or(want.done).map(|_| Key::new());
        let both = earlier.condition.take().zip(want.condition);
        // OR binds least, and the new line ends a comment.
        earlier.condition = both
            .map(|(a, b)| if a == b { a } else { format!("{a}\nOR {b}") })
            .filter(|it| it.len() < CONDITION_BYTES_MAX);
    }

    /// Makes the running snapshot wait again. `done` is as in [`Want::done`].
    pub fn interrupt(&mut self, done: Option<Key>) {
        let Some(running) = self.copying.take() else {
            return;
        };
        self.covered = None;
        let later = self.wanted.replace(Want {
            done,
            is_ordered: true,
            ..running
        });
        later.into_iter().for_each(|it| self.want(it));
    }

    /// Notes that old rows have other values. Without snapshots, that matters only for the rows that were changes.
    pub fn refresh(&mut self, options: &Options, cause: &str) {
        if options.copies(&self.name) {
            self.want(Want::needed(cause, None));
        } else if !self.written.is_empty() {
            self.miss_in_older_rows(cause);
        }
    }

    /// Notes that the events do not show all changes.
    pub fn repair(&mut self, options: &Options, cause: &str, condition: Option<String>) {
        match options.copies(&self.name) {
            true => self.want(Want::needed(cause, condition)),
            false => self.miss(cause),
        }
    }

    /// Notes a time in which the changes were not read.
    pub fn note_gap(&mut self, options: &Options, cause: &str) {
        self.repair(options, cause, None);
        self.keep_surplus(
            options,
            &format!("{cause} The topic keeps the rows that were deleted in that time."),
        );
    }

    pub fn miss(&mut self, cause: &str) {
        add_cause(&mut self.missing, cause);
    }

    pub fn miss_in_older_rows(&mut self, cause: &str) {
        self.miss(&format!(
            "{cause} The topic does not show that in the older rows."
        ));
    }

    /// Asks for a truncation and all rows. Returns false if the settings do not allow that.
    pub fn replace(&mut self, options: &Options, cause: &str) -> bool {
        let is_allowed =
            !self.is_gone && options.snapshots.repeats && options.can_clear(&self.name);
        if is_allowed {
            self.want(Want {
                clears: true,
                ..Want::needed(cause, None)
            });
        }
        is_allowed
    }

    /// Notes that the topic may have rows that the table lacks. They are replaced, or become a doubt unless the topic
    /// has no records.
    pub fn keep_surplus(&mut self, options: &Options, cause: &str) {
        if !self.replace(options, cause) && !self.written.is_empty() {
            self.doubt(cause);
        }
    }

    /// As [`Entry::keep_surplus`], for rows of another table, or rows that the stream may still bring.
    pub fn expect_surplus(&mut self, options: &Options, cause: &str) {
        if !self.replace(options, cause) {
            self.doubt(cause);
        }
    }

    /// Notes surplus rows that no snapshot will remove.
    pub fn doubt(&mut self, cause: &str) {
        add_cause(&mut self.surplus, cause);
    }
}

impl Want {
    /// A table's part of the connector's first snapshot.
    pub fn first() -> Want {
        Want::ordered("", None)
    }

    /// A snapshot that happens whatever `snapshot.repeat.mode` says.
    pub fn ordered(cause: &str, condition: Option<String>) -> Want {
        Want {
            is_ordered: true,
            ..Want::needed(cause, condition)
        }
    }

    /// A snapshot that the source finds necessary.
    pub fn needed(cause: &str, condition: Option<String>) -> Want {
        Want {
            cause: cause.to_owned(),
            condition,
            ..Want::default()
        }
    }

    /// For a table whose rows are all in the stream. It only gets a truncation if it has had no event.
    pub fn announcement() -> Want {
        Want::ordered("It is new.", Some(NO_ROWS.to_owned()))
    }

    pub fn is_first(&self) -> bool {
        self.cause.is_empty()
    }

    pub fn is_whole(&self) -> bool {
        self.condition.is_none()
    }

    pub fn is_announcement(&self) -> bool {
        self.condition.as_deref() == Some(NO_ROWS)
    }
}

fn add_cause(doubt: &mut String, cause: &str) {
    if doubt.len() < DOUBT_BYTES_MAX && !doubt.contains(cause) {
        *doubt += if doubt.is_empty() { "" } else { " " };
        *doubt += cause;
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{DEBEZIUM, entry, options, verdict};
    use super::*;

    fn some(condition: &str) -> Want {
        Want::needed("Some.", Some(condition.to_owned()))
    }

    fn keyless() -> Entry {
        let mut entry = entry();
        entry.shape.key.clear();
        entry
    }

    fn after(mut entry: Entry, wants: impl IntoIterator<Item = Want>) -> String {
        wants.into_iter().for_each(|it| entry.want(it));
        verdict(&entry)
    }

    #[test]
    fn one_snapshot_serves_all_needs() {
        let clearing = Want {
            clears: true,
            ..Want::needed("All.", None)
        };
        assert_eq!(
            after(entry(), [some("a -- b"), some("c")]),
            "rows where a -- b\nOR c"
        );
        assert_eq!(
            after(entry(), [some("a"), Want::first(), some("c")]),
            "rows"
        );
        assert_eq!(
            after(entry(), [some("a"), clearing, Want::first()]),
            "truncation and rows"
        );
        assert_eq!(
            after(entry(), [some("a"), some(&"b".repeat(CONDITION_BYTES_MAX))]),
            "rows"
        );
        assert_eq!(after(keyless(), [some("a")]), "rows");
    }

    #[test]
    fn an_interrupted_snapshot_goes_on_unless_another_need_comes() {
        let key = vec![("id".to_owned(), 23, "7".to_owned())];
        let interrupted = |wanted| {
            let mut entry = Entry {
                copying: Some(Want::first()),
                wanted,
                ..entry()
            };
            entry.interrupt(Some(key.clone()));
            entry
        };
        let done = |entry: Entry| entry.wanted.unwrap().done;
        assert_eq!(done(interrupted(None)), Some(key.clone()));
        assert_eq!(done(interrupted(Some(some("a")))), Some(Key::new()));
        let mut entry = interrupted(None);
        entry.want(some("a"));
        assert_eq!(done(entry), Some(Key::new()));
    }

    #[test]
    fn only_a_table_without_a_key_leaves_changes_to_its_snapshot() {
        let first = |entry| Entry {
            wanted: Some(Want::first()),
            written: Vec::new(),
            ..entry
        };
        assert!(first(keyless()).has_in_snapshot(9));
        assert!(!first(entry()).has_in_snapshot(9));
        let mut entry = Entry {
            wanted: Some(Want::first()),
            ..keyless()
        };
        assert!(!entry.has_in_snapshot(9), "the topic has the old rows");
        (entry.copying, entry.covered) = (entry.wanted.take(), Some(("5:9:7".parse().unwrap(), 0)));
        assert_eq!(
            [6, 7, 9].map(|it| entry.has_in_snapshot(it)),
            [true, false, false]
        );
        entry.interrupt(Some(Key::new()));
        assert!(entry.has_in_snapshot(9), "the topic has only some rows");
    }

    #[test]
    fn surplus_rows_are_replaced_if_the_settings_allow_it() {
        let found = |settings, mut entry: Entry| {
            entry.keep_surplus(&options(settings), "Why.");
            verdict(&entry)
        };
        assert_eq!(found("", entry()), "truncation and rows");
        let query = "snapshot.select.statement.overrides=public.t snapshot.select.statement.overrides.public.t=q";
        for settings in [
            DEBEZIUM,
            "snapshot.mode=no_data",
            "snapshot.repeat.mode=never",
            query,
        ] {
            assert_eq!(found(settings, entry()), "surplus", "{settings}");
        }
        assert_eq!(
            found(
                DEBEZIUM,
                Entry {
                    written: Vec::new(),
                    ..entry()
                }
            ),
            ""
        );
    }

    #[test]
    fn a_doubt_has_each_cause_once_and_stays_short() {
        let mut entry = entry();
        ["One.", "Two.", "One."]
            .iter()
            .for_each(|it| entry.miss(it));
        assert_eq!(entry.missing, "One. Two.");
        (0..1000).for_each(|it| entry.miss(&format!("Cause {it}.")));
        assert!(entry.missing.len() < DOUBT_BYTES_MAX + 20);
    }
}
