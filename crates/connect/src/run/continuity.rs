//! Notices when a sink does not continue where it was, and keeps the bookmarks that tell the next task.
//!
//! A bookmark follows each commit of the group. It stands in for an offset that the brokers have expired, it has
//! the topic's id, and it says how many offsets behind the last record had no record.

use std::collections::BTreeMap;

use client::admin::Resource;
use client::{Admin, Metadata, Topic};
use env::{Clock, Env};

use super::supervisor::Assigned;
use super::{notes, of_client, of_table};
use crate::store::{Bookmark, Subject};
use crate::{
    Assignment, Gap, GapCause, Offset, Place, Position, Result, Str, TopicFacts, TopicPartition,
};

/// The state of one instance of a sink.
#[derive(Default)]
pub(super) struct Continuity {
    topics: BTreeMap<Str, TopicFacts>,
    /// As they are stored.
    bookmarks: BTreeMap<TopicPartition, Bookmark>,
    tracks: BTreeMap<TopicPartition, Track>,
}

/// How far the sink is in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Track {
    /// The offset behind the last record that the sink has got.
    end: Offset,
    /// The offsets from `end` up to this one have no record.
    passed: Offset,
    /// The consumer's position. It starts one offset early.
    position: Offset,
}

impl Continuity {
    /// Adds the topics to `assignment`, and the offsets that have expired.
    pub async fn load<E: Env>(
        task: &Assigned<E>,
        admin: &mut Admin<E>,
        assignment: &mut Assignment,
    ) -> Result<Continuity> {
        let mut names = Vec::from_iter(assignment.partitions().map(|at| at.topic.clone()));
        names.dedup();
        for (name, topic) in admin.describe_topics(&names).await.map_err(of_client)? {
            let topic = topic
                .map_err(|it| of_client(it).context(format_args!("cannot describe {name}")))?;
            assignment.topics.insert(name, facts(&topic));
        }
        let (statuses, connector) = (&task.shared.statuses, &task.id.connector);
        statuses.catch_up().await.map_err(of_table)?;
        let mut continuity = Continuity {
            topics: assignment.topics.clone(),
            ..Continuity::default()
        };
        statuses.read(|stored| {
            let own = stored.notes.bookmarks.get(connector);
            for (at, committed) in &mut assignment.committed {
                let Some(bookmark) = own.and_then(|it| it.get(at)) else {
                    continue;
                };
                assignment.read_before.insert(at.clone());
                if committed.is_none() && stored.notes.substitute(connector, at).is_none() {
                    continue;
                }
                if committed.is_none() && !continuity.is_foreign(at, bookmark) {
                    let (offset, metadata) = (Offset(bookmark.offset), (&bookmark.metadata).into());
                    *committed = Some(Position { offset, metadata });
                }
                continuity.bookmarks.insert(at.clone(), bookmark.clone());
            }
        });
        Ok(continuity)
    }

    /// Finds the gaps before the places at which the sink wants to start.
    pub async fn start<E: Env>(
        &mut self,
        task: &Assigned<E>,
        admin: &mut Admin<E>,
        assignment: &Assignment,
    ) -> Result<Vec<Gap>> {
        let partitions = assignment.partitions().cloned().collect();
        let mut gaps = Vec::new();
        for (at, log_start) in notes::offsets(admin, partitions, Place::Start).await? {
            let bookmark = self.bookmarks.get(&at);
            let foreign = bookmark.filter(|it| self.is_foreign(&at, it));
            let own = bookmark.filter(|_| foreign.is_none());
            let (track, found) = Track::start(assignment.start(&at), own, log_start);
            let replaced = (foreign.filter(|it| it.offset > 0))
                .map(|it| (GapCause::Replaced, Offset(it.offset), track.end));
            gaps.extend(replaced.into_iter().chain(found).map(|it| gap(&at, it)));
            self.tracks.insert(at, track);
        }
        if assignment.watches_tombstones {
            let now_ms = task.shared.env.clock().wall().0;
            let compacted = self.compacted(admin, assignment, now_ms).await?;
            let is_new = |it: &Gap| gaps.iter().all(|known| known.at != it.at);
            let compacted = Vec::from_iter(compacted.into_iter().filter(is_new));
            gaps.extend(compacted);
        }
        Ok(gaps)
    }

    /// The partitions whose unread records are older than their tombstones live. A sink that was there recently is only
    /// busy with old records.
    async fn compacted<E: Env>(
        &self,
        admin: &mut Admin<E>,
        assignment: &Assignment,
        now_ms: i64,
    ) -> Result<Vec<Gap>> {
        let resources = Vec::from_iter(self.topics.keys().cloned().map(Resource::topic));
        let keys = ["cleanup.policy".into(), "delete.retention.ms".into()];
        let described = admin.describe_configs(&resources, Some(&keys), false, false);
        let mut gaps = Vec::new();
        for (resource, entries) in described.await.map_err(of_client)? {
            // The workers may lack the permission DescribeConfigs.
            let entries = entries.unwrap_or_default();
            let value = |key: &Str| entries.iter().find(|it| it.name == *key)?.value.as_deref();
            let Some(lifetime_ms) = value(&keys[1]).and_then(|it| it.parse::<i64>().ok()) else {
                continue;
            };
            let limit_ms = now_ms.saturating_sub(lifetime_ms);
            let was_away = |at: &&TopicPartition| {
                let is_recent =
                    |it: &Bookmark| it.time_ms >= limit_ms && it.offset <= self.tracks[*at].end.0;
                at.topic == resource.name
                    && assignment.start(at) > Some(Offset(0))
                    && !self.bookmarks.get(*at).is_some_and(is_recent)
            };
            if !value(&keys[0]).is_some_and(|it| it.contains("compact")) {
                continue;
            }
            let away = self.tracks.keys().filter(was_away).cloned().collect();
            for (at, young) in notes::offsets(admin, away, Place::Time(limit_ms)).await? {
                let track = self.tracks[&at];
                // A delete and its tombstone take two offsets, and a marker one.
                if young > track.passed.plus(1) {
                    gaps.push(gap(&at, (GapCause::Compacted, track.end, track.end)));
                }
            }
        }
        Ok(gaps)
    }

    /// Where the consumer must start.
    pub fn positions(&self) -> impl Iterator<Item = (&TopicPartition, Offset)> {
        self.tracks.iter().map(|(at, it)| (at, it.position))
    }

    /// Whether the sink has got the record at this offset before.
    pub fn has_delivered(&self, at: &TopicPartition, offset: Offset) -> bool {
        self.tracks.get(at).is_some_and(|it| offset < it.end)
    }

    /// Whether the consumer's `position` is behind offsets that it has not shown.
    pub fn has_jumped(&self, at: &TopicPartition, position: Offset) -> bool {
        self.tracks.get(at).is_some_and(|it| position > it.passed)
    }

    /// The consumer continues at `next`. Returns the gap before that, if there is one.
    pub fn arrive(&mut self, at: &TopicPartition, next: Offset, log_start: Offset) -> Option<Gap> {
        Some(gap(at, self.tracks.get_mut(at)?.arrive(next, log_start)?))
    }

    /// The sink gets the records before `end`, and the consumer is at `position`.
    pub fn advance(&mut self, at: &TopicPartition, end: Offset, position: Offset) {
        if let Some(track) = self.tracks.get_mut(at) {
            (track.end, track.position) = (track.end.max(end), position);
            track.passed = track.passed.max(position);
        }
    }

    /// Makes the next task find a gap that this one has refused, also if the log has grown back by then.
    pub async fn keep<E: Env>(&mut self, task: &Assigned<E>, gap: &Gap) -> Result<()> {
        let (GapCause::Rewound, Some(old)) = (gap.cause, self.bookmarks.get(&gap.at)) else {
            return Ok(());
        };
        let rewound_to = Some(gap.next.0);
        let new = Bookmark {
            rewound_to,
            ..old.clone()
        };
        self.store(task, vec![(gap.at.clone(), new)]).await
    }

    /// Notes where the sink starts, once it has accepted all gaps.
    pub async fn note_start<E: Env>(
        &mut self,
        task: &Assigned<E>,
        assignment: &Assignment,
    ) -> Result<()> {
        let start = |(at, track): (&TopicPartition, &Track)| {
            let committed = assignment.committed(at).filter(|it| it.offset == track.end);
            let metadata = committed.map_or("", |it| it.metadata.as_str());
            let mut new = self.bookmark(task, at, track.end, metadata);
            let old = self.bookmarks.get(at).filter(|it| it.offset == new.offset);
            new.is_committed = old.map_or(committed.is_some(), |it| it.is_committed);
            let is_same = old.is_some_and(|it| {
                *it == Bookmark {
                    time_ms: it.time_ms,
                    ..new.clone()
                }
            });
            (!is_same).then(|| (at.clone(), new))
        };
        let changed = self.tracks.iter().filter_map(start).collect();
        self.store(task, changed).await
    }

    /// Notes what the group has just committed.
    pub async fn note_commit<E: Env>(
        &mut self,
        task: &Assigned<E>,
        positions: &BTreeMap<TopicPartition, Position>,
    ) -> Result<()> {
        let note = |(at, it): (&TopicPartition, &Position)| {
            (at.clone(), self.bookmark(task, at, it.offset, &it.metadata))
        };
        // The ends that are pinned before the sink opens get their bookmarks with its start.
        let started = positions
            .iter()
            .filter(|(at, _)| self.tracks.contains_key(at));
        let changed = started.map(note).collect();
        self.store(task, changed).await
    }

    /// Notes the markers and aborted records behind the last commits, so that their deletion is no gap.
    pub async fn note_passed<E: Env>(&mut self, task: &Assigned<E>) -> Result<()> {
        let note = |(at, old): (&TopicPartition, &Bookmark)| {
            let track = self.tracks.get(at)?;
            let passed = track.passed.0;
            (track.end.0 == old.offset && passed > old.passed).then(|| {
                (
                    at.clone(),
                    Bookmark {
                        passed,
                        ..old.clone()
                    },
                )
            })
        };
        let changed = self.bookmarks.iter().filter_map(note).collect();
        self.store(task, changed).await
    }

    /// Whether a topic has another id or more partitions.
    pub fn is_outdated(&self, metadata: &Metadata) -> bool {
        self.topics.iter().any(|(name, known)| {
            let now = metadata.topic(name).map(facts);
            now.is_some_and(|it| it.id != known.id || it.partitions > known.partitions)
        })
    }

    /// Whether another topic has this name, to which the sink's offsets do not belong.
    pub fn is_replaced(&self, name: &Str, metadata: &Metadata) -> bool {
        (self.topics.get(name).zip(metadata.topic(name)))
            .is_some_and(|(known, it)| facts(it).id != known.id)
    }

    fn topic_id(&self, at: &TopicPartition) -> Option<&String> {
        self.topics.get(&at.topic)?.id.as_ref()
    }

    fn is_foreign(&self, at: &TopicPartition, bookmark: &Bookmark) -> bool {
        (bookmark.topic_id.as_ref().zip(self.topic_id(at))).is_some_and(|(old, new)| old != new)
    }

    fn bookmark<E: Env>(
        &self,
        task: &Assigned<E>,
        at: &TopicPartition,
        offset: Offset,
        metadata: &str,
    ) -> Bookmark {
        let track = self.tracks.get(at).filter(|it| it.end == offset);
        Bookmark {
            offset: offset.0,
            metadata: metadata.to_owned(),
            passed: track.map_or(offset, |it| it.passed).0,
            topic_id: self.topic_id(at).cloned(),
            is_committed: true,
            rewound_to: None,
            version: task.stored.version,
            time_ms: task.shared.env.clock().wall().0,
        }
    }

    async fn store<E: Env>(
        &mut self,
        task: &Assigned<E>,
        changed: Vec<(TopicPartition, Bookmark)>,
    ) -> Result<()> {
        let subject = |at| Subject::bookmark(&task.id.connector, at);
        let all = Vec::from_iter(
            changed
                .iter()
                .map(|(at, it)| (subject(at), Some(it.clone()))),
        );
        notes::write(&task.shared, &all).await?;
        self.bookmarks.extend(changed);
        Ok(())
    }
}

/// The cause of a gap, the expected offset, and the next one.
type Found = (GapCause, Offset, Offset);

impl Track {
    fn at(offset: Offset) -> Track {
        Track {
            end: offset,
            passed: offset,
            position: offset,
        }
    }

    /// The track of a sink that wants to start at `wanted`, as it is if the sink accepts the gap.
    fn start(
        wanted: Option<Offset>,
        bookmark: Option<&Bookmark>,
        log_start: Offset,
    ) -> (Track, Option<Found>) {
        let Some(end) = wanted else {
            let late = (log_start.0 > 0).then_some((GapCause::LateStart, Offset(0), log_start));
            return (Track::at(log_start), late);
        };
        let bookmark = bookmark.filter(|it| it.offset == end.0);
        if let Some(next) = bookmark.and_then(|it| it.rewound_to) {
            let next = Offset(next).max(log_start);
            return (Track::at(next), Some((GapCause::Rewound, end, next)));
        }
        let passed = match bookmark {
            Some(it) => Offset(it.passed).max(end),
            // Nothing says whether the one missing offset was the marker of a transaction, as it usually is.
            None if end.0 > 0 && log_start == end.plus(1) => log_start,
            None => end,
        };
        if log_start > passed {
            return (
                Track::at(log_start),
                Some((GapCause::Deleted, passed, log_start)),
            );
        }
        // One offset earlier, the first fetch shows whether a tombstone at the start follows its delete. It also
        // shows the lag, of which a fetch session says nothing while a partition has no news.
        let position = Offset(passed.0 - 1).max(log_start);
        (
            Track {
                end,
                passed,
                position,
            },
            None,
        )
    }

    /// Compaction, markers and aborted transactions leave offsets out too, but do not move the start of the log.
    fn arrive(&mut self, next: Offset, log_start: Offset) -> Option<Found> {
        let found = if next < self.position {
            (GapCause::Rewound, self.end, next)
        } else if self.passed < log_start && log_start <= next {
            (GapCause::Deleted, self.passed, log_start)
        } else {
            (self.passed, self.position) = (self.passed.max(next), next);
            return None;
        };
        *self = Track {
            end: found.2,
            ..Track::at(next)
        };
        Some(found)
    }
}

fn gap(at: &TopicPartition, (cause, expected, next): Found) -> Gap {
    Gap {
        at: at.clone(),
        cause,
        expected,
        next,
    }
}

fn facts(topic: &Topic) -> TopicFacts {
    TopicFacts {
        id: (!topic.id.is_zero()).then(|| topic.id.to_string()),
        partitions: topic.partitions.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(wanted: Option<i64>, passed: Option<i64>, log_start: i64) -> (Track, Option<Found>) {
        let bookmark = passed.map(|passed| Bookmark {
            offset: 10,
            passed,
            ..Bookmark::default()
        });
        Track::start(wanted.map(Offset), bookmark.as_ref(), Offset(log_start))
    }

    #[test]
    fn only_a_deleted_record_is_a_gap_at_the_start() {
        let deleted = |from, to| Some((GapCause::Deleted, Offset(from), Offset(to)));
        assert_eq!(start(None, None, 0).1, None);
        assert_eq!(
            start(None, None, 7).1,
            Some((GapCause::LateStart, Offset(0), Offset(7)))
        );
        assert_eq!(start(Some(10), Some(10), 11).1, deleted(10, 11));
        assert_eq!(start(Some(10), Some(14), 14).1, None);
        assert_eq!(start(Some(10), None, 11).1, None);
        // The target was restored, so the bookmark is about a later place.
        assert_eq!(start(Some(5), Some(14), 14).1, deleted(5, 14));
    }

    #[test]
    fn a_jump_is_a_gap_if_the_start_of_the_log_has_caused_it() {
        let (mut track, _) = start(Some(10), Some(10), 0);
        assert_eq!(track.position, Offset(9));
        let mut cause = |next, log_start| Some(track.arrive(Offset(next), Offset(log_start))?.0);
        assert_eq!(cause(9, 0), None);
        assert_eq!(cause(20, 10), None);
        assert_eq!(
            cause(21, 30),
            None,
            "the records were fetched before the trim"
        );
        assert_eq!(cause(30, 30), Some(GapCause::Deleted));
        assert_eq!(cause(25, 0), Some(GapCause::Rewound));
    }
}
