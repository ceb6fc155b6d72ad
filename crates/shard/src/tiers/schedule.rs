//! Decides when the leader of a tiered partition uploads records, applies retention, or replaces chunks.
//!
//! The shards report their backlogs each second. A partition with work waits in one queue, and has at most
//! one job at a time. The kinds of jobs take turns, so that none of them starves another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use env::{Clock, Env, race};
use flow::reminder::Reminder;
use flow::wait::pause;
use futures_util::future::{BoxFuture, join};
use futures_util::{StreamExt, stream};
use metadata::ObjectsConfig;
use tier::rewrite::Rewritten;
use tokio::sync::{Notify, mpsc, oneshot};
use types::{Mono, Offset, TopicPartition};

use super::replica::Backlog;
use super::upload::{Failure, Uploader};
use super::{LOGGER, Tiers, UploadStatus};
use crate::ShardMessage;
use crate::maintain::compaction::settings;

const SURVEY_MS: i64 = 1_000;
/// Most jobs are small, and only wait for the store. The memory for chunks limits the large ones.
const JOBS_MAX: usize = 32;
/// The first and the longest pause of a partition after a failure.
const RETRY_MS: [i64; 2] = [200, 10_000];
/// A lower `local.retention.bytes` does not make chunks smaller. It is the smallest `segment.bytes`.
const CHUNK_BYTES_MIN: u64 = 1 << 20;
/// So many partitions are named in the status.
const STUCK_MAX: usize = 20;

enum Job {
    /// With the size of a chunk, and whether even a smaller one is due.
    Upload(u64, bool),
    Retention,
    Replace(Box<Replacement>),
}

struct Replacement {
    new: Rewritten,
    compacted: Offset,
    reply: oneshot::Sender<Result<(), Failure>>,
}

#[derive(Default)]
struct Progress {
    is_busy: bool,
    /// The first offset that waits for its upload, and since when it has.
    waiting: Option<(Offset, Mono)>,
    due_since: Option<Mono>,
    next_retention: Mono,
    replacement: Option<Box<Replacement>>,
    /// The kind of job that comes first next time.
    turn: usize,
    /// Another job was due beside the running one.
    has_more: bool,
    failures: u32,
    not_before: Mono,
    /// Why its uploads cannot go on.
    stuck: Option<String>,
}

#[derive(Default)]
struct Schedule {
    partitions: BTreeMap<TopicPartition, Progress>,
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
        let replacement = Some(Box::new(Replacement {
            new,
            compacted,
            reply,
        }));
        lock(&self.schedule)
            .partitions
            .entry(id)
            .or_default()
            .replacement = replacement;
        self.has_more.notify_one();
        result.await.unwrap_or(Err(Failure::Passing))
    }
}

/// Runs until the task is aborted.
pub(super) async fn run<E: Env>(uploader: &Uploader<'_, E>, scheduler: &Scheduler, tiers: &Tiers) {
    let (env, Scheduler { schedule, has_more }) = (uploader.env, scheduler);
    let (queue, mut jobs) = mpsc::unbounded_channel();
    let plan = async {
        loop {
            let image = uploader.shards.replication.image();
            let config = image.broker_config().clone();
            let has_tiers = image.spaces().is_some();
            drop(image);
            if has_tiers {
                // The backlog of a job that ends during the survey is outdated.
                let busy = lock(schedule).busy();
                let backlogs = survey(uploader).await;
                let (now, retention_ms) =
                    (env.clock().mono(), config.log_retention_check_interval_ms);
                let mut schedule = lock(schedule);
                *tiers.status() = schedule.status(now, &backlogs);
                for backlog in backlogs
                    .into_iter()
                    .filter(|it| !busy.contains(&it.partition))
                {
                    if let Some(job) =
                        schedule.next_job(now, &backlog, &config.objects, retention_ms)
                    {
                        // The receiver lives as long as this loop.
                        let _ = queue.send((backlog, job));
                    }
                }
            }
            race(
                pause(env, config.objects.chunk_ms.clamp(10, SURVEY_MS)),
                has_more.notified(),
            )
            .await;
        }
    };
    let jobs = stream::poll_fn(|cx| jobs.poll_recv(cx));
    let run_job = |(backlog, job): (Backlog, Job)| -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let is_upload = matches!(job, Job::Upload(..));
            let is_full = matches!(job, Job::Upload(bytes, _) if backlog.stable_bytes >= bytes);
            let result = match job {
                Job::Upload(bytes, is_overdue) => {
                    uploader.upload(&backlog, bytes, is_overdue).await
                }
                Job::Retention => uploader.retain(&backlog).await,
                Job::Replace(it) => {
                    // The pass may have ended.
                    let _ = it
                        .reply
                        .send(uploader.replace(&backlog, it.new, it.compacted).await);
                    Ok(())
                }
            };
            let image = uploader.shards.replication.image();
            let topic = image
                .topic_by_id(backlog.partition.topic_id)
                .map(|it| &*it.name);
            let goes_on = is_full && result.is_ok();
            if lock(schedule).finish(
                env.clock().mono(),
                (topic, backlog.partition),
                is_upload,
                result,
            ) || goes_on
            {
                has_more.notify_one();
            }
        })
    };
    let work: BoxFuture<'_, ()> = Box::pin(jobs.for_each_concurrent(JOBS_MAX, run_job));
    join(plan, work).await;
}

fn lock(schedule: &Mutex<Schedule>) -> MutexGuard<'_, Schedule> {
    schedule.lock().expect("no holder of this lock panics")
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
    fn busy(&self) -> BTreeSet<TopicPartition> {
        let busy = self.partitions.iter().filter(|(_, it)| it.is_busy);
        busy.map(|(id, _)| *id).collect()
    }

    /// Also forgets the partitions that this node no longer leads.
    fn status(&mut self, now: Mono, backlogs: &[Backlog]) -> UploadStatus {
        let led = BTreeSet::from_iter(backlogs.iter().map(|it| it.partition));
        (self.partitions).retain(|id, it| it.is_busy || led.contains(id));
        let due = self.partitions.values().filter_map(|it| it.due_since).min();
        let stuck = (self.partitions.iter()).filter_map(|(id, it)| Some((*id, it.stuck.clone()?)));
        let uploading = backlogs.iter().filter(|it| it.uploads());
        UploadStatus {
            lag_bytes: uploading.map(|it| it.bytes).sum(),
            late_ms: due.map_or(0, |it| now.since(it).as_millis() as u64),
            stuck: stuck.take(STUCK_MAX).collect(),
        }
    }

    fn next_job(
        &mut self,
        now: Mono,
        backlog: &Backlog,
        config: &ObjectsConfig,
        retention_ms: i64,
    ) -> Option<Job> {
        let progress = self.partitions.entry(backlog.partition).or_default();
        let upload = progress.due_upload(now, backlog, config);
        if now < progress.not_before {
            return None;
        }
        let retains = now >= progress.next_retention && backlog.head.has_records();
        progress.replacement.take_if(|it| it.reply.is_closed());
        let is_due = [upload.is_some(), retains, progress.replacement.is_some()];
        let mut kinds = (0..is_due.len()).map(|it| (progress.turn + it) % is_due.len());
        let kind = kinds.find(|it| is_due[*it])?;
        progress.has_more = is_due.iter().filter(|it| **it).count() > 1;
        (progress.turn, progress.is_busy) = (kind + 1, true);
        match kind {
            0 => upload,
            1 => {
                progress.next_retention = now.after_ms(retention_ms);
                Some(Job::Retention)
            }
            _ => progress.replacement.take().map(Job::Replace),
        }
    }

    /// Returns whether the partition has another job.
    fn finish(
        &mut self,
        now: Mono,
        (topic, id): (Option<&str>, TopicPartition),
        is_upload: bool,
        result: Result<(), Failure>,
    ) -> bool {
        let progress = self.partitions.entry(id).or_default();
        progress.is_busy = false;
        let Err(failure) = result else {
            if is_upload || progress.due_since.is_none() {
                (progress.failures, progress.stuck) = (0, None);
            }
            return progress.has_more || progress.replacement.is_some();
        };
        let pause_ms = (RETRY_MS[0] << progress.failures.min(10)).min(RETRY_MS[1]);
        (progress.not_before, progress.failures) =
            (now.after_ms(pause_ms), progress.failures.saturating_add(1));
        if !is_upload && matches!(failure, Failure::Passing) {
            progress.next_retention = now;
        }
        if let Failure::Lasting(why) = failure {
            if self.warning.rings(now) {
                tracing::error!(target: LOGGER, event = "upload_stuck", topic, partition = id.partition.0,
                    "a partition cannot upload its records, so they stay on the disks: {why}");
            }
            progress.stuck = Some(why);
        }
        false
    }
}

impl Progress {
    fn due_upload(&mut self, now: Mono, backlog: &Backlog, config: &ObjectsConfig) -> Option<Job> {
        // After a gap, the job says what is wrong.
        let from =
            (backlog.head.next_upload(backlog.local_start)).unwrap_or(backlog.head.end.position());
        let tiering = backlog
            .config
            .tiering
            .filter(|it| it.uploads && from.is_before(backlog.stable_end));
        self.waiting = self
            .waiting
            .filter(|(first, _)| *first == from && tiering.is_some());
        self.due_since = self.due_since.filter(|_| self.waiting.is_some());
        let tiering = tiering?;
        let (_, since) = *self.waiting.get_or_insert((from, now));
        // Local retention frees only what is uploaded, and Kafka's users expect closed segments to move.
        let local_bytes = tiering.local_retention_bytes.unwrap_or(u64::MAX);
        let segment_bytes = u64::from(backlog.config.segment_bytes.cast_unsigned());
        let bytes = (config.chunk_bytes.cast_unsigned())
            .min(segment_bytes)
            .min(local_bytes.max(CHUNK_BYTES_MIN));
        let local_ms = tiering.local_retention_ms.unwrap_or(i64::MAX);
        let ms = config.chunk_ms.min(backlog.config.segment_ms).min(local_ms);
        let compaction = settings(&backlog.config);
        let ms = compaction.map_or(ms, |it| ms.min(it.lag_ms_max));
        // The size of these records is not known, so they may be many.
        if backlog.has_uncounted_pointers {
            self.due_since.get_or_insert(now);
            return Some(Job::Upload(bytes, true));
        }
        let is_overdue = now >= since.after_ms(ms);
        (is_overdue || backlog.stable_bytes >= bytes).then(|| {
            self.due_since.get_or_insert(now);
            Job::Upload(bytes, is_overdue)
        })
    }
}
