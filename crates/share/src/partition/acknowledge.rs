//! Ends and renews locks: acknowledgements of members, the end of a session, and an operator's release.

use std::ops::Range;

use protocol::Str;
use types::{ErrorCode, Mono, sometimes};

use super::SharePartition;
use super::window::{Run, State};
use crate::{Cause, DeliveryState};

/// What a member says about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Verdict {
    /// The offset has no record.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Acknowledgement {
    offsets: Range<i64>,
    verdict: Verdict,
}

/// The acknowledgements of one request for one partition: sorted, and without overlaps.
///
/// Each batch has one verdict for all its offsets, or one for each. So this is no larger than its request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acknowledgements(Vec<(Range<i64>, Vec<Verdict>)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub error: ErrorCode,
    pub message: &'static str,
}

/// Acquired records that an operator names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// `None` for all members.
    member: Option<Str>,
    pub(super) offsets: Vec<Range<i64>>,
    /// Whether it includes records that wait for a delay or a back-off.
    has_delayed: bool,
}

impl Acknowledgements {
    /// Adds a batch of a request. `types` has one code for all offsets, or one for each.
    ///
    /// **Errors**: `INVALID_REQUEST`. Then none of the acknowledgements must be used.
    pub fn add(
        &mut self,
        (first, last): (i64, i64),
        types: &[i8],
        may_renew: bool,
    ) -> Result<(), Refusal> {
        let invalid = |message| {
            let error = ErrorCode::INVALID_REQUEST;
            Err(Refusal { error, message })
        };
        let earliest = self.0.last().map_or(0, |(offsets, _)| offsets.end);
        if first < earliest || last < first || last == i64::MAX {
            return invalid("The offsets of acknowledgements must ascend and must not overlap.");
        }
        if types.len() != 1 && types.len() as i64 != last - first + 1 {
            return invalid("A batch needs one acknowledge type, or one for each offset.");
        }
        let mut verdicts = Vec::with_capacity(types.len());
        for code in types {
            verdicts.push(match code {
                0 => Verdict::Gap,
                1 => Verdict::Accept,
                2 => Verdict::Release,
                3 => Verdict::Reject,
                4 if may_renew => Verdict::Renew,
                4 => return invalid("A renewal needs version 2 of the request, and IsRenewAck."),
                _ => return invalid("The acknowledge type is unknown."),
            });
        }
        self.0.push((first..last + 1, verdicts));
        Ok(())
    }

    /// Neighbouring offsets with the same verdict.
    fn runs(&self) -> impl Iterator<Item = Acknowledgement> {
        self.0.iter().flat_map(|(all, verdicts)| {
            let mut end = all.start;
            verdicts.chunk_by(|a, b| a == b).map(move |same| {
                let start = end;
                end = match verdicts.len() {
                    1 => all.end,
                    _ => start + same.len() as i64,
                };
                let (offsets, verdict) = (start..end, same[0]);
                Acknowledgement { offsets, verdict }
            })
        })
    }
}

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Refusal {
        let message = error.message();
        Refusal { error, message }
    }
}

impl Refusal {
    /// The member does not hold the record.
    pub const NOT_ACQUIRED: Refusal = Refusal {
        error: ErrorCode::INVALID_RECORD_STATE,
        message: "The record is not acquired. Its lock has ended, or the leader has changed.",
    };
}

impl SharePartition {
    /// Applies all acknowledgements or none. Returns whether a write is needed.
    ///
    /// As in Kafka, offsets before the start offset are no error: retention may have deleted them.
    pub(super) fn acknowledge(
        &mut self,
        now: Mono,
        member: &Str,
        acknowledgements: &Acknowledgements,
    ) -> Result<bool, Refusal> {
        for acknowledgement in acknowledgements.runs() {
            self.validate(member, &acknowledgement)?;
        }
        let (settings, mut has_changed) = (&self.settings, false);
        for Acknowledgement { offsets, verdict } in acknowledgements.runs() {
            self.window.update(offsets, |run| {
                has_changed |= verdict != Verdict::Renew;
                match verdict {
                    Verdict::Gap => run.archive(Some(Cause::Compacted)),
                    Verdict::Accept => run.finish(DeliveryState::Acknowledged),
                    Verdict::Release => {
                        run.give_back(settings, settings.backoff_end(now, run.count));
                    }
                    Verdict::Reject => run.give_up(settings, Cause::Rejected),
                    Verdict::Renew => {
                        if let State::Acquired(lock) = &mut run.state {
                            sometimes!(Uncommon: "a lock is renewed");
                            lock.until = now.after_ms(settings.lock_ms);
                        }
                    }
                }
            });
        }
        Ok(has_changed)
    }

    fn validate(&self, member: &Str, acknowledgement: &Acknowledgement) -> Result<(), Refusal> {
        let Acknowledgement { offsets, verdict } = acknowledgement;
        let refuse = |error, message| Err(Refusal { error, message });
        if offsets.end > self.window.end() {
            sometimes!(Rare: "an acknowledgement is past the window");
            return match self.window.runs() {
                [] => Err(Refusal::NOT_ACQUIRED),
                _ => refuse(
                    ErrorCode::INVALID_REQUEST,
                    "The offsets are past all acquired records.",
                ),
            };
        }
        for run in self.window.overlapping(offsets.clone()) {
            let State::Acquired(lock) = &run.state else {
                sometimes!(Uncommon: "an acknowledgement finds its record not acquired");
                return Err(Refusal::NOT_ACQUIRED);
            };
            let error = ErrorCode::INVALID_RECORD_STATE;
            if lock.member != *member {
                sometimes!(Rare: "an acknowledgement finds its record with another member");
                return refuse(error, "Another member has acquired the record.");
            }
            if *verdict == Verdict::Renew && !self.settings.may_renew {
                return refuse(error, "The group has share.renew.acknowledge.enable=false.");
            }
        }
        Ok(())
    }

    pub(super) fn member_left(&mut self, now: Mono, member: &Str) {
        let (settings, has_changes) = (&self.settings, &mut self.has_changes);
        self.window.update_all(|run| match &mut run.state {
            State::Acquired(lock) if lock.member == *member => {
                sometimes!(Uncommon: "a member leaves with acquired records");
                run.give_back(settings, settings.backoff_end(now, run.count));
                *has_changes = true;
            }
            _ => {}
        });
    }

    /// Returns whether any record was released.
    pub(super) fn release(&mut self, selection: &Selection) -> bool {
        let mut has_changed = false;
        for offsets in &selection.offsets {
            self.window.update(offsets.clone(), |run| {
                if selection.has(run) {
                    sometimes!(Rare: "an operator releases a shared record");
                    // Only a first delivery is delayed, so the stored count ends the delay for good.
                    run.count = run.count.max(1);
                    run.give_back(&self.settings, None);
                    has_changed = true;
                }
            });
        }
        has_changed
    }
}

impl Selection {
    /// The offsets of `named`, or all if it has none. Delayed records must be named.
    #[must_use]
    pub fn new(member: Option<Str>, named: Acknowledgements) -> Selection {
        let mut offsets: Vec<_> = named.0.into_iter().map(|(offsets, _)| offsets).collect();
        let has_delayed = member.is_none() && !offsets.is_empty();
        if offsets.is_empty() {
            offsets.push(0..i64::MAX);
        }
        Selection {
            member,
            offsets,
            has_delayed,
        }
    }

    pub(super) fn has(&self, run: &Run) -> bool {
        match &run.state {
            State::Acquired(lock) => self.member.as_ref().is_none_or(|it| *it == lock.member),
            State::Available(Some(_)) => self.has_delayed,
            _ => false,
        }
    }
}
