//! Waits until nothing from before this moment is in flight any more.
//!
//! First the source's committed offset must pass a mark in its system. The ends of the topics are then behind all
//! that was written before the mark, and the sink must reach them.

use std::collections::BTreeMap;
use std::time::Duration;

use env::{Clock, Env};

use super::Run;
use super::brokers::Next;
use crate::{Error, ErrorKind, Json, Offset, Result, TopicPartition};

const POLL: Duration = Duration::from_millis(150);

/// A pair whose records have not all arrived.
struct Flight {
    /// Words that go on from "because".
    why: String,
    /// The partitions whose ends the sink has not reached, once the source has passed the mark.
    bounds: Option<BTreeMap<TopicPartition, [Offset; 2]>>,
}

impl<E: Env> Run<'_, E> {
    /// Returns those of `pairs` that have not caught up in time, each with words that say why.
    pub async fn catch_up(&mut self, pairs: &[usize]) -> BTreeMap<usize, String> {
        let flight = |at: &usize| {
            let (why, bounds) = (String::new(), None);
            (*at, Flight { why, bounds })
        };
        let mut flights = BTreeMap::from_iter(pairs.iter().map(flight));
        let context = self.ends.source.context.clone();
        let (clock, mut mark) = (context.env().clock(), None);
        let deadline = clock.mono().after(self.options.wait);
        let activity = self.progress.activity.clone();
        while !flights.is_empty() {
            let is_hopeless = match self.poll(&mut mark, &mut flights).await {
                Ok(is_halted) => is_halted,
                Err(error) => {
                    let why = format!("the connectors' progress is unknown: {error}");
                    flights.values_mut().for_each(|it| it.why.clone_from(&why));
                    error.kind() != ErrorKind::Retriable
                }
            };
            let Some(first) = flights.values().next() else {
                break;
            };
            let are_late = flights.keys().all(|at| self.pairs[*at].is_late);
            if is_hopeless || are_late || clock.mono() >= deadline {
                break;
            }
            self.progress.activity = self.redact(&format!("waiting, because {}", first.why));
            (self.show)(&self.progress);
            context.sleep(POLL).await;
        }
        self.progress.activity = activity;
        flights.keys().for_each(|at| self.pairs[*at].is_late = true);
        flights.into_iter().map(|(at, it)| (at, it.why)).collect()
    }

    /// Removes the flights that have ended. Returns whether all others depend on a connector that does not run.
    async fn poll(
        &mut self,
        mark: &mut Option<Json>,
        flights: &mut BTreeMap<usize, Flight>,
    ) -> Result<bool> {
        let mark = match mark {
            Some(mark) => mark,
            None => mark.insert(self.ends.original.mark().await?),
        };
        self.poll_source(mark, flights).await?;
        self.poll_sink(flights).await?;
        let source = self.brokers.halt(self.ends.source.context.name()).await?;
        let sink = self.brokers.halt(self.ends.sink.context.name()).await?;
        let mut is_halted = true;
        for flight in flights.values_mut() {
            match if flight.bounds.is_some() {
                &sink
            } else {
                &source
            } {
                Some(why) => flight.why.clone_from(why),
                None => is_halted = false,
            }
        }
        Ok(is_halted)
    }

    async fn poll_source(
        &mut self,
        mark: &Json,
        flights: &mut BTreeMap<usize, Flight>,
    ) -> Result<()> {
        let names = |at: usize| self.pairs[at].sources.iter().map(|it| &it.selection.table);
        let early = Vec::from_iter(flights.iter_mut().filter(|(_, it)| it.bounds.is_none()));
        if early.is_empty() {
            return Ok(());
        }
        let tables = Vec::from_iter(early.iter().flat_map(|(at, _)| names(**at)).cloned());
        let offsets = self
            .brokers
            .source_offsets(self.ends.source.context.name())
            .await?;
        let delays = self.ends.original.delays(mark, &offsets, &tables).await?;
        for (at, flight) in early {
            match names(*at).find_map(|it| delays.get(it)) {
                Some(why) => flight.why = format!("the source {why}"),
                None => {
                    let topics = Vec::from_iter(self.pairs[*at].topics.iter().cloned());
                    flight.bounds = Some(self.brokers.bounds(&topics).await?);
                }
            }
        }
        Ok(())
    }

    async fn poll_sink(&mut self, flights: &mut BTreeMap<usize, Flight>) -> Result<()> {
        if flights.values().all(|it| it.bounds.is_none()) {
            return Ok(());
        }
        let mut positions = self
            .brokers
            .sink_offsets(self.ends.sink.context.name())
            .await?;
        let stored = self.ends.replica.progress().await?;
        positions.extend(stored.offsets);
        let mut ranges = BTreeMap::new();
        for (at, [first, end]) in flights.values().flat_map(|it| it.bounds.iter().flatten()) {
            let start = positions.get(at).map_or(*first, |it| *it.max(first));
            ranges.extend((start < *end).then(|| (at.clone(), [start, *end])));
        }
        let next = self.brokers.next(&ranges, Duration::from_secs(1)).await?;
        flights.retain(|at, flight| {
            let Some(bounds) = &mut flight.bounds else {
                return true;
            };
            bounds.retain(|at, _| !matches!(next.get(at), None | Some(Next::Nothing)));
            let topics = &self.pairs[*at].topics;
            if let Some(at) = bounds.keys().next() {
                flight.why = format!("the sink has not reached the end of {}", at.topic);
            } else if (stored.waiting.iter())
                .any(|it| topics.iter().any(|topic| topic.as_str() == it))
            {
                (flight.why, flight.bounds) = ("the sink waits for a snapshot".to_owned(), None);
            } else {
                return false;
            }
            true
        });
        Ok(())
    }

    /// Whether the sink also writes the records of other topics to the copy of a pair. Their rows are no extra ones.
    pub async fn is_shared(&mut self, at: usize) -> Result<bool> {
        if self.foreign.is_none() {
            let mut topics = self
                .brokers
                .sink_topics(self.ends.sink.context.settings())
                .await?;
            topics.retain(|it| !self.topics.contains(it));
            let mut ranges = self.brokers.bounds(&topics).await?;
            ranges.retain(|_, [first, end]| first < end);
            let mut foreign = BTreeMap::new();
            for (from, next) in self.brokers.next(&ranges, self.options.wait).await? {
                // A repair must not delete rows that could be those of this topic.
                if let Next::Unknown = next {
                    return Err(Error::retriable(format_args!(
                        "cannot read the topic {}, whose rows the sink could also write to this table. Try again",
                        from.topic
                    )));
                }
                if let Next::Record(original) = next
                    && let Ok(record) = self.ends.sink.pipeline.decode(&original).await
                    && let Ok(Some(record)) = self.ends.deliver(record, original)
                    && let Ok(Some(place)) = self.ends.replica.place(&record).await
                {
                    foreign.insert(place.table, from.topic);
                }
            }
            self.foreign = Some(foreign);
        }
        let pair = &mut self.pairs[at];
        let topic = self
            .foreign
            .as_ref()
            .and_then(|it| it.get(&pair.copy.selection.table));
        if let Some(topic) = topic {
            pair.outcome.note(format!(
                "Extra rows are not looked for, because the sink also writes the topic {topic} to this table."
            ));
        }
        Ok(topic.is_some())
    }
}
