//! Deletes the records of internal topics that no task needs: the processed ones of repartition topics,
//! and the expired windows of changelogs.
//!
//! A broker's retention cannot do the second job. It goes by the wall clock, and would delete the
//! open windows of an application that has stopped for some days.

use std::collections::BTreeMap;

use client::admin::Admin;
use client::{Isolation, Offset, OffsetSpec, TimestampMs, TopicPartition};
use env::{Env, Mono};

use super::Instance;
use crate::error::Result;
use crate::job::Job;

/// Where the needed records of a partition begin.
#[derive(Clone, Copy)]
pub(super) enum Needed {
    From(Offset),
    Since(TimestampMs),
}

pub(super) type Marks = BTreeMap<TopicPartition, Needed>;

pub(super) struct Purge<E: Env> {
    due: Mono,
    /// They are committed, and not purged yet.
    marks: Marks,
    /// Returns the marks that it could not purge.
    job: Option<Job<E, Marks>>,
}

impl<E: Env> Purge<E> {
    pub fn new(now: Mono) -> Purge<E> {
        Purge {
            due: now,
            marks: Marks::new(),
            job: None,
        }
    }
}

impl<E: Env> Instance<E> {
    /// Takes the offsets of a commit, and the marks of its changelogs.
    pub(super) fn note_committed(
        &mut self,
        offsets: BTreeMap<TopicPartition, Offset>,
        marks: Marks,
    ) {
        let subtopologies = self.plan.subtopologies().iter();
        let repartitions = subtopologies.flat_map(|it| &it.repartition_source_topics);
        let is_internal = |at: &TopicPartition| repartitions.clone().any(|it| at.topic == it.name);
        let processed = offsets.into_iter().filter(|(at, _)| is_internal(at));
        let processed = processed.map(|(at, offset)| (at, Needed::From(offset)));
        self.upkeep.purge.marks.extend(processed.chain(marks));
    }

    pub(super) fn purge(&mut self, now: Mono) -> Result<()> {
        let purge = &mut self.upkeep.purge;
        for (at, mark) in Job::finish(&mut purge.job)?.into_iter().flatten() {
            purge.marks.entry(at).or_insert(mark);
        }
        if now >= purge.due && purge.job.is_none() && !purge.marks.is_empty() {
            purge.due = now.after(self.options.purge_interval);
            let job = delete(self.client.admin(), std::mem::take(&mut purge.marks));
            purge.job = Some(Job::start(
                &self.env,
                "streams purge",
                self.handle.wake(),
                job,
            ));
        }
        Ok(())
    }
}

async fn delete<E: Env>(mut admin: Admin<E>, mut marks: Marks) -> Marks {
    let (mut before, mut times) = (BTreeMap::new(), BTreeMap::new());
    for (at, mark) in &marks {
        match *mark {
            Needed::From(offset) => {
                before.insert(at.clone(), Some(offset));
            }
            Needed::Since(time) => _ = times.insert(at.clone(), OffsetSpec::Timestamp(time)),
        }
    }
    for (at, found) in admin.list_offsets(times, Isolation::ReadCommitted).await {
        match found.map(|it| it.offset.filter(|it| it.0 > 0)) {
            Ok(Some(offset)) => _ = before.insert(at, Some(offset)),
            Ok(None) => _ = marks.remove(&at),
            Err(error) => tracing::warn!(%at, %error, "cannot purge; trying again later"),
        }
    }
    for (at, result) in admin.delete_records(before).await {
        match result {
            Ok(_) => _ = marks.remove(&at),
            Err(error) => tracing::warn!(%at, %error, "cannot purge; trying again later"),
        }
    }
    marks
}
