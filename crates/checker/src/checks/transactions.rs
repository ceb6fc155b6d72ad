//! A transaction has one outcome: for its producer, for consumers, and in the markers of all keys.

use crate::anomaly::Found;
use crate::logs::Logs;
use crate::{Kind, Step};

pub(super) fn all_or_nothing(logs: &Logs<'_>, found: &mut Found) {
    for operation in logs.operations {
        let find = |is_visible| {
            operation
                .sends()
                .find(|(key, _, value)| logs.is_visible(key, *value) == is_visible)
        };
        if let (Some((key, _, value)), Some((other, _, missing))) = (find(true), find(false)) {
            found.add_about(Kind::TornTransaction, (other, logs.offset(other, missing), None), || {
                format!(
                    "of {operation}, {value} in {key} is visible, and {missing} in {other} is not"
                )
            });
        }
    }
    for (_, _, step) in logs.steps() {
        let Step::Marker {
            key,
            values,
            commit,
        } = step
        else {
            continue;
        };
        for value in values {
            let Some(number) = logs.writer(key, *value) else {
                continue;
            };
            let writer = &logs.operations[number];
            let (result, marker) = match commit {
                true if logs.is_aborted[number] => ("aborted", "a commit"),
                false if writer.is_ok() => ("committed", "an abort"),
                _ => continue,
            };
            found.add_about(
                Kind::WrongOutcome,
                (key, logs.offset(key, *value), None),
                || format!("{writer} {result}, but {value} in {key} has {marker} marker"),
            );
        }
    }
}
