//! Consumers read exactly the committed values, each at one offset.

use crate::Kind;
use crate::anomaly::Found;
use crate::logs::Logs;

pub(super) fn one_value_for_each_offset(logs: &Logs<'_>, found: &mut Found) {
    for (key, log) in &logs.keys {
        for (offset, values) in log.by_offset.iter().filter(|(_, it)| it.len() > 1) {
            found.add_about(
                Kind::InconsistentOffsets,
                (key, Some(*offset), None),
                || format!("offset {offset} of {key} has the values {values:?}"),
            );
        }
        for (value, known) in log.values.iter().filter(|(_, it)| it.offsets.len() > 1) {
            found.add_about(
                Kind::Duplicate,
                (key, known.offsets.last().copied(), None),
                || format!("{key} has {value} at the offsets {:?}", known.offsets),
            );
        }
    }
}

pub(super) fn nothing_is_lost(logs: &Logs<'_>, found: &mut Found) {
    for (key, log) in &logs.keys {
        let read = log.values.values().filter(|it| it.read_by.is_some());
        let last_read = read.filter_map(|it| it.offsets.first()).max();
        for (value, known) in log.values.iter().filter(|(_, it)| it.read_by.is_none()) {
            let Some(writer) = known.writer.filter(|it| logs.committed_by[*it].is_some()) else {
                continue;
            };
            let writer = &logs.operations[writer];
            match known.offsets.last() {
                Some(offset) if Some(offset) <= last_read => found.add_about(Kind::LostWrite, (key, Some(*offset), None), || {
                    format!("{writer} wrote {value} to offset {offset} of {key}, and readers passed over it")
                }),
                _ if writer.is_ok() => found.add_about(Kind::Unseen, (key, known.offsets.last().copied(), None), || format!("{writer} wrote {value} to {key}, and nobody read it")),
                _ => {}
            }
        }
    }
}

pub(super) fn only_committed_values_are_read(logs: &Logs<'_>, found: &mut Found) {
    for (number, reader) in logs.operations.iter().enumerate() {
        for (key, offset, value) in reader.reads() {
            let read = || format!("{reader} read {value} at offset {offset} of {key}");
            match logs.writer(key, value) {
                None => found.add_about(Kind::PhantomRead, (key, Some(offset), None), read),
                Some(writer) if writer == number => {
                    found.add_about(Kind::PrecommittedRead, (key, Some(offset), None), read)
                }
                Some(writer) if logs.is_aborted[writer] => {
                    found.add_about(Kind::AbortedRead, (key, Some(offset), None), || {
                        format!("{}, but {} did not commit", read(), logs.operations[writer])
                    })
                }
                Some(_) => {}
            }
        }
    }
}
