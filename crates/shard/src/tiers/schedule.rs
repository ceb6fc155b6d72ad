//! Runs the jobs of the tiered partitions that a node leads.
//!
//! The shards report their backlogs each second, and [`Progress`] decides what is due. Retention has a queue of
//! its own, so it goes on while all turns wait for a store that takes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use env::{Clock, Env, Mutex, race};
use flow::reminder::Reminder;
use flow::wait::pause;
use futures_util::future::{BoxFuture, join3};
use futures_util::{StreamExt, stream};
use metadata::Image;
use tier::rewrite::Rewritten;
use tokio::sync::{Notify, mpsc, oneshot};
use types::{Mono, Offset, TopicPartition};

use super::progress::{Job, Progress, RepairOrder, Replacement};
use super::repair::{Repair, Unreadable};
use super::replica::Backlog;
use super::upload::{Failure, Uploader};
use super::{Tiers, UploadStatus};
use crate::ShardMessage;

const SURVEY_MS: i64 = 1_000;
/// Most jobs are small, and only wait for the store. The memory for chunks limits the large ones.
const JOBS_MAX: usize = 32;
/// So many partitions are named in the status.
const STUCK_MAX: usize = 20;

#[derive(Default)]
struct Schedule {
    partitions: BTreeMap<TopicPartition, Progress>,
    /// How many flushes an operator had asked for at the last survey.
    flushes_seen: Option<i64>,
    /// The flushes of this node that wait for the next survey, and those that wait for uploads.
    new_flushes: Vec<oneshot::Sender<()>>,
    flushes: Vec<oneshot::Sender<()>>,
    warning: Reminder,
}

#[derive(Default)]
pub(super) struct Scheduler {
    schedule: Mutex<Schedule>,
    /// A job is due before the next survey.
    has_more: Notify,
}

impl Scheduler {
    /// Commits a rewritten chunk in the partition's next turn, and raises its compacted offset.
    pub async fn replace(
        &self,
        id: TopicPartition,
        new: Rewritten,
        compacted: Offset,
    ) -> Result<(), Failure> {
        let (reply, result) = oneshot::channel();
        let replacement = Replacement {
            new,
            compacted,
            reply,
        };
        self.order(id, |it| it.replacement = Some(Box::new(replacement)));
        result.await.unwrap_or(Err(Failure::Passing))
    }

    /// Repairs the partition's objects in its next turn.
    pub async fn repair(&self, repair: Repair) -> Result<Vec<Unreadable>, Failure> {
        let ((reply, result), id) = (oneshot::channel(), repair.partition);
        self.order(id, |it| {
            it.repair = Some(Box::new(RepairOrder { repair, reply }))
        });
        result.await.unwrap_or(Err(Failure::Passing))
    }

    /// Lets the next uploads leave out the pointers at these offsets, if their objects are lost.
    pub fn skip(&self, id: TopicPartition, skipped: Vec<Range<Offset>>) {
        self.order(id, |it| it.skipped = skipped);
    }

    /// Returns when the records that are stable now are uploaded, except those of stuck partitions.
    pub async fn flush(&self) {
        let (reply, done) = oneshot::channel();
        self.schedule.lock().new_flushes.push(reply);
        self.has_more.notify_one();
        let _ = done.await;
    }

    fn order(&self, id: TopicPartition, change: impl FnOnce(&mut Progress)) {
        change(self.schedule.lock().partitions.entry(id).or_default());
        self.has_more.notify_one();
    }

    /// `finish` returns whether the partition has other work.
    fn finish<E: Env>(
        &self,
        uploader: &Uploader<'_, E>,
        id: TopicPartition,
        result: &Result<(), Failure>,
        finish: impl FnOnce(&mut Progress, Mono) -> bool,
    ) {
        let (now, mut schedule) = (uploader.env.clock().mono(), self.schedule.lock());
        if finish(schedule.partitions.entry(id).or_default(), now) || !schedule.flushes.is_empty() {
            self.has_more.notify_one();
        }
        if let Err(Failure::Lasting(why)) = result
            && schedule.warning.rings(now)
        {
            let image = uploader.shards.replication.image();
            let topic = image.topic_by_id(id.topic_id).map(|it| &*it.name);
            tracing::error!(
                event = "upload_stuck",
                topic,
                partition = id.partition.0,
                "a partition cannot upload its records, so they stay on the disks: {why}"
            );
        }
    }

    async fn run_job<E: Env>(&self, uploader: &Uploader<'_, E>, backlog: Backlog, job: Job) {
        let is_upload = matches!(job, Job::Upload(..));
        let is_full = matches!(job, Job::Upload(bytes, _) if backlog.stable_bytes >= bytes);
        let mut is_repaired = false;
        // Whoever has ordered a job may have gone.
        let result = match job {
            Job::Upload(bytes, is_overdue) => uploader.upload(&backlog, bytes, is_overdue).await,
            Job::Replace(it) => {
                let _ = (it.reply).send(uploader.replace(&backlog, it.new, it.compacted).await);
                Ok(())
            }
            Job::Repair(None) => {
                let repair = Repair::of_alarms(backlog.partition);
                is_repaired =
                    (uploader.repair(&backlog, &repair).await).is_ok_and(|it| it.has_changed);
                Ok(())
            }
            Job::Repair(Some(mut it)) => {
                let repaired = race(uploader.repair(&backlog, &it.repair), it.reply.closed()).await;
                if let env::Either::First(repaired) = repaired {
                    is_repaired = repaired.as_ref().is_ok_and(|it| it.has_changed);
                    let _ = it.reply.send(repaired.map(|it| it.unreadable));
                }
                Ok(())
            }
        };
        self.finish(uploader, backlog.partition, &result, |progress, now| {
            if is_repaired {
                progress.repaired(now);
            }
            progress.finish_job(now, is_upload, &result) || (is_full && result.is_ok())
        });
    }
}

/// Runs until the task is aborted.
pub(super) async fn run<E: Env>(uploader: &Uploader<'_, E>, scheduler: &Scheduler, tiers: &Tiers) {
    let env = uploader.env;
    let (job_queue, mut jobs) = mpsc::unbounded_channel();
    let (retention_queue, mut retentions) = mpsc::unbounded_channel();
    let plan = async {
        loop {
            let image = uploader.shards.replication.image();
            // The backlog of a job that ends during the survey is outdated.
            let (busy, flushes) = scheduler.schedule.lock().begin_survey(&image);
            let backlogs = match image.spaces() {
                Some(_) => survey(uploader).await,
                None => Vec::new(),
            };
            let (now, config) = (env.clock().mono(), image.broker_config());
            let alarms =
                BTreeSet::from_iter(tiers.cache.alarms().iter().map(|it| it.key.partition));
            {
                let mut schedule = scheduler.schedule.lock();
                *tiers.status() = schedule.status(now, &backlogs);
                schedule.follow_flushes(flushes, &backlogs);
                // The receivers live as long as this loop.
                for mut backlog in backlogs {
                    let id = backlog.partition;
                    let progress = schedule.partitions.entry(id).or_default();
                    let is_outdated = busy.contains(&id) && !progress.has_job();
                    if !is_outdated
                        && progress.begins_retention(
                            now,
                            &backlog,
                            config.log_retention_check_interval_ms,
                        )
                    {
                        let _ = retention_queue.send(backlog.clone());
                    }
                    if !busy.contains(&id)
                        && let Some(job) =
                            progress.next_job(now, &backlog, &config.objects, alarms.contains(&id))
                    {
                        backlog.skipped = progress.skipped.clone();
                        let _ = job_queue.send((backlog, job));
                    }
                }
            }
            let pause_ms = config.objects.chunk_ms.clamp(10, SURVEY_MS);
            drop(image);
            race(pause(env, pause_ms), scheduler.has_more.notified()).await;
        }
    };
    let run_job = |(backlog, job)| -> BoxFuture<'_, ()> {
        Box::pin(scheduler.run_job(uploader, backlog, job))
    };
    let retain = |backlog: Backlog| -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let result = uploader.retain(&backlog).await;
            let finish = |progress: &mut Progress, now| progress.finish_retention(now, &result);
            scheduler.finish(uploader, backlog.partition, &result, finish);
        })
    };
    let jobs = stream::poll_fn(|cx| jobs.poll_recv(cx));
    let jobs: BoxFuture<'_, ()> = Box::pin(jobs.for_each_concurrent(JOBS_MAX, run_job));
    let retentions = stream::poll_fn(|cx| retentions.poll_recv(cx));
    let retentions: BoxFuture<'_, ()> = Box::pin(retentions.for_each_concurrent(JOBS_MAX, retain));
    join3(plan, jobs, retentions).await;
}

pub(crate) async fn survey<E: Env>(uploader: &Uploader<'_, E>) -> Vec<Backlog> {
    let mut all = Vec::new();
    for queue in &uploader.shards.queues {
        let (reply, backlogs) = oneshot::channel();
        // A shard stops only when the node stops.
        let _ = queue.send(ShardMessage::Backlogs(reply)).await;
        all.extend(backlogs.await.unwrap_or_default());
    }
    all
}

impl Schedule {
    /// Returns the partitions with a job, and whether a flush begins.
    fn begin_survey(&mut self, image: &Image) -> (BTreeSet<TopicPartition>, bool) {
        let asked = image.custody().flushes_asked;
        let is_asked = self
            .flushes_seen
            .replace(asked)
            .is_some_and(|it| it < asked);
        let flushes = is_asked || !self.new_flushes.is_empty();
        self.flushes.append(&mut self.new_flushes);
        let busy = self.partitions.iter().filter(|(_, it)| it.has_job());
        (busy.map(|(id, _)| *id).collect(), flushes)
    }

    fn follow_flushes(&mut self, begins: bool, backlogs: &[Backlog]) {
        let mut is_flushing = false;
        for backlog in backlogs {
            let progress = self.partitions.entry(backlog.partition).or_default();
            if begins {
                progress.flush(backlog);
            }
            is_flushing |= progress.is_flushing(backlog);
        }
        for done in self
            .flushes
            .extract_if(.., |it| !is_flushing || it.is_closed())
        {
            let _ = done.send(());
        }
    }

    /// Also forgets the partitions that this node no longer leads.
    fn status(&mut self, now: Mono, backlogs: &[Backlog]) -> UploadStatus {
        let led = BTreeSet::from_iter(backlogs.iter().map(|it| it.partition));
        (self.partitions).retain(|id, it| it.is_busy() || led.contains(id));
        let due = self.partitions.values().filter_map(|it| it.due_since).min();
        let stuck = (self.partitions.iter()).filter_map(|(id, it)| Some((*id, it.stuck.clone()?)));
        let uploading = backlogs.iter().filter(|it| it.uploads());
        UploadStatus {
            lag_bytes: uploading.map(|it| it.bytes).sum(),
            late_ms: due.map_or(0, |it| now.since(it).as_millis() as u64),
            stuck: stuck.take(STUCK_MAX).collect(),
        }
    }
}
