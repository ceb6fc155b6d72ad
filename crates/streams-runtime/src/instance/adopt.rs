//! Takes on new tasks: decides whether their local state can stay, and starts them once restored.

use std::sync::Arc;
use std::time::Duration;

use client::{Error, ErrorCode, Offset, TopicPartition};
use env::Env;
use topology::runtime::{Changelog, InputOffset, Setup, StoreSpec, Task, TaskId, Time};

use super::Instance;
use super::restore::{Reader, Restoring};
use super::running::Running;
use crate::backend::Space;
use crate::catalog::{Entry, StoreKey};
use crate::error::{Result, StreamsError, is_temporary};
use crate::job::Job;
use crate::lookup::{self, Found, Role, Survey};
use crate::observer::Event;
use crate::topics::Sizes;

/// Without `future_max`, an operator with a time refuses a record that is further ahead of the clock.
const FUTURE_DEFAULT: Duration = Duration::from_mins(15);

/// Where a task starts in an input.
pub(super) struct Start {
    at: TopicPartition,
    offset: Offset,
    committed: Option<InputOffset>,
    /// Whether it starts at the first record that the partition has.
    is_at_start: bool,
    /// It is there if the source starts at its end. See [`Found::first_sizes`].
    first_size: Option<i32>,
}

pub(super) fn store_key(store: &StoreSpec, role: Role) -> StoreKey {
    (store.name.clone(), role.task().map(|id| id.partition))
}

impl<E: Env> Instance<E> {
    pub(super) async fn adopt(&mut self) -> Result<()> {
        match Job::finish(&mut self.lookup)? {
            Some(Ok(found)) => self.on_found(found).await?,
            Some(Err(error)) if is_temporary(&error) => {
                tracing::warn!(%error, "cannot find where the tasks start; trying again");
                self.retry_later(error.to_string());
            }
            Some(Err(error)) => return Err(error.into()),
            None => {}
        }
        // A task that changes its role is dropped first.
        if self.lookup.is_some() || self.owes_release || !self.is_admitted() || !self.may_ask() {
            return Ok(());
        }
        let is_present =
            |it: &Role| self.running.contains_key(it) || self.restoring.contains_key(it);
        let missing = self.wanted.iter().filter(|role| !is_present(role));
        let missing: Vec<Role> = missing.copied().collect();
        if !missing.is_empty() || self.sizes.is_empty() {
            let dead_letters = self.options.task.dead_letters.clone();
            let lookup = lookup::look_up(
                self.client.clone(),
                self.plan.clone(),
                dead_letters,
                missing,
                self.sizes.is_empty(),
            );
            let job = Job::start(&self.env, "streams lookup", self.handle.wake(), lookup);
            self.lookup = Some(job);
        }
        Ok(())
    }

    async fn on_found(&mut self, found: Found) -> Result<()> {
        self.check_state(&found)?;
        let plan = self.plan.clone();
        for role in found.roles.iter().copied() {
            let starts = match self.starts(role, &found) {
                Ok(starts) => starts,
                Err(why) => {
                    tracing::warn!(why, "a task cannot start");
                    self.retry_later(why);
                    continue;
                }
            };
            self.check_offsets(&starts)?;
            // A topology that does not fit its state fails here, before a store is cleared.
            let task = match role {
                Role::Active(id) => Some(self.new_task(id, &committed(&starts))?),
                Role::Standby(_) | Role::Global => None,
            };
            let had_wrong_time = task.as_ref().is_some_and(Task::had_wrong_time);
            if had_wrong_time {
                tracing::warn!(task = ?role.task(), "the committed time is beyond `future_max`; the windows that it has closed open again");
            }
            let mut readers = Vec::new();
            let mut spaces = vec![None; plan.stores().len()];
            for store in role.stores(&plan) {
                let key = store_key(store, role);
                let partitions = role.partitions(store, &found.survey.sizes);
                if had_wrong_time && store.has_windows() {
                    // Only the changelog still has the windows that the wrong time has expired.
                    self.catalog.remove(&key);
                }
                self.check_store(store, &key, &partitions, &found);
                let entry = self.catalog.get(&key).expect("the check leaves an entry");
                spaces[store.id.0] = Some(Space(entry.space));
                for at in partitions {
                    let log = &found.logs[&at];
                    let position = match entry.positions.get(&at.partition) {
                        Some(position) => Offset(*position),
                        None => log.start,
                    };
                    self.observe(Event::Reading(&at, position));
                    self.changelogs.assign(at.clone(), position);
                    readers.push(Reader::new(store.id, at, position, log.end));
                }
            }
            let mut restoring = Restoring {
                spaces: spaces.into(),
                readers,
                starts,
                changelogs: (role.stores(&plan))
                    .filter_map(|it| Some(found.changelog(it, role.task()?)))
                    .collect(),
            };
            task.inspect(|task| restoring.expire_as(task));
            self.restoring.insert(role, restoring);
        }
        self.on_survey(&found.survey);
        self.store(Vec::new()).await
    }

    pub(super) fn on_survey(&mut self, survey: &Survey) {
        self.sizes = Arc::new(survey.sizes.clone());
        self.limits.update(&survey.sizes, &survey.settings);
        for role in self.roles() {
            // A standby with another topology than the committed one deletes nothing.
            if let Role::Standby(id) = role
                && survey
                    .of_standbys
                    .iter()
                    .any(|it| it.at.partition == id.partition)
                && let Ok(task) = self.new_task(id, &survey.of_standbys)
                && let Some(restoring) = self.restoring.get_mut(&role)
            {
                restoring.expire_as(&task);
            }
        }
    }

    /// The coordinator does not know the topics of global stores, so no assignment tells of their growth.
    pub(super) fn check_global_sizes(&self, sizes: &Sizes) -> Result<()> {
        let stores = Role::Global.stores(&self.plan);
        let count: usize = stores
            .map(|it| Role::Global.partitions(it, sizes).len())
            .sum();
        if (self.restoring.get(&Role::Global)).is_some_and(|it| it.readers.len() < count) {
            let text = "The topic of a global table has got more partitions.";
            return Err(
                Error::server_with(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(text)).into(),
            );
        }
        Ok(())
    }

    fn new_task(&self, id: TaskId, committed: &[InputOffset]) -> Result<Task> {
        Ok(Task::new(
            &self.plan,
            id,
            &self.options.task,
            committed,
            self.wall(),
        )?)
    }

    fn check_offsets(&self, starts: &[Start]) -> Result<()> {
        let is_source = |it: &&Start| {
            self.plan
                .subtopologies()
                .iter()
                .flat_map(|it| &it.source_topics)
                .any(|name| it.at.topic == *name)
        };
        let is_lost = |it: &&Start| match &it.committed {
            Some(committed) => committed.offset < it.offset,
            None => it.first_size.is_none(),
        };
        match starts.iter().filter(is_source).find(is_lost) {
            Some(start) if self.options.needs_offsets => Err(StreamsError::Start(format!(
                "{} has no committed offset within its records, and auto.offset.reset is none; set one with `ottla group seek`",
                start.at
            ))),
            _ => Ok(()),
        }
    }

    fn starts(&self, role: Role, found: &Found) -> std::result::Result<Vec<Start>, String> {
        let Role::Active(id) = role else {
            return Ok(Vec::new());
        };
        let mut starts = Vec::new();
        for at in lookup::inputs(&self.plan, id, &found.survey.sizes) {
            let log = &found.logs[&at];
            let committed = found
                .committed
                .get(&at)
                .map(|it| lookup::input_offset(&at, it));
            let first_size = found.first_sizes.get(&at.topic).copied();
            let first = if first_size.is_some_and(|size| at.partition < size) {
                log.end
            } else {
                log.start
            };
            let offset = committed.as_ref().map_or(first, |it| it.offset);
            if offset > log.end {
                return Err(format!(
                    "{at} ends at offset {}, before the committed offset {offset}; move it with `ottla group seek`, or start over with `ottla group reset-streams`",
                    log.end
                ));
            }
            starts.push(Start {
                offset: offset.max(log.start),
                is_at_start: offset <= log.start,
                first_size,
                at,
                committed,
            });
        }
        Ok(starts)
    }

    /// Gives the store an empty space, unless the rest of its topic can bring it up to date.
    fn check_store(
        &mut self,
        store: &StoreSpec,
        key: &StoreKey,
        partitions: &[TopicPartition],
        found: &Found,
    ) {
        let (topic_id, layout) = (found.topic_ids[&store.topic].0, store.layout());
        let now_ms = self.wall().0;
        if let Some(entry) = self.catalog.get(key) {
            let why = if entry.topic_id != topic_id {
                "its topic was created again"
            } else if entry.layout != layout {
                "its layout has changed"
            } else if partitions.iter().any(|at| is_outside(entry, at, found)) {
                "its position is not in the topic"
            } else if now_ms - entry.current_at_ms > found.survey.delete_retention_ms(&store.topic)
            {
                "it is older than delete.retention.ms"
            } else {
                return;
            };
            tracing::warn!(
                store = store.name,
                partition = key.1,
                why,
                "clearing local state"
            );
        }
        self.catalog.create(key, topic_id, layout, now_ms);
    }

    pub(super) fn start_restored(&mut self) -> Result<()> {
        let globals = self.restoring.get(&Role::Global);
        let has_globals = globals.is_some_and(Restoring::is_restored);
        if self.stop_by.is_some() || self.wanted.contains(&Role::Global) && !has_globals {
            return Ok(());
        }
        let globals = globals.map(|it| it.spaces.clone());
        let is_due =
            |role: &Role, it: &mut Restoring| matches!(role, Role::Active(_)) && it.is_restored();
        let restored: Vec<_> = self.restoring.extract_if(.., is_due).collect();
        for (role, restored) in restored {
            (restored.partitions()).for_each(|at| self.changelogs.unassign(at));
            let global = |index: usize| globals.as_ref().and_then(|spaces| spaces[index]);
            let spaces = restored.spaces.iter().enumerate();
            let spaces = spaces.map(|(index, own)| own.or(global(index))).collect();
            let (committed, now) = (committed(&restored.starts), self.wall());
            let id = role.task().expect("the role is active");
            let task = Task::new(&self.plan, id, &self.options.task, &committed, now)?;
            self.observe(Event::Started(id, &self.options.task, &committed, now));
            let (setup, observer) = (
                self.setup(&task, &restored.starts, restored.changelogs),
                self.options.observer.clone(),
            );
            if let Some(observer) = &observer {
                observer.observe(Event::SetUp(id, &setup, self.limits.known()));
            }
            let mut running = Running::new(task, setup, spaces, self.handle.wake(), observer);
            for start in restored.starts {
                // A later run must not start at a later end, and other tasks wait for this offset.
                if start.committed.is_none() && (start.offset.0 > 0 || start.first_size.is_some()) {
                    running.task.request_commit();
                }
                if start.committed.is_none() && start.is_at_start && start.first_size.is_none() {
                    tracing::info!(at = %start.at, "there is no committed offset, so the task reads from the start; only `Source::start_at_end` changes that");
                }
                let skipped = start.committed.map_or(0, |it| start.offset.0 - it.offset.0);
                if skipped > 0 {
                    tracing::warn!(at = %start.at, skipped, "unprocessed records were deleted");
                }
                running.start_input(&start.at, start.offset, skipped as u64);
                self.inputs.assign(start.at, start.offset);
            }
            tracing::info!(task = %id, "the task runs");
            self.running.insert(role, running);
        }
        Ok(())
    }

    fn setup(&self, task: &Task, starts: &[Start], changelogs: Vec<Changelog>) -> Setup {
        let (id, mut setup) = (task.id(), Setup::default());
        if !self.options.has_javas_time {
            (setup.time, setup.future_default) = (Time::Waiting, Some(FUTURE_DEFAULT));
        }
        (setup.changelogs, setup.keeps_taken) = (changelogs, self.options.observer.is_some());
        let runs_ahead = setup.time == Time::Waiting && self.plan.runs_ahead(id.subtopology);
        // A tool has set the offsets, and has dropped the times. The newest entry of a store tells
        // its time, unless the time was held back, or all input is to be processed again.
        let mut committed = starts.iter().flat_map(|it| &it.committed).peekable();
        let has_lost_times = committed.peek().is_some() && !committed.any(InputOffset::has_times);
        setup.restarts_times =
            has_lost_times && (runs_ahead || starts.iter().all(|it| it.is_at_start));
        if setup.restarts_times
            && Role::Active(id)
                .stores(&self.plan)
                .any(StoreSpec::has_windows)
        {
            tracing::warn!(task = %id, "the offsets have no times, so closed windows can give their results again; `ottla group seek` keeps the times when it skips records");
        }
        if has_lost_times
            && starts.iter().all(|it| it.is_at_start)
            && setup.changelogs.iter().any(|it| it.has_records)
        {
            tracing::warn!(task = %id, "the offsets are at the start, but the stores keep their state; `ottla group reset-streams` also empties them");
        }
        setup.topics = Some(Arc::new(self.limits.clone()));
        setup.refused.clone_from(&self.refusals.found);
        setup.retries_fetches = true;
        let first_size = |it: &Start| Some((it.at.topic.clone(), it.first_size?));
        setup.first_sizes = starts.iter().filter_map(first_size).collect();
        setup
    }
}

fn committed(starts: &[Start]) -> Vec<InputOffset> {
    starts.iter().flat_map(|it| it.committed.clone()).collect()
}

fn is_outside(entry: &Entry, at: &TopicPartition, found: &Found) -> bool {
    let log = &found.logs[at];
    let position = entry.positions.get(&at.partition);
    position.is_some_and(|position| !(log.start.0..=log.end.0).contains(position))
}
