//! Work that can wait: starts purges, dates the stores, renews old offsets, reads the limits of topics
//! again, and deletes unused state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::TopicPartition;
use env::{Env, Mono};

use super::adopt::store_key;
use super::purge::Purge;
use super::{ClientJob, Instance};
use crate::backend::Space;
use crate::catalog::StoreKey;
use crate::error::Result;
use crate::job::{Job, blocking};
use crate::lookup::{self, Survey};
use crate::observer::Event;
use crate::streams::Options;

const INTERVAL_MAX: Duration = Duration::from_secs(30);
/// Kafka expires each offset of a stopped group by the time of its commit. That of a quiet input must
/// not go long before the others.
const RENEWAL: Duration = Duration::from_hours(1);

pub(super) struct Upkeep<E: Env> {
    pub due: Mono,
    date_at: Mono,
    /// The wall time at which the stores were last dated.
    last_ms: i64,
    renew_at: Mono,
    pub purge: Purge<E>,
    unused_since: BTreeMap<StoreKey, Mono>,
    emptying: Option<Job<E, Result<Space>>>,
    surveying: ClientJob<E, Survey>,
}

impl<E: Env> Upkeep<E> {
    pub fn new(now: Mono, wall_ms: i64, options: &Options) -> Upkeep<E> {
        Upkeep {
            due: now.after(interval(options)),
            date_at: now.after(INTERVAL_MAX),
            last_ms: wall_ms,
            renew_at: now.after(RENEWAL),
            purge: Purge::new(now),
            unused_since: BTreeMap::new(),
            emptying: None,
            surveying: None,
        }
    }
}

fn interval(options: &Options) -> Duration {
    options.purge_interval.min(INTERVAL_MAX)
}

impl<E: Env> Instance<E> {
    pub(super) async fn keep_up(&mut self) -> Result<()> {
        self.empty_garbage()?;
        match Job::finish(&mut self.upkeep.surveying)? {
            Some(Ok(survey)) => {
                self.check_global_sizes(&survey.sizes)?;
                self.on_survey(&survey);
            }
            Some(Err(error)) => {
                tracing::debug!(%error, "cannot read the limits of the topics again")
            }
            None => {}
        }
        let now = self.now();
        if now >= self.upkeep.due {
            self.upkeep.due = now.after(interval(&self.options));
            self.purge(now)?;
            if now >= self.upkeep.date_at {
                self.upkeep.date_at = now.after(INTERVAL_MAX);
                self.date_stores();
                self.survey();
            }
            if now >= self.upkeep.renew_at {
                self.upkeep.renew_at = now.after(RENEWAL);
                (self.running.values_mut()).for_each(|it| it.task.request_commit());
            }
            self.remove_unused(now);
            self.store(Vec::new()).await?;
            self.empty_garbage()?;
        }
        Ok(())
    }

    fn survey(&mut self) {
        if self.is_admitted() && self.upkeep.surveying.is_none() {
            let (client, plan, roles) = (self.client.clone(), self.plan.clone(), self.roles());
            let dead_letters = self.options.task.dead_letters.clone();
            let survey = async move {
                lookup::survey(
                    &client,
                    &mut lookup::connect(&client),
                    &plan,
                    dead_letters,
                    &roles,
                )
                .await
            };
            self.upkeep.surveying = Some(Job::start(
                &self.env,
                "streams survey",
                self.handle.wake(),
                survey,
            ));
        }
    }

    /// Notes that stores without lag were current in the last round. The time of this round could
    /// be wrong: a process that was paused does not know yet what it has missed.
    fn date_stores(&mut self) {
        let now_ms = self.wall().0;
        let current_at_ms = std::mem::replace(&mut self.upkeep.last_ms, now_ms);
        if !self.is_admitted() || self.handle.trouble().is_some() {
            return;
        }
        let restoring = self.restoring.iter().filter(|(_, it)| {
            let mut partitions = it.partitions();
            it.is_restored() && partitions.all(|at| self.changelogs.lag(at) == Some(0))
        });
        for role in restoring.map(|(role, _)| role).chain(self.running.keys()) {
            for store in role.stores(&self.plan) {
                let entry = self.catalog.edit(&store_key(store, *role));
                entry.current_at_ms = entry.current_at_ms.max(current_at_ms);
            }
        }
    }

    fn remove_unused(&mut self, now: Mono) {
        // An instance that is not in its group may get all its tasks back.
        if !self.is_admitted() {
            return self.upkeep.unused_since.clear();
        }
        let roles = self.roles().into_iter().chain(self.wanted.iter().copied());
        let keys =
            roles.flat_map(|role| role.stores(&self.plan).map(move |it| store_key(it, role)));
        let used: BTreeSet<StoreKey> = keys.collect();
        let before = std::mem::take(&mut self.upkeep.unused_since);
        let unused = self.catalog.keys().filter(|key| !used.contains(*key));
        for key in unused.cloned().collect::<Vec<_>>() {
            let since = before.get(&key).copied().unwrap_or(now);
            if now.since(since) < self.options.cleanup_delay {
                self.upkeep.unused_since.insert(key, since);
                continue;
            }
            tracing::info!(store = key.0, partition = key.1, "deleting unused state");
            self.catalog.remove(&key);
            if let (Some(store), Some(partition)) = (self.plan.store(&key.0), key.1) {
                let at = TopicPartition::new(store.topic.clone(), partition);
                self.observe(Event::Removed(&at));
            }
        }
    }

    /// A call of the backend cannot be cancelled. After a reset, it would delete keys of a new store.
    pub(super) async fn finish_emptying(&mut self) {
        if let Some(job) = self.upkeep.emptying.take() {
            job.wait().await;
        }
    }

    /// Empties one space at a time, beside the main loop. Every removal of a store is in the backend
    /// before this runs.
    fn empty_garbage(&mut self) -> Result<()> {
        if let Some(space) = Job::finish(&mut self.upkeep.emptying)? {
            self.catalog.note_emptied(space?);
        }
        if let (None, Some(space)) = (&self.upkeep.emptying, self.catalog.next_garbage()) {
            let (env, local) = (self.env.clone(), self.local.clone());
            let clear = move || Ok(local.backend.clear(space).map(|()| space)?);
            let clear = async move { blocking(&env, "the backend", clear).await };
            let job = Job::start(&self.env, "streams cleanup", self.handle.wake(), clear);
            self.upkeep.emptying = Some(job);
        }
        Ok(())
    }
}
