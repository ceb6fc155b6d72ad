//! Pairs events into operations. The order of the lines is the only clock.

use std::collections::BTreeMap;
use std::fmt;

use crate::{Event, Step, Type};

/// The operations of all clients.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// In the order of their starts.
    pub(crate) operations: Vec<Operation>,
    pub(crate) lines: usize,
    running: BTreeMap<String, usize>,
}

/// Why a history cannot be checked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct Malformed {
    /// Lines count from 1.
    pub line: usize,
    /// What is wrong with it.
    pub problem: String,
}

impl History {
    /// Adds an event. An end without a start is an operation that took no time. A start without an
    /// end counts as [`Type::Info`].
    pub fn push(&mut self, event: Event) {
        self.lines += 1;
        let running = self.running.remove(&event.process);
        let index = running
            .filter(|_| event.r#type != Type::Invoke)
            .unwrap_or_else(|| {
                self.operations.push(Operation {
                    process: event.process.clone(),
                    started: self.lines,
                    ended: self.lines,
                    result: Type::Info,
                    steps: Vec::new(),
                });
                self.operations.len() - 1
            });
        let operation = &mut self.operations[index];
        operation.ended = self.lines;
        if !event.steps.is_empty() {
            operation.steps = event.steps;
        }
        match event.r#type {
            Type::Invoke => _ = self.running.insert(event.process, index),
            Type::Error => operation.result = Type::of_error(&event.error.unwrap_or_default()),
            result => operation.result = result,
        }
    }

    /// Adds an event in JSON. An empty line only counts as a line.
    ///
    /// # Errors
    /// The line is not an [`Event`].
    pub fn push_line(&mut self, line: &str) -> Result<(), Malformed> {
        if line.trim().is_empty() {
            self.lines += 1;
            return Ok(());
        }
        let event = serde_json::from_str(line).map_err(|error| Malformed {
            line: self.lines + 1,
            problem: error.to_string().replace(" at line 1 column", " at column"),
        })?;
        self.push(event);
        Ok(())
    }

    /// The number of operations that ended with `Ok`, `Fail` or `Info`.
    #[must_use]
    pub fn count(&self, result: Type) -> usize {
        self.operations
            .iter()
            .filter(|it| it.result == result)
            .count()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub process: String,
    /// The first line.
    pub started: usize,
    /// The last line.
    pub ended: usize,
    /// `Ok`, `Fail` or `Info`.
    pub result: Type,
    pub steps: Vec<Step>,
}

impl Operation {
    pub fn is_ok(&self) -> bool {
        self.result == Type::Ok
    }

    /// Keys, offsets and values.
    pub fn sends(&self) -> impl Iterator<Item = (&str, Option<i64>, u64)> {
        self.steps.iter().filter_map(|step| match step {
            Step::Send {
                key, value, offset, ..
            } => Some((key.as_str(), *offset, *value)),
            _ => None,
        })
    }

    /// Keys, offsets and values.
    pub fn reads(&self) -> impl Iterator<Item = (&str, i64, u64)> {
        let polls = self.steps.iter().filter_map(|step| match step {
            Step::Poll { key, records, .. } => Some((key.as_str(), records)),
            _ => None,
        });
        polls.flat_map(|(key, records)| {
            records
                .iter()
                .map(move |&(offset, value)| (key, offset, value))
        })
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (line {})", self.process, self.ended)
    }
}
