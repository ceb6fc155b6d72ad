//! Metrics of the share groups that this node coordinates, beyond their lag.

use broker::monitor::GivenUp;
use text::prometheus::{Labels, Text};

/// The pairs of a group and a topic that get series.
const ROWS_MAX: usize = 10_000;

pub(super) fn write(text: &mut Text, all: &[GivenUp]) {
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|it| std::cmp::Reverse(it.losses.last));
    let labels = |it: &GivenUp| Labels::of("consumergroup", &it.group_id).and("topic", &it.topic);
    let rows = Vec::from_iter(all.into_iter().take(ROWS_MAX).map(|it| (labels(it), it)));
    let mut counts = text.counter(
        "ottla_share_given_up_records_total",
        "Records that the share group has passed, although no worker has accepted them.",
    );
    for (labels, it) in &rows {
        for (cause, records) in it.losses.counts() {
            counts.add(&labels.and("cause", cause.name()), records);
        }
    }
    text.gauge(
        "ottla_share_given_up_timestamp_seconds",
        "When the share group has last given up a record, or 0.",
    )
    .of(&rows, |it| it.losses.last.0 / 1000);
}
