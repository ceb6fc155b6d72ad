//! Compares the output of a service with its input.

use std::collections::BTreeMap;

use client::{Bytes, ConsumerRecord, ProducerRecord};

/// The input of a service. Its checks compare keys and values.
#[derive(Clone, Debug)]
pub struct Sent(pub Vec<ConsumerRecord>);

impl Sent {
    /// Checks that `output` has the `expected` record for each of these, at least once.
    pub fn assert_each_in(
        &self,
        output: &[ConsumerRecord],
        expected: impl Fn(&ConsumerRecord) -> ProducerRecord,
    ) {
        for (record, surplus) in self.surplus(output, expected) {
            assert!(surplus >= 0, "the output lacks {record:?}");
        }
    }

    /// Checks that it has each exactly once, and no others.
    pub fn assert_each_once_in(
        &self,
        output: &[ConsumerRecord],
        expected: impl Fn(&ConsumerRecord) -> ProducerRecord,
    ) {
        for (record, surplus) in self.surplus(output, expected) {
            assert!(surplus >= 0, "the output lacks {record:?}");
            assert!(
                surplus == 0,
                "the output has {surplus} too many of {record:?}"
            );
        }
    }

    fn surplus(
        &self,
        output: &[ConsumerRecord],
        expected: impl Fn(&ConsumerRecord) -> ProducerRecord,
    ) -> BTreeMap<[Option<Bytes>; 2], i64> {
        let mut surplus = BTreeMap::new();
        for record in output {
            *surplus
                .entry([record.key.clone(), record.value.clone()])
                .or_default() += 1;
        }
        for record in self.0.iter().map(expected) {
            *surplus.entry([record.key, record.value]).or_default() -= 1;
        }
        surplus
    }
}
