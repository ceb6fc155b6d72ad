//! Rebuilds the log of each key from what clients were told.
//!
//! Evidence are all polls, and the sends of operations that must have committed. Polls of failed
//! operations count, too: a consumer must get safe data even if its own transaction aborts.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::Operation;
use crate::{History, Malformed, Step, Type};

pub(crate) struct Logs<'a> {
    pub operations: &'a [Operation],
    pub lines: usize,
    pub keys: BTreeMap<&'a str, Log>,
    /// For each operation: the first line that proves that it has taken effect. A read of one value
    /// proves a whole transaction.
    pub committed_by: Vec<Option<usize>>,
    /// For each operation: whether it has failed, or has an abort marker.
    pub is_aborted: Vec<bool>,
}

#[derive(Default)]
pub(crate) struct Log {
    pub values: BTreeMap<u64, Value>,
    pub by_offset: BTreeMap<i64, BTreeSet<u64>>,
    /// The version order: one value for each offset that has any. So gaps and markers do not matter.
    pub order: Vec<u64>,
}

#[derive(Default)]
pub(crate) struct Value {
    /// The operation that sent it.
    pub writer: Option<usize>,
    /// The first line in which an `Ok` operation read it.
    pub read_by: Option<usize>,
    /// Ascending.
    pub offsets: Vec<i64>,
    /// The place of its first offset in the version order.
    pub index: Option<usize>,
}

impl<'a> Logs<'a> {
    pub fn of(history: &'a History) -> Result<Logs<'a>, Malformed> {
        let operations = &history.operations;
        let mut logs = Logs {
            operations,
            lines: history.lines,
            keys: BTreeMap::new(),
            committed_by: Vec::new(),
            is_aborted: operations
                .iter()
                .map(|it| it.result == Type::Fail)
                .collect(),
        };
        for (number, operation) in operations.iter().enumerate() {
            logs.note_values(number, operation)?;
        }
        for operation in operations {
            logs.note_outcome(operation);
        }
        logs.keys.values_mut().for_each(Log::sort);
        Ok(logs)
    }

    pub fn value(&self, key: &str, value: u64) -> Option<&Value> {
        self.keys.get(key)?.values.get(&value)
    }

    pub fn offset(&self, key: &str, value: u64) -> Option<i64> {
        self.value(key, value)?.offsets.last().copied()
    }

    pub fn writer(&self, key: &str, value: u64) -> Option<usize> {
        self.value(key, value)?.writer
    }

    pub fn index(&self, key: &str, value: u64) -> Option<usize> {
        self.value(key, value)?.index
    }

    pub fn is_visible(&self, key: &str, value: u64) -> bool {
        self.value(key, value)
            .is_some_and(|it| it.read_by.is_some())
    }

    /// All steps, each with its operation and the number of that.
    pub fn steps(&self) -> impl Iterator<Item = (usize, &'a Operation, &'a Step)> + use<'a> {
        let numbered = self.operations.iter().enumerate();
        numbered.flat_map(|(number, it)| it.steps.iter().map(move |step| (number, it, step)))
    }

    fn note_values(&mut self, number: usize, operation: &'a Operation) -> Result<(), Malformed> {
        let line = operation.ended;
        for (key, _, value) in operation.sends() {
            let known = self
                .keys
                .entry(key)
                .or_default()
                .values
                .entry(value)
                .or_default();
            if let Some(first) = known.writer.replace(number) {
                let first = &self.operations[first];
                let problem =
                    format!("{first} has sent {value} to {key}, too; each send needs a new value");
                return Err(Malformed { line, problem });
            }
        }
        for (key, offset, value) in operation.reads() {
            let log = self.keys.entry(key).or_default();
            log.by_offset.entry(offset).or_default().insert(value);
            let known = log.values.entry(value).or_default();
            if operation.is_ok() {
                known.read_by = Some(known.read_by.map_or(line, |first| first.min(line)));
            }
        }
        Ok(())
    }

    fn note_outcome(&mut self, operation: &'a Operation) {
        let reads = operation
            .sends()
            .filter_map(|(key, _, value)| self.value(key, value)?.read_by);
        let committed_by = match operation.result {
            Type::Ok => Some(operation.ended),
            Type::Info => reads.min(),
            _ => None,
        };
        self.committed_by.push(committed_by);
        for step in &operation.steps {
            match step {
                Step::Send {
                    key,
                    value,
                    offset: Some(offset),
                    ..
                } if committed_by.is_some() => {
                    let log = self.keys.entry(key).or_default();
                    log.by_offset.entry(*offset).or_default().insert(*value);
                }
                Step::Marker {
                    key,
                    values,
                    commit: false,
                } => {
                    for value in values {
                        if let Some(writer) = self.writer(key, *value) {
                            self.is_aborted[writer] = true;
                        }
                    }
                }
                _ => {}
            }
        }
    }
}

impl Log {
    fn sort(&mut self) {
        for (index, (offset, values)) in self.by_offset.iter().enumerate() {
            self.order.extend(values.first());
            for value in values {
                let known = self.values.entry(*value).or_default();
                known.offsets.push(*offset);
                known.index.get_or_insert(index);
            }
        }
    }
}
