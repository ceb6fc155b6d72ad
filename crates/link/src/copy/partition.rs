//! The task of one copy, on its leader: fetches from the source, and appends at the same offsets.
//!
//! After each problem it starts again from what the log and the metadata have, as a new leader does.

use std::convert::Infallible;
use std::sync::Arc;

use broker::links::{Copied, CopyOrder, CopyState};
use client::consumer::session::Wanted;
use env::{Either, race};
use flow::wait::within;
use metadata::TopicConfig;
use metadata::links::{Linked, Phase, Progress, SourceEpoch};
use partition::{Drain, SourceEnd};
use protocol::fetch_request::FetchPartition;
use protocol::ottla_apply_link_request::AppliedPartition;
use protocol::{OttlaApplyLinkRequest, OttlaLinkedPartitionRecord};
use records::{Batch, TransactionResult};
use tokio::sync::{mpsc, oneshot};
use types::{ErrorCode, LeaderEpoch, Mono, NextOffset, Offset, TimestampMs, sometimes};

use super::ends::Question;
use super::fetches::{Fetched, PARTITION_BYTES_MAX, Want};
use super::seam::Seam;
use super::status::Committed;
use super::wire::{Held, Route};
use super::{Copy, batches, commits};
use crate::source::failed;

const RETRY_MS_MIN: i64 = 20;
const RETRY_MS_MAX: i64 = 1_000;
const ROUTE_CHECK_MS: i64 = 1_000;
/// How long a note may take before it is proposed again.
const NOTE_MS: i64 = 1_000;
/// How often the metadata learn that a copy is current.
const CURRENT_NOTE_MS: i64 = 5 * 60_000;

/// Why the task starts again.
pub(super) enum Halt {
    /// The metadata have changed.
    Again,
    Problem(String),
    /// Only an operator can decide how to go on.
    Stop(String),
}

pub(super) struct Leader {
    pub copy: Arc<Copy>,
    leader_epoch: LeaderEpoch,
}

/// What the metadata say at one moment.
pub(super) struct View {
    pub linked: Linked,
    config: Arc<TopicConfig>,
    has_own_retention: bool,
    start: Option<TimestampMs>,
}

/// The end of the log, while the task runs without a problem.
pub(super) struct Cursor {
    pub state: CopyState,
    seam: Seam,
    has_appended: bool,
    /// Whether it has found no backlog to skip.
    starts_at_once: bool,
    /// The source's log start, if that is after the end of the copy.
    skips_to: Option<Offset>,
    uncommitted: mpsc::Sender<(Copied, Option<SourceEpoch>, Option<Held>)>,
    noted_current_at: Option<Mono>,
    /// With the attempt that it is for.
    pub drain: (i64, Drain),
}

impl Leader {
    pub fn new(copy: Arc<Copy>, leader_epoch: LeaderEpoch) -> Leader {
        Leader { copy, leader_epoch }
    }

    pub async fn run(self) {
        let mut pause_ms = RETRY_MS_MIN;
        loop {
            let Err(halt) = self.lead().await;
            pause_ms = match halt {
                Halt::Again => 1,
                Halt::Problem(why) => match self.copy.status.set_problem(why) {
                    true => (2 * pause_ms).clamp(RETRY_MS_MIN, RETRY_MS_MAX),
                    false => RETRY_MS_MIN,
                },
                Halt::Stop(why) => {
                    self.stop(why).await;
                    RETRY_MS_MIN
                }
            };
            self.copy.site().pause(pause_ms).await;
        }
    }

    async fn stop(&self, why: String) {
        let progress = Progress {
            stopped: why.as_str().into(),
            ..self.view().await.linked.progress.next()
        };
        if self.note(progress).await.is_ok() {
            tracing::error!(event = "link_partition_stopped", partition = %self.copy.at, "a copy has stopped: {why}");
        }
    }

    async fn lead(&self) -> Result<Infallible, Halt> {
        let state = self.order(NextOffset(0), Vec::new(), false).await?.state;
        if state.high_watermark < state.log_end {
            return Err(Halt::Problem(
                "the replicas in this cluster do not commit the copy".to_owned(),
            ));
        }
        let Linked { topic, progress } = self.view().await.linked;
        let (open, now) = (state.producers.open_transactions(), self.copy.site().now());
        (self.copy.status.commits()).resume(
            state.log_end,
            open,
            progress.commits_from.is_some(),
            now,
        );
        self.copy.status.commit(Committed {
            state: state.clone(),
            // After a failover, the log reaches offsets at which only the source has a forwarded batch.
            epoch: (progress.epoch).filter(|_| progress.end.is_none()),
        });
        if topic.phase == Phase::FailingOver && !progress.is_closed {
            self.close_for_failover(&state, &topic, progress).await?;
            return Err(Halt::Again);
        }
        if topic.is_gone {
            let id = self.copy.id.topic_id;
            let is_back =
                |image: &metadata::Image| image.links().topic(id).is_some_and(|it| !it.is_gone);
            self.copy.site().await_image(CURRENT_NOTE_MS, is_back).await;
            return Err(Halt::Again);
        }
        if progress.is_closed || !progress.stopped.is_empty() {
            while !self
                .await_version(progress.version + 1, CURRENT_NOTE_MS)
                .await
            {}
            return Err(Halt::Again);
        }
        if progress.epoch.is_none() && state.log_end > NextOffset(0) {
            let why = "the partition got records of its own before it was linked; `ottla link failover` keeps them, and `ottla topic delete --force` copies the source";
            return Err(Halt::Stop(why.to_owned()));
        }
        // Two responses can wait for their commit while the third is fetched.
        let (uncommitted, commits) = mpsc::channel(1);
        let cursor = Cursor {
            seam: (self.seam(state.log_end, progress.epoch_before(state.log_end))).await,
            state,
            has_appended: false,
            starts_at_once: false,
            skips_to: None,
            uncommitted,
            noted_current_at: None,
            drain: Default::default(),
        };
        let (Either::First(halted) | Either::Second(halted)) =
            race(self.await_commits(commits), self.fetch_all(cursor)).await;
        halted
    }

    /// If the topic is no copy any more, this waits for the end of the task.
    pub async fn view(&self) -> View {
        let (image, link) = self.copy.site().look().await;
        let linked = image.registration(self.copy.id).and_then(|it| it.copy());
        match linked.zip(image.topic_by_id(self.copy.id.topic_id)) {
            Some((linked, topic)) => View {
                linked: linked.clone(),
                config: topic.config.clone(),
                has_own_retention: link.definition.has_own_retention(),
                start: link.definition.start.filter(|_| !topic.config.compacts()),
            },
            None => std::future::pending().await,
        }
    }

    async fn await_commits(
        &self,
        mut commits: mpsc::Receiver<(Copied, Option<SourceEpoch>, Option<Held>)>,
    ) -> Result<Infallible, Halt> {
        while let Some((Copied { state, committed }, epoch, _held)) = commits.recv().await {
            await_commit(committed).await?;
            self.copy.status.commit(Committed { state, epoch });
        }
        Err(Halt::Again)
    }

    async fn fetch_all(&self, mut cursor: Cursor) -> Result<Infallible, Halt> {
        loop {
            let view = self.view().await;
            let route = self
                .copy
                .shared
                .wire
                .route(&self.copy.at, self.copy.source_id)
                .map_err(Halt::Problem)?;
            self.skip_backlog(&mut cursor, &view, route).await?;
            let mut fetched = self.fetch(&cursor, &view, route).await?;
            if !cursor.seam.admits(&fetched)? {
                continue;
            }
            let (end, data) = (
                cursor.state.log_end,
                fetched.data.take().unwrap_or_default(),
            );
            match ErrorCode(data.error_code) {
                ErrorCode::NONE if data.diverging_epoch.end_offset < 0 => {}
                ErrorCode::NONE => return Err(Halt::Stop(batches::diverged(end))),
                ErrorCode::OFFSET_OUT_OF_RANGE => {
                    cursor.skips_to = Some(self.find_start(&cursor, &view, route).await?);
                    continue;
                }
                error => {
                    return Err(
                        self.source_failed("read the partition", client::Error::server(error))
                    );
                }
            }
            let found = batches::after(end, data.records.unwrap_or_default().into_bytes())
                .map_err(Halt::Stop)?;
            if let Some(high_watermark) = fetched.high_watermark {
                self.copy.status.heard(high_watermark, fetched.asked_at);
            }
            if let Some(start) = cursor.skips_to.take() {
                self.skip(&mut cursor, start, found, &fetched).await?;
            } else if !found.is_empty() {
                self.check_tombstones(&view, end, &found)?;
                self.append_all(&mut cursor, found, Some(fetched.held))
                    .await?;
            } else if view.linked.topic.phase == Phase::Draining {
                self.drain(&mut cursor, &view.linked, route).await?;
            }
            self.copy.status.clear_problem();
            self.note_if_current(&mut cursor).await;
        }
    }

    /// A new copy of a link with a start time begins at the first record from then on.
    async fn skip_backlog(
        &self,
        cursor: &mut Cursor,
        view: &View,
        route: Route,
    ) -> Result<(), Halt> {
        let is_new = cursor.state.log_end == NextOffset(0) && view.linked.progress.may_skip;
        if view.start.is_some() && is_new && !cursor.starts_at_once && cursor.skips_to.is_none() {
            let (first, _) = self.ask_ends(&view.linked, route, view.start).await?;
            cursor.starts_at_once = first == Offset(0);
            cursor.skips_to = (!cursor.starts_at_once).then_some(first);
        }
        Ok(())
    }

    async fn fetch(&self, cursor: &Cursor, view: &View, route: Route) -> Result<Fetched, Halt> {
        let end = cursor.state.log_end;
        let last_epoch = match cursor.skips_to.is_some() {
            true => LeaderEpoch::NONE,
            false => view.linked.progress.epoch_before(end),
        };
        if route.leader_epoch < last_epoch {
            self.copy.shared.wire.doubt_routes();
            let why = "the source has an older leader epoch than the copy; if it was restored, fail the topic over or delete it";
            return Err(Halt::Problem(why.to_owned()));
        }
        let partition = FetchPartition {
            partition: self.copy.at.partition,
            current_leader_epoch: route.leader_epoch.0,
            fetch_offset: cursor.skips_to.unwrap_or(cursor.seam.fetch_offset(end)).0,
            last_fetched_epoch: last_epoch.0,
            partition_max_bytes: PARTITION_BYTES_MAX,
            ..Default::default()
        };
        let (reply, mut fetched) = oneshot::channel();
        let want = Want {
            at: self.copy.at.clone(),
            wanted: Wanted {
                topic_id: self.copy.source_id,
                partition,
            },
            reply,
        };
        self.copy.shared.fetches.send(route.broker, want);
        loop {
            if let Some(result) = within(&self.copy.site().env, ROUTE_CHECK_MS, &mut fetched).await
            {
                return (result.or(Err(Halt::Again))?)
                    .map_err(|it| self.source_failed("read the partition", it));
            }
            // A broker that has lost power sends no error, and its successor leads long before the fetch times out.
            if self
                .copy
                .shared
                .wire
                .route(&self.copy.at, self.copy.source_id)
                != Ok(route)
            {
                return Err(Halt::Again);
            }
        }
    }

    /// The start and the end of the source's log.
    pub async fn ask_ends(
        &self,
        linked: &Linked,
        route: Route,
        time: Option<TimestampMs>,
    ) -> Result<(Offset, SourceEnd), Halt> {
        let (reply, answer) = oneshot::channel();
        let question = Question {
            at: self.copy.at.clone(),
            leader_epoch: route.leader_epoch,
            topic: (self.copy.at.topic.clone(), (*linked.topic).clone()),
            time,
            reply,
        };
        self.copy.shared.ends.send(route.broker, question);
        (answer.await.or(Err(Halt::Again))?)
            .map_err(|it| self.source_failed("describe the partition", it))
    }

    fn source_failed(&self, what: &str, error: client::Error) -> Halt {
        let wire = &self.copy.shared.wire;
        wire.doubt_routes();
        Halt::Problem(wire.problem().unwrap_or_else(|| failed(what)(error)))
    }

    /// The source does not have the next offset. Returns its log start, if that is the reason.
    async fn find_start(&self, cursor: &Cursor, view: &View, route: Route) -> Result<Offset, Halt> {
        let (end, (start, source)) = (
            cursor.state.log_end,
            self.ask_ends(&view.linked, route, None).await?,
        );
        if start > cursor.skips_to.unwrap_or(end.position()) {
            return Ok(start);
        }
        Err(match source.log_end < end {
            true => Halt::Stop(batches::diverged(end)),
            false => self.source_failed(
                "read the partition",
                client::Error::server(ErrorCode::OFFSET_OUT_OF_RANGE),
            ),
        })
    }

    /// Goes on at the source's log start. That can be inside the first of the `found` batches.
    async fn skip(
        &self,
        cursor: &mut Cursor,
        start: Offset,
        found: Vec<Batch>,
        fetched: &Fetched,
    ) -> Result<(), Halt> {
        let (end, view) = (cursor.state.log_end, self.view().await);
        let next = match found.first() {
            Some(first) => first.header().base_offset.min(start).end_before(),
            None if fetched.high_watermark == Some(start.end_before()) => start.end_before(),
            None => return Ok(()),
        };
        if end < next {
            let (progress, config) = (&view.linked.progress, &view.config);
            // Without a retention, only DeleteRecords moves the start, as Kafka Streams does right behind its reader.
            let is_purged = config.retention_ms.is_none()
                && config.retention_bytes.is_none()
                && !view.has_own_retention;
            if !progress.may_skip && !is_purged {
                return Err(Halt::Stop(format!(
                    "the source has deleted the offsets {end} to {} before they were copied; `ottla link resume` goes on without them",
                    next.0 - 1
                )));
            }
            let now = self.copy.site().wall().into();
            let Some(bridge) = batches::bridge(&cursor.state.producers, end, next, now) else {
                let why = "the source has deleted records of open transactions before they were copied; `ottla topic delete --force` copies the topic again";
                return Err(Halt::Stop(why.to_owned()));
            };
            let skipped = if end == NextOffset(0) {
                0
            } else {
                next.0 - end.0
            };
            if skipped > 0 {
                tracing::warn!(event = "link_skipped", partition = %self.copy.at, from = end.0, to = next.0,
                    "the source has deleted records before they were copied");
            }
            let epoch = self.enter_epoch(cursor, LeaderEpoch::NONE, skipped).await?;
            sometimes!(Rare: "a copy has noted a gap, and not yet skipped it");
            self.append(cursor, bridge, epoch, None).await?;
        }
        self.append_all(cursor, found, None).await?;
        if end == NextOffset(0) || !view.has_own_retention {
            self.copy.status.reach(cursor.state.log_end).await;
            self.move_start(start).await;
        }
        Ok(())
    }

    /// If it fails, the steward does it later.
    async fn move_start(&self, start: Offset) {
        let (site, id) = (self.copy.site(), self.copy.id);
        let request = OttlaApplyLinkRequest {
            link_id: site.link,
            partitions: vec![AppliedPartition {
                topic_id: id.topic_id,
                partition: id.partition.0,
                log_start: start.0,
            }],
            groups: Vec::new(),
        };
        let me = site.host.image().node_id();
        site.host.apply_on(me, request).await;
    }

    /// Compaction removes a tombstone or a marker after `delete.retention.ms`. A copy that has been behind for
    /// that long can have the record that it deletes, or the transaction that it ends.
    fn check_tombstones(&self, view: &View, end: NextOffset, found: &[Batch]) -> Result<(), Halt> {
        let stored_ms = view
            .linked
            .progress
            .current_at
            .map(|it| self.copy.site().wall().0 - it.0);
        let behind_ms = [stored_ms, self.copy.status.behind_ms()]
            .into_iter()
            .flatten()
            .min();
        let is_late = behind_ms > Some(view.config.compaction.delete_retention_ms);
        if view.config.compacts() && is_late && end > NextOffset(0) && batches::has_hole(end, found)
        {
            let why = "the copy has been behind for longer than delete.retention.ms, so it may have missed deletions; `ottla topic delete --force` copies the topic again, and `ottla link resume` accepts the risk";
            return Err(Halt::Stop(why.to_owned()));
        }
        Ok(())
    }

    async fn append_all(
        &self,
        cursor: &mut Cursor,
        mut found: Vec<Batch>,
        mut held: Option<Held>,
    ) -> Result<(), Halt> {
        self.copy.status.arrived(found.iter().map(Batch::header));
        self.note_commits(&found).await?;
        while let Some(first) = found.first().map(|it| *it.header()) {
            let count = found
                .iter()
                .take_while(|it| it.header().leader_epoch == first.leader_epoch)
                .count();
            let later = found.split_off(count);
            let epoch = self.enter_epoch(cursor, first.leader_epoch, 0).await?;
            if !cursor.has_appended {
                found.splice(
                    ..0,
                    batches::filling(cursor.state.log_end, first.base_offset.end_before()),
                );
            }
            let held = held.take_if(|_| later.is_empty());
            self.append(cursor, std::mem::replace(&mut found, later), epoch, held)
                .await?;
        }
        Ok(())
    }

    /// Makes sure that the metadata know of commits in this copy before it has one. Nothing after it may then be
    /// compacted or uploaded until the recovery point has passed it.
    async fn note_commits(&self, found: &[Batch]) -> Result<(), Halt> {
        let Some(first) = found
            .iter()
            .find(|it| commits::outcome(it) == Some(TransactionResult::Commit))
        else {
            return Ok(());
        };
        let progress = self.view().await.linked.progress;
        if progress.commits_from.is_some() || !self.copy.site().host.image().has_link_level() {
            return Ok(());
        }
        let commits_from = Some(first.header().base_offset);
        self.note(Progress {
            commits_from,
            ..progress.next()
        })
        .await
    }

    /// Makes sure that the metadata have the epoch that the next batches have at the source.
    async fn enter_epoch(
        &self,
        cursor: &Cursor,
        epoch: LeaderEpoch,
        skipped: i64,
    ) -> Result<SourceEpoch, Halt> {
        let (end, progress) = (cursor.state.log_end, self.view().await.linked.progress);
        let is_same = |it: &SourceEpoch| it.epoch == epoch && it.start <= end.position();
        if let Some(known) = progress.epoch.filter(|it| is_same(it) && skipped == 0) {
            return Ok(known);
        }
        // The note has one earlier epoch. So the next leader must have all batches before it.
        self.copy.status.reach(end).await;
        let new = SourceEpoch {
            epoch,
            start: end.position(),
            previous: progress.epoch_before(end),
        };
        let progress = Progress {
            epoch: Some(new),
            current_at: progress.current_at.or(Some(self.copy.site().wall())),
            skipped: progress.skipped + skipped,
            ..progress.next()
        };
        self.note(progress).await?;
        sometimes!(Rare: "a copy has noted an epoch of its source, and has no batch of it");
        Ok(new)
    }

    async fn append(
        &self,
        cursor: &mut Cursor,
        batches: Vec<Batch>,
        epoch: SourceEpoch,
        held: Option<Held>,
    ) -> Result<(), Halt> {
        let place = cursor.uncommitted.reserve().await.or(Err(Halt::Again))?;
        self.copy
            .status
            .commits()
            .add(&batches, self.copy.site().now());
        let copied = self.order(cursor.state.log_end, batches, false).await?;
        sometimes!(Rare: "a copy has appended batches that are not committed");
        (cursor.state, cursor.has_appended) = (copied.state.clone(), true);
        place.send((copied, Some(epoch), held));
        Ok(())
    }

    pub async fn order(
        &self,
        from: NextOffset,
        batches: Vec<Batch>,
        ends_failover: bool,
    ) -> Result<Copied, Halt> {
        let (reply, copied) = oneshot::channel();
        let order = CopyOrder {
            partition: self.copy.id,
            leader_epoch: self.leader_epoch,
            from,
            batches,
            ends_failover,
            reply,
        };
        self.copy.site().host.copy(order).await;
        (copied
            .await
            .unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)))
        .map_err(refused_here)
    }

    /// Nothing waits for this note. If it gets in the way of another, the task starts again.
    async fn note_if_current(&self, cursor: &mut Cursor) {
        let site = self.copy.site();
        if cursor
            .noted_current_at
            .is_some_and(|it| site.ms_since(it) < 10 * NOTE_MS)
        {
            return;
        }
        let Some(behind_ms) = self
            .copy
            .status
            .behind_ms()
            .filter(|_| self.copy.status.is_current())
        else {
            return;
        };
        let (view, now) = (self.view().await, site.wall());
        // After a restart, this note must show that no tombstone can have expired.
        let interval_ms = match view.config.compacts() {
            true => CURRENT_NOTE_MS.min(view.config.compaction.delete_retention_ms / 3),
            false => CURRENT_NOTE_MS,
        };
        let Linked { topic, progress } = view.linked;
        let is_old = progress
            .current_at
            .is_none_or(|it| now.0.abs_diff(it.0) > interval_ms as u64);
        cursor.noted_current_at = Some(site.now());
        if (is_old || progress.may_skip) && !topic.phase.holds_producers() {
            self.propose(&Progress {
                current_at: Some(types::Wall(now.0 - behind_ms)),
                may_skip: false,
                ..progress.next()
            });
        }
    }

    /// Stores the next version of the progress, unless another change comes first.
    pub async fn note(&self, progress: Progress) -> Result<(), Halt> {
        self.propose(&progress);
        while !self.await_version(progress.version, NOTE_MS).await {
            (self.copy.status)
                .set_problem("the copy waits for the controller of this cluster".to_owned());
            self.propose(&progress);
        }
        (self.view().await.linked.progress == progress).ok_or(Halt::Again)
    }

    fn propose(&self, progress: &Progress) {
        let record = OttlaLinkedPartitionRecord {
            leader_epoch: self.leader_epoch.0,
            ..progress.to_record(self.copy.id)
        };
        // The queue closes only when the link ends.
        let _ = self.copy.shared.notes.send(record.into());
    }

    async fn await_version(&self, version: i64, ms: i64) -> bool {
        let id = self.copy.id;
        let has_version = move |image: &metadata::Image| {
            let linked = image.registration(id).and_then(|it| it.linked.as_ref());
            linked.is_none_or(|it| it.progress.version >= version)
        };
        self.copy.site().await_image(ms, has_version).await
    }
}

pub(super) async fn await_commit(
    committed: Option<oneshot::Receiver<Result<(), ErrorCode>>>,
) -> Result<(), Halt> {
    match committed {
        Some(result) => (result
            .await
            .unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)))
        .map_err(refused_here),
        None => Ok(()),
    }
}

pub(super) fn refused_here(error: ErrorCode) -> Halt {
    Halt::Problem(format!(
        "this cluster cannot write to the copy ({error}); see `ottla cluster health`"
    ))
}
