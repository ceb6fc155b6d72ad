//! The old registry can have given ids to schemas that the bucket lacks. Restored records can name them, and so can
//! the caches of producers. So the new registry skips these ids, as the logs skip offsets.

use records::{Batch, BatchBuilder, BatchHeader, Batches, Codec};
use registry::service::Catalog;
use tier::restore::logs::Logs;
use types::{TimestampMs, Wall};

use super::unproven::DECOMPRESSED_BYTES_MAX;

const IDS_SKIPPED: i32 = 100_000;

/// The batch that reserves the ids. It follows the `last` one of the registry's log.
pub(super) fn reservation(logs: &Logs<'_>, last: &BatchHeader, now: Wall) -> Option<Batch> {
    let mut catalog = Catalog::default();
    let log = logs.schemas().cloned().unwrap_or_default();
    for batch in Batches::new(log).map_while(Result::ok) {
        for record in (batch.records(DECOMPRESSED_BYTES_MAX).into_iter())
            .flat_map(|it| it.map_while(Result::ok))
        {
            catalog.add(record.key.as_deref(), record.value.as_deref());
        }
    }
    let entry = catalog.reserve(IDS_SKIPPED)?;
    let mut batch = BatchBuilder::new(Codec::None)
        .base_offset(last.next_offset().position())
        .leader_epoch(last.leader_epoch);
    let (key, value) = (Some(&*entry.key), entry.value.as_deref());
    batch.append(TimestampMs(now.0), key, value, &[]);
    Some(Batch::parse(&batch.build()).expect("it was built just now"))
}
