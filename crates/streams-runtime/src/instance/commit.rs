//! Seals the work of all tasks for a transaction, and applies it to the backend once committed.
//!
//! Nothing is sent before the seal, so a transaction is open only for a few round trips. Meanwhile
//! the tasks go on, and read the sealed writes as a layer over the backend.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::{
    Client, CommittedOffset, Error, ErrorCode, Offset, TopicPartition, TransactionalProducer,
};
use env::{Env, Mono};
use topology::TaskError;
use topology::runtime::TaskId;

use super::purge::{Marks, Needed};
use super::report::Counts;
use super::running::Running;
use super::{ClientJob, Instance};
use crate::backend::Write;
use crate::error::Result;
use crate::job::{Job, blocking};
use crate::lookup::Role;
use crate::topics::Sizes;
use crate::transaction::{self, Contents, Positions};
use crate::view::{Local, View, normalize};

pub(super) struct InFlight<E: Env> {
    job: ClientJob<E, (TransactionalProducer<E>, Positions)>,
    pub writes: Arc<Vec<Write>>,
    offsets: BTreeMap<TopicPartition, Offset>,
    marks: Marks,
    counts: Counts,
    began: Mono,
}

impl<E: Env> InFlight<E> {
    /// Drops the result.
    pub fn has_ended(&mut self) -> bool {
        !matches!(Job::finish(&mut self.job), Ok(None)) || self.job.is_none()
    }
}

#[derive(Default)]
struct Sealed {
    contents: Contents,
    writes: Vec<Write>,
    marks: Marks,
    counts: Counts,
}

impl<E: Env> Instance<E> {
    /// A new producer fences the one before, also that of an earlier process with this local state.
    pub(super) fn keep_producer(&mut self) -> Result<()> {
        if let Some(producer) = Job::finish(&mut self.starting_producer)? {
            self.producer = Some(producer?);
        }
        let batch_bytes = self.limits.batch_bytes_max();
        if batch_bytes < self.batch_bytes && self.in_flight.is_none() {
            (self.producer, self.starting_producer) = (None, None);
        }
        let has_one =
            self.producer.is_some() || self.in_flight.is_some() || self.starting_producer.is_some();
        if !has_one && self.is_prepared && self.now() >= self.retry_at {
            let id = format!("{}-{}", self.plan.application(), self.catalog.process_id());
            let mut config = self.client.config().clone();
            // A deleted changelog must not come back with the broker's default size and retention.
            config.producer.allow_auto_create = false;
            (config.producer.batch_bytes, self.batch_bytes) = (batch_bytes, batch_bytes);
            let client = Client::with_config(&self.env, config);
            let init = async move { client.transactional_producer(id).await };
            let job = Job::start(&self.env, "streams producer", self.handle.wake(), init);
            self.starting_producer = Some(job);
        }
        Ok(())
    }

    pub(super) fn is_commit_due(&self) -> bool {
        self.producer.is_some()
            && (self.now() >= self.commit_at
                || self.owes_release
                || self.stop_by.is_some()
                || self.records_left() == 0
                || self.buffered() >= self.options.buffer_bytes)
    }

    /// Returns whether a commit has started.
    pub(super) async fn start_commit(&mut self) -> Result<bool> {
        if !self.is_commit_due() || !self.has_uncommitted() || self.has_unfinished() {
            return Ok(false);
        }
        let Some(member) = self.member.as_ref().map(|it| it.committer()) else {
            return Ok(false);
        };
        let began = self.now();
        self.commit_at = began.after(self.options.commit_interval);
        let tasks = self.running.extract_if(.., |_, it| it.has_uncommitted());
        let mut tasks: Vec<(Role, Running)> = tasks.collect();
        let ids: Vec<TaskId> = tasks.iter().map(|(_, it)| it.task.id()).collect();
        let (local, sizes) = (self.local.clone(), self.sizes.clone());
        let seal = move || {
            let mut sealed = Sealed::default();
            for (_, running) in &mut tasks {
                sealed.add(running, &local, &sizes)?;
            }
            normalize(&mut sealed.writes);
            Ok((tasks, sealed))
        };
        let (tasks, mut sealed) = blocking(&self.env, "a commit", seal).await?;
        self.running.extend(tasks);
        if let Some(observer) = &self.options.observer {
            let has_records = sealed.counts.written > 0 || !sealed.contents.changelogs.is_empty();
            let receipt = observer.receipt(&ids, has_records);
            sealed.contents.outputs.push(Vec::from_iter(receipt));
        }
        let offsets = sealed.contents.offsets.iter();
        let offsets = offsets.map(|(at, it)| (at.clone(), it.offset)).collect();
        let producer = self.producer.take().expect("a due commit has a producer");
        let commit = transaction::commit(producer, sealed.contents, member);
        self.in_flight = Some(InFlight {
            job: Some(Job::start(
                &self.env,
                "streams commit",
                self.handle.wake(),
                commit,
            )),
            writes: Arc::new(sealed.writes),
            offsets,
            marks: sealed.marks,
            counts: sealed.counts,
            began,
        });
        Ok(true)
    }

    pub(super) async fn finish_commit(&mut self) -> Result<()> {
        let Some(in_flight) = &mut self.in_flight else {
            return Ok(());
        };
        let Some(result) = Job::finish(&mut in_flight.job)? else {
            return Ok(());
        };
        let Counts {
            counters,
            last_record,
            ..
        } = &in_flight.counts;
        let (producer, positions) = match result {
            Err(error)
                if self
                    .refusals
                    .on_failure(&error, counters.processed, last_record.clone()) =>
            {
                self.recover(&error);
                return Ok(());
            }
            result => result?,
        };
        let done = self.in_flight.take().expect("the commit was in flight");
        (self.producer, self.failures) = (Some(producer), 0);
        let took = self.now().since(done.began);
        let mut is_replaced = false;
        for ((store, partition), position) in positions {
            let key = (self.plan.stores()[store.0].name.clone(), Some(partition));
            let before = (self.catalog.edit(&key).positions).insert(partition, position.0);
            is_replaced |= before >= Some(position.0);
        }
        self.store(Arc::unwrap_or_clone(done.writes)).await?;
        for running in self.running.values_mut() {
            running.is_in_flight = false;
        }
        self.refusals
            .on_commit(done.counts.counters.processed, &done.offsets);
        self.note_committed(done.offsets, done.marks);
        let metrics = &mut self.handle.status().metrics;
        self.report.add(done.counts, metrics);
        metrics.commits += 1;
        metrics.commit_time += took;
        if is_replaced {
            // The start of the tasks finds out what that means for their stores.
            let text = "A changelog was deleted and created again.";
            return Err(Error::server_with(ErrorCode::UNKNOWN_TOPIC_ID, Some(text)).into());
        }
        Ok(())
    }
}

impl Sealed {
    fn add(&mut self, running: &mut Running, local: &Arc<Local>, sizes: &Sizes) -> Result<()> {
        let view = View::new(local, &running.spaces);
        let commit = running.task.take_commit(&view)?;
        running.collect_outputs(sizes);
        (running.is_in_flight, running.output_bytes) = (true, 0);
        let partition = running.task.id().partition;
        let needed = running.task.changelogs_needed_since();
        (self.marks).extend(needed.map(|(at, time)| (at, Needed::Since(time))));
        for (store, record) in commit.changelog {
            let records = self.contents.changelogs.entry((store, partition));
            records.or_default().push(record);
        }
        self.writes.reserve(commit.changes.len());
        for change in commit.changes {
            self.writes
                .push(view.write(change).map_err(TaskError::State)?);
        }
        for input in commit.offsets {
            let mut offset = CommittedOffset::new(input.offset, None);
            offset.metadata = input.metadata.into();
            self.contents.offsets.insert(input.at, offset);
        }
        self.counts.take_from(&mut running.task);
        self.counts.written += running.outputs.len() as u64;
        self.counts.skipped += std::mem::take(&mut running.skipped);
        (self.contents.outputs).push(std::mem::take(&mut running.outputs));
        Ok(())
    }
}
