//! Advances the recovery point. `metadata::links::point` says what it is.
//!
//! | Module | Contents |
//! |---|---|
//! | `settle` | finds the largest set of commits that is whole |
//! | `source_commits` | reads the offsets that transactions have committed at the source |
//!
//! A round reads the ends of the source, and waits until the copies have reached them. A transaction with a marker
//! before the ends of the round before then has all its markers here.

mod settle;
mod source_commits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::{ItemKind, LEVEL, Link, Linked, Part, Phase, Point, Selection};
use metadata::names::OFFSETS_TOPIC;
use protocol::ottla_link_point_record::{SettledEnd, SettledOffset, SourcePosition};
use protocol::{OttlaLinkPointRecord, Str};
use types::{ErrorCode, Offset, TopicPartition};

use self::settle::{Log, Marker, Place};
use self::source_commits::Reader;
use super::ends::{self, Ends};
use super::offsets::find;
use super::survey::{Survey, find_commits, survey};
use super::{Job, Round, topics};
use crate::site::{Site, some};
use crate::source::{self, Client, failed};

/// The pause while commits wait for the point.
const BUSY_MS: i64 = 200;
/// In a longer stretch of a log, only the commits near its end are looked at.
const BACKLOG_OFFSETS: i64 = 100_000;
/// A point that has stood still for so long gets a warning.
const LATE_MS: i64 = 60_000;
/// The most ends and offsets in one record. It must fit into a batch of the metadata log.
const ENTRIES_MAX: usize = 20_000;

type Positions = BTreeMap<Place, i64>;

#[derive(Default)]
pub(super) struct Points {
    pending: Option<Ends>,
    /// The ends of the round before.
    decided: Option<Positions>,
    floor: Option<Floor>,
    readers: BTreeMap<i32, Reader>,
    /// The number of the point for which the readers stand.
    number: i64,
    /// The topics and the groups of this version of the link.
    selections: Option<(Arc<Link>, Arc<(Selection, Selection)>)>,
    /// The epoch of each producer's last settled transaction.
    epochs: BTreeMap<i64, i16>,
    shares_epochs: bool,
    is_held_by_offsets: bool,
}

/// The transactions with a marker before `from` have all their markers before `through`. So a point from `through` on
/// has them whole, and nobody has to look at them.
struct Floor {
    from: Positions,
    through: Positions,
}

/// What one round knows.
#[derive(Clone, Copy)]
struct View<'a> {
    site: &'a Site,
    image: &'a Image,
    link: &'a Link,
    point: &'a Point,
    groups: &'a Selection,
}

impl Job for Points {
    const NAME: &'static str = "points";
    const REST_MS: i64 = 1_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.advance(round))
    }
}

fn open_copies<'a>(
    image: &'a Image,
    link: &Link,
) -> impl Iterator<Item = (TopicPartition, &'a Linked)> {
    let open = image
        .topics_of_link(link.id)
        .filter(|(_, it)| it.phase < Phase::FailingOver);
    open.flat_map(|(topic, _)| topic.linked_partitions())
}

impl Points {
    async fn advance(&mut self, round: &mut Round<'_>) -> Result<(), String> {
        let Round {
            desk,
            source,
            image,
            link,
            warnings,
            rest_ms,
        } = round;
        let site = &desk.site;
        if link.has_failed_over
            || open_copies(image, link).all(|(_, it)| it.progress.commits_from.is_none())
        {
            return Ok(());
        }
        let (survey, point) = (
            survey(site).await,
            image.links().point(link.id).cloned().unwrap_or_default(),
        );
        if std::mem::replace(&mut self.number, point.number) != point.number {
            self.readers.clear();
        }
        let is_unsettled = |id| {
            survey
                .partitions
                .get(&id)
                .is_none_or(|it| it.unsettled_ms >= 0)
        };
        if open_copies(image, link).any(|(id, _)| is_unsettled(id))
            || self.readers.values().any(Reader::has_more)
        {
            *rest_ms = BUSY_MS;
        }
        let known = self.selections.take().filter(|(it, _)| it == link);
        let compile = || {
            (
                link.clone(),
                Arc::new((link.definition.topics(), link.definition.groups())),
            )
        };
        let selections = self
            .selections
            .insert(known.unwrap_or_else(compile))
            .1
            .clone();
        let client = source.open(site, link, client::Topics::None).await?;
        if let Some(mut ends) = self.pending.take() {
            ends.tolerates_open = std::mem::take(&mut self.is_held_by_offsets)
                || site.ms_since(ends.at) > ends::LIST_MS;
            let late = Vec::from_iter(ends.unreached(image, &survey).cloned());
            if late.is_empty() {
                let view = View {
                    site,
                    image,
                    link,
                    point: &point,
                    groups: &selections.1,
                };
                self.settle(view, client, &survey, &ends).await?;
            } else if !ends.is_futile(site, image, &survey) {
                if site.ms_since(ends.at) > LATE_MS {
                    warnings.push(format!("a failover would discard the new transactions of all topics until {} has caught up", some(late)));
                }
                self.pending = Some(ends);
                return Ok(());
            }
        }
        let has_open = survey.has_open()
            || self
                .readers
                .values()
                .any(|it| it.open_before(i64::MAX).next().is_some());
        let undecided = ends::undecided(client, has_open).await;
        // A transaction can have records in a topic that is newer than the last round.
        source::identify(client, client::Topics::All).await?;
        let names = Points::topics(client, image, link, &selections.0);
        self.pending = Some(Ends::read(site, client, &names, undecided).await);
        Ok(())
    }

    /// The topics of the source that are copied or are about to be, and its offsets.
    fn topics(client: &mut Client, image: &Image, link: &Link, selection: &Selection) -> Vec<Str> {
        let mut names = ends::copied(client, image, link);
        let new = client.cluster().metadata().topics().filter(|it| {
            it.name == OFFSETS_TOPIC
                || !it.internal
                    && image.topic(&it.name).is_none()
                    && topics::is_wanted(image, link, selection, &it.name)
        });
        names.extend(new.map(|it| it.name.clone()));
        names
    }

    /// The copies have reached `ends`.
    async fn settle(
        &mut self,
        view: View<'_>,
        client: &mut Client,
        survey: &Survey,
        ends: &Ends,
    ) -> Result<(), String> {
        let View {
            site, image, link, ..
        } = view;
        let place = |at: &client::TopicPartition| match at.topic == OFFSETS_TOPIC {
            true => Some(Place::Offsets(at.partition)),
            false => find(image, at).map(|(id, _)| Place::Copy(id)),
        };
        let now = Positions::from_iter(
            ends.offsets
                .iter()
                .filter_map(|(at, end)| Some((place(at)?, (*end)?.0))),
        );
        let Some(mut decided) = self.decided.replace(now.clone()) else {
            return Ok(());
        };
        let (mut ranges, mut reach) = (Vec::new(), Positions::new());
        for (id, _) in open_copies(image, link) {
            let Some(report) = survey.partitions.get(&id).filter(|it| it.end >= 0) else {
                return Ok(());
            };
            reach.insert(Place::Copy(id), report.end);
            let settled = image.settled_end(id).map_or(0, |it| it.0);
            ranges.extend(
                (report.last_commit >= settled && report.end > settled)
                    .then_some((id, settled, report.end)),
            );
        }
        let mut doubt = match self.read_offsets(view, client, ends, &mut reach).await {
            Ok(true) => String::new(),
            Ok(false) => {
                // The marker of a transaction is missing. The next round does not wait for it.
                self.is_held_by_offsets = true;
                return Ok(());
            }
            Err(error) if source::is_forbidden(&error) => {
                self.readers.clear();
                format!(
                    "the link's user may not read {OFFSETS_TOPIC} at the source, so the offsets of groups can be older than their results"
                )
            }
            Err(error) => return Err(failed("read the committed offsets")(error)),
        };
        if self.floor.is_none()
            && ranges
                .iter()
                .any(|(_, from, to)| to - from > BACKLOG_OFFSETS)
        {
            self.floor = Some(Floor {
                from: decided,
                through: reach,
            });
            return Ok(());
        }
        let floor = |place| {
            self.floor
                .as_ref()
                .and_then(|it| it.from.get(&place))
                .copied()
                .unwrap_or(0)
        };
        ranges
            .iter_mut()
            .for_each(|(id, from, to)| *from = floor(Place::Copy(*id)).min(*to).max(*from));
        let mut logs = BTreeMap::new();
        for ((id, _, to), found) in ranges.iter().zip(find_commits(site, &ranges).await) {
            let Some(found) = found.filter(|it| it.next == *to) else {
                // A new floor shortens the range.
                self.floor = Some(Floor {
                    from: decided,
                    through: reach,
                });
                return Ok(());
            };
            logs.insert(
                Place::Copy(*id),
                Log {
                    end: *to,
                    markers: found.commits.into_iter().map(Marker::from).collect(),
                },
            );
        }
        for (index, reader) in &self.readers {
            logs.insert(
                Place::Offsets(*index),
                reader.log(view, floor(Place::Offsets(*index))),
            );
        }
        let has_stamps = source::level(client).await? >= LEVEL;
        // Nothing more comes for a topic that the source has deleted.
        decided.extend(
            open_copies(image, link)
                .filter(|(_, it)| it.topic.is_gone)
                .map(|(id, _)| (Place::Copy(id), i64::MAX)),
        );
        let mut open = BTreeSet::new();
        for (id, report) in &survey.partitions {
            let older = report.open.iter().filter(|it| {
                now.get(&Place::Copy(*id))
                    .is_some_and(|end| it.offset < *end)
            });
            open.extend(older.map(|it| (it.producer_id, Place::Copy(*id))));
        }
        for (index, reader) in &self.readers {
            let end = now.get(&Place::Offsets(*index)).copied().unwrap_or(0);
            open.extend(
                reader
                    .open_before(end)
                    .map(|it| (it, Place::Offsets(*index))),
            );
        }
        open.retain(|(producer, _)| !ends.undecided.contains(producer));
        let cuts = settle::cuts(&logs, &decided, &open, has_stamps);
        if let Some(Floor { through, .. }) = &self.floor
            && cuts.iter().any(|(place, cut)| {
                through
                    .get(place)
                    .is_some_and(|it| cut < it && *cut < logs[place].end)
            })
        {
            return Ok(());
        }
        self.floor = None;
        if !has_stamps && self.finds_shared_epoch(&logs, &cuts) {
            doubt = "the source does not mark the transactions of clients before Kafka 4.0, so the link tells them apart by their times".to_owned();
        }
        let stopped = image.topics_of_link(link.id).filter(|(topic, it)| {
            it.phase < Phase::FailingOver
                && topic
                    .linked_partitions()
                    .any(|(_, it)| !it.progress.stopped.is_empty())
        });
        let stopped = Vec::from_iter(stopped.map(|(it, _)| &it.name));
        if !stopped.is_empty() {
            doubt = format!(
                "the copy of {} has stopped, so it lacks its part of later transactions",
                some(stopped)
            );
        }
        self.store(view, &cuts, doubt).await
    }

    /// Reads the source's offsets up to their ends. Returns whether it has got there.
    async fn read_offsets(
        &mut self,
        view: View<'_>,
        client: &mut Client,
        ends: &Ends,
        reach: &mut Positions,
    ) -> client::Result<bool> {
        if !view.link.definition.copies(Part::Groups) {
            return Ok(true);
        }
        let logs = ends
            .offsets
            .iter()
            .filter(|(at, _)| at.topic == OFFSETS_TOPIC);
        let logs = Vec::from_iter(logs.map(|(at, end)| (at.partition, *end)));
        let cluster = client.cluster();
        if logs.is_empty() {
            // A source with groups has the topic, so it hides it from the link's user.
            return match view
                .image
                .links()
                .items_of(view.link.id, ItemKind::Group)
                .next()
            {
                Some(_) => Err(client::Error::server(ErrorCode::TOPIC_AUTHORIZATION_FAILED)),
                None => Ok(true),
            };
        } else if cluster.metadata().topic(OFFSETS_TOPIC).is_none() {
            let names = [Str::from_static(OFFSETS_TOPIC)];
            cluster
                .refresh(client::Topics::Named(&names), cluster.deadline())
                .await?;
        }
        let mut has_all = true;
        for (index, end) in logs {
            let Some(end) = end else {
                return Ok(false);
            };
            let position = view
                .point
                .positions
                .get(&index)
                .copied()
                .unwrap_or(Offset(0));
            let reader = self
                .readers
                .entry(index)
                .or_insert_with(|| Reader::new(index, position));
            if reader.next() < end.0 || reader.open_before(end.0).next().is_some() {
                has_all &= reader.read(view, client).await?;
            }
            // The marker of a decided transaction can still be on its way.
            has_all &= reader.next() >= end.0
                && (ends.tolerates_open
                    || reader
                        .open_before(end.0)
                        .all(|it| ends.undecided.contains(&it)));
            reach.insert(Place::Offsets(index), reader.next());
        }
        Ok(has_all)
    }

    /// Whether a producer has settled two transactions in one epoch.
    fn finds_shared_epoch(&mut self, logs: &BTreeMap<Place, Log>, cuts: &Positions) -> bool {
        let mut epochs = BTreeMap::new();
        for (place, log) in logs.iter().filter(|(it, _)| matches!(it, Place::Copy(_))) {
            let mut seen = BTreeSet::new();
            for it in log.markers.iter().filter(|it| it.offset < cuts[place]) {
                self.shares_epochs |= !seen.insert(it.producer)
                    || self.epochs.get(&it.producer.0) == Some(&it.producer.1);
                epochs.insert(it.producer.0, it.producer.1);
            }
        }
        if !epochs.is_empty() {
            self.epochs = epochs;
        }
        self.shares_epochs
    }

    async fn store(
        &mut self,
        view: View<'_>,
        cuts: &Positions,
        doubt: String,
    ) -> Result<(), String> {
        let View {
            site,
            image,
            link,
            point,
            ..
        } = view;
        let mut record = OttlaLinkPointRecord {
            link_id: link.id,
            number: point.number + 1,
            doubt: doubt.into(),
            ..Default::default()
        };
        for (place, cut) in cuts {
            match place {
                Place::Copy(id) if image.settled_end(*id).is_none_or(|it| it.0 < *cut) => {
                    record.ends.push(SettledEnd {
                        topic_id: id.topic_id,
                        partition: id.partition.0,
                        end: *cut,
                    });
                }
                Place::Copy(_) => {}
                Place::Offsets(index) => {
                    let Some(reader) = self.readers.get_mut(index) else {
                        continue;
                    };
                    let (position, offsets) = reader.settle(*cut);
                    let changed = offsets
                        .into_iter()
                        .filter(|(key, it)| point.offsets.get(key) != it.as_ref());
                    let before = record.offsets.len();
                    record.offsets.extend(changed.map(|((group_id, id), it)| {
                        let (offset, metadata) = it.unwrap_or((Offset(-1), Str::new()));
                        SettledOffset {
                            group_id,
                            topic_id: id.topic_id,
                            partition: id.partition.0,
                            offset: offset.0,
                            metadata,
                        }
                    }));
                    let stored = point.positions.get(index).map_or(0, |it| it.0);
                    if record.offsets.len() > before || position - stored > BACKLOG_OFFSETS {
                        record.positions.push(SourcePosition {
                            partition: *index,
                            offset: position,
                        });
                    }
                }
            }
        }
        if record.ends.is_empty() && record.positions.is_empty() && record.doubt == point.doubt {
            return Ok(());
        }
        tracing::debug!(?record, "the recovery point advances");
        // If the controller does not take this very record, the readers start again from the stored point.
        let (expected, readers) = (
            point.clone().with(&record),
            std::mem::take(&mut self.readers),
        );
        if record.ends.len() + record.offsets.len() > ENTRIES_MAX {
            return Err(format!(
                "a link can keep the transactions of {ENTRIES_MAX} partitions and offsets whole; split it into several links"
            ));
        }
        let is_stored = |it: &Image| {
            it.links()
                .point(link.id)
                .is_some_and(|it| it.number > point.number)
        };
        site.store(&[record.into()], is_stored).await?;
        if site.host.image().links().point(link.id) == Some(&expected) {
            (self.number, self.readers) = (expected.number, readers);
        }
        Ok(())
    }
}
