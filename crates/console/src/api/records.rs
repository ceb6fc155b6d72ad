//! Reads one record.

use admin::range::{self, Ends};
use admin::topic::partitions_of;
use axum::http::StatusCode;
use client::{Isolation, TopicPartition};

use super::{Answer, Call};
use crate::problem::Problem;
use crate::search::filter::Filter;
use crate::search::reader::Reader;
use crate::search::shown::{Limits, Shown};

/// With `filter`, the record has the places that match it.
pub(super) async fn show(call: Call<'_>) -> Answer {
    let (topic, offset): (_, i64) = (call.text("topic")?, call.parse("offset")?);
    let at = TopicPartition::new(topic.as_str(), call.parse("partition")?);
    let partitions = partitions_of(
        &super::find_topic(call.admin, &topic).await?,
        &[at.partition],
    )?;
    let filter: Option<String> = call.take("filter")?;
    let filter = Filter::parse(&filter.unwrap_or_default()).map_err(Problem::invalid)?;
    let isolation = Isolation::ReadUncommitted;
    let Ends { start, end } = range::ends(call.admin, &partitions, isolation).await?[&at];
    let missing = |what: &str, why: &str| {
        let what = format!("the record at offset {offset} of {at} {what}");
        Problem::new(StatusCode::NOT_FOUND, what).next(why)
    };
    if (0..start).contains(&offset) {
        let why = format!("retention or a trim has removed all records before offset {start}");
        return Err(missing("was deleted", &why));
    } else if !(start..end).contains(&offset) {
        let why = format!("the next record of this partition gets offset {end}");
        return Err(missing("does not exist", &why));
    }
    let mut found = None;
    let mut reader =
        Reader::new(call.admin, isolation).decoding(call.schemas.map(|it| it.registry), false);
    reader
        .read(&at, offset..offset + 1, &mut |record| {
            found = Some(Shown::new(&topic, record).json(at.partition, &filter, Limits::WHOLE));
            false
        })
        .await?;
    let why = "compaction has removed it, or the offset is that of a transaction's marker";
    let mut record = found.ok_or_else(|| missing("is not there", why))?;
    reader
        .add_outcomes(&at, vec![(offset, &mut record)])
        .await?;
    Ok(record)
}
