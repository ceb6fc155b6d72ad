//! Runs the task of a sink as a member of the group `connect-NAME`.
//!
//! The group uses an eager assignor. So each generation of the group gets a new instance of the sink,
//! which starts at the committed offsets, and an instance can commit only within its generation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::{
    Admin, Assignor, CommittedOffset, ErrorCode, GroupConsumer, Isolation, Polled, Producer,
    ProducerRecord, Reset, Start,
};
use env::{Clock, Either, Env, Spawner, race};
use futures_util::future::BoxFuture;
use text::pattern::Pattern;
use tokio::sync::{mpsc, oneshot};

use super::continuity::Continuity;
use super::dead_letters::{self, DeadLetters, Original};
use super::events::Events;
use super::progress::Counts;
use super::supervisor::Assigned;
use super::{notes, of_client};
use crate::kind::{AnySink, SinkKind};
use crate::pipeline::{Failure, Pipeline};
use crate::plan::Plan;
use crate::store::State;
use crate::{
    Assignment, Begin, Commits, ConsumerRecord, Context, Delivery, Error, Event, EventKind, Flush,
    Gap, GapCause, Offset, Options, Place, Position, Result, Settings, SinkContext, SinkRecord,
    SinkRequest, Str, TopicPartition, Trouble,
};

const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// How soon a sink finds new topics and partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(3);
/// After this time in one call of the sink, the status shows a stall.
const PATIENCE: Duration = Duration::from_secs(60);
const LEAVE_LIMIT: Duration = Duration::from_secs(2);

pub(crate) fn group_id(connector: &str) -> Str {
    format!("connect-{connector}").into()
}

/// The topics that `topics.regex` selects. `None` if the sink names its topics.
pub(crate) async fn matching_topics<E: Env>(
    admin: &mut Admin<E>,
    settings: &Settings,
    options: &Options,
) -> Result<Option<Vec<Str>>> {
    let Some(pattern) = settings
        .optional("topics.regex")
        .filter(|it| !it.is_empty())
    else {
        return Ok(None);
    };
    let pattern = Pattern::new(pattern).map_err(Error::fatal)?;
    let dead_letters = dead_letters::topic_name(settings);
    let topics = admin.list_topics().await.map_err(of_client)?;
    let names = topics
        .into_iter()
        .filter(|it| !it.internal)
        .map(|it| it.name.detached());
    let is_wanted =
        |name: &Str| pattern.matches(name) && !options.is_own_topic(name) && *name != dead_letters;
    Ok(Some(names.filter(is_wanted).collect()))
}

pub(super) async fn run<E: Env>(
    task: &Assigned<E>,
    kind: &SinkKind<E>,
    plan: Plan<'_, E>,
) -> Result<()> {
    let mut runner = Runner {
        task,
        kind,
        class: plan.kind.description.class,
        member: member(task, plan.context.settings())?,
        dead_letters: DeadLetters::new(&plan.context, &plan.redactor),
        context: plan.context,
        pipeline: plan.pipeline,
        producer: None,
        admin: task.shared.client.admin(),
        continuity: Continuity::default(),
        partitions: BTreeSet::new(),
        is_outdated: false,
    };
    if task.progress.state() == State::Unassigned {
        task.progress.opened(task.shared.env.clock().mono());
    }
    let result = runner.run().await;
    // If this fails, the session times out.
    let _ = task.shared.within(LEAVE_LIMIT, runner.member.close()).await;
    result
}

fn member<E: Env>(task: &Assigned<E>, settings: &Settings) -> Result<GroupConsumer<E>> {
    let client::Config {
        mut client,
        mut consumer,
        mut group,
        ..
    } = task.shared.client.config().clone();
    client.client_id = format!("connector-consumer-{}", task.id);
    client.metadata_max_age = DISCOVERY_INTERVAL;
    consumer.isolation = Isolation::ReadCommitted;
    // An instance names its offsets. A reset only shows it a gap.
    consumer.reset = Reset::Earliest;
    consumer.poll_records_max = settings.int("consumer.override.max.poll.records") as usize;
    consumer.fetch_bytes_max = 8 << 20;
    group.group_id = group_id(&task.id.connector);
    group.assignors = vec![Assignor::RoundRobin];
    let topics = settings.list("topics").into_iter().map(Str::from);
    GroupConsumer::new(&task.shared.env, client, consumer, group, topics).map_err(of_client)
}

struct Runner<'a, E: Env> {
    task: &'a Assigned<E>,
    kind: &'a SinkKind<E>,
    class: &'static str,
    context: Context<E>,
    pipeline: Pipeline,
    dead_letters: DeadLetters,
    member: GroupConsumer<E>,
    /// It writes dead letters, and is made for the first.
    producer: Option<Producer<E>>,
    admin: Admin<E>,
    partitions: BTreeSet<TopicPartition>,
    /// That of the newest instance.
    continuity: Continuity,
    /// A commit has failed because the group has changed.
    is_outdated: bool,
}

type Requests = mpsc::UnboundedReceiver<(SinkRequest, oneshot::Sender<Result<()>>)>;

/// A sink that is open for the current partitions.
struct Instance<E> {
    sink: Box<dyn AnySink<E>>,
    requests: Requests,
    /// What has been delivered since the last commit.
    ends: BTreeMap<TopicPartition, Offset>,
    events: Events,
    takes_truncations: bool,
}

impl<E: Env> Runner<'_, E> {
    async fn run(&mut self) -> Result<()> {
        let shared = &*self.task.shared;
        let clock = shared.env.clock();
        let mut topics = None;
        let (mut next_flush, mut next_discovery) = (clock.mono(), clock.mono());
        let mut instance = None;
        while !self.task.stop.is_due() {
            if clock.mono() >= next_discovery {
                let found =
                    matching_topics(&mut self.admin, self.context.settings(), &shared.options)
                        .await?;
                if found != topics {
                    self.member.subscribe(found.iter().flatten().cloned());
                    topics = found;
                }
                self.check_topics()?;
                next_discovery = clock.mono().after(DISCOVERY_INTERVAL);
            }
            let poll = self.member.poll(next_flush.since(clock.mono()));
            let Either::Second(polled) = race(self.task.stop.due(), poll).await else {
                break;
            };
            let mut result = self
                .on_polled(&mut instance, polled.map_err(of_client)?)
                .await;
            if result.is_ok() && clock.mono() >= next_flush {
                result = self.on_tick(&mut instance).await;
                next_flush = clock.mono().after(FLUSH_INTERVAL);
            }
            // To leave the group here would start another rebalance, which could fail the next task.
            if std::mem::take(&mut self.is_outdated) {
                instance = None;
            } else {
                result?;
            }
            shared.env.spawner().yield_now().await;
        }
        self.close(instance).await
    }

    /// A misspelt or forbidden topic would look like an idle one.
    fn check_topics(&mut self) -> Result<()> {
        let metadata = self.member.consumer().cluster().metadata();
        for topic in self.context.settings().list("topics") {
            match metadata.topic_error(topic) {
                Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    let problem = format!("waiting for the topic {topic}, which does not exist");
                    self.context.report_problem(problem);
                }
                Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                    let message =
                        format!("the workers lack the permission Read on the topic {topic}");
                    return Err(Error::fatal(message));
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn on_polled(
        &mut self,
        instance: &mut Option<Instance<E>>,
        polled: Polled,
    ) -> Result<()> {
        let metadata = self.member.consumer().cluster().metadata();
        if matches!(polled, Polled::Records(_)) && self.continuity.is_outdated(metadata) {
            self.close(instance.take()).await?;
        }
        match polled {
            Polled::Assigned(partitions) => {
                self.partitions.extend(partitions);
                self.close(instance.take()).await?;
                *instance = self.open().await?;
            }
            Polled::Revoked(partitions) => {
                self.partitions.retain(|at| !partitions.contains(at));
                self.close(instance.take()).await?;
            }
            Polled::Lost(partitions) => {
                self.partitions.retain(|at| !partitions.contains(at));
                *instance = None;
            }
            Polled::Records(records) => match instance {
                Some(_) if records.is_empty() => {}
                Some(open) => {
                    let gaps = self.follow(&records);
                    self.pass(open, gaps).await?;
                    if let Some(error) = self.deliver(open, records).await? {
                        // The records before a bad one are committed, so they are not repeated.
                        self.close(instance.take()).await?;
                        return Err(error);
                    }
                }
                // `open` goes back to the committed offsets, so these records come again.
                None => *instance = self.open().await?,
            },
        }
        Ok(())
    }

    async fn on_tick(&mut self, instance: &mut Option<Instance<E>>) -> Result<()> {
        let consumer = self.member.consumer();
        let lag: Option<i64> = self.partitions.iter().map(|at| consumer.lag(at)).sum();
        let has_joined = self.member.owned_generation() >= 0;
        self.task.progress.set_lag(lag.filter(|_| has_joined));
        let trouble = self.member.trouble().filter(|it| it.is_connection());
        if let Some(trouble) = trouble {
            self.context.report_problem(trouble);
        }
        match instance {
            Some(instance) => {
                self.flush(instance, Flush::Periodic).await?;
                let gaps = self.follow_positions().await?;
                self.pass(instance, gaps).await?;
                self.continuity.note_passed(self.task).await
            }
            None if self.partitions.is_empty() && has_joined => {
                self.task
                    .progress
                    .opened(self.task.shared.env.clock().mono());
                Ok(())
            }
            None => Ok(()),
        }
    }

    async fn open(&mut self) -> Result<Option<Instance<E>>> {
        self.continuity = Continuity::default();
        if self.partitions.is_empty() {
            return Ok(None);
        }
        let partitions = Vec::from_iter(self.partitions.iter().cloned());
        let mut found = self
            .member
            .committed(&partitions)
            .await
            .map_err(of_client)?;
        let mut committed = BTreeMap::new();
        for at in &partitions {
            let position = found.remove(at).transpose().map_err(of_client)?;
            let position = position.map(
                |CommittedOffset {
                     offset, metadata, ..
                 }| Position { offset, metadata },
            );
            committed.insert(at.clone(), position);
        }
        let mut assignment = Assignment::new(committed);
        self.continuity = Continuity::load(self.task, &mut self.admin, &mut assignment).await?;
        if self
            .context
            .settings()
            .string("consumer.override.auto.offset.reset")
            == "latest"
        {
            self.pin_ends(&mut assignment.committed).await?;
        }
        let (context, mut requests) = SinkContext::new(self.context.clone());
        let opening = (self.kind.open)(context, &mut assignment);
        let sink = self.serve(&mut requests, opening).await?;
        let mut instance = Instance {
            sink,
            requests,
            ends: BTreeMap::new(),
            events: Events::default(),
            takes_truncations: assignment.takes_truncations,
        };
        let starting = self
            .continuity
            .start(self.task, &mut self.admin, &assignment);
        for gap in starting.await? {
            self.serve(&mut instance.requests, instance.sink.on_gap(&gap))
                .await?;
        }
        self.continuity.note_start(self.task, &assignment).await?;
        for (at, offset) in self.continuity.positions() {
            let sought = self.member.consumer().seek(at, Start::Offset(offset, None));
            sought.map_err(Error::retriable)?;
        }
        self.task
            .progress
            .opened(self.task.shared.env.clock().mono());
        Ok(Some(instance))
    }

    /// The gaps before these records.
    fn follow(&mut self, records: &[ConsumerRecord]) -> Vec<Gap> {
        let (consumer, mut gaps) = (self.member.consumer(), Vec::new());
        for run in records.chunk_by(|one, next| one.at == next.at) {
            let at = &run[0].at;
            let log_start = consumer.log_state(at).map_or(Offset(0), |it| it.log_start);
            gaps.extend(self.continuity.arrive(at, run[0].offset, log_start));
        }
        gaps
    }

    /// The gaps before the positions that have moved without a record.
    async fn follow_positions(&mut self) -> Result<Vec<Gap>> {
        let consumer = self.member.consumer();
        let position = |at: &TopicPartition| Some((at.clone(), consumer.position(at)?.0));
        let positions = Vec::from_iter(self.partitions.iter().filter_map(position));
        let jumped = (positions.iter()).filter(|(at, it)| self.continuity.has_jumped(at, *it));
        let jumped = jumped.map(|(at, _)| at.clone()).collect();
        let starts = notes::offsets(&mut self.admin, jumped, Place::Start).await?;
        let arrive = |(at, position): &(TopicPartition, Offset)| {
            let log_start = starts.get(at).map_or(Offset(0), |it| *it.min(position));
            self.continuity.arrive(at, *position, log_start)
        };
        Ok(positions.iter().filter_map(arrive).collect())
    }

    /// Lets a running sink decide about gaps. What it has got before them is committed first.
    async fn pass(&mut self, instance: &mut Instance<E>, gaps: Vec<Gap>) -> Result<()> {
        if gaps.is_empty() {
            return Ok(());
        }
        self.flush(instance, Flush::Closing).await?;
        for gap in gaps {
            // A topic that is created again also starts at a lower offset. The next instance finds that out.
            let names = [gap.at.topic.clone()];
            self.admin
                .describe_topics(&names)
                .await
                .map_err(of_client)?;
            if self
                .continuity
                .is_replaced(&names[0], self.admin.cluster().metadata())
            {
                return Err(Error::retriable(format!(
                    "the topic {} was created again",
                    names[0]
                )));
            }
            self.continuity.keep(self.task, &gap).await?;
            self.serve(&mut instance.requests, instance.sink.on_gap(&gap))
                .await?;
            let (offset, metadata) = (gap.next, Str::new());
            self.commit([(gap.at.clone(), Position { offset, metadata })].into())
                .await?;
            if gap.cause == GapCause::Rewound {
                let remedy = "The target can have records twice, or records that the topic lacks. Compare them.";
                let trouble = Trouble::loss(&gap.at.topic, &gap, remedy);
                self.context.raise(format!("end of {}", gap.at), trouble);
            }
        }
        Ok(())
    }

    /// Commits the end of each partition that has no offset. Otherwise each new instance would start at a
    /// later end, and skip the records that came while the target was down.
    async fn pin_ends(
        &mut self,
        committed: &mut BTreeMap<TopicPartition, Option<Position>>,
    ) -> Result<()> {
        let new = committed.iter().filter(|(_, it)| it.is_none());
        let new = new.map(|(at, _)| at.clone()).collect();
        let ends = notes::offsets(&mut self.admin, new, Place::End).await?;
        let position = |(at, offset)| {
            (
                at,
                Position {
                    offset,
                    metadata: Str::new(),
                },
            )
        };
        let ends = BTreeMap::from_iter(ends.into_iter().map(position));
        self.commit(ends.clone()).await?;
        committed.extend(ends.into_iter().map(|(at, end)| (at, Some(end))));
        Ok(())
    }

    /// Delivers the records up to the first that stops the task, and returns the error of that one.
    async fn deliver(
        &mut self,
        instance: &mut Instance<E>,
        records: Vec<ConsumerRecord>,
    ) -> Result<Option<Error>> {
        let mut delivery = Delivery::default();
        delivery.records.reserve(records.len());
        let (mut letters, mut counts, mut stopper) = (Vec::new(), Counts::default(), None);
        let mut end: Option<(TopicPartition, Offset)> = None;
        for original in records {
            if end.as_ref().is_none_or(|(at, _)| *at != original.at) {
                delivery.ends.extend(end.take());
                if self.continuity.has_delivered(&original.at, original.offset) {
                    instance
                        .events
                        .look_back(&mut self.pipeline, &original)
                        .await;
                    continue;
                }
            }
            let (at, next) = (
                end.is_none().then(|| original.at.clone()),
                original.offset.plus(1),
            );
            match instance.events.read(&mut self.pipeline, &original).await {
                Ok(Some((_, event)))
                    if event.kind == EventKind::BareTruncation && !instance.takes_truncations =>
                {
                    self.warn_of_truncation(&original, &event);
                }
                Ok(Some((record, event))) => delivery.records.push(SinkRecord {
                    record,
                    original,
                    event,
                }),
                Ok(None) => {}
                Err(failure) => match self.dead_letter(original, failure) {
                    Ok(letter) => {
                        counts.bad_records += 1;
                        letters.extend(letter);
                    }
                    Err(error) => {
                        stopper = Some(error);
                        break;
                    }
                },
            }
            end = at
                .or_else(|| end.take().map(|(at, _)| at))
                .map(|at| (at, next));
        }
        delivery.ends.extend(end);
        if delivery.ends.is_empty() {
            return Ok(stopper);
        }
        for (at, end) in &delivery.ends {
            let position = self
                .member
                .consumer()
                .position(at)
                .filter(|_| stopper.is_none());
            self.continuity
                .advance(at, *end, position.map_or(*end, |it| it.0));
        }
        // A sink can store its offsets in `put`, so the dead letters before them must be durable first.
        self.write(letters).await?;
        counts.records = delivery.records.len() as u64;
        let ends = delivery.ends.clone();
        self.serve(&mut instance.requests, instance.sink.deliver(delivery))
            .await?;
        self.task
            .progress
            .advance(counts, ends.keys().map(|at| at.topic.clone()));
        instance.ends.extend(ends);
        Ok(stopper)
    }

    /// The snapshot of a table that was always empty is a truncation too, at the start of its topic.
    fn warn_of_truncation(&self, original: &ConsumerRecord, event: &Event) {
        if event.begin.is_some() && (original.offset.0 == 0 || event.begin == Some(Begin::Again)) {
            return;
        }
        let topic = &original.at.topic;
        let cause = format!(
            "The source's table was truncated at offset {}. The transforms leave no record of that, so the target has kept its rows.",
            original.offset.0
        );
        let remedy = "Remove the rows from before that offset. A sink without such a transform gets the event.";
        (self.context).raise(
            format!("truncation of {topic}"),
            Trouble::loss(topic, cause, remedy),
        );
    }

    async fn flush(&mut self, instance: &mut Instance<E>, reason: Flush) -> Result<()> {
        let position = |(at, offset)| {
            (
                at,
                Position {
                    offset,
                    metadata: Str::new(),
                },
            )
        };
        let mut positions: BTreeMap<_, _> = std::mem::take(&mut instance.ends)
            .into_iter()
            .map(position)
            .collect();
        if self.kind.commits == Commits::BySink {
            positions.clear();
        }
        self.serve(&mut instance.requests, instance.sink.make_durable(reason))
            .await?;
        self.commit(positions).await
    }

    async fn close(&mut self, instance: Option<Instance<E>>) -> Result<()> {
        if let Some(mut instance) = instance {
            self.flush(&mut instance, Flush::Closing).await?;
            drop(instance.requests);
            instance.sink.end().await;
        }
        Ok(())
    }

    /// Awaits a call of the sink, and meanwhile carries out its requests.
    async fn serve<T>(
        &mut self,
        requests: &mut Requests,
        call: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let stall = || {
            let cause = "The sink has waited for it for a minute, and reads nothing meanwhile.";
            Trouble::stall("the target", cause, "Check its load and the network.")
        };
        let context = self.context.clone();
        let mut call = std::pin::pin!(context.explain_wait(PATIENCE, stall, call));
        loop {
            let (request, respond) = match race(&mut call, requests.recv()).await {
                Either::First(result) => return result,
                Either::Second(None) => return call.await,
                Either::Second(Some(request)) => request,
            };
            let result = match request {
                SinkRequest::Commit(positions) => self.commit(positions).await,
                SinkRequest::Reject(original, error) => self.reject(*original, error).await,
            };
            // The sink may have stopped waiting.
            let _ = respond.send(result);
        }
    }

    async fn commit(&mut self, mut positions: BTreeMap<TopicPartition, Position>) -> Result<()> {
        // A commit names its topic without the id, and the consumer's metadata can be seconds old.
        let mut names = Vec::from_iter(positions.keys().map(|at| at.topic.clone()));
        names.dedup();
        if !names.is_empty() {
            self.admin
                .describe_topics(&names)
                .await
                .map_err(of_client)?;
        }
        let metadata = self.admin.cluster().metadata();
        positions.retain(|at, _| !self.continuity.is_replaced(&at.topic, metadata));
        let committed = |(at, Position { offset, metadata })| {
            (
                at,
                CommittedOffset {
                    offset,
                    leader_epoch: None,
                    metadata,
                },
            )
        };
        let offsets = positions.clone().into_iter().map(committed).collect();
        self.member.commit(&offsets).await.map_err(|error| {
            self.is_outdated |= error.is_rebalance();
            of_client(error).context("cannot commit offsets")
        })?;
        self.continuity.note_commit(self.task, &positions).await
    }

    async fn reject(&mut self, original: ConsumerRecord, error: Error) -> Result<()> {
        let (stage, class) = ("TASK_PUT", self.class);
        let letter = self.dead_letter(
            original,
            Failure {
                stage,
                class,
                error,
            },
        )?;
        self.write(Vec::from_iter(letter)).await?;
        self.task.progress.advance(
            Counts {
                records: 0,
                bad_records: 1,
            },
            [],
        );
        Ok(())
    }

    fn dead_letter(
        &mut self,
        original: ConsumerRecord,
        failure: Failure,
    ) -> Result<Option<ProducerRecord>> {
        let bytes_max = self.task.shared.client.config().producer.request_bytes_max;
        self.dead_letters
            .handle(Original::of_sink(original), failure, bytes_max)
    }

    async fn write(&mut self, letters: Vec<ProducerRecord>) -> Result<()> {
        self.dead_letters.note_skipped(&self.task.shared).await?;
        let Some(topic) = self
            .dead_letters
            .topic
            .as_ref()
            .filter(|_| !letters.is_empty())
        else {
            return Ok(());
        };
        let failed = |error| {
            of_client(error).context(format!("cannot write dead letters to {}", topic.name))
        };
        let producer = match &mut self.producer {
            Some(producer) => producer,
            none => {
                self.task.shared.ensure_topic(topic).await.map_err(failed)?;
                none.insert(self.task.shared.client.producer().map_err(failed)?)
            }
        };
        producer
            .send_all(letters)
            .await
            .map(drop)
            .map_err(|it| failed(it.error))
    }
}
