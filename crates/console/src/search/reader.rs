//! Reads a range of offsets. It holds one fetch and one decompressed batch at a time, and copies no record.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

use admin::exit::Failure;
use admin::schemas::{Decoder, Framed, Part, failure};
use axum::http::StatusCode;
use client::{Admin, Isolation, TopicPartition};
use env_tokio::TokioEnv;
use records::{Batch, BatchError, BatchHeader, RecordView, RecordViews};
use registry::{Method, Registry, SchemaId};
use serde_json::Value;
use types::{ErrorCode, Offset};

use super::integer;
use crate::problem::{Attempt as _, Problem};

const FETCH_BYTES: Range<i64> = (32 << 10)..(1 << 20);
/// Sizes the first fetch of a range.
const RECORD_BYTES_GUESS: i64 = 256;
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// Each record counts as at least so many bytes.
const RECORD_BYTES_MIN: i64 = 16;
/// Binary data can look like any number of schema ids. After so many unknown ones, a reader asks for no more.
const SCHEMA_MISSES_MAX: usize = 200;

/// Whether a schema can be meant for a part of this topic's records. It is asked only for data of 8 bytes: the integers
/// from 2^24 on begin with the ids 1, 2 and so on, and the rest of some of them happens to fit that schema.
type Owners = BTreeMap<(&'static str, SchemaId), bool>;

pub(crate) struct Reader<'a> {
    admin: &'a mut Admin<TokioEnv>,
    isolation: Isolation,
    deadline: Option<Instant>,
    registry: Option<Registry>,
    decoder: Option<Decoder>,
    is_own: Owners,
    /// Whether a registry that does not answer is an error. A filter would miss records without their schemas.
    needs_schemas: bool,
    has_lost_registry: bool,
    /// The keys and values that were looked at.
    pub bytes: i64,
}

pub(crate) struct Record<'a> {
    pub offset: i64,
    pub timestamp: i64,
    pub view: RecordView<'a>,
    pub batch: &'a BatchHeader,
    pub decoder: Option<&'a Decoder>,
    is_own: &'a Owners,
}

impl<'a> Record<'a> {
    /// The key and the value, as far as they name a schema.
    pub fn framed(&self) -> [Option<Framed<'a>>; 2] {
        let mut parts = parts(&self.view);
        for (part, framed, data) in &mut parts {
            let is_foreign =
                |it: &Framed<'_>| self.is_own.get(&(part.name(), it.id)) == Some(&false);
            framed.take_if(|it| data.and_then(integer::read).is_some() && is_foreign(it));
        }
        parts.map(|it| it.1)
    }
}

fn parts<'a>(view: &RecordView<'a>) -> [(Part, Option<Framed<'a>>, Option<&'a [u8]>); 2] {
    let [key, value] = Framed::parts(view.key, view.value, view.headers());
    [(Part::Key, key, view.key), (Part::Value, value, view.value)]
}

/// Returns whether it wants further records.
type Visitor<'a> = dyn FnMut(&Record<'_>) -> bool + 'a;

impl<'a> Reader<'a> {
    pub fn new(admin: &'a mut Admin<TokioEnv>, isolation: Isolation) -> Reader<'a> {
        Reader {
            admin,
            isolation,
            deadline: None,
            registry: None,
            decoder: None,
            is_own: Owners::new(),
            needs_schemas: false,
            has_lost_registry: false,
            bytes: 0,
        }
    }

    pub fn until(self, deadline: Instant) -> Reader<'a> {
        Reader {
            deadline: Some(deadline),
            ..self
        }
    }

    pub fn decoding(self, registry: Option<Registry>, needs_schemas: bool) -> Reader<'a> {
        Reader {
            decoder: registry.clone().map(Decoder::new),
            registry,
            needs_schemas,
            ..self
        }
    }

    /// Returns false if the time is over first.
    pub async fn read(
        &mut self,
        at: &TopicPartition,
        mut range: Range<i64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<bool, Problem> {
        let what = format!("reading {at}");
        let mut fetch_bytes = range
            .end
            .saturating_sub(range.start)
            .saturating_mul(RECORD_BYTES_GUESS);
        while !range.is_empty() {
            if self.is_late() {
                return Ok(false);
            }
            fetch_bytes = fetch_bytes.clamp(FETCH_BYTES.start, FETCH_BYTES.end);
            let cluster = self.admin.cluster();
            let deadline = cluster.deadline();
            let peeked = cluster.peek(
                at,
                Offset(range.start),
                self.isolation,
                fetch_bytes as i32,
                deadline,
            );
            let peeked = match peeked.await {
                Err(error) if error.code() == Some(ErrorCode::CORRUPT_MESSAGE) => {
                    let others = "to see the other records, choose \"Between offsets\", with a range that ends before \
                                  the damage or starts after it";
                    return Err(Failure::damaged(at, range.start, others).into());
                }
                other => other.when(&what)?,
            };
            let mut decompressed = 0;
            for batch in peeked
                .batches
                .iter()
                .take_while(|it| it.header().base_offset.0 < range.end)
            {
                let damaged = |error: BatchError| {
                    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, format!("{what}: {error}"))
                };
                let (header, body) = (
                    batch.header(),
                    batch.body(DECOMPRESSED_BYTES_MAX).map_err(damaged)?,
                );
                decompressed += body.len() as i64;
                self.fetch_schemas(&at.topic, header, &body, &range).await?;
                if !self
                    .visit(header, &body, &range, visitor)
                    .map_err(damaged)?
                {
                    return Ok(true);
                }
                // Compressed batches can be much larger than their fetch.
                if decompressed > FETCH_BYTES.end {
                    tokio::task::yield_now().await;
                    decompressed = 0;
                    if self.is_late() {
                        return Ok(false);
                    }
                }
            }
            range.start = peeked.next.map_or(range.end, |it| it.0);
            fetch_bytes *= 4;
        }
        Ok(true)
    }

    /// Notes in each record of a transaction whether that is `committed`, `aborted` or `open`. Records come with their offsets.
    ///
    /// Only a fetch of committed records says which transactions were aborted. It ends at the first open one, so the
    /// transactions behind that count as open, too.
    pub async fn add_outcomes(
        &mut self,
        at: &TopicPartition,
        mut records: Vec<(i64, &mut Value)>,
    ) -> Result<(), Problem> {
        if self.isolation == Isolation::ReadCommitted {
            return Ok(());
        }
        records.retain(|it| !it.1["transaction"].is_null());
        records.sort_by_key(|it| it.0);
        let (mut committed, mut known_until) = (Vec::new(), Some(Offset(0)));
        for (offset, record) in records {
            let offset = Offset(offset);
            if known_until.is_some_and(|it| it <= offset) {
                let (cluster, bytes_max) = (self.admin.cluster(), FETCH_BYTES.start as i32);
                let deadline = cluster.deadline();
                let peeked =
                    cluster.peek(at, offset, Isolation::ReadCommitted, bytes_max, deadline);
                let peeked = peeked.await.when(&format!("reading {at}"))?;
                (committed, known_until) = (peeked.batches, peeked.next);
            }
            let mut headers = committed.iter().map(Batch::header);
            let has_it = headers.any(|it| (it.base_offset..=it.last_offset()).contains(&offset));
            record["transaction"] = match (has_it, known_until) {
                (true, _) => "committed",
                (false, Some(_)) => "aborted",
                (false, None) => "open",
            }
            .into();
        }
        Ok(())
    }

    fn is_late(&self) -> bool {
        self.deadline.is_some_and(|it| it <= Instant::now())
    }

    /// It leaves a damaged record to [`Reader::visit`].
    async fn fetch_schemas(
        &mut self,
        topic: &str,
        header: &BatchHeader,
        body: &[u8],
        range: &Range<i64>,
    ) -> Result<(), Problem> {
        let (Some(decoder), Some(registry)) = (&mut self.decoder, &self.registry) else {
            return Ok(());
        };
        let Ok(views) = RecordViews::new(body, header.records_count) else {
            return Ok(());
        };
        let views = views.map_while(Result::ok);
        let wanted = views.filter(|it| range.contains(&header.offset_of(it.offset_delta).0));
        for (part, framed, data) in wanted.flat_map(|it| parts(&it)) {
            let Some(Framed { id, .. }) = framed else {
                continue;
            };
            if self.has_lost_registry || decoder.misses() >= SCHEMA_MISSES_MAX {
                break;
            }
            // Keys that are integers must leave room for the schemas of their values.
            let is_integer = data.and_then(integer::read).is_some();
            if is_integer && decoder.misses() >= SCHEMA_MISSES_MAX / 2 {
                continue;
            }
            match decoder.fetch(id).await {
                Ok(()) => {}
                Err(error) if self.needs_schemas => {
                    return Err(failure(&format!("fetching schema {id}"), &error).into());
                }
                Err(_) => self.has_lost_registry = true,
            }
            let key = (part.name(), id);
            if is_integer && !self.is_own.contains_key(&key) && decoder.format(id).is_some() {
                self.is_own
                    .insert(key, may_own(registry, topic, part, id).await);
            }
        }
        Ok(())
    }

    fn visit(
        &mut self,
        header: &BatchHeader,
        body: &[u8],
        range: &Range<i64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<bool, BatchError> {
        for view in RecordViews::new(body, header.records_count)? {
            let view = view?;
            let offset = header.offset_of(view.offset_delta).0;
            if offset >= range.end {
                break;
            }
            if offset < range.start {
                continue;
            }
            let length = |it: Option<&[u8]>| it.map_or(0, <[u8]>::len) as i64;
            self.bytes += (length(view.key) + length(view.value)).max(RECORD_BYTES_MIN);
            let timestamp = header.timestamp_of(view.timestamp_delta).0;
            if !visitor(&Record {
                offset,
                timestamp,
                view,
                batch: header,
                decoder: self.decoder.as_ref(),
                is_own: &self.is_own,
            }) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// False if the subjects of a schema show that it is meant for something else.
async fn may_own(registry: &Registry, topic: &str, part: Part, id: SchemaId) -> bool {
    let SchemaId::Id(id) = id else {
        return true;
    };
    let subjects =
        registry.call::<Vec<String>>(Method::Get, format!("/schemas/ids/{id}/subjects"), None);
    let subjects = subjects.await.unwrap_or_default();
    // Keys of 3 bytes are common, also in copies of their topic. Values of 3 bytes are not.
    let is_foreign = |subject: &String| match (subject.rsplit_once('-'), part) {
        (Some((_, "value")), Part::Key) | (Some((_, "key")), Part::Value) => true,
        (Some((owner, "value")), Part::Value) => owner != topic,
        _ => false,
    };
    subjects.is_empty() || !subjects.iter().all(is_foreign)
}
