//! Reads a segment from its start or from a checkpoint, and decides which batches belong to the log.
//!
//! Up to the last waypoint, the rule of [`crate::format::proof`] decides: a stretch is kept or refused as a
//! whole. [`crate::recovery::torn_tail`] tells whether a refused one is torn or damaged.
//!
//! Nothing proves the *rest* after the last waypoint. It was never synced, or the claims are lost.
//! Its batches may have been acknowledged, so they are kept as far as they continue the log. But
//! damage in the rest, or just before it, can be the edge of a misdirected write. Then the whole
//! rest counts as damaged.

use std::io;
use std::path::Path;

use env::Disk;
use partition::{BatchMeta, LogState};
use records::BatchHeader;
use records::layout::HEADER_SIZE;
use types::{LeaderEpoch, Mono, NextOffset, Offset, TimestampMs, sometimes};

use crate::format::batch_meta;
use crate::format::checkpoint::Checkpoint;
use crate::format::forward_reader::{ForwardReader, is_zero};
use crate::format::index::{self, BuilderMark, IndexBuilder};
use crate::format::proof::{Waypoint, Waypoints};
use crate::format::state::FaultyRange;
use crate::recovery::expectation::{Expectation, Trust};
use crate::recovery::torn_tail::{Claimed, Found, Verdict, verdict};

/// The result of a scan, without the index.
#[derive(Clone)]
pub(crate) struct Scanned {
    /// The end of the log, up to this segment.
    pub(crate) end: NextOffset,
    /// The end of the batches in the file.
    pub(crate) position: u32,
    pub(crate) first_timestamp: i64,
    pub(crate) waypoints: Waypoints,
    pub(crate) faulty: Vec<(FaultyRange, Flaw)>,
    /// The file is torn from this position on.
    pub(crate) torn: Option<u32>,
    /// The state of the log at its end.
    pub(crate) state: LogState,
    log_start: Offset,
    /// The newest leader epoch.
    epoch: LeaderEpoch,
    /// Damage after `position` whose last offset is not known yet.
    hole: Option<Flaw>,
}

/// What is wrong at a position of the file.
#[derive(Clone, Copy)]
pub(crate) struct Flaw {
    position: u32,
    found: Found,
}

/// Scans a segment. `state` is the state of the log before it.
///
/// # Errors
/// The disk could not read a place about which nothing is known.
pub(crate) async fn scan<D: Disk>(
    source: &mut ForwardReader<D>,
    expected: &Expectation<'_>,
    state: LogState,
) -> io::Result<(Scanned, IndexBuilder)> {
    let start = Checkpoint::at_start(expected.base, expected.seed, expected.interval, state);
    scan_from(source, expected, start).await
}

/// The same if the disk works, and has only bad sectors. After the last waypoint they count as invalid bytes.
pub(crate) async fn scan_bad_sectors<D: Disk>(
    source: &mut ForwardReader<D>,
    expected: &Expectation<'_>,
    state: LogState,
) -> io::Result<(Scanned, IndexBuilder)> {
    let start = Checkpoint::at_start(expected.base, expected.seed, expected.interval, state);
    scan_with(source, expected, start, Found::Invalid).await
}

/// Scans what follows `start`.
///
/// # Errors
/// As for [`scan`].
pub(crate) async fn scan_from<D: Disk>(
    source: &mut ForwardReader<D>,
    expected: &Expectation<'_>,
    start: Checkpoint,
) -> io::Result<(Scanned, IndexBuilder)> {
    scan_with(source, expected, start, Found::Unreadable).await
}

/// `unreadable` is what an unreadable place after the last waypoint counts as.
async fn scan_with<D: Disk>(
    source: &mut ForwardReader<D>,
    expected: &Expectation<'_>,
    start: Checkpoint,
    unreadable: Found,
) -> io::Result<(Scanned, IndexBuilder)> {
    let mark = start.mark;
    let waypoints = expected.all_waypoints();
    let skipped = waypoints.partition_point(|it| it.position <= mark.position);
    let (skipped, later) = waypoints.split_at(skipped);
    let epoch = start.state.epochs.epoch_at(Offset(mark.offset.0 - 1));
    let out = Scanned {
        end: mark.offset,
        position: mark.position,
        first_timestamp: start.first_timestamp,
        waypoints: skipped.iter().copied().collect(),
        faulty: Vec::new(),
        torn: None,
        state: start.state,
        log_start: expected.log_start,
        epoch: (epoch.filter(|_| mark.position > 0)).unwrap_or(expected.epoch),
        hole: None,
    };
    let mut scan = Scan {
        source,
        expected,
        at: mark.position,
        builder: start.builder,
        out,
    };
    scan.read_stretches(&[&[mark.into()], later].concat()).await;
    if scan.out.torn.is_none() {
        scan.read_rest(unreadable).await?;
    }
    Ok((scan.out, scan.builder))
}

struct Scan<'a, D: Disk> {
    source: &'a mut ForwardReader<D>,
    expected: &'a Expectation<'a>,
    /// The next position to read.
    at: u32,
    builder: IndexBuilder,
    out: Scanned,
}

type Saved = (Scanned, BuilderMark);

impl<D: Disk> Scan<'_, D> {
    /// Reads up to the last waypoint.
    async fn read_stretches(&mut self, waypoints: &[Waypoint]) {
        for pair in waypoints.windows(2) {
            let (from, to) = (pair[0], pair[1]);
            let before = self.save();
            let read = self.read_stretch(from, to).await;
            self.at = from.position;
            if let Ok(Some(flaw)) | Err(flaw) = read
                && self.is_torn(before.0.end, flaw).await
            {
                sometimes!(Uncommon: "recovery cuts off a sync that did not finish");
                self.restore(before);
                self.out.torn = Some(from.position);
                break;
            }
            if let Err(flaw) = read {
                sometimes!(Uncommon: "recovery refuses a stretch of batches");
                self.restore(before);
                self.out.hole.get_or_insert(flaw);
            }
            self.at = to.position;
        }
        self.close_hole(self.expected.claimed_end(self.out.end, None));
    }

    /// Keeps the batches between two waypoints. Returns the first one with damaged records.
    ///
    /// # Errors
    /// The headers are not the ones that were written. The caller takes the batches back.
    async fn read_stretch(&mut self, from: Waypoint, to: Waypoint) -> Result<Option<Flaw>, Flaw> {
        let (mut chain, mut first) = (from.chain, None);
        let end = self.source.len().min(u64::from(to.position));
        while self.at < to.position {
            let (found, header, meta) = self.examine().await;
            if found == Found::Nothing && chain == to.chain {
                // The waypoint is at the end of the file, after allocated space.
                return Ok(first);
            }
            let flaw = Flaw {
                position: self.at,
                found,
            };
            let left = end.saturating_sub(u64::from(self.at)) as usize;
            let Some(header) = header.filter(|it| self.continues(it)) else {
                return Err(first.unwrap_or(flaw));
            };
            match meta {
                Some(_) if header.total_size() > left => break,
                None if header.total_size() > left => return Err(first.unwrap_or(flaw)),
                Some(meta) => self.keep(&header, &meta),
                None => {
                    sometimes!(Uncommon: "recovery finds damaged records behind a sound header");
                    self.keep_damaged(&header, flaw);
                    first.get_or_insert(flaw);
                }
            }
            chain = index::chain(chain, &header);
        }
        if self.at == to.position && chain == to.chain {
            return Ok(first);
        }
        sometimes!(Uncommon: "recovery finds sound batches without their proof" if first.is_none());
        Err(first.unwrap_or(Flaw {
            position: from.position,
            found: Found::Foreign,
        }))
    }

    /// Whether a crash explains a flaw in the stretch after `end`.
    async fn is_torn(&mut self, end: NextOffset, flaw: Flaw) -> bool {
        let mut claimed = self.expected.claimed(end);
        if claimed == Claimed::Intended && self.is_unfinished().await {
            claimed = Claimed::Unfinished;
        }
        verdict(claimed, flaw.found, true) == Verdict::Truncate
    }

    /// Reads what follows the last waypoint.
    async fn read_rest(&mut self, unreadable: Found) -> io::Result<()> {
        let before = self.save();
        let last = self.out.faulty.last();
        let mut damage = last.filter(|it| it.0.to == self.out.end).map(|it| it.1);
        loop {
            let (found, header, meta) = self.examine().await;
            let claimed = self.expected.claimed(self.out.end);
            sometimes!(Rare: "recovery finds a foreign batch after the last sync"
                if found == Found::Foreign);
            let later = match found {
                Found::Valid | Found::Nothing => None,
                _ if claimed == Claimed::Absent => None,
                _ => self.next_valid().await,
            };
            let judged = match found {
                Found::Unreadable => unreadable,
                found => found,
            };
            match verdict(claimed, judged, later.is_some()) {
                Verdict::Keep => {
                    sometimes!(Common: "recovery keeps a batch that has no proof");
                    let (header, meta) = header.zip(meta).expect("a valid batch was read");
                    self.keep(&header, &meta);
                }
                Verdict::End => break,
                // The damage reaches past the last claim. The file stays as it is.
                Verdict::Truncate | Verdict::Refuse
                    if claimed == Claimed::Absent && damage.is_some() =>
                {
                    sometimes!(Uncommon: "damage reaches past the last claim");
                    break;
                }
                Verdict::Truncate => {
                    sometimes!(Uncommon: "recovery cuts off a torn write after the last sync");
                    self.out.torn = Some(self.at);
                    break;
                }
                Verdict::Faulty => {
                    sometimes!(Rare: "recovery finds damage and has no claims");
                    let flaw = Flaw {
                        position: self.at,
                        found,
                    };
                    damage.get_or_insert(flaw);
                    self.out.hole.get_or_insert(flaw);
                    let Some(later) = later else {
                        self.close_hole(self.expected.claimed_end(self.out.end, header));
                        break;
                    };
                    self.at = later;
                }
                Verdict::Refuse => return Err(unreadable_end(self.at)),
            }
        }
        if let Some(flaw) = damage.filter(|_| self.expected.trust == Trust::Proof) {
            let end = self.out.end;
            self.restore(before);
            self.out.lost_to(end, flaw);
        }
        Ok(())
    }

    /// The position of the next valid batch that can continue the log after damage.
    async fn next_valid(&mut self) -> Option<u32> {
        let (mut at, after) = (u64::from(self.at), self.out.end.position());
        loop {
            let (position, header) = self.source.find_batch(at + 1, after).await?;
            if self.expected.can_hold(&header) {
                return u32::try_from(position).ok();
            }
            at = position;
        }
    }

    fn save(&self) -> Saved {
        (self.out.clone(), self.builder.mark())
    }

    fn restore(&mut self, (out, mark): Saved) {
        self.out = out;
        self.builder.restore(mark);
    }

    fn keep(&mut self, header: &BatchHeader, meta: &BatchMeta) {
        self.index(header);
        let out = &mut self.out;
        let (epoch, base) = (header.leader_epoch, header.base_offset);
        if let Some(latest) = out.state.epochs.latest()
            && latest.epoch > epoch
            && latest.start <= base
        {
            sometimes!(Rare: "recovery drops a leader epoch without records");
            // This replica led an epoch without records, and then fetched records of an older one.
            (out.state.epochs).truncate_from_end(latest.start.end_before());
        }
        if let Some(aborted) = out.state.apply(Mono::default(), epoch, base, meta).aborted {
            self.builder.note_aborted(aborted.into());
        }
        out.end = header.next_offset();
        if out.end <= self.expected.expired_end {
            out.state.producers.forget_expired(meta);
        }
    }

    /// The batch fails its CRC. Its header stays in the chain, which proves the batches around it.
    fn keep_damaged(&mut self, header: &BatchHeader, flaw: Flaw) {
        self.index(&BatchHeader {
            max_timestamp: TimestampMs(-1),
            ..*header
        });
        match header.attributes.is_control() {
            true => self.out.lost_to(header.next_offset(), flaw),
            false => self.out.damaged_to(header.next_offset(), flaw),
        }
    }

    /// Adds the next batch to the index, and advances past it.
    fn index(&mut self, header: &BatchHeader) {
        self.close_hole(header.base_offset.end_before());
        if self.at == 0 {
            self.out.first_timestamp = header.max_timestamp.0;
        }
        self.builder.note(header, self.at);
        self.at += header.total_size() as u32;
        self.out.epoch = header.leader_epoch;
        self.out.position = self.at;
        self.out.waypoints.note(Waypoint {
            position: self.at,
            chain: self.builder.chain(),
        });
    }

    fn close_hole(&mut self, to: NextOffset) {
        if let Some(flaw) = self.out.hole.take() {
            self.out.lost_to(to, flaw);
            self.builder.break_interval();
        }
    }

    /// Whether the batch can be the next one, by its offsets, its leader epoch and its kind.
    fn continues(&self, header: &BatchHeader) -> bool {
        let next = self.out.end.position();
        let may_skip = !self.expected.dense || self.out.hole.is_some();
        let (epoch, last) = (header.leader_epoch, self.out.epoch);
        (header.base_offset == next || may_skip && header.base_offset > next)
            && self.expected.can_hold(header)
            && self.expected.can_have_epoch(self.out.end, epoch, last)
            && !self.expected.is_stray_metadata(header)
    }

    /// What is at the next position: its header if there is one, and its effect if it is valid.
    async fn examine(&mut self) -> (Found, Option<BatchHeader>, Option<BatchMeta>) {
        let (at, len) = (u64::from(self.at), self.source.len());
        let unreadable = |header| (Found::Unreadable, header, None);
        let Ok(head) = self.source.bytes(at, HEADER_SIZE).await else {
            return unreadable(None);
        };
        if is_zero(&head) {
            match self.source.is_zero(at, len).await {
                Ok(true) => return (Found::Nothing, None, None),
                Ok(false) => {}
                Err(_) => return unreadable(None),
            }
        }
        let Ok(header) = BatchHeader::parse(&head) else {
            return (Found::Invalid, None, None);
        };
        let meta = match self.source.valid_batch(at, &header).await {
            Ok(Some(batch)) => batch_meta::of_batch(&header, &batch),
            Ok(None) => return (Found::Invalid, Some(header), None),
            Err(_) => return unreadable(Some(header)),
        };
        match self.continues(&header) {
            true => (Found::Valid, Some(header), Some(meta)),
            false => (Found::Foreign, Some(header), None),
        }
    }

    /// Whether the job of the last claim did not finish, because one of its sectors was never
    /// written. Then incomplete batches are torn. Garbage alone could be later damage, and an
    /// unreadable sector proves nothing.
    async fn is_unfinished(&mut self) -> bool {
        let Some(claim) = self.expected.claim() else {
            return false;
        };
        if self.source.len() == u64::from(self.at) {
            sometimes!(Uncommon: "recovery finds the cut of an interrupted recovery");
            // An earlier recovery has cut the file here, and was interrupted.
            return true;
        }
        (claim.has_missing_sector(self.source).await).unwrap_or(false)
    }
}

fn unreadable_end(at: u32) -> io::Error {
    io::Error::other(format!(
        "the disk refuses to read at byte {at}, and nothing tells whether records are there: the \
         log stays closed and its files as they are. To give up what may be there, stop the node, \
         and run `ottla log repair`"
    ))
}

fn reason(found: Found) -> &'static str {
    match found {
        Found::Foreign => {
            "a whole batch of another place lies there: the disk misplaced a write, or kept an old one, \
             and cannot be trusted"
        }
        Found::Nothing => "nothing lies there",
        Found::Invalid => "the bytes there fail their checksum",
        Found::Unreadable => "the disk refuses to read there",
        Found::Valid => unreachable!("a valid batch is kept"),
    }
}

impl Scanned {
    /// The log continues with damaged records up to `to`.
    fn damaged_to(&mut self, to: NextOffset, flaw: Flaw) {
        let from = self.end.position();
        match self.faulty.last_mut() {
            _ if to <= self.end => return,
            Some((last, _)) if last.to == self.end => last.to = to,
            _ => self.faulty.push((FaultyRange { from, to }, flaw)),
        }
        self.end = to;
    }

    /// The same if markers can be among them. The open transactions may have been aborted there, so
    /// the damage starts with the oldest of them.
    fn lost_to(&mut self, to: NextOffset, flaw: Flaw) {
        if to <= self.end {
            return;
        }
        self.damaged_to(to, flaw);
        if to <= self.log_start.end_before() {
            self.state.producers.skip_deleted_batches();
        }
        if let Some((first, _)) = self.state.producers.open_transactions().next()
            && let Some((range, _)) = self.faulty.last_mut()
        {
            sometimes!(Rare: "damage may hide the marker of an open transaction");
            range.from = range.from.min(first);
        }
    }

    /// The messages for the operator, one for each damaged range.
    pub(crate) fn alarms(&self, path: &Path) -> impl Iterator<Item = String> {
        self.faulty.iter().map(|(range, flaw)| {
            let (position, reason) = (flaw.position, reason(flaw.found));
            let place = format!("{} at byte {position}: {reason}", path.display());
            damage(range, &place)
        })
    }
}

/// The message for a damaged range: what, where, and what to do.
pub(crate) fn damage(range: &FaultyRange, place: &str) -> String {
    let (from, to) = (range.from, range.to);
    format!(
        "records {from} up to {to} (exclusive) were acknowledged and are damaged ({place}). Fetches of \
         them get CORRUPT_MESSAGE, all others are served. If another replica is in sync, the node copies \
         them from there. Otherwise stop the node, and run `ottla log repair`, which gives them up and keeps all \
         intact records. If you have a good copy of the file, put it in its place first, and add `--reread`"
    )
}
