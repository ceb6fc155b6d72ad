//! Compares the records of the copies that this broker leads with those of the source.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::ottla_inspect_link_request::InspectedRange;
use protocol::ottla_inspect_link_response::RangeResult;
use records::{Batch, BatchError, Batches, Record};
use types::{ErrorCode, Offset, TopicPartition};

use super::Findings;
use crate::site::Site;
use crate::source::{self, Client, failed};

const READ_BYTES: usize = 1 << 20;
pub(super) const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// How long a broker reads for one request. The client asks again for the rest.
const READ_MS: i64 = 2_000;

pub(super) async fn compare(
    site: &Site,
    client: &mut Client,
    ranges: &[InspectedRange],
    findings: &mut Findings,
) -> Vec<RangeResult> {
    let (image, began, mut results) = (site.host.image(), site.now(), Vec::new());
    for range in ranges {
        let mut result = RangeResult {
            next: range.from,
            ..Default::default()
        };
        let topic = image.topic_by_id(range.topic_id);
        let Some(topic) =
            topic.filter(|it| (image.links().topic(it.id)).is_some_and(|it| it.link == site.link))
        else {
            results.push(RangeResult { next: -1, ..result });
            continue;
        };
        let at = client::TopicPartition::new(topic.name.clone(), range.partition);
        while (0..range.to).contains(&result.next) && site.ms_since(began) < READ_MS {
            let why = match step(
                site,
                client,
                &at,
                range,
                topic.config.compacts(),
                &mut result,
            )
            .await
            {
                Ok(None) => continue,
                Ok(Some(offset)) => format!(
                    "{at} has another record at offset {offset} than the source; `ottla link failover` keeps this history, and `ottla topic delete --force` copies that of the source"
                ),
                Err(why) => format!("{at} cannot be compared: {why}"),
            };
            findings.block("records", why);
            result.next = range.to;
        }
        results.push(result);
    }
    results
}

fn whole(bytes: Bytes) -> Vec<Batch> {
    Batches::new(bytes).map_while(Result::ok).collect()
}

/// Compares one read of each cluster. Returns the first offset at which they differ.
async fn step(
    site: &Site,
    client: &mut Client,
    at: &client::TopicPartition,
    range: &InspectedRange,
    compacts: bool,
    result: &mut RangeResult,
) -> Result<Option<i64>, String> {
    let id = TopicPartition::new(range.topic_id, range.partition);
    let own = site.host.read(id, Offset(result.next), READ_BYTES).await;
    let own = whole(own.map_err(|error| format!("this cluster cannot read it ({error})"))?);
    let Some((first, last)) = own.first().zip(own.last()) else {
        result.next = range.to;
        return Ok(None);
    };
    let (from, own_end) = (
        result.next.max(first.header().base_offset.0),
        last.header().next_offset().0,
    );
    let theirs = match source::read(client, at, Offset(from), READ_BYTES as i32).await {
        Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
            let start = source::start(client, at)
                .await
                .map_err(failed("describe the partition"))?;
            // The source may delete records first. It may not end before its copy.
            result.next = start.0.min(range.to);
            return Ok((start.0 <= from).then_some(from));
        }
        read => whole(read.map_err(failed("read the partition"))?),
    };
    let Some(their_end) = theirs.last().map(|it| it.header().next_offset().0) else {
        result.next = range.to;
        return Ok((!compacts).then_some(from));
    };
    let to = range.to.min(own_end).min(their_end).max(from + 1);
    let has_twin = |batch: &Batch, others: &[Batch]| {
        let found =
            others.binary_search_by_key(&batch.header().base_offset, |it| it.header().base_offset);
        found.is_ok_and(|it| others[it].header().crc == batch.header().crc)
    };
    let unmatched = |batches: &[Batch], others: &[Batch]| {
        let mut records = BTreeMap::new();
        for batch in batches.iter().filter(|it| it.header().base_offset.0 < to) {
            batch.verify_crc()?;
            if !has_twin(batch, others) {
                for record in batch.records(DECOMPRESSED_BYTES_MAX)? {
                    let record = record?;
                    records.extend(
                        (from..to)
                            .contains(&record.offset.0)
                            .then_some((record.offset.0, record)),
                    );
                }
            }
        }
        Ok::<BTreeMap<i64, Record>, BatchError>(records)
    };
    let damaged = |error| format!("a batch from offset {from} on is damaged ({error})");
    let (here, there) = (
        unmatched(&own, &theirs).map_err(damaged)?,
        unmatched(&theirs, &own).map_err(damaged)?,
    );
    // Each cluster compacts by itself.
    let differs = |offset: &&i64| match (here.get(*offset), there.get(*offset)) {
        (Some(here), Some(there)) => here != there,
        _ => !compacts,
    };
    let counted = own
        .iter()
        .map(Batch::header)
        .filter(|it| it.base_offset.0 < to && !it.attributes.is_control());
    result.records += counted
        .map(|it| {
            i64::from(it.records_count).min(to.min(it.next_offset().0) - from.max(it.base_offset.0))
        })
        .sum::<i64>();
    result.next = to;
    Ok(here
        .keys()
        .chain(there.keys())
        .filter(differs)
        .min()
        .copied())
}
