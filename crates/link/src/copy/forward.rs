//! The batches that producers send to a copy. They go to the source, and come back like all others.
//!
//! A producer gets its acknowledgement only when the copy has committed the batch. So the promotion needs no
//! lease: whatever was acknowledged is in this log, and a retry after the switch is recognized.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::links::{FirstBatches, Produce, Produced};
use env::Env;
use flow::wait::within;
use metadata::TimestampType;
use partition::{Appended, BatchMeta, Origin, Verdict};
use records::BatchHeader;
use tokio::sync::{mpsc, oneshot};
use types::{ErrorCode, LeaderEpoch, Mono, NextOffset, TimestampMs};

use super::Copy;
use super::sends::{Outgoing, Stored};
use super::status::Committed;
use super::wire::Held;
use crate::site::{Owned, ms_between};
use crate::source::failed;

/// How long a batch may take to come back, whatever its request says.
const PATIENCE_MS: i64 = 10_000;
/// A slow source may hold this share of the memory for requests. The other topics need the rest.
const MEMORY_DIVISOR: usize = 4;
/// Clients repeat a batch after this code, and know that nothing was written.
const NOT_NOW: ErrorCode = ErrorCode::NOT_ENOUGH_REPLICAS;
/// They repeat it after this one, too, but it may have been written.
const UNKNOWN: ErrorCode = ErrorCode::REQUEST_TIMED_OUT;

pub(crate) struct Forwarder {
    copy: Arc<Copy>,
    sent: mpsc::UnboundedSender<Sent>,
    _task: Owned,
}

struct Sent {
    waiting: Waiting,
    batch: Forwarded,
    stored: oneshot::Receiver<client::Result<Stored>>,
}

#[derive(Clone)]
struct Forwarded {
    header: BatchHeader,
    meta: BatchMeta,
    source_epoch: LeaderEpoch,
    deadline: Mono,
}

/// A producer that waits. It gets a response even if this broker stops leading.
struct Waiting {
    copy: Arc<Copy>,
    produce: Option<Produce>,
    _held: Held,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.copy.forwarding.fetch_sub(1, Ordering::Relaxed);
        if let Some(produce) = self.produce.take() {
            produce.refuse(UNKNOWN);
        }
    }
}

impl Forwarder {
    pub(super) fn start(copy: &Arc<Copy>) -> Forwarder {
        let (sent, queue) = mpsc::unbounded_channel();
        Forwarder {
            _task: copy
                .site()
                .spawn("link-forward", settle_all(copy.clone(), queue)),
            copy: copy.clone(),
            sent,
        }
    }

    pub fn take(&self, produce: Produce) {
        let (copy, header) = (&self.copy, produce.batch.header);
        let (wire, site) = (&copy.shared.wire, copy.site());
        let Some(committed) = copy.status.committed() else {
            return produce.refuse(NOT_NOW);
        };
        let meta = copy.meta_of(&header);
        if let Ok(Some(appended)) = judge(&committed, &meta) {
            let is_safe = copy.is_settled(&site.host.image(), appended.next_offset);
            return copy.answer(
                produce,
                is_safe
                    .then(|| produced(&committed, appended))
                    .ok_or(UNKNOWN),
            );
        }
        // The source takes any sequence from a producer that it does not know, so the first batch must be there.
        let overtakes = committed
            .state
            .producers
            .producer(header.producer_id)
            .is_none()
            && (site.host.first_batches()).would_overtake(
                site.env.clock(),
                copy.id.topic_id,
                copy.id.partition,
                &header,
            );
        let has_room =
            wire.forwarding.get() < site.host.queued_request_bytes_max() / MEMORY_DIVISOR;
        let route = wire.route(&copy.at, copy.source_id).ok();
        let Some(route) = route.filter(|_| copy.status.is_current() && has_room && !overtakes)
        else {
            return produce.refuse(NOT_NOW);
        };
        let (bytes, (reply, stored)) = (produce.batch.bytes.clone(), oneshot::channel());
        copy.status.expect(&header);
        copy.forwarding.fetch_add(1, Ordering::Relaxed);
        wire.forwarded_bytes.add(bytes.len());
        let batch = Forwarded {
            header,
            meta,
            source_epoch: route.leader_epoch,
            deadline: site
                .now()
                .after_ms(i64::from(produce.timeout_ms).clamp(1_000, PATIENCE_MS)),
        };
        let waiting = Waiting {
            copy: copy.clone(),
            produce: Some(produce),
            _held: wire.forwarding.hold(bytes.len()),
        };
        let at = copy.at.clone();
        copy.shared.sends.send(
            route.broker,
            Outgoing {
                at,
                batch: bytes,
                reply,
            },
        );
        let _ = self.sent.send(Sent {
            waiting,
            batch,
            stored,
        });
    }
}

/// In the order of the batches, so that each is judged with all earlier ones that were acknowledged.
async fn settle_all(copy: Arc<Copy>, mut queue: mpsc::UnboundedReceiver<Sent>) {
    let site = copy.site();
    while let Some(Sent {
        mut waiting,
        batch,
        stored,
    }) = queue.recv().await
    {
        let left_ms = ms_between(site.now().min(batch.deadline), batch.deadline);
        let result = within(&site.env, left_ms, copy.secure(&batch, stored)).await;
        if let Some(produce) = waiting.produce.take() {
            copy.answer(produce, result.unwrap_or(Err(UNKNOWN)));
        }
    }
}

impl Copy {
    pub(super) fn is_forwarding(&self) -> bool {
        self.forwarding.load(Ordering::Relaxed) > 0
    }

    fn meta_of(&self, header: &BatchHeader) -> BatchMeta {
        let image = self.site().host.image();
        let topic = image.topic_by_id(self.id.topic_id);
        BatchMeta {
            log_append_time: topic
                .is_some_and(|it| it.config.message_timestamp_type == TimestampType::LogAppendTime),
            ..storage::format::batch_meta::of_header(header)
        }
    }

    /// Whether no failover can discard the records before `end`.
    fn is_settled(&self, image: &metadata::Image, end: NextOffset) -> bool {
        let first =
            (image.settled_end(self.id)).and_then(|it| self.status.commits().first_after(it));
        first.is_none_or(|(offset, _)| offset >= end.0)
    }

    async fn secure(
        &self,
        batch: &Forwarded,
        stored: oneshot::Receiver<client::Result<Stored>>,
    ) -> Result<Produced, ErrorCode> {
        let produced = self.settle(batch, stored).await?;
        let end = produced.appended.next_offset;
        let is_safe = self
            .site()
            .await_image(PATIENCE_MS, |it| self.is_settled(it, end))
            .await;
        is_safe.then_some(produced).ok_or(UNKNOWN)
    }

    async fn settle(
        &self,
        batch: &Forwarded,
        stored: oneshot::Receiver<client::Result<Stored>>,
    ) -> Result<Produced, ErrorCode> {
        let stored = match stored.await.or(Err(UNKNOWN))? {
            Ok(stored) => stored,
            Err(error) => return self.judge_refusal(batch, error),
        };
        self.status.set_refusal(None);
        let appended = Appended {
            base_offset: stored.base_offset,
            next_offset: batch.meta.last_offset(stored.base_offset).next(),
            log_append_time: stored.log_append_time,
            duplicate: false,
        };
        let committed = self
            .status
            .reach(appended.next_offset.max(NextOffset(0)))
            .await;
        // The source may have lost the batch, and have another at its offset.
        let found = match batch.header.has_producer_id() {
            true if committed.state.producers.has_twin(&batch.meta) => {
                return Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
            }
            true => judge(&committed, &batch.meta).unwrap_or(None),
            false => {
                let epoch = committed.epoch.filter(|it| it.epoch == batch.source_epoch);
                epoch
                    .filter(|it| it.start <= stored.base_offset)
                    .map(|_| appended)
            }
        };
        found.map(|it| produced(&committed, it)).ok_or(UNKNOWN)
    }

    fn judge_refusal(
        &self,
        batch: &Forwarded,
        error: client::Error,
    ) -> Result<Produced, ErrorCode> {
        match error.code() {
            Some(
                code @ (ErrorCode::CORRUPT_MESSAGE
                | ErrorCode::INVALID_RECORD
                | ErrorCode::INVALID_TIMESTAMP
                | ErrorCode::MESSAGE_TOO_LARGE
                | ErrorCode::RECORD_LIST_TOO_LARGE
                | ErrorCode::UNSUPPORTED_COMPRESSION_TYPE),
            ) => Err(code),
            // These end a producer, and a replaced leader of the source can be wrong about them.
            Some(
                code @ (ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                | ErrorCode::DUPLICATE_SEQUENCE_NUMBER
                | ErrorCode::INVALID_PRODUCER_EPOCH
                | ErrorCode::UNKNOWN_PRODUCER_ID),
            ) => {
                let committed = self.status.committed().ok_or(UNKNOWN)?;
                let is_known = committed
                    .state
                    .producers
                    .producer(batch.header.producer_id)
                    .is_some();
                match judge(&committed, &batch.meta)? {
                    Some(appended) => Ok(produced(&committed, appended)),
                    None => Err(if is_known { UNKNOWN } else { code }),
                }
            }
            _ => {
                self.shared.wire.doubt_routes();
                // A lockout causes such errors, too, for the batches that a promotion finds on their way.
                let image = self.site().host.image();
                let is_held = (image.links().topic(self.id.topic_id))
                    .is_some_and(|it| it.phase.holds_producers());
                if !error.is_retriable() && !is_held {
                    self.status
                        .set_refusal(Some(failed("write to the topic")(error)));
                }
                Err(UNKNOWN)
            }
        }
    }

    fn answer(&self, produce: Produce, result: Result<Produced, ErrorCode>) {
        let first =
            FirstBatches::key_of(self.id.topic_id, self.id.partition, &produce.batch.header);
        if let Some(key) = first.filter(|_| result.is_ok()) {
            self.site().host.first_batches().acknowledged(key);
        }
        let _ = produce.reply.send(result);
    }
}

/// Where the committed log has the batch of an idempotent producer, or why it would refuse it.
fn judge(committed: &Committed, batch: &BatchMeta) -> Result<Option<Appended>, ErrorCode> {
    let producers = &committed.state.producers;
    Ok(match producers.check(batch, Origin::Client)? {
        Verdict::Duplicate(span) if !producers.has_twin(batch) => Some(Appended {
            base_offset: span.base_offset(),
            next_offset: span.last_offset.next(),
            log_append_time: if batch.log_append_time {
                span.timestamp
            } else {
                TimestampMs::NONE
            },
            duplicate: false,
        }),
        Verdict::Duplicate(_) | Verdict::New => None,
    })
}

fn produced(committed: &Committed, appended: Appended) -> Produced {
    Produced {
        appended,
        log_start: committed.state.log_start,
    }
}
