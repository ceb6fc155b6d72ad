//! Each process reads and writes a key in the order of its log.

use std::collections::BTreeMap;

use crate::anomaly::Found;
use crate::logs::Logs;
use crate::{Kind, Step, Type};

/// A value that a process has read or sent.
#[derive(Clone, Copy)]
struct Place {
    value: u64,
    index: usize,
    operation: usize,
}

#[derive(Default)]
struct Consumer<'a> {
    is_member: bool,
    last: BTreeMap<&'a str, Place>,
}

pub(super) fn polls_are_in_order(logs: &Logs<'_>, found: &mut Found) {
    let mut consumers: BTreeMap<&str, Consumer<'_>> = BTreeMap::new();
    for (number, operation) in logs.operations.iter().enumerate() {
        let consumer = consumers.entry(&operation.process).or_default();
        let before = (!operation.is_ok()).then(|| consumer.last.clone());
        for step in &operation.steps {
            match step {
                Step::Poll { key, records, .. } => {
                    for (_, value) in records {
                        if let Some((kind, last)) = consumer.read(logs, number, key, *value) {
                            found.add_about(kind, (key, logs.offset(key, *value), None), || {
                                format!("{operation} read {value} of {key} right after {last}")
                            });
                        }
                    }
                }
                _ => consumer.change(step, operation.result),
            }
        }
        // The client goes back to what it has polled in an operation that did not succeed.
        if let Some(before) = before {
            consumer.last = before;
            for step in &operation.steps {
                consumer.change(step, operation.result);
            }
        }
    }
}

impl<'a> Consumer<'a> {
    /// If the value is not the next one, returns the anomaly and the value before.
    fn read(
        &mut self,
        logs: &Logs<'_>,
        operation: usize,
        key: &'a str,
        value: u64,
    ) -> Option<(Kind, u64)> {
        let index = logs.index(key, value)?;
        let last = self.last.insert(
            key,
            Place {
                value,
                index,
                operation,
            },
        )?;
        let (forward, back) = if last.operation == operation {
            (Kind::InternalPollSkip, Kind::InternalNonmonotonicPoll)
        } else if self.is_member {
            (Kind::GroupPollSkip, Kind::GroupNonmonotonicPoll)
        } else {
            (Kind::PollSkip, Kind::NonmonotonicPoll)
        };
        let kind = if index > last.index { forward } else { back };
        (index != last.index + 1).then_some((kind, last.value))
    }

    fn change(&mut self, step: &Step, result: Type) {
        match step {
            Step::Assign { keys } | Step::Subscribe { keys } if result != Type::Fail => {
                self.is_member = matches!(step, Step::Subscribe { .. });
                self.last
                    .retain(|key, _| keys.iter().any(|kept| kept == key));
            }
            Step::Seek { keys } | Step::Assigned { keys } | Step::Revoked { keys } => {
                for key in keys {
                    self.last.remove(key.as_str());
                }
            }
            Step::Crash => *self = Consumer::default(),
            _ => {}
        }
    }
}

pub(super) fn sends_are_in_order(logs: &Logs<'_>, found: &mut Found) {
    let mut producers: BTreeMap<(&str, &str), Place> = BTreeMap::new();
    for (operation, sender) in logs.operations.iter().enumerate() {
        let mut own = BTreeMap::new();
        for (key, _, value) in sender.sends().filter(|_| sender.result != Type::Fail) {
            let Some(index) = logs.index(key, value) else {
                continue;
            };
            let whose = (sender.process.as_str(), key);
            let last = own.insert(
                whose,
                Place {
                    value,
                    index,
                    operation,
                },
            );
            let Some(last) = last.or_else(|| producers.get(&whose).copied()) else {
                continue;
            };
            let kind = match (last.operation == operation, index <= last.index) {
                (true, true) => Kind::InternalNonmonotonicSend,
                (false, true) => Kind::NonmonotonicSend,
                (true, false) if index > last.index + 1 => Kind::InternalSendSkip,
                _ => continue,
            };
            found.add_about(kind, (key, logs.offset(key, value), None), || {
                format!("{sender} sent {value} to {key} right after {}", last.value)
            });
        }
        // A send with an unknown result can arrive after later ones.
        if sender.is_ok() {
            producers.extend(own);
        }
    }
}
