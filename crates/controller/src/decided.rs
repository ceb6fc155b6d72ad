//! The records that one request writes. They form one batch, so their number and size are limited.

use protocol::MetadataRecord;
use state_machine::LogRecord;

use crate::error::Refused;
use crate::record::Record;

/// Kafka's limit.
pub(crate) const RECORDS_MAX: usize = 10_000;

/// Kafka's limit of a batch in the metadata log.
pub(crate) const BYTES_MAX: usize = 8 << 20;

#[derive(Default)]
pub(crate) struct Decided {
    records: Vec<MetadataRecord>,
    bytes: usize,
}

impl Decided {
    /// Adds all of these records or none.
    ///
    /// **Errors**: POLICY_VIOLATION if there are too many.
    pub fn take(&mut self, more: Vec<MetadataRecord>) -> Result<(), Refused> {
        if more.len() > self.room() {
            return Err(Refused::at_limit(format!(
                "One request can make at most {RECORDS_MAX} changes, such as new partitions, settings or rules. Split it into several requests."
            )));
        }
        let records = more.into_iter().map(Record::new).collect::<Vec<_>>();
        let bytes = self.bytes + records.iter().map(size).sum::<usize>();
        if bytes > BYTES_MAX {
            return Err(Refused::at_limit(format!(
                "The changes of one request can have at most {} MiB. Split it into several requests.",
                BYTES_MAX >> 20
            )));
        }
        self.bytes = bytes;
        self.records
            .extend(records.into_iter().map(Record::into_metadata));
        Ok(())
    }

    pub fn room(&self) -> usize {
        RECORDS_MAX - self.records.len()
    }

    pub fn into_records(self) -> Vec<MetadataRecord> {
        self.records
    }
}

/// The size of a record in its batch, with some extra space for its frame.
fn size(record: &Record) -> usize {
    const FRAME: usize = 32;
    record.encode().value.map_or(0, |value| value.len()) + FRAME
}

/// Whether a registration is small enough. Every node keeps all of them in memory.
pub(crate) fn is_small(registration: &MetadataRecord) -> bool {
    const REGISTRATION_BYTES_MAX: usize = 8 * 1024;
    size(&Record::new(registration.clone())) <= REGISTRATION_BYTES_MAX
}
