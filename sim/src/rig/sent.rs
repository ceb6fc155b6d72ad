//! Compares the output of a service with its input.
//!
//! The crate `checker` needs a unique number in each record, and every operation of each client.
//! These checks need only keys and values.

use std::collections::{BTreeMap, VecDeque};

use client::{Bytes, ConsumerRecord, ProducerRecord};

/// The input of a service: records that were acknowledged, in that order.
///
/// Each check gets the `output`, and a function for the record that is `expected` there for an
/// input. It compares keys and values, and names the first record that is wrong.
#[derive(Clone, Debug)]
pub struct Sent(pub Vec<ConsumerRecord>);

/// For an output that must have the keys and values of the input.
#[must_use]
pub fn unchanged(record: &ConsumerRecord) -> ProducerRecord {
    ProducerRecord {
        key: record.key.clone(),
        value: record.value.clone(),
        ..ProducerRecord::default()
    }
}

/// A key and a value.
type Contents = (Option<Bytes>, Option<Bytes>);

impl Sent {
    /// Nothing is lost: the output has the record for each input, at least once.
    #[track_caller]
    pub fn assert_each_in(
        &self,
        output: &[ConsumerRecord],
        expected: impl Fn(&ConsumerRecord) -> ProducerRecord,
    ) {
        let mut waiting = self.by_output(&expected);
        for record in output {
            take(&mut waiting, record);
        }
        let missing = || waiting.values().flatten();
        if let Some(first) = missing().min().map(|index| &self.0[*index]) {
            let (wanted, count) = (expected(first), missing().count());
            panic!(
                "the output lacks the record for {}: {}; it lacks {count} of {}",
                place(first),
                contents(wanted.key.as_ref(), wanted.value.as_ref()),
                self.0.len()
            );
        }
    }

    /// Nothing is lost, and nothing is done twice: the output has the record for each input exactly
    /// once, and no others.
    #[track_caller]
    pub fn assert_each_once_in(
        &self,
        output: &[ConsumerRecord],
        expected: impl Fn(&ConsumerRecord) -> ProducerRecord,
    ) {
        self.assert_each_in(output, &expected);
        let mut waiting = self.by_output(&expected);
        for record in output {
            if take(&mut waiting, record).is_some() {
                continue;
            }
            let (key, value) = (&record.key, &record.value);
            let is_source = |it: &&ConsumerRecord| {
                let wanted = expected(it);
                wanted.key == *key && wanted.value == *value
            };
            let what = match self.0.iter().find(is_source) {
                Some(input) => format!("repeats the record for {}", place(input)),
                None => "has a record that no input explains".to_owned(),
            };
            panic!(
                "the output {what}, at {}: {}; it has {} too many",
                place(record),
                contents(key.as_ref(), value.as_ref()),
                output.len() - self.0.len()
            );
        }
    }

    /// The order is kept: each partition of the output has the records for a partition of the input
    /// in the order of their offsets. Of a repeated record, only the first counts.
    ///
    /// The expected records must differ from each other.
    #[track_caller]
    pub fn assert_in_order_in(
        &self,
        output: &[ConsumerRecord],
        expected: impl Fn(&ConsumerRecord) -> ProducerRecord,
    ) {
        let mut waiting = self.by_output(&expected);
        if let Some(same) = waiting.values().find(|it| it.len() > 1) {
            panic!(
                "{} and {} lead to the same record, so their order cannot be seen; make the records differ",
                place(&self.0[same[0]]),
                place(&self.0[same[1]])
            );
        }
        let mut last = BTreeMap::new();
        for record in output {
            let Some(input) = take(&mut waiting, record).map(|index| &self.0[index]) else {
                continue;
            };
            if let Some(before) = last.insert((&input.at, &record.at), input) {
                assert!(
                    before.offset < input.offset,
                    "the output has the record for {} after that for offset {}, at {}: {}",
                    place(input),
                    before.offset.0,
                    place(record),
                    contents(record.key.as_ref(), record.value.as_ref())
                );
            }
        }
    }

    /// The indexes of the inputs, by the record that is expected for them.
    fn by_output(
        &self,
        expected: &impl Fn(&ConsumerRecord) -> ProducerRecord,
    ) -> BTreeMap<Contents, VecDeque<usize>> {
        let mut all = BTreeMap::<_, VecDeque<_>>::new();
        for (index, it) in self.0.iter().map(expected).enumerate() {
            all.entry((it.key, it.value)).or_default().push_back(index);
        }
        all
    }
}

/// Removes the first input that still waits for this output.
fn take(
    waiting: &mut BTreeMap<Contents, VecDeque<usize>>,
    output: &ConsumerRecord,
) -> Option<usize> {
    let contents = (output.key.clone(), output.value.clone());
    waiting.get_mut(&contents)?.pop_front()
}

/// The viewer opens on the first place that a message names in this way.
pub(super) fn place(record: &ConsumerRecord) -> String {
    format!("{} offset {}", record.at, record.offset.0)
}

pub(super) fn contents(key: Option<&Bytes>, value: Option<&Bytes>) -> String {
    let [key, value] = [key, value].map(|bytes| match bytes {
        Some(bytes) => format!("\"{:.80}\"", bytes.escape_ascii().to_string()),
        None => "null".to_owned(),
    });
    format!("key {key}, value {value}")
}
