//! The lane that fetches from one broker of the source, with a session.

use std::collections::BTreeMap;

use client::consumer::session::{Session, Wanted};
use client::{Error, TopicPartition};
use flow::wait::within;
use protocol::fetch_response::PartitionData;
use protocol::{FetchRequest, FetchResponse};
use tokio::sync::{mpsc, oneshot};
use types::{ErrorCode, Mono, NextOffset};

use super::wire::{Held, Line};
use crate::source::FETCH_VERSION_MIN;

const RESPONSE_BYTES_MAX: u64 = 8 << 20;
/// What a copy gets of a response while many lag.
pub(super) const PARTITION_BYTES_MAX: i32 = 2 << 20;
/// A link fetches nothing while it has so much that is not committed.
const UNCOMMITTED_BYTES_MAX: usize = 64 << 20;
/// How long the source may wait for records. A copy without any hears of that as often.
const WAIT_MS: i64 = 250;
/// The same while a copy is still busy with its last records.
const BUSY_WAIT_MS: i64 = 10;
/// How long the next fetch waits for such a copy.
const RETURN_MS: i64 = 3;

pub(super) struct Want {
    pub at: TopicPartition,
    pub wanted: Wanted,
    pub reply: oneshot::Sender<client::Result<Fetched>>,
}

/// The source has found that the logs agree, unless `data` says otherwise.
pub(super) struct Fetched {
    /// `None` if the partition has no news.
    pub data: Option<PartitionData>,
    /// The source had no more than this at `asked_at`.
    pub high_watermark: Option<NextOffset>,
    pub asked_at: Mono,
    /// The number of the connection.
    pub connection: u64,
    /// No partition has got records.
    pub is_response_empty: bool,
    pub held: Held,
}

struct Lane {
    line: Line,
    session: Session,
    /// Each with the time from which it waits.
    wants: BTreeMap<TopicPartition, (Want, Mono)>,
    /// A response in a session has only what has changed.
    high_watermarks: BTreeMap<TopicPartition, NextOffset>,
    /// How many copies have got a response, and have not asked again.
    busy: usize,
    busy_until: Mono,
    fetches: usize,
}

pub(super) async fn run(line: Line, mut inbox: mpsc::UnboundedReceiver<Want>) {
    let mut lane = Lane {
        line,
        session: Session::default(),
        wants: BTreeMap::new(),
        high_watermarks: BTreeMap::new(),
        busy: 0,
        busy_until: Mono(0),
        fetches: 0,
    };
    while lane.gather(&mut inbox).await.is_some() {
        let asked_at = lane.line.wire.site.now();
        match lane.fetch().await {
            Ok(Some(response)) => lane.hand_out(response, asked_at).await,
            Ok(None) => {}
            Err(error) => {
                lane.session.lost();
                for (want, _) in std::mem::take(&mut lane.wants).into_values() {
                    let _ = want.reply.send(Err(error.clone()));
                }
            }
        }
    }
}

impl Lane {
    /// Waits until a copy wants records, and the link may fetch them.
    async fn gather(&mut self, inbox: &mut mpsc::UnboundedReceiver<Want>) -> Option<()> {
        let wire = self.line.wire.clone();
        let site = &wire.site;
        while wire.uncommitted.get() > UNCOMMITTED_BYTES_MAX
            || wire.throttle.closed_until(site.now()).is_some()
        {
            site.pause(BUSY_WAIT_MS).await;
        }
        self.wants.retain(|_, (want, _)| !want.reply.is_closed());
        if self.wants.is_empty() {
            self.add(inbox.recv().await?);
        }
        let returned = async {
            while self.busy > 0
                && let Some(want) = inbox.recv().await
            {
                self.add(want);
            }
        };
        within(&site.env, RETURN_MS, returned).await;
        while let Ok(want) = inbox.try_recv() {
            self.add(want);
        }
        // A copy can have gone to another lane.
        if site.now() > self.busy_until {
            self.busy = 0;
        }
        Some(())
    }

    fn add(&mut self, want: Want) {
        self.busy = self.busy.saturating_sub(1);
        self.wants
            .insert(want.at.clone(), (want, self.line.wire.site.now()));
    }

    fn throttle(&self) -> Option<u64> {
        let site = &self.line.wire.site;
        site.host
            .image()
            .links()
            .get(site.link)?
            .definition
            .throttle
    }

    /// The copies that lag share the response, so that a single one is fast from far away, too.
    fn wanted(&self) -> BTreeMap<TopicPartition, Wanted> {
        let lags = |want: &Want| {
            let position = NextOffset(want.wanted.partition.fetch_offset);
            self.high_watermarks.get(&want.at) > Some(&position)
        };
        let wants = || self.wants.values().map(|(want, _)| want);
        let lagging = wants().filter(|it| lags(it)).count();
        let share = (RESPONSE_BYTES_MAX / lagging.max(1) as u64) as i32;
        let wanted = wants().map(|want| {
            let mut wanted = want.wanted.clone();
            if share > PARTITION_BYTES_MAX && lags(want) {
                wanted.partition.partition_max_bytes = share;
            }
            (want.at.clone(), wanted)
        });
        wanted.collect()
    }

    /// `None` if the session must start again.
    async fn fetch(&mut self) -> client::Result<Option<FetchResponse>> {
        let connection = self.line.connection().await?;
        let version = connection.version::<FetchRequest>(FETCH_VERSION_MIN, i16::MAX)?;
        let mut part = self.session.next_request(self.wanted(), true);
        // Without a session, the first partitions would fill every response.
        self.fetches += 1;
        rotate(&mut part.topics, self.fetches);
        (part.topics.iter_mut()).for_each(|it| rotate(&mut it.partitions, self.fetches));
        let bytes_max = self
            .throttle()
            .map_or(RESPONSE_BYTES_MAX, |it| RESPONSE_BYTES_MAX.min(it / 4));
        let request = FetchRequest {
            max_wait_ms: if self.busy > 0 { BUSY_WAIT_MS } else { WAIT_MS } as i32,
            min_bytes: 1,
            max_bytes: bytes_max as i32,
            session_id: part.session_id,
            session_epoch: part.session_epoch,
            topics: part.topics,
            forgotten_topics_data: part.forgotten,
            ..Default::default()
        };
        let response = connection
            .send(&request, version)?
            .answer(self.line.deadline())
            .await?;
        self.line.wire.heard_throttle(response.throttle_time_ms);
        match ErrorCode(response.error_code) {
            // A broker that throttles this client sends nothing, and has not looked at the logs.
            ErrorCode::NONE if response.throttle_time_ms > 0 && response.responses.is_empty() => {
                self.session.answered(response.session_id);
                self.line
                    .wire
                    .site
                    .pause(response.throttle_time_ms.into())
                    .await;
                Ok(None)
            }
            ErrorCode::NONE => {
                self.session.answered(response.session_id);
                Ok(Some(response))
            }
            error if self.session.refused(error) => {
                self.line.wire.site.pause(BUSY_WAIT_MS).await;
                Ok(None)
            }
            error => Err(Error::server(error)),
        }
    }

    async fn hand_out(&mut self, response: FetchResponse, asked_at: Mono) {
        let wire = self.line.wire.clone();
        let names = self
            .wants
            .iter()
            .map(|(at, (want, _))| (want.wanted.topic_id, at.topic.clone()));
        let (names, mut news) = (BTreeMap::from_iter(names), BTreeMap::new());
        for topic in response.responses {
            let Some(name) = names.get(&topic.topic_id) else {
                continue;
            };
            for data in topic.partitions {
                let at = TopicPartition::new(name.clone(), data.partition_index);
                if data.error_code == 0 && data.high_watermark >= 0 {
                    self.high_watermarks
                        .insert(at.clone(), NextOffset(data.high_watermark));
                }
                if data.error_code != 0 || data.diverging_epoch.end_offset >= 0 || size(&data) > 0 {
                    news.insert(at, data);
                }
            }
        }
        let now = wire.site.now();
        let bytes = news.values().map(size).sum();
        wire.copied_bytes.add(bytes);
        if let Some(bytes_per_second) = self.throttle() {
            wire.throttle.charge(now, bytes, bytes_per_second);
        }
        let is_due = |at: &TopicPartition, (_, since): &mut (Want, Mono)| {
            news.contains_key(at) || now >= since.after_ms(WAIT_MS)
        };
        let due = Vec::from_iter(self.wants.extract_if(.., is_due));
        for (at, (want, _)) in due {
            let data = news.remove(&at);
            let fetched = Fetched {
                held: wire.uncommitted.hold(data.as_ref().map_or(0, size)),
                data,
                high_watermark: self.high_watermarks.get(&at).copied(),
                asked_at,
                connection: self.line.number,
                is_response_empty: bytes == 0,
            };
            let _ = want.reply.send(Ok(fetched));
            self.busy += 1;
        }
        if bytes > 0 {
            self.busy_until = now.after_ms(WAIT_MS);
        }
        wire.site.pause(response.throttle_time_ms.into()).await;
    }
}

fn size(data: &PartitionData) -> usize {
    data.records.as_ref().map_or(0, protocol::Records::len)
}

fn rotate<T>(items: &mut [T], turn: usize) {
    items.rotate_left(turn % items.len().max(1));
}
