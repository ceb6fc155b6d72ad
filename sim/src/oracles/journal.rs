//! The history of the pipeline's clients. The crate `checker` judges it at the end of a run.
//!
//! `replay --trace --log history=debug` prints it, with the line numbers that failures name.

use std::collections::{BTreeMap, BTreeSet};

use checker::{Event, Kind, Step, Type};

use super::markers::Bounds;
use super::{Judge, about};

/// What the clients of the pipeline did and saw.
#[derive(Debug, Default)]
pub struct Journal {
    history: checker::History,
    lines: usize,
    last_value: u64,
    /// Values of transactions that were asked to commit.
    offered: BTreeSet<u64>,
    /// For each key: the end of the records that are known to be committed.
    ends: BTreeMap<String, i64>,
    /// For each group and key: the offset of the last commit that succeeded.
    commits: BTreeMap<(String, String), i64>,
    /// The row of each value that was also sent to the table.
    rows: BTreeMap<u64, String>,
    read_in_table: BTreeSet<u64>,
    /// For each key: the bounds that fetches have reported.
    pub bounds: BTreeMap<String, Vec<Bounds>>,
    /// For each group of the bookkeeper: the offsets that it may have.
    pub books: BTreeMap<String, BTreeSet<i64>>,
}

impl Journal {
    /// A value that nobody has sent yet.
    pub fn new_value(&mut self) -> u64 {
        self.last_value += 1;
        self.last_value
    }

    /// Adds an event.
    pub fn note(&mut self, process: &str, r#type: Type, steps: &[Step], judge: &mut Judge) {
        let event = Event {
            process: process.to_owned(),
            r#type,
            error: None,
            steps: steps.to_vec(),
            note: None,
        };
        self.lines += 1;
        tracing::debug!(target: "history", "line {}: {}", self.lines, serde_json::json!(event));
        self.history.push(event);
        for step in steps {
            match step {
                Step::Poll { key, records, .. } => {
                    for (offset, value) in records {
                        judge.check("T7", self.offered.contains(value), || {
                            let _about = about::record(key.as_str(), *offset);
                            format!("{process} read {value} at offset {offset} of {key}, and nobody has tried to commit it")
                        });
                    }
                }
                Step::Send {
                    key,
                    offset: Some(offset),
                    ..
                } if r#type == Type::Ok => {
                    let end = self.ends.entry(key.clone()).or_default();
                    *end = (offset + 1).max(*end);
                }
                Step::Commit { group, key, offset } if r#type == Type::Ok => {
                    self.commits.insert((group.clone(), key.clone()), *offset);
                }
                _ => {}
            }
        }
    }

    /// A producer is about to commit these steps.
    pub fn offer(&mut self, steps: &[Step]) {
        for step in steps {
            if let Step::Send { value, .. } = step {
                self.offered.insert(*value);
            }
        }
    }

    /// Whether a group has committed all records of a key.
    #[must_use]
    pub fn has_consumed(&self, group: &str, key: String) -> bool {
        self.ends.get(&key) <= self.commits.get(&(group.to_owned(), key))
    }

    /// The transaction of a value also writes it to a row of the table. A row has one writer.
    pub fn sent_to_table(&mut self, value: u64, row: String) {
        self.rows.insert(value, row);
    }

    /// A consumer has read a value in the table.
    pub fn read_in_table(&mut self, value: u64) {
        self.read_in_table.insert(value);
    }

    /// Compares a last read of the table with the `committed` values of the other topics.
    pub fn judge_table(&self, table: &[u64], committed: &BTreeSet<u64>, judge: &mut Judge) {
        for value in &self.read_in_table {
            judge.check("X4", committed.contains(value), || {
                format!("a consumer read {value} in the table, and its transaction was aborted")
            });
        }
        let with_row = |value: &u64| Some((self.rows.get(value)?, *value));
        let found: BTreeMap<_, _> = table.iter().filter_map(with_row).collect();
        let expected: BTreeMap<_, _> = committed.iter().filter_map(with_row).collect();
        judge.check("X1", found == expected, || {
            format!("the table is {found:?}, and transactions have committed {expected:?}")
        });
    }

    /// Runs the checker for these kinds. Returns the anomalies that Kafka allows.
    pub fn judge(&self, kinds: &[Kind], judge: &mut Judge) -> Vec<Kind> {
        let found = checker::check(&self.history).expect("each value is sent once");
        for kind in kinds.iter().filter(|kind| kind.is_error()) {
            let example = found
                .iter()
                .find(|it| it.kind == *kind)
                .map(|it| it.examples[0].as_str());
            judge.check(invariant_of(*kind), example.is_none(), || {
                let _about = checker::subject_of(&self.history, *kind).map(|it| {
                    let place = match it.offset {
                        Some(offset) => about::record(it.key.as_str(), offset),
                        None => about::partition(it.key.as_str()),
                    };
                    (place, it.group.map(|id| about::group(&id)))
                });
                format!("{}: {}", kind.name(), example.unwrap_or_default())
            });
        }
        found
            .iter()
            .map(|it| it.kind)
            .filter(|kind| !kind.is_error())
            .collect()
    }
}

fn invariant_of(error: Kind) -> &'static str {
    match error {
        Kind::InconsistentOffsets => "P9",
        Kind::Duplicate => "P1",
        Kind::InternalNonmonotonicSend | Kind::NonmonotonicSend => "P4",
        Kind::TornTransaction => "T1",
        Kind::NonmonotonicBound => "T5",
        Kind::PhantomOffset | Kind::StaleOffset => "T10",
        Kind::WrongOutcome => "T11",
        Kind::CopiedTwice | Kind::NotCopied | Kind::CopiedOutOfOrder => "T17",
        Kind::DoubleOwner => "G11",
        Kind::CommittedTooFar => "W10",
        _ => "T6",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_last_committed_value_and_no_aborted_one() {
        for (table, expected) in [
            (&[1, 2][..], None),
            (&[2], None),
            (&[1], Some("X1")),
            (&[2, 3], Some("X4")),
        ] {
            let (mut journal, mut judge) = (Journal::default(), Judge::default());
            (1..=3).for_each(|value| journal.sent_to_table(value, "row".to_owned()));
            table.iter().for_each(|value| journal.read_in_table(*value));
            journal.judge_table(table, &[1, 2].into(), &mut judge);
            assert_eq!(judge.violation.map(|it| it.invariant), expected);
        }
    }
}
