//! Looks up the leaders of the assigned partitions, and the start positions that are not offsets.

use std::collections::BTreeMap;

use env::Env;
use protocol::{MetadataResponse, Str};

use super::{Consumer, Event, Start};
use crate::cluster::{QUIET_TRIES, Repeat};
use crate::errands::{Errand, Errands};
use crate::{Cluster, Error, FoundOffset, Isolation, Metadata, OffsetSpec, Result, TopicPartition};

type Offsets = BTreeMap<TopicPartition, Result<FoundOffset>>;

pub(super) enum Found {
    Leaders(Vec<Str>, Result<MetadataResponse>),
    /// The partitions have the tokens with which they were looked up.
    Starts(Vec<(TopicPartition, u64)>, Result<Offsets>),
}

impl<E: Env> Consumer<E> {
    /// Starts the next look-up, if one is needed and none is under way.
    pub(super) fn look_up(&mut self) {
        if !self.is_looking_up {
            self.is_looking_up = self.find_leaders() || self.find_starts();
        }
    }

    /// Returns whether a broker has answered all questions.
    pub(super) fn on_found(&mut self, found: Found) -> Result<bool> {
        self.is_looking_up = false;
        match found {
            Found::Leaders(topics, response) => self.on_leaders(&topics, response),
            Found::Starts(asked, offsets) => self.on_starts(asked, offsets?),
        }
    }

    /// Asks for metadata if a leader is unknown or the metadata are too old.
    fn find_leaders(&mut self) -> bool {
        let now = self.cluster.now();
        if now < self.metadata_not_before {
            return false;
        }
        let metadata = self.cluster.metadata();
        let age_max = self.cluster.options().metadata_max_age;
        let old = metadata.updated().is_none_or(|at| now.since(at) > age_max);
        let unknown = |at: &&TopicPartition| old || metadata.leader(at).is_err();
        let partitions = self.partitions.keys().filter(unknown);
        let mut topics = Vec::from_iter(partitions.map(|at| at.topic.clone()));
        topics.dedup();
        if topics.is_empty() {
            return false;
        }
        let deadline = now.after(self.cluster.options().connect_timeout);
        let response = self.errands.describe(Some(topics.clone()), deadline);
        // If metadata are needed again, this broker may have given old ones.
        self.errands.tell(Cluster::change_broker);
        let found = async { Event::Found(Found::Leaders(topics, response.await)) };
        self.events.push(Box::pin(found));
        true
    }

    fn on_leaders(&mut self, topics: &[Str], response: Result<MetadataResponse>) -> Result<bool> {
        let result = response.and_then(|it| self.cluster.apply(&it, false));
        let pause = self.cluster.pause_ms(self.metadata_tries);
        self.metadata_not_before = self.cluster.now().after_ms(pause);
        self.metadata_tries += 1;
        for (at, assigned) in &mut self.partitions {
            if let Err(error) = self.cluster.metadata().leader(at) {
                assigned.trouble = Some(result.clone().err().unwrap_or(error));
            }
        }
        match result {
            Ok(()) => self.unanswered = 0,
            Err(error) if error.is_retriable() => {
                self.metrics.errors += 1;
                self.unanswered += 1;
                if self.unanswered == QUIET_TRIES {
                    tracing::warn!(%error, "no broker answers; trying again");
                }
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        let metadata = self.cluster.metadata();
        let missing = topics.iter().find_map(|topic| {
            let code = metadata.topic_error(topic)?;
            (!code.is_retriable()).then(|| {
                let text = format!("{}: {}", topic.as_str(), code.message());
                Error::server_with(code, Some(&text))
            })
        });
        let known = |at: &TopicPartition| metadata.leader(at).is_ok();
        if self.partitions.keys().all(known) {
            self.metadata_tries = 0;
        }
        missing.map_or(Ok(true), Err)
    }

    fn find_starts(&mut self) -> bool {
        let now = self.cluster.now();
        let (mut places, mut asked) = (Vec::new(), Vec::new());
        for (at, assigned) in &self.partitions {
            if let Start::Place(place) = assigned.start
                && assigned.not_before <= now
            {
                places.push((at.clone(), place));
                asked.push((at.clone(), assigned.token));
            }
        }
        if places.is_empty() {
            return false;
        }
        let metadata = self.cluster.metadata().clone();
        let offsets = find_offsets(&self.errands, metadata, places, self.options.isolation);
        let found = async { Event::Found(Found::Starts(asked, offsets.await)) };
        self.events.push(Box::pin(found));
        true
    }

    /// Failed look-ups are tried again later.
    fn on_starts(&mut self, asked: Vec<(TopicPartition, u64)>, mut found: Offsets) -> Result<bool> {
        let mut outcome = Ok(true);
        for (at, token) in asked {
            let assigned = self.partitions.get(&at).filter(|it| it.token == token);
            let Some((assigned, result)) = assigned.zip(found.remove(&at)) else {
                continue;
            };
            let start = result.map(|found| match found.offset {
                // The response contains the epoch of this record, not of the one before it.
                Some(offset) => Start::Offset(offset, None),
                // All records are older than the timestamp, so start at the end.
                None => Start::Place(OffsetSpec::Latest),
            });
            match start {
                // The end was not found either. Wait before the next try.
                Ok(start) if start == assigned.start => self.hold_back(&at, None),
                Ok(start) => self.seek(&at, start)?,
                Err(error) if error.is_retriable() => {
                    self.cluster.metadata_mut().forget_leader(&at);
                    self.hold_back(&at, Some(&error));
                    outcome = outcome.and(Ok(false));
                }
                Err(error) => {
                    self.hold_back(&at, Some(&error));
                    outcome = Err(error);
                }
            }
        }
        outcome
    }
}

/// It does not repeat a failed request, because other partitions wait for their look-ups.
fn find_offsets(
    errands: &Errands,
    metadata: Metadata,
    places: Vec<(TopicPartition, OffsetSpec)>,
    isolation: Isolation,
) -> Errand<Offsets> {
    errands.start(move |cluster| {
        Box::pin(async move {
            *cluster.metadata_mut() = metadata;
            let deadline = cluster.request_deadline(cluster.deadline());
            let places = places.into_iter().collect();
            let found = cluster.find_offsets(places, isolation, Repeat::Never, deadline);
            Ok(found.await)
        })
    })
}
