//! Reads the batches of a segment from its start, and decides about each place with
//! [`crate::torn_tail`].

use std::io;
use std::path::Path;

use env::Disk;
use partition::{Applied, LogState};
use records::BatchHeader;
use records::layout::HEADER_SIZE;
use types::{LeaderEpoch, Mono, NextOffset, Offset, mutant};

use crate::batch_meta;
use crate::claims::{SECTOR, SectorState};
use crate::expectation::Expectation;
use crate::index::{BuilderMark, IndexBuilder};
use crate::source::{Source, is_zero};
use crate::state::{FaultyRange, Mark};
use crate::torn_tail::{Claimed, Found, Verdict, verdict};

/// The result of a scan.
pub(crate) struct Scanned {
    pub(crate) builder: IndexBuilder,
    /// The end of the log, up to this segment.
    pub(crate) end: NextOffset,
    /// The end of the batches in the file.
    pub(crate) position: u32,
    pub(crate) first_timestamp: i64,
    pub(crate) faulty: Vec<FaultyRange>,
    /// For each damaged range, its position in the file and the reason.
    pub(crate) reasons: Vec<(u32, &'static str)>,
    /// The rest of the file after `position` is torn.
    pub(crate) torn: bool,
    /// Records before `end` are missing after `position`.
    pub(crate) hole_at_end: bool,
    /// The state of the log at its end.
    pub(crate) state: LogState,
}

/// Scans a segment. `state` is the state of the log before it.
///
/// # Errors
/// The disk could not read a place about which nothing is known.
pub(crate) async fn scan<D: Disk>(
    source: &mut Source<D>,
    expected: &Expectation<'_>,
    state: LogState,
) -> io::Result<Scanned> {
    let out = Scanned {
        builder: IndexBuilder::new(expected.base, expected.seed, expected.interval),
        end: NextOffset(expected.base),
        position: 0,
        first_timestamp: -1,
        faulty: Vec::new(),
        reasons: Vec::new(),
        torn: false,
        hole_at_end: false,
        state,
    };
    let scan = Scan {
        source,
        expected,
        epoch: expected.epoch,
        marks: expected.chain_marks(),
        damage: None,
        unproven: Vec::new(),
        out,
    };
    scan.run().await
}

struct Scan<'a, D: Disk> {
    source: &'a mut Source<D>,
    expected: &'a Expectation<'a>,
    /// The newest leader epoch so far.
    epoch: LeaderEpoch,
    /// The remaining [`Expectation::chain_marks`]. Empty after damage, because the checksum chain
    /// is broken.
    marks: Vec<(Mark, Offset)>,
    /// The position of the last damage, if a misdirected write can be the reason.
    damage: Option<u64>,
    /// The last batch, if only its checksum shows that it is valid. After damage, all batches since
    /// then.
    unproven: Vec<Unproven>,
    out: Scanned,
}

/// The largest write of a disk, in bytes.
const WRITE_MAX: u64 = 2 << 20;

/// A kept batch, and the state before it.
struct Unproven {
    base: Offset,
    position: u32,
    builder: BuilderMark,
    epoch: LeaderEpoch,
    applied: Applied,
}

impl<D: Disk> Scan<'_, D> {
    async fn run(mut self) -> io::Result<Scanned> {
        loop {
            self.check_chain();
            let at = u64::from(self.out.position);
            let mut claimed = self.expected.claimed(self.out.end);
            let (found, header) = self.examine(at, claimed).await;
            if claimed == Claimed::Intended && found != Found::Valid && self.is_unfinished().await {
                claimed = Claimed::Unfinished;
            }
            let later = match found {
                Found::Valid | Found::Nothing => None,
                _ => self.next_of_this_log(at + 1, self.out.end.position()).await,
            };
            match verdict(claimed, found, later.is_some()) {
                Verdict::Keep => {
                    let header = header.expect("a valid batch has a header");
                    self.keep(at, &header).await?;
                }
                Verdict::End => return Ok(self.out),
                Verdict::Faulty if mutant!("STO-03") => {
                    self.out.torn = true;
                    return Ok(self.out);
                }
                Verdict::Truncate => {
                    self.out.torn = true;
                    return Ok(self.out);
                }
                Verdict::Faulty => {
                    let later = self.find_damaged_range(at, found, later).await;
                    if !self.skip_damage(header, later) {
                        return Ok(self.out);
                    }
                }
                Verdict::Refuse => {
                    return Err(io::Error::other(format!(
                        "the disk refuses to read at byte {at}, and nothing tells whether records are there: the \
                         log stays closed and its files as they are. To give up what may be there, stop the node, \
                         put a copy in the file's place that has zeros where nothing can be read, and start again"
                    )));
                }
            }
        }
    }

    /// The batch at `at` belongs to the log.
    async fn keep(&mut self, at: u64, header: &BatchHeader) -> io::Result<()> {
        let meta = batch_meta::at(self.source, at, header).await?;
        let meta = meta.unwrap_or_else(|| batch_meta::of_header(header));
        let out = &mut self.out;
        let (epoch, base) = (header.leader_epoch, header.base_offset);
        if let Some(latest) = out.state.epochs.latest()
            && latest.epoch > epoch
            && latest.start <= base
        {
            // This replica led an epoch without records, and then fetched records of an older one.
            let epochs = &mut out.state.epochs;
            epochs.truncate_from_end(latest.start.end_before(), header.next_offset());
        }
        let applied = out.state.apply(Mono::default(), epoch, base, &meta);
        if self.damage.is_none_or(|damage| at - damage > WRITE_MAX) {
            self.damage = None;
            self.unproven.clear();
        }
        self.unproven.push(Unproven {
            base,
            position: out.position,
            builder: out.builder.mark(),
            epoch: self.epoch,
            applied,
        });
        self.epoch = epoch;
        if at == 0 {
            out.first_timestamp = header.max_timestamp.0;
        }
        out.builder.note(header, out.position);
        if let Some(aborted) = applied.aborted {
            out.builder.note_aborted(aborted.into());
        }
        out.position += header.total_size() as u32;
        out.end = header.next_offset();
        Ok(())
    }

    /// There is damage at `at`. Finds the damaged range, which can include earlier batches, and
    /// returns the batch with which the log continues. `later` is the next valid batch.
    async fn find_damaged_range(&mut self, at: u64, found: Found, later: Later) -> Later {
        self.marks.clear();
        let mut unproven = std::mem::take(&mut self.unproven);
        let before = self.damage.take();
        if let Some(known) = self.expected.known(self.out.end) {
            let why = match found {
                Found::Foreign => "they were damaged before",
                _ => reason(found),
            };
            self.out.reasons.push((self.out.position, why));
            // The marks that showed its end may not exist any more.
            let last = Offset(known.to.0 - 1);
            return self.next_of_this_log(at + 1, last).await;
        }
        // An unreadable place was not caused by another write.
        self.damage = (found != Found::Unreadable).then_some(at);
        if before.is_some() && self.damage.is_some() && !unproven.is_empty() && !mutant!("STO-22/d")
        {
            // Valid batches between two damaged places that are close together. A misdirected write
            // of another log has this effect. So they count as damaged, too.
            let first = unproven[0].base;
            self.epoch = unproven[0].epoch;
            for batch in unproven.iter().rev() {
                self.out.take_back(batch);
            }
            let damaged = self.out.faulty.pop().expect("there is damage before them");
            self.out.end = damaged.from.end_before();
            return self.next_of_this_log(at + 1, Offset(first.0 - 1)).await;
        }
        if let Some(batch) = unproven.pop()
            && let Some(next) = self.displaced(&batch, at).await
        {
            self.out
                .reasons
                .push((batch.position, reason(Found::Foreign)));
            self.epoch = batch.epoch;
            self.out.take_back(&batch);
            return Some(next);
        }
        self.out.reasons.push((self.out.position, reason(found)));
        later
    }

    /// Continues at `later`, after the damaged range. Returns false if there is nothing more. Then
    /// `header` is the visible part of the damaged batch.
    fn skip_damage(&mut self, header: Option<BatchHeader>, later: Later) -> bool {
        let out = &mut self.out;
        let from = out.end.position();
        match later {
            Some((position, header)) => {
                out.end = header.base_offset.end_before();
                out.position = position as u32;
                out.builder.break_interval();
            }
            None => {
                let known = self.expected.known(out.end);
                let to = self.expected.claimed_end(out.end, header);
                out.end = known.map_or(to, |range| to.max(range.to));
                out.hole_at_end = true;
            }
        }
        out.faulty.push(FaultyRange { from, to: out.end });
        later.is_some()
    }

    /// Finds a batch at or after `at` whose offsets `batch` also has. Then `batch` is not the one
    /// that was written there, but has a wrong length, wrong offsets or a wrong leader epoch.
    async fn displaced(&mut self, batch: &Unproven, at: u64) -> Later {
        if !self.expected.dense {
            return None;
        }
        let (position, next) = self.next_of_this_log(at, batch.base).await?;
        let is_taken = next.base_offset.end_before() <= self.out.end;
        (is_taken && next.leader_epoch >= batch.epoch).then_some((position, next))
    }

    /// The next valid batch from `from` on that is after the offset `after` and can belong to this
    /// log. Misdirected writes can contain valid batches of other logs.
    async fn next_of_this_log(&mut self, mut from: u64, after: Offset) -> Later {
        loop {
            let (position, header) = self.source.find_batch(from, after).await?;
            if self.expected.fits(position, &header) {
                return Some((position, header));
            }
            from = position + 1;
        }
    }

    /// Compares the checksum chain with the mark at this place. If it differs, some batches belong
    /// to another place or are old. If it is equal, everything before is correct.
    fn check_chain(&mut self) {
        let out = &mut self.out;
        let (position, end, chain) = (out.position, out.end, out.builder.chain());
        let here = |mark: &Mark| mark.position == position && mark.offset == end;
        let mut marks = self.marks.iter().filter(|(mark, _)| here(mark));
        let wrong = marks.clone().find(|(mark, _)| mark.chain != chain);
        if let Some((mark, from)) = wrong {
            out.faulty.push(FaultyRange {
                from: (*from).max(Offset(0)),
                to: mark.offset,
            });
            out.reasons.push((mark.position, OTHER_BATCHES));
            out.builder.break_interval();
            self.marks.clear();
        } else if marks.next().is_some() {
            self.unproven.clear();
        }
    }

    /// What is at `at`, with its header if there is one.
    async fn examine(&mut self, at: u64, claimed: Claimed) -> (Found, Option<BatchHeader>) {
        let (expected, next) = (self.expected, self.out.end);
        let source = &mut *self.source;
        let unreadable = (Found::Unreadable, None);
        let Ok(head) = source.bytes(at, HEADER_SIZE).await else {
            return if mutant!("STO-31") {
                (Found::Nothing, None)
            } else {
                unreadable
            };
        };
        if is_zero(&head) {
            match source.is_zero(at, source.len()).await {
                Ok(true) => return (Found::Nothing, None),
                Ok(false) => {}
                Err(_) => return unreadable,
            }
        }
        let Ok(header) = BatchHeader::parse(&head) else {
            return (Found::Invalid, None);
        };
        match source.valid_batch(at, &header).await {
            Ok(Some(_)) => {}
            Ok(None) if at + header.total_size() as u64 <= source.len() && mutant!("STO-01") => {}
            Ok(None) => return (Found::Invalid, Some(header)),
            Err(_) if mutant!("STO-31") => return (Found::Nothing, None),
            Err(_) => return (Found::Unreadable, Some(header)),
        }
        let in_place = if expected.dense {
            header.base_offset == next.position()
        } else {
            header.base_offset >= next.position()
        };
        // A batch with an offset too far from the segment's base belongs elsewhere. The checksum
        // does not cover the offset, so one flipped bit can cause this.
        let distance = header.base_offset.0.checked_sub(expected.base);
        let furthest = i64::from(i32::MAX) - i64::from(header.last_offset_delta.max(0));
        let in_reach = distance.is_some_and(|distance| (0..=furthest).contains(&distance));
        let fits = in_place && in_reach && (expected.fits(at, &header) || mutant!("STO-22/c"));
        // It was known as another log's batch, and the marks that showed this may not exist any
        // more.
        let is_known = expected.known(next).is_some()
            && !matches!(claimed, Claimed::Absent | Claimed::Unknown);
        let valid = fits && header.leader_epoch >= self.epoch && !is_known;
        (
            if valid { Found::Valid } else { Found::Foreign },
            Some(header),
        )
    }

    /// Whether the job of the last claim did not finish, because one of its sectors was never
    /// written. Then incomplete batches are torn. Garbage alone could be later damage, and an
    /// unreadable sector proves nothing.
    async fn is_unfinished(&mut self) -> bool {
        if mutant!("STO-01/b") {
            return true;
        }
        let Some(claim) = self.expected.claim() else {
            return false;
        };
        let sector = SECTOR as u32;
        let first = claim.confirmed.position / sector * sector;
        for position in (first..claim.intended.position).step_by(SECTOR) {
            match self.source.bytes(u64::from(position), SECTOR).await {
                Ok(bytes) if claim.compare_sector(position, &bytes) == SectorState::Missing => {
                    return true;
                }
                Ok(_) => {}
                Err(_) => return mutant!("STO-31"),
            }
        }
        false
    }
}

/// The next valid batch of the log, with its position.
type Later = Option<(u64, BatchHeader)>;

impl Scanned {
    fn take_back(&mut self, batch: &Unproven) {
        self.builder.restore(batch.builder);
        self.state.take_back(batch.applied);
        self.end = batch.base.end_before();
        self.position = batch.position;
        if self.position == 0 {
            self.first_timestamp = -1;
        }
    }
}

const OTHER_BATCHES: &str = "whole batches lie there that are not the ones which were written: the disk \
     lost or misplaced a write and cannot be trusted";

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
    /// The messages for the operator, one for each damaged range.
    pub(crate) fn alarms(&self, path: &Path) -> impl Iterator<Item = String> {
        let ranges = self.faulty.iter().zip(&self.reasons);
        ranges.map(|(range, (position, reason))| {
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
         them get CORRUPT_MESSAGE, all others are served. To get them back, stop the node, put a good copy \
         of the file in its place and run `ottla log repair --reread`; to give them up, let consumers go on at \
         {to}, or delete records up to there. `ottla log verify` looks for more"
    )
}
