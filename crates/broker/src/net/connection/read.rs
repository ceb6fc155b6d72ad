//! Reads requests from a connection, within limits.
//!
//! A client may be silent between requests for `connections.max.idle.ms`. Once it has begun a request, it has to go on: the
//! head has to arrive within [`HEAD_MS`], and the rest at [`BYTES_PER_SECOND_MIN`] or faster in every interval of
//! [`INTERVAL_MS`] but the first. While the node has room, it has more [`Patience`]. Buffers grow with what has arrived,
//! and so does the memory that the request holds ([`Held`]).
//!
//! Each request has a buffer of its own. A small request that waits for long therefore keeps no other bytes in memory. A
//! connection without a request for [`QUIET_MS`] has no read buffer.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use env::{Clock, Either, Env, Spawner, race};
use flow::memory::{Account, Grown, Held, OVER_LIMIT_MS_MAX, PRIVATE_BYTES};
use flow::slice::Slice;
use flow::wait::KeptTimer;
use peers::CLIENT_ID;
use protocol::ApiKey;
use tokio::io::AsyncReadExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use types::Mono;

use super::{End, Patience, Pending, QuotaVerdict, UPLOAD_ANSWERS_MAX, len, login, quota};
use crate::context::Context;
use crate::guard::Meter;
use crate::guard::rejections::{Closing, Reason};
use crate::monitor::Recording;
use crate::net::answer::{Outcome, Reply};
use crate::net::dispatch;
use crate::net::peer::Peer;

/// Size of the read buffer. Requests up to this size are copied out of it; larger ones are read into their own buffer.
const AHEAD_BYTES: usize = 16 * 1024;
/// Up to this size, the previous request counts as arrived when a buffer grows. So the buffer for a similar request grows
/// only once, and the records are not copied again and again.
const PROVEN_BYTES_MAX: usize = 512 * 1024;
/// A connection without a request for so long gives its read buffer back.
const QUIET_MS: i64 = 1_000;
/// Size of the read buffer for the first bytes after that.
const QUIET_BYTES: usize = 64;
/// Every request begins with its size, key, version, correlation id and the length of the client id.
const HEAD_BYTES: usize = 14;
/// How long the head may take after its first byte.
const HEAD_MS: i64 = 5_000;
/// How often the speed of a request is checked.
const INTERVAL_MS: i64 = 10_000;
const BYTES_PER_SECOND_MIN: usize = 10 * 1024;
/// For a request over the memory limit.
const BYTES_PER_SECOND_MIN_OVER_LIMIT: usize = 1024 * 1024;
/// The requests of one connection may hold one in so many bytes of the node's limit.
const CONNECTION_PART: usize = 4;
/// A connection's next request is not read while so many bytes of its answers wait to be written.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes that one connection may use at a time.
struct Budget {
    bytes: usize,
    free: Arc<Semaphore>,
}

impl Budget {
    fn new(bytes: usize) -> Budget {
        let bytes = bytes.clamp(1, u32::MAX as usize);
        Budget {
            bytes,
            free: Arc::new(Semaphore::new(bytes)),
        }
    }

    /// Waits until so much is free. What is larger than the budget takes all of it.
    async fn take(&self, bytes: usize) -> OwnedSemaphorePermit {
        let bytes = bytes.min(self.bytes) as u32;
        let taken = self.free.clone().acquire_many_owned(bytes).await;
        taken.expect("a connection's budget is never closed")
    }

    /// Waits until all of it is free.
    async fn all_free(&self) {
        drop(self.take(self.bytes).await);
    }
}

pub(super) async fn read_loop<E: Env>(
    context: Arc<Context<E>>,
    reader: channel::Reader<E>,
    mut peer: Peer,
    account: Arc<Account>,
    replies: mpsc::Sender<Box<Pending>>,
    patience: &Patience<'_, E>,
) -> End {
    let limits = &context.config.limits;
    let requests = Budget::new(limits.queued_request_bytes_max / CONNECTION_PART);
    let answers = Budget::new(ANSWER_BYTES_MAX);
    let mut frames = Frames::<E> {
        patience,
        clock: context.env.clock().clone(),
        timer: KeptTimer::default(),
        reader,
        ahead: BytesMut::new(),
        last_size: 0,
    };
    let admitted = login::admit(&context, &mut frames, &mut peer, &account, &replies);
    if let Err(end) = Box::pin(admitted).await {
        return end;
    }
    // A client that sends many costly requests at once must not keep the thread.
    let mut slice = Slice::default();
    loop {
        if peer.is_refused {
            return End::Refused;
        }
        let size = match frames.size().await {
            Ok(size) => size,
            Err(end) => return end,
        };
        peer.span = Recording::begin(&context.telemetry, &context.config, &peer, size);
        let admission = match Meter::applies(&context.cluster, &peer) {
            true => match quota::admit(&context, &mut frames, &mut peer, size).await {
                Ok(admission) => admission,
                Err(end) => return end,
            },
            false => QuotaVerdict::Served(Meter::NONE),
        };
        let request_budget = requests.take(size).await;
        let (frame, mut held) = match frames.body(size, &account).await {
            Ok(frame) => frame,
            Err(end) => return end,
        };
        if let Some(span) = &peer.span {
            span.received();
        }
        if !slice.lasts() {
            context.env.spawner().give_way().await;
        }
        let began = frames.clock.mono();
        let mut reply = dispatch::dispatch(&context, &mut peer, frame, &mut held, admission).await;
        slice.spend(frames.clock.mono().since(began));
        let span = peer.span.take();
        if let Some(span) = &span {
            reply = span.follow(reply);
        }
        let reply = match reply {
            Reply::Now(Outcome::Close(closing)) => return End::Closed(closing),
            Reply::Now(Outcome::Nothing) => continue,
            reply => reply,
        };
        let answer_budget = match &reply {
            Reply::Now(Outcome::Frame(chunks)) => {
                held.resize(len(chunks)).await;
                Some(answers.take(len(chunks)).await)
            }
            _ => None,
        };
        let pending = Box::new(Pending {
            reply,
            held,
            span,
            _budgets: (Some(request_budget), answer_budget),
        });
        if !std::mem::take(&mut peer.awaits_upload) && replies.capacity() <= UPLOAD_ANSWERS_MAX {
            // It only waits until fewer than `in_flight_max` answers are left.
            drop(replies.reserve_many(UPLOAD_ANSWERS_MAX + 1).await);
        }
        if replies.send(pending).await.is_err() {
            return End::Closed(Closing::internal("the answers cannot be written"));
        }
        if account.is_over_limit() {
            // Only one connection at a time may be, and others may wait to be the next.
            let deadline = frames.clock.mono().after_ms(OVER_LIMIT_MS_MAX);
            let served = race(requests.all_free(), frames.clock.sleep_until(deadline)).await;
            if let Either::Second(()) = served {
                let why = "a request exceeded the memory limit for too long";
                return End::Closed(Closing::new(Reason::RequestMemory, why));
            }
        }
    }
}

/// Splits the bytes of a connection into requests.
pub(super) struct Frames<'a, E: Env> {
    pub patience: &'a Patience<'a, E>,
    clock: E::Clock,
    timer: KeptTimer,
    reader: channel::Reader<E>,
    /// The read buffer. Begins with the size of a request, unless it is empty.
    ahead: BytesMut,
    /// The size of the previous request.
    last_size: usize,
}

impl<E: Env> Frames<'_, E> {
    /// Reads the head of the next request, and returns the request's size.
    pub async fn size(&mut self) -> Result<usize, End> {
        let limits = &self.patience.admission.cluster.config.limits;
        let general = limits.request_bytes_max;
        self.begin(limits.connection_idle_ms_max).await?;
        let mut began = None;
        self.fill(4, &mut began).await?;
        let b = &self.ahead;
        let size = i32::from_be_bytes([b[0], b[1], b[2], b[3]]);
        let within = |limit: usize| {
            let size = usize::try_from(size).ok();
            size.filter(|size| (4..=limit).contains(size))
        };
        let Some(fits) = within(general) else {
            return Err(End::Closed(refused_size(size, general, &self.ahead[..4])));
        };
        self.fill(HEAD_BYTES.min(4 + fits), &mut began).await?;
        let limit = dispatch::frame_bytes_max(self.key().0, general);
        within(limit).ok_or_else(|| End::Closed(refused_size(size, limit, &self.ahead[..4])))
    }

    pub fn key(&self) -> ApiKey {
        ApiKey(i16::from_be_bytes([self.ahead[4], self.ahead[5]]))
    }

    pub fn version(&self) -> i16 {
        (&self.ahead[6..]).get_i16()
    }

    /// Of the next request, which has `size` bytes. If that is malformed, the id is cut short.
    pub async fn client_id(&mut self, size: usize) -> Result<&[u8], End> {
        if 4 + size < HEAD_BYTES {
            return Ok(&[]);
        }
        let id_bytes = (&self.ahead[HEAD_BYTES - 2..]).get_i16().max(0) as usize;
        let end = (HEAD_BYTES + id_bytes).min(4 + size);
        self.fill(end, &mut None).await?;
        Ok(&self.ahead[HEAD_BYTES..end])
    }

    /// Fails if the client leaves before `deadline`. Returns early if the read buffer is full.
    pub async fn watch_for_end(&mut self, deadline: Mono) -> Result<(), End> {
        while self.ahead.len() < AHEAD_BYTES
            && self
                .read_ahead(AHEAD_BYTES, deadline)
                .await
                .or(Err(End::Eof))?
        {}
        Ok(())
    }

    /// The size of a frame that is not a request. It is not checked.
    pub async fn raw_size(&mut self) -> Result<usize, End> {
        self.fill(4, &mut None).await?;
        Ok((&self.ahead[..]).get_u32() as usize)
    }

    /// Whether the next request has the client id of nodes.
    pub async fn is_from_node(&mut self) -> Result<bool, End> {
        let end = HEAD_BYTES + CLIENT_ID.len();
        if 4 + self.size().await? < end
            || usize::from((&self.ahead[HEAD_BYTES - 2..]).get_u16()) != CLIENT_ID.len()
        {
            return Ok(false);
        }
        self.fill(end, &mut None).await?;
        Ok(&self.ahead[HEAD_BYTES..end] == CLIENT_ID.as_bytes())
    }

    /// Waits for the first byte of a request.
    async fn begin(&mut self, idle_ms_max: i64) -> Result<(), End> {
        if !self.ahead.is_empty() {
            return Ok(());
        }
        let now = self.clock.mono();
        let idle = now.after_ms(idle_ms_max);
        if self.ahead.capacity() > QUIET_BYTES {
            let deadline = idle.min(now.after_ms(QUIET_MS));
            if self.read_ahead(AHEAD_BYTES, deadline).await? {
                return Ok(());
            }
            self.ahead = BytesMut::new();
        }
        match self.read_ahead(QUIET_BYTES, idle).await? {
            true => Ok(()),
            false => {
                let why = "idle for too long (connections.max.idle.ms)";
                Err(End::Closed(Closing::new(Reason::Idle, why)))
            }
        }
    }

    /// Reads the head of a request until `wanted` bytes are there. The first wait sets `began`.
    async fn fill(&mut self, wanted: usize, began: &mut Option<Mono>) -> Result<(), End> {
        let mut limit_ms = HEAD_MS;
        while self.ahead.len() < wanted {
            let began = *began.get_or_insert_with(|| self.clock.mono());
            if self
                .read_ahead(AHEAD_BYTES, began.after_ms(limit_ms))
                .await?
            {
                continue;
            }
            limit_ms += HEAD_MS;
            if !self.patience.lasts(began, None) {
                let why = "a request begins too slowly";
                return Err(End::Closed(Closing::new(Reason::SlowRequest, why)));
            }
        }
        Ok(())
    }

    /// Reads once into the read buffer, which gets room for `room` bytes. Returns whether something arrived in time.
    async fn read_ahead(&mut self, room: usize, deadline: Mono) -> Result<bool, End> {
        let missing = room.saturating_sub(self.ahead.len()).max(1);
        self.ahead.reserve(missing);
        let read = self.reader.read_buf(&mut self.ahead);
        match race(read, self.timer.until(&self.clock, deadline)).await {
            Either::First(Ok(0)) if self.ahead.is_empty() => Err(End::Eof),
            Either::First(Ok(0)) => Err(incomplete()),
            Either::First(Ok(_)) => Ok(true),
            Either::First(Err(error)) => Err(End::Io(error)),
            Either::Second(()) => Ok(false),
        }
    }

    /// Reads the rest of a request, and returns the request without its size.
    pub async fn body(
        &mut self,
        size: usize,
        account: &Arc<Account>,
    ) -> Result<(Bytes, Held), End> {
        self.ahead.advance(4);
        let proven = std::mem::replace(&mut self.last_size, size).min(PROVEN_BYTES_MAX);
        let mut held = Held::new(account);
        let mut pace = Pace::begin(self.clock.mono(), self.ahead.len());
        if size <= AHEAD_BYTES {
            while self.ahead.len() < size {
                if !self.read_ahead(AHEAD_BYTES, pace.next_check).await? {
                    pace.check(self.patience, account, self.ahead.len(), size)?;
                }
            }
            held.grow(size).await;
            let frame = Bytes::copy_from_slice(&self.ahead[..size]);
            self.ahead.advance(size);
            return Ok((frame, held));
        }
        let mut frame = Vec::new();
        loop {
            let ahead = self.ahead.len().min(size - frame.len());
            let have = frame.len() + ahead;
            if frame.len() == frame.capacity() && frame.len() < size {
                // The buffer grows with what has arrived, because clients can announce any size.
                let room = size.min(PRIVATE_BYTES.max(2 * have.max(proven)));
                match held.grow(room).await {
                    Grown::AtOnce => {}
                    Grown::Waited => pace = Pace::begin(self.clock.mono(), have),
                    Grown::OverLimit => pace = Pace::over_limit(self.clock.mono(), have, size),
                }
                frame.reserve_exact(room - frame.len());
                frame.extend_from_slice(&self.ahead[..ahead]);
                self.ahead.advance(ahead);
            }
            if have == size {
                return Ok((frame.into(), held));
            }
            let mut rest = (&mut frame).limit(size - have);
            let read = self.reader.read_buf(&mut rest);
            match race(read, self.timer.until(&self.clock, pace.next_check)).await {
                Either::First(Ok(0)) => return Err(incomplete()),
                Either::First(Ok(_)) => {}
                Either::First(Err(error)) => return Err(End::Io(error)),
                Either::Second(()) => pace.check(self.patience, account, have, size)?,
            }
        }
    }
}

fn incomplete() -> End {
    let why = "the client left in the middle of a request";
    End::Closed(Closing::new(Reason::Incomplete, why))
}

/// How fast a request has to arrive.
struct Pace {
    began: Mono,
    next_check: Mono,
    /// How many bytes have to be there then.
    wanted: usize,
    is_over_limit: bool,
}

impl Pace {
    /// The first check wants nothing more than what is there.
    fn begin(now: Mono, have: usize) -> Pace {
        Pace {
            began: now,
            next_check: now.after_ms(INTERVAL_MS),
            wanted: have,
            is_over_limit: false,
        }
    }

    /// The only check wants the whole request.
    fn over_limit(now: Mono, have: usize, whole: usize) -> Pace {
        let missing = whole.saturating_sub(have);
        let ms = missing as u64 * 1000 / BYTES_PER_SECOND_MIN_OVER_LIMIT as u64;
        Pace {
            began: now,
            next_check: now.after_ms(INTERVAL_MS + ms as i64),
            wanted: whole,
            is_over_limit: true,
        }
    }

    /// Checks that enough has arrived, and sets the next check.
    fn check<E: Env>(
        &mut self,
        patience: &Patience<'_, E>,
        account: &Account,
        have: usize,
        whole: usize,
    ) -> Result<(), End> {
        let may_be_slow =
            !account.is_over_limit() && patience.lasts(self.began, account.used_pool());
        if have < self.wanted && !may_be_slow {
            let (reason, why) = if self.is_over_limit {
                (
                    Reason::RequestMemory,
                    "memory for requests is used up, and this one was sent too slowly",
                )
            } else {
                (Reason::SlowRequest, "a request was sent too slowly")
            };
            let detail = format!("{why} ({have} of {whole} bytes)");
            return Err(End::Closed(Closing::new(reason, detail)));
        }
        self.next_check = self.next_check.after_ms(INTERVAL_MS);
        self.wanted = have + BYTES_PER_SECOND_MIN * (INTERVAL_MS as usize / 1000);
        Ok(())
    }
}

fn refused_size(size: i32, limit: usize, start: &[u8]) -> Closing {
    let guess = if start[0] == 0x16 && start[1] == 3 {
        "it looks like a TLS handshake, but this listener speaks plaintext"
    } else if start[..4]
        .iter()
        .all(|b| b.is_ascii_uppercase() || *b == b' ')
    {
        "it looks like HTTP, but this listener speaks Kafka's protocol"
    } else {
        let detail = format!("a request of {size} bytes is outside 4..={limit}");
        return Closing::new(Reason::FrameSize, detail);
    };
    Closing::new(Reason::OtherProtocol, guess)
}
