//! Finds the transactions in a raw log, without the broker's list of aborted ones.

use std::collections::BTreeMap;

use records::{Batch, ControlRecord, TransactionResult};

use super::{Judge, about};

/// The batches of one transaction in one partition, and whether its marker commits them.
pub type Ended<'a> = (Vec<&'a Batch>, bool);

/// What one fetch response has said about the end of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The last stable offset.
    pub last_stable: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The end of the records that were committed when the request was sent. After a restart, a
    /// leader's high watermark can be lower, and lie inside a transaction that has long ended.
    pub committed_end: i64,
}

#[derive(Default)]
struct Producer<'a> {
    open: Vec<&'a Batch>,
    epoch: i16,
    coordinator_epoch: i32,
}

/// Checks a whole log whose last stable offset is at its end. With transaction version 2,
/// `ends_raise_epoch`. Clients have `seen` these bounds while the log grew.
pub fn judge_log<'a>(
    name: &str,
    log: &'a [Batch],
    ends_raise_epoch: bool,
    seen: &[Bounds],
    judge: &mut Judge,
) -> Vec<Ended<'a>> {
    let _about = about::partition(name);
    let (mut producers, mut ended) = (BTreeMap::<_, Producer<'a>>::new(), Vec::new());
    // For each key: the marker that has committed its newest value.
    let mut needed = BTreeMap::new();
    for batch in log {
        let header = batch.header();
        let _about = (
            about::record(name, header.base_offset.0),
            about::producer(header.producer_id.0),
        );
        let producer = producers.entry(header.producer_id).or_default();
        let (before, epoch) = (producer.epoch, header.producer_epoch.0);
        let detail = |what: &str| {
            format!(
                "offset {} of {name} {what}: {:?} has epoch {epoch} after {before}",
                header.base_offset.0, header.producer_id
            )
        };
        judge.check("P5", before <= epoch, || detail("goes back"));
        producer.epoch = epoch;
        let is_open = !producer.open.is_empty();
        if !header.attributes.is_control() {
            judge.check("T2", !is_open || epoch == before, || {
                let _about = about::record(name, producer.open[0].header().base_offset.0);
                detail("continues an older transaction")
            });
            producer.open.push(batch);
        } else if let Ok(ControlRecord::EndTransaction(marker)) = ControlRecord::of_batch(batch) {
            judge.check(
                "T13",
                producer.coordinator_epoch <= marker.coordinator_epoch,
                || detail("is from a replaced coordinator"),
            );
            producer.coordinator_epoch = marker.coordinator_epoch;
            if is_open {
                judge.check("T12", !ends_raise_epoch || epoch - 1 == before, || {
                    detail("is the marker of another transaction")
                });
                let (first, last) = (
                    producer.open[0].header().base_offset.0,
                    header.base_offset.0,
                );
                let early = seen.iter().find(|it| {
                    first < it.last_stable && it.high_watermark.max(it.committed_end) <= last
                });
                judge.check("T5", early.is_none(), || {
                    format!("{name} had {early:?} during the transaction from {first} to {last}")
                });
                if marker.result == TransactionResult::Commit {
                    let records = producer
                        .open
                        .iter()
                        .flat_map(|it| it.records(1 << 20))
                        .flatten()
                        .flatten();
                    needed.extend(records.filter_map(|it| Some((it.key?, header))));
                }
                ended.push((
                    std::mem::take(&mut producer.open),
                    marker.result == TransactionResult::Commit,
                ));
            }
        }
    }
    for (key, marker) in needed {
        judge.check("X4", marker.delete_horizon().is_none(), || {
            let _about = about::record(name, marker.base_offset.0);
            format!(
                "the marker at {} of {name} will expire, and {key:?} still needs it",
                marker.base_offset
            )
        });
    }
    for (id, producer) in producers {
        judge.check("T5", producer.open.is_empty(), || {
            let _about = about::producer(id.0);
            format!("the last stable offset of {name} has passed an open transaction of {id:?}")
        });
    }
    ended
}

#[cfg(test)]
mod tests {
    use records::control::end_transaction_batch;
    use records::{BatchBuilder, Batches, Codec, EndTransactionMarker};
    use types::{ProducerEpoch, ProducerId, Sequence, TimestampMs};

    use super::*;

    /// Each batch has a producer epoch. A marker also has a coordinator epoch.
    fn verdict(log: &[(i16, Option<i32>)]) -> Option<&'static str> {
        let batch = |&(epoch, marker): &(i16, Option<i32>)| {
            let (id, epoch, time) = (ProducerId(1), ProducerEpoch(epoch), TimestampMs(0));
            if let Some(coordinator_epoch) = marker {
                let marker = EndTransactionMarker {
                    result: TransactionResult::Commit,
                    coordinator_epoch,
                };
                return end_transaction_batch(id, epoch, marker, time);
            }
            let mut data = BatchBuilder::new(Codec::None).producer(id, epoch, Sequence(0));
            data.append(time, None, None, &[]);
            data.build()
        };
        let log: Vec<_> = log
            .iter()
            .map(batch)
            .flat_map(Batches::new)
            .flatten()
            .collect();
        let mut judge = Judge::default();
        judge_log("t-0", &log, true, &[], &mut judge);
        judge.violation.map(|it| it.invariant)
    }

    #[test]
    fn each_transaction_has_its_own_marker() {
        assert_eq!(verdict(&[(0, None), (1, Some(0)), (1, Some(1))]), None);
        assert_eq!(verdict(&[(0, None)]), Some("T5"));
        assert_eq!(verdict(&[(0, None), (1, None)]), Some("T2"));
        assert_eq!(verdict(&[(1, None), (1, Some(0))]), Some("T12"));
        assert_eq!(verdict(&[(1, Some(1)), (1, Some(0))]), Some("T13"));
        assert_eq!(verdict(&[(1, Some(0)), (0, None)]), Some("P5"));
    }
}
