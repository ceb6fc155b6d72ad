//! The log beside a list of all that was written to it, and the invariants that compare the two.

use std::collections::BTreeMap;

use bytes::Bytes;
use kit::parts::Broken;
use records::control::end_transaction_batch;
use records::filter::{Filtered, retain};
use records::{BatchBuilder, Batches, Codec, EndTransactionMarker, TransactionResult};
use storage::upkeep::compaction::Pass;
use types::{NextOffset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::disk::MemDisk;
use super::node::{Fetched, Node, advance};
use super::{Compaction, Event};

pub(super) const LATEST: &str = "X1: each key has its latest committed value";
pub(super) const OFFSETS: &str = "X2: records keep their offsets, and a reader reaches the end";
pub(super) const TOMBSTONES: &str = "X3: a tombstone stays for its retention, and no longer";
pub(super) const OUTCOMES: &str = "X4: a batch keeps its marker and its outcome";
pub(super) const PRODUCER: &str = "X7: the last batch of a producer stays";
pub(super) const FOLLOWER: &str = "X9: a follower that returns gets the same values and outcomes";
pub(super) const COMPLETE: &str = "V15: a pass leaves one record of each key";

/// The first key has the bytes of a commit marker's key.
const KEYS: [&[u8]; 2] = [&[0, 0, 0, 1], b"other"];

/// A batch with one record.
#[derive(Clone, Copy)]
struct Written {
    offset: i64,
    event: Event,
    /// `Commit` or `Abort`. The coordinator writes the same marker again if one is cut off.
    outcome: Option<Event>,
    /// The time of the first pass over it.
    cleaned_at: Option<i64>,
    /// A pass has run after its retention.
    has_expired: bool,
    /// Its batch was empty at an unclean election.
    is_forfeit: bool,
}

impl Written {
    fn key(&self) -> Option<&'static [u8]> {
        match self.event {
            Event::Put | Event::Delete | Event::CopyDelete | Event::Transact => Some(KEYS[0]),
            Event::PutOther => Some(KEYS[1]),
            _ => None,
        }
    }

    fn is_marker(&self) -> bool {
        matches!(self.event, Event::Commit | Event::Abort)
    }

    fn is_tombstone(&self) -> bool {
        matches!(self.event, Event::Delete | Event::CopyDelete)
    }

    fn value(&self) -> Option<Bytes> {
        (!self.is_tombstone()).then(|| self.offset.to_string().into())
    }

    fn batch(&self) -> Bytes {
        let (id, epoch, time) = (ProducerId(1), ProducerEpoch(0), TimestampMs(0));
        let marker = |result| {
            let marker = EndTransactionMarker {
                result,
                coordinator_epoch: 0,
            };
            end_transaction_batch(id, epoch, marker, time)
        };
        let plain = BatchBuilder::new(Codec::None);
        let mut builder = match self.event {
            Event::Commit => return marker(TransactionResult::Commit),
            Event::Abort => return marker(TransactionResult::Abort),
            Event::Transact => plain
                .producer(id, epoch, Sequence(self.offset as i32))
                .transactional(true),
            _ => plain,
        };
        builder.append(time, self.key(), self.value().as_deref(), &[]);
        if self.event != Event::CopyDelete {
            return builder.build();
        }
        let batch = Batches::new(builder.build()).flatten().next();
        match retain(
            &batch.expect("it was just built"),
            Some(time),
            4096,
            |_, _| true,
        ) {
            Ok(Filtered::Rebuilt(with_horizon)) => with_horizon,
            other => unreachable!("a tombstone gets a horizon: {other:?}"),
        }
    }
}

pub(super) struct World {
    node: Node,
    retention: i64,
    time: i64,
    written: Vec<Written>,
    stalled_at: Option<NextOffset>,
    /// The end of the log of a follower that is out of sync.
    follower_end: Option<i64>,
    /// How far the passes must have got.
    cleaned_to: i64,
}

impl World {
    pub fn new(model: &Compaction) -> World {
        World {
            node: Node::new(model.merges),
            retention: model.retention,
            time: 0,
            written: Vec::new(),
            stalled_at: None,
            follower_end: None,
            cleaned_to: 0,
        }
    }

    /// Returns `None` if the event cannot happen now.
    pub fn step(mut self, event: Event) -> Option<World> {
        let open = self.written.iter().rev().take_while(|it| !it.is_marker());
        let open = open.copied().find(|it| it.event == Event::Transact);
        match event {
            Event::Transact if open.is_some_and(|it| it.outcome.is_some()) => return None,
            Event::Commit | Event::Abort if open?.outcome.is_some_and(|it| it != event) => {
                return None;
            }
            Event::Commit | Event::Abort => {
                for it in &mut self.written {
                    it.outcome.get_or_insert(event);
                }
                self.write(event);
            }
            Event::Put
            | Event::PutOther
            | Event::Delete
            | Event::CopyDelete
            | Event::Keyless
            | Event::Transact => self.write(event),
            _ if self.written.is_empty() => return None,
            Event::Clean => {
                self.node.roll();
                self.clean()?;
            }
            Event::CleanOlder => self.clean()?,
            Event::Crash => self.node = self.node.crash(),
            Event::Stall => self.stalled_at = Some(self.high_watermark()),
            Event::Leave => self.follower_end = Some(self.high_watermark().0),
            Event::Truncate => return Some(self.truncate()),
            Event::TruncateInPass => {
                self.node.roll();
                let replacement = advance(&mut self.start_pass()?)?;
                self = self.truncate();
                self.node.replace(replacement);
            }
        }
        Some(self)
    }

    fn end(&self) -> NextOffset {
        self.node.log.log_end_offset()
    }

    fn high_watermark(&self) -> NextOffset {
        self.stalled_at.unwrap_or(self.end())
    }

    fn stable(&self) -> NextOffset {
        self.node.last_stable_offset(self.high_watermark())
    }

    fn write(&mut self, event: Event) {
        let written = Written {
            offset: self.end().0,
            event,
            outcome: (event != Event::Transact).then_some(Event::Commit),
            cleaned_at: None,
            has_expired: false,
            is_forfeit: false,
        };
        self.node.append(&written.batch());
        self.written.push(written);
    }

    fn start_pass(&mut self) -> Option<Pass<MemDisk>> {
        self.node.start_pass(
            self.stable(),
            self.time,
            self.retention,
            self.follower_end.is_none(),
        )
    }

    fn clean(&mut self) -> Option<()> {
        let closed = self.end().0 - i64::from(self.node.log.can_roll());
        let to = self.stable().0.min(closed);
        self.time += 1;
        match self.start_pass() {
            Some(pass) => self.node.finish_pass(pass),
            None if to <= self.cleaned_to => return None,
            None => {}
        }
        self.cleaned_to = to;
        for it in self.written.iter_mut().filter(|it| it.offset < to) {
            let horizon = *it.cleaned_at.get_or_insert(self.time) + self.retention;
            it.has_expired |= horizon <= self.time && self.follower_end.is_none();
        }
        Some(())
    }

    fn truncate(mut self) -> World {
        let to = NextOffset(self.end().0 - 1);
        let is_unclean = to < self.high_watermark();
        self.node = self.node.truncate(to);
        let (end, log) = (self.end().0, self.log());
        self.written.retain(|it| it.offset < end);
        if is_unclean {
            // What the lost batch had replaced does not come back.
            self.written.retain(|it| log.contains_key(&it.offset));
            for it in self.written.iter_mut().filter(|it| !has_record(&log, it)) {
                it.is_forfeit = true;
            }
            self.follower_end = None;
        }
        self.stalled_at = None;
        self.cleaned_to = self.cleaned_to.min(end);
        self
    }

    fn log(&self) -> Contents {
        let all = self.node.fetch_all().into_iter();
        all.map(|it| (it.batch.header().base_offset.0, it))
            .collect()
    }

    /// The latest committed record of each key, among those that a replica `has`.
    fn latest(&self, has: impl Fn(&Written) -> bool) -> impl Iterator<Item = &Written> {
        let counts = |it: &&Written| {
            it.offset < self.high_watermark().0
                && it.outcome == Some(Event::Commit)
                && !it.is_forfeit
                && has(it)
        };
        let of_key = |key| {
            self.written
                .iter()
                .filter(counts)
                .rfind(|it| it.key() == Some(key))
        };
        KEYS.map(of_key).into_iter().flatten()
    }

    fn has_all_values(&self, has: impl Fn(&Written) -> bool) -> bool {
        let wanted = self.latest(|_| true).filter_map(Written::value);
        self.latest(has).filter_map(Written::value).eq(wanted)
    }

    /// Returns whether compaction has removed a record.
    pub fn check(&self, broken: &mut Broken) -> bool {
        let log = self.log();
        let is_kept = |it: &Written| has_record(&log, it);
        let was_copied = |it: &Written| self.follower_end.is_some_and(|end| it.offset < end);
        let follower_has = |it: &Written| is_kept(it) || was_copied(it);
        let reached = log.keys().last().map_or(0, |last| last + 1);
        let known = self
            .written
            .iter()
            .filter(|it| log.contains_key(&it.offset));
        broken.unless(
            reached == self.end().0 && known.count() == log.len(),
            OFFSETS,
        );
        for it in self
            .written
            .iter()
            .filter(|it| is_kept(it) && !it.is_marker())
        {
            let mut records = log[&it.offset]
                .batch
                .records(4096)
                .into_iter()
                .flatten()
                .flatten();
            broken.unless(
                records.next().is_some_and(|read| {
                    read.key.as_deref() == it.key() && read.value == it.value()
                }),
                OFFSETS,
            );
        }
        broken.unless(self.has_all_values(is_kept), LATEST);
        broken.unless(self.has_all_values(follower_has), FOLLOWER);
        for it in self.latest(|_| true).filter(|it| it.is_tombstone()) {
            broken.unless(is_kept(it) != it.has_expired, TOMBSTONES);
        }
        let transactional = || self.written.iter().filter(|it| it.event == Event::Transact);
        for it in transactional() {
            let ends_it = |marker: &&Written| marker.is_marker() && marker.offset > it.offset;
            let Some(marker) = self.written.iter().find(ends_it) else {
                continue;
            };
            if let Some(fetched) = log.get(&it.offset) {
                let is_aborted = marker.event == Event::Abort;
                broken.unless(
                    is_kept(marker) && fetched.is_listed_as_aborted == is_aborted,
                    OUTCOMES,
                );
            }
            broken.unless(!was_copied(it) || follower_has(marker), FOLLOWER);
        }
        broken.unless(
            transactional()
                .next_back()
                .is_none_or(|it| log.contains_key(&it.offset)),
            PRODUCER,
        );
        for key in KEYS {
            let clean = self.written.iter().filter(|it| it.offset < self.cleaned_to);
            broken.unless(
                clean
                    .filter(|it| it.key() == Some(key) && is_kept(it))
                    .count()
                    <= 1,
                COMPLETE,
            );
        }
        !self.written.iter().all(is_kept)
    }
}

/// The batches of the log by offset.
type Contents = BTreeMap<i64, Fetched>;

fn has_record(log: &Contents, written: &Written) -> bool {
    log.get(&written.offset)
        .is_some_and(|it| it.batch.header().records_count > 0)
}
