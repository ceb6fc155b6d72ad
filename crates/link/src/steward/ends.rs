//! Where the logs of the source end, and whether the copies have got there.
//!
//! Copies that have reached such ends have all that was written before them, and each transaction that was decided
//! before them, with all its markers. A transaction that was still undecided holds nothing back.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::TransactionFilter;
use client::{Isolation, OffsetSpec, TopicPartition};
use metadata::Image;
use metadata::links::{Link, Linked};
use protocol::Str;
use protocol::ottla_describe_links_response::PartitionReport;
use types::{Mono, Offset};

use super::offsets::find;
use super::survey::Survey;
use crate::copy::OPEN_MAX;
use crate::site::Site;
use crate::source::Client;

/// How long the leaders at the source may take.
pub(super) const LIST_MS: i64 = 2_000;

/// `None` if the leader at the source has not responded.
pub(super) type Found = BTreeMap<TopicPartition, Option<Offset>>;

pub(super) struct Ends {
    pub at: Mono,
    pub offsets: Found,
    /// The producers whose transactions were open and undecided just before the offsets were read.
    pub undecided: BTreeSet<i64>,
    /// Whether its user looks at the other open transactions itself, if they stay open for long.
    pub tolerates_open: bool,
}

/// Asks for an offset of each partition of these topics.
pub(super) async fn list(client: &mut Client, topics: &[Str], spec: OffsetSpec) -> Found {
    let (cluster, mut places) = (client.cluster(), BTreeMap::new());
    for topic in topics.iter().filter_map(|it| cluster.metadata().topic(it)) {
        places.extend(
            topic
                .partitions
                .keys()
                .map(|it| (TopicPartition::new(topic.name.clone(), *it), spec)),
        );
    }
    let deadline = cluster.now().after_ms(LIST_MS);
    let found = cluster
        .list_offsets(places, Isolation::ReadUncommitted, deadline)
        .await;
    (found.into_iter())
        .map(|(at, it)| (at, it.ok().and_then(|it| it.offset)))
        .collect()
}

/// The topics of the source that are still copied.
pub(super) fn copied(client: &mut Client, image: &Image, link: &Link) -> Vec<Str> {
    let source = client.cluster().metadata();
    let copies = image.topics_of_link(link.id).filter(|(copy, linked)| {
        !linked.phase.is_switched()
            && source
                .topic(&copy.name)
                .is_some_and(|it| it.id == linked.source_id)
    });
    copies.map(|(copy, _)| copy.name.clone()).collect()
}

/// The producers with an undecided transaction, as far as the source names them.
pub(super) async fn undecided(client: &mut Client, is_needed: bool) -> BTreeSet<i64> {
    if !is_needed {
        return BTreeSet::new();
    }
    let filter = TransactionFilter {
        states: vec!["Ongoing".into()],
        ..Default::default()
    };
    let listed = client.list_transactions(&filter).await.unwrap_or_default();
    listed.into_iter().map(|it| it.producer_id.0).collect()
}

impl Ends {
    pub async fn read(
        site: &Site,
        client: &mut Client,
        topics: &[Str],
        undecided: BTreeSet<i64>,
    ) -> Ends {
        Ends {
            at: site.now(),
            offsets: list(client, topics, OffsetSpec::Latest).await,
            undecided,
            tolerates_open: false,
        }
    }

    /// A copy that has stopped would hold everything back for ever.
    pub fn awaits(linked: &Linked) -> bool {
        linked.progress.stopped.is_empty()
            && !linked.topic.phase.is_switched()
            && !linked.topic.is_gone
    }

    fn is_reached(&self, report: &PartitionReport, end: Offset) -> bool {
        let mut older = report.open.iter().filter(|it| it.offset < end.0);
        // The report has only the oldest open transactions.
        let has_all =
            report.open.len() < OPEN_MAX || report.open.iter().any(|it| it.offset >= end.0);
        report.stable_end >= end.0
            || report.end >= end.0
                && has_all
                && (self.tolerates_open || older.all(|it| self.undecided.contains(&it.producer_id)))
    }

    pub fn unreached<'a>(
        &'a self,
        image: &'a Image,
        survey: &'a Survey,
    ) -> impl Iterator<Item = &'a TopicPartition> {
        let unreached = self
            .offsets
            .iter()
            .filter(|(at, end)| match find(image, at) {
                Some((id, linked)) => {
                    let report = survey.partitions.get(&id).zip(**end);
                    Ends::awaits(linked)
                        && report.is_none_or(|(report, end)| !self.is_reached(report, end))
                }
                // The link is going to create this partition.
                None => **end != Some(Offset(0)) && !metadata::names::is_internal(&at.topic),
            });
        unreached.map(|(at, _)| at)
    }

    /// Whether newer ends have a better chance. A source that has lost records, or a topic, never sends what these wait
    /// for, and a transaction that has begun since can stay open for long.
    pub fn is_futile(&self, site: &Site, image: &Image, survey: &Survey) -> bool {
        let is_old = site.ms_since(self.at) > LIST_MS;
        self.unreached(image, survey).any(|at| {
            let report = find(image, at).and_then(|(id, _)| survey.partitions.get(&id));
            self.offsets[at].is_none_or(|end| match report {
                Some(it) => {
                    !it.problem.is_empty()
                        || is_old && ((0..end.0).contains(&it.source_end) || it.end >= end.0)
                }
                None => is_old,
            })
        })
    }
}
