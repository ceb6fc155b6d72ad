//! A share partition: which records of one partition a share group has got, and what became of them.
//!
//! It lives on the leader of the partition. The share coordinator stores its state, but not its locks.
//!
//! ```text
//!              acquire                 accept
//!  Available ──────────▶ Acquired ──────────────────────────────▶ Acknowledged
//!      ▲                  │    │
//!      └──────────────────┘    └──▶ Archiving ── dead letter ───▶ Archived
//!   release, end of the lock      reject, or the last delivery
//!   or of the session             (without dead letters: Archived at once)
//! ```
//!
//! An available record is also given up if the log loses it, or if its delay cannot be read and it can get a
//! dead letter.
//!
//! A change counts only when it is stored. Until then its acknowledgement is not answered, its record
//! is not delivered again, and the next record with its key waits. One write is under way at a time, and
//! carries all changes since the last one.
//!
//! Source: KIP-932, KIP-1191, KIP-1206, KIP-1222. See also docs/differences-from-kafka.md.

mod read;
mod settings;

mod acknowledge;
mod acquire;
mod dead_letters;
mod in_flight;
mod losses;
mod writes;

mod window;

use protocol::Str;
use types::{ErrorCode, Mono, NextOffset, Now, Offset, sometimes};

pub use acknowledge::{Acknowledgements, Refusal, Selection};
pub use acquire::{Acquired, Delivery, Demand};
pub use dead_letters::DeadLetter;
pub use in_flight::InFlight;
pub use read::{AbortedTransaction, Content, LogBatch, LogRead, NEVER, RecordFacts, whole_batches};
pub use settings::{Rules, Settings};
pub use writes::StateWrite;

use crate::{Cause, DeliveryState, Loss, Losses, Notes, StateBatch};
use window::{Run, State, Stored, Wait, Window};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SharePartition {
    settings: Settings,
    window: Window,
    /// Whether a write has succeeded since the load, the last failure and the last [`Input::Confirm`].
    /// No record is acquired before.
    confirmed: Stored,
    /// Whether something has changed since the last write began.
    has_changes: bool,
    is_writing: bool,
    is_writing_dead_letters: bool,
    /// The tokens of requests that wait for a write.
    waiting: Vec<(u64, Stored)>,
    first_waits: [Option<Wait>; 2],
    /// See [`Notes::deleted_end`].
    deleted_end: i64,
    losses: Losses,
    /// A run of deleted records takes only one place of the window while it waits for its dead letters.
    /// Otherwise a dead-letter topic that is down would stop the queue after each deletion.
    extra_room: i64,
}

#[derive(Debug)]
pub enum Input<'a> {
    Acknowledge {
        token: u64,
        member: &'a Str,
        acknowledgements: &'a Acknowledgements,
    },
    /// An operator takes records from their members, or ends their delay. They are available at once.
    Release {
        token: u64,
        selection: &'a Selection,
    },
    /// The session of this member has ended.
    Left(&'a Str),
    /// The state may have been reset or deleted. A write finds out.
    Confirm,
    /// The result of [`Effect::Write`]. After an error, the changes are written again.
    Written(Result<(), ErrorCode>),
    /// The dead letters of [`Effect::WriteDeadLetters`] before this offset are written. The others are
    /// asked for again.
    DeadLettersWritten(NextOffset),
    LogStart(Offset),
    /// Retention is about to delete the records before this offset. `read` should contain
    /// [`SharePartition::next_to_expire`].
    Expire {
        before: Offset,
        read: &'a LogRead,
    },
    Configure(Settings),
    /// [`SharePartition::deadline`] has passed.
    Timer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Answer(u64, Result<(), Refusal>),
    Write(StateWrite),
    WriteDeadLetters(Vec<DeadLetter>),
    /// For the log. It comes before the write, so a crash can repeat it.
    GaveUp(Loss),
}

impl SharePartition {
    /// Continues from the state of the coordinator. `batches` are sorted and do not overlap.
    ///
    /// It writes before it delivers, because `start_offset` may come from `share.auto.offset.reset`.
    /// Otherwise the next leader would choose another start, and skip the records between the two.
    #[must_use]
    pub fn load(
        now: Now,
        settings: Settings,
        start_offset: Offset,
        batches: &[StateBatch],
        notes: &Notes,
    ) -> SharePartition {
        let mut window = Window::new(start_offset.0);
        for batch in batches {
            sometimes!(Uncommon: "a share partition loads an unwritten dead letter"
                if batch.delivery_state == DeliveryState::Archiving);
            let offsets = batch.first_offset.0..batch.last_offset.0.saturating_add(1);
            let count = batch.delivery_count;
            window.extend(offsets.end);
            // The cause is not stored, and can differ within a batch.
            let middle = notes.deleted_end.0.clamp(offsets.start, offsets.end);
            let mut restore = |offsets, is_deleted| {
                window.update(offsets, |run| {
                    run.count = count;
                    run.state = match batch.delivery_state {
                        DeliveryState::Available | DeliveryState::Acquired => {
                            State::Available(None)
                        }
                        DeliveryState::Archiving => State::Archiving {
                            cause: match count {
                                _ if count >= settings.delivery_limit => Cause::DeliveryLimit,
                                _ if is_deleted => Cause::Deleted,
                                0 => Cause::UnreadableDelay,
                                _ => Cause::Rejected,
                            },
                            is_sent: false,
                        },
                        finished => State::Finished(finished),
                    };
                })
            };
            restore(offsets.start..middle, true);
            restore(middle..offsets.end, false);
        }
        // Deleted records that members held have no batch. The first step gives them up.
        window.extend(notes.deleted_end.0);
        window.drop_finished();
        let mut loaded = SharePartition {
            settings: settings.clone(),
            window,
            confirmed: Stored::No,
            has_changes: true,
            is_writing: false,
            is_writing_dead_letters: false,
            waiting: Vec::new(),
            // The first step begins that write.
            first_waits: [Some(Wait::Timer(now.mono)), None],
            deleted_end: notes.deleted_end.0,
            losses: notes.losses,
            extra_room: 0,
        };
        loaded.configure(settings);
        loaded
    }

    /// Lets each record that was delivered wait for its whole back-off, because nobody knows how much of it
    /// is over. Call it only if another leader has written the state. If each load did this, workers that
    /// come and go might never see the end of a back-off.
    pub fn restart_backoffs(&mut self, now: Mono) {
        self.window.update_all(|run| {
            if run.state == State::Available(None) {
                let end = self.settings.backoff_end(now, run.count);
                run.state = State::Available(end.map(Wait::Timer));
            }
        });
    }

    /// Takes over the keys and delays that were known before a load. Otherwise all records that wait
    /// are read again before any other is delivered. No other node may have led in between.
    pub fn keep_inspections(&mut self, before: &SharePartition) {
        if before.settings.rules != self.settings.rules {
            return;
        }
        let is_available = |run: &Run| matches!(run.state, State::Available(_));
        let known = before.window.runs().iter();
        for old in known.filter(|run| run.is_inspected && is_available(run)) {
            // The coordinator has no state after the last record that was delivered.
            if old.count == 0 && old.first == self.window.end() && self.has_room() {
                self.window.extend(old.end);
            }
            self.window.update(old.first..old.end, |run| {
                // A reset can bring back a delay that an operator has ended.
                if is_available(run) && run.count == old.count {
                    (run.key, run.is_inspected) = (old.key, true);
                    run.state = State::Available(old.wait().filter(|_| old.count == 0));
                }
            });
        }
    }

    pub fn step(&mut self, now: Now, input: Input<'_>, effects: &mut Vec<Effect>) {
        self.expire(now);
        match input {
            Input::Acknowledge {
                token,
                member,
                acknowledgements,
            } => match self.acknowledge(now.mono, member, acknowledgements) {
                Ok(has_changed) => self.answer(token, has_changed, effects),
                Err(refusal) => effects.push(Effect::Answer(token, Err(refusal))),
            },
            Input::Release { token, selection } => {
                let has_changed = self.release(selection);
                self.answer(token, has_changed, effects);
            }
            Input::Left(member) => self.member_left(now.mono, member),
            Input::Confirm => (self.confirmed, self.has_changes) = (Stored::No, true),
            Input::Written(result) => self.written(result, effects),
            Input::DeadLettersWritten(end) => self.dead_letters_written(end),
            Input::LogStart(start) => self.log_starts_at(start),
            Input::Expire { before, read } => self.expire_records(before, read),
            Input::Configure(settings) => self.configure(settings),
            Input::Timer => {}
        }
        self.end_step(now, effects);
    }

    /// A step that gives a member records. `read` should contain [`SharePartition::next_offset`].
    pub fn acquire(
        &mut self,
        now: Now,
        demand: &Demand,
        read: &LogRead,
        effects: &mut Vec<Effect>,
    ) -> Acquired {
        self.expire(now);
        let acquired = self.lock_records(now, demand, read);
        self.end_step(now, effects);
        acquired
    }

    /// No lock ends before `until`. After a pause of the process, acknowledgements wait in the sockets.
    pub fn hold_locks(&mut self, until: Mono) {
        self.window.update_all(|run| {
            if let State::Acquired(lock) = &mut run.state {
                lock.until = lock.until.max(until);
            }
        });
        // Without locks, the timer that begins the first write must stay.
        if (self.window.runs().iter()).any(|run| matches!(run.state, State::Acquired(_))) {
            self.first_waits = self.window.first_waits();
        }
    }

    /// When the next lock, back-off or delay ends. A jump of the wall clock changes the answer.
    #[must_use]
    pub fn deadline(&self, now: Now) -> Option<Mono> {
        let waits = self.first_waits.iter().flatten();
        waits.map(|wait| wait.end(now)).min()
    }

    /// All records before this offset are finished.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        Offset(self.window.start())
    }

    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether some records are begun but not finished.
    #[must_use]
    pub fn has_unfinished(&self) -> bool {
        self.window.unfinished() > 0
    }

    /// Whether nothing is lost if this is dropped and loaded again.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        let is_busy = |run: &Run| match run.state {
            State::Available(not_before) => not_before.is_some() && run.count > 0,
            State::Acquired(_) | State::Archiving { .. } => true,
            State::Finished(_) => false,
        };
        !self.is_writing && !self.has_changes && !self.window.runs().iter().any(is_busy)
    }

    fn end_step(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.count_losses(now, effects);
        self.write(effects);
        self.write_dead_letters(effects);
        self.first_waits = self.window.first_waits();
        self.window.check();
    }

    fn expire(&mut self, now: Now) {
        if self.deadline(now).is_none_or(|at| at > now.mono) {
            return;
        }
        let (settings, has_changes) = (&self.settings, &mut self.has_changes);
        self.window.update_all(|run| match run.state {
            _ if run.wait().is_none_or(|wait| wait.end(now) > now.mono) => {}
            State::Available(_) => run.state = State::Available(None),
            _ => {
                sometimes!(Uncommon: "a lock expires");
                run.give_back(settings, settings.backoff_end(now.mono, run.count));
                *has_changes = true;
            }
        });
    }

    fn configure(&mut self, settings: Settings) {
        let has_new_rules = settings.rules != self.settings.rules;
        let has_new_order =
            settings.rules.is_ordered_by_key != self.settings.rules.is_ordered_by_key;
        let has_changes = &mut self.has_changes;
        self.window.update_all(|run| {
            if has_new_order {
                (run.key, run.is_inspected) = (None, false);
            } else if has_new_rules && matches!(run.state, State::Available(_)) {
                run.is_inspected = false;
            }
            match run.state {
                State::Available(_) if run.count >= settings.delivery_limit => {
                    sometimes!(Rare: "a loaded record is at its delivery limit");
                    run.give_up(&settings, Cause::DeliveryLimit);
                }
                State::Available(_) if run.count == 0 && has_new_rules => {
                    run.state = State::Available(None);
                }
                State::Available(Some(Wait::Date(NEVER))) if settings.has_dead_letters => {
                    run.give_up(&settings, Cause::UnreadableDelay);
                }
                State::Archiving { .. } if !settings.has_dead_letters => {
                    run.finish(DeliveryState::Archived);
                }
                _ => {}
            }
            *has_changes |= run.stored == Stored::No;
        });
        self.settings = settings;
    }
}
