//! The state of M10. It carries out the effects of a share partition as the broker does.

use std::collections::BTreeSet;

use bytes::Bytes;
use kit::parts::{Broken, Shared, Spent};
use protocol::Str;
use share::DeliveryState;
use share::coordinator::{Initialize, NO_START, Read, Write};
use share::partition::{
    Acknowledgements, Content, DeadLetter, Demand, Effect, Input, LogBatch, LogRead, RecordFacts,
    Rules, Settings, SharePartition,
};
use types::{ErrorCode, LeaderEpoch, Mono, NextOffset, Now, Offset, Wall};

use super::coordinator::{Coordinator, KEY};
use super::{
    Action, BOUNDED, COUNTED, DELIVERY_LIMIT, DURABLE, Event, FENCED, FINAL, LETTER, NONE_SKIPPED,
    ONE_HOLDER, ORDERED, Shares, TRACED, UNFINISHED_MAX, WAITS,
};

const MEMBERS: [Str; 2] = [Str::from_static("a"), Str::from_static("b")];
/// A tick takes 1 ms, so a renewal can move the end of a lock.
const LOCK_MS: i64 = 2;
/// The back-off, and the time of the first record on the clock of each leader.
const WAIT_MS: i64 = 2;
const RECORDS_MAX: usize = 4;

#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct World {
    coordinator: Shared<Coordinator>,
    /// The index is the leader epoch.
    pub leaders: Vec<Shared<Leader>>,
    log: std::ops::Range<i64>,
    pub grants: BTreeSet<Grant>,
    pub late_writes: Vec<Write>,
    /// The state epoch that the group coordinator has given last.
    state_epoch: i32,
    /// The newest leader that has read the state.
    newest_reader: usize,
    /// The first offset that the group has got. It must get all later ones.
    first_delivered: Option<i64>,
    records: [Record; RECORDS_MAX],
    pub spent: Spent,
    pub broken: Broken,
}

/// A member has got a record from a leader, and has not ended that delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Grant {
    leader: usize,
    member: usize,
    offset: i64,
}

/// What has happened to a record since the last reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
struct Record {
    is_accepted: bool,
    /// It was rejected, or has had its last delivery.
    may_be_given_up: bool,
    has_letter: bool,
    /// The count of the last delivery whose release was answered.
    released: i16,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(crate) struct Leader {
    core: Option<SharePartition>,
    state_epoch: i32,
    now: Mono,
    write: Option<Write>,
    letters: Vec<DeadLetter>,
    /// For each record: who holds it, until when, and in which delivery.
    locks: [Option<(usize, Mono, i16)>; RECORDS_MAX],
    /// For each record: when its back-off ends, if the group has one.
    due: Option<[Mono; RECORDS_MAX]>,
    /// For each record: the acknowledgement that waits for its answer, and its delivery.
    unanswered: [Option<(i8, i16)>; RECORDS_MAX],
}

impl Leader {
    /// Ends the locks of which `has_ended` says so.
    fn end_locks(&mut self, has_ended: impl Fn(usize, Mono) -> bool) {
        for place in 0..RECORDS_MAX {
            if (self.locks[place].take_if(|lock| has_ended(lock.0, lock.1))).is_some() {
                self.back_off(place);
            }
        }
    }

    fn back_off(&mut self, place: usize) {
        if let Some(due) = &mut self.due {
            due[place] = self.now.after_ms(WAIT_MS);
        }
    }
}

/// Acknowledge types.
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

impl World {
    pub fn new(model: &Shares) -> World {
        let mut world = World {
            coordinator: Shared::new(Coordinator::new()),
            leaders: vec![Shared::new(Leader::default())],
            log: 0..if model.starts_late {
                0
            } else {
                model.keys.len() as i64
            },
            grants: BTreeSet::new(),
            late_writes: Vec::new(),
            state_epoch: 1,
            newest_reader: 0,
            first_delivered: (!model.starts_late).then_some(0),
            records: Default::default(),
            spent: Spent::default(),
            broken: Broken::default(),
        };
        world.initialize(model);
        world
    }

    /// `None` if the action is not possible.
    pub fn act(&mut self, model: &Shares, action: Action) -> Option<()> {
        let before = (self.state_epoch, self.coordinator.clone());
        match action {
            Action::Produce => {
                (self.log.end < model.keys.len() as i64).then(|| self.log.end += 1)?;
            }
            Action::Load(leader) => self.load(model, leader)?,
            Action::Fetch(leader, member) => self.fetch(model, leader, member)?,
            Action::Accept(grant) => self.acknowledge(grant, ACCEPT)?,
            Action::Say(grant, Event::Release) => self.acknowledge(grant, RELEASE)?,
            Action::Say(grant, Event::Reject) => self.acknowledge(grant, REJECT)?,
            Action::Say(grant, _) => self.acknowledge(grant, RENEW)?,
            Action::Store(leader) => self.store(leader)?,
            Action::StoreLate(place) => {
                let write = self.late_writes.remove(place);
                let _ = self.apply(write);
            }
            Action::WriteLetters(leader) => self.write_letters(leader)?,
            Action::HappenAt(leader, Event::Tick) => {
                self.advance(leader, self.leaders[leader].now.after_ms(1))?;
            }
            Action::HappenAt(leader, Event::Expire) => self.expire(leader)?,
            Action::HappenAt(leader, Event::Visit) => {
                self.step(leader, Input::LogStart(Offset(self.log.start)))?;
            }
            Action::HappenAt(leader, Event::Leave) => self.leave(leader)?,
            Action::HappenAt(leader, _) => {
                self.late_writes.push(self.leaders[leader].write.take()?);
                let timeout = Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
                self.step(leader, Input::Written(timeout))?;
            }
            Action::Happen(Event::FailOver) => self.leaders.push(Shared::new(Leader::default())),
            Action::Happen(Event::Delete) => (!self.log.is_empty()).then(|| self.log.start += 1)?,
            Action::Happen(Event::Reset) => self.reset(model),
            Action::Happen(_) => self.initialize(model),
        }
        if before.0 == self.state_epoch && before.1 != self.coordinator {
            self.check_stored(model, &before.1);
        }
        Some(())
    }

    pub fn is_empty(&self, model: &Shares) -> bool {
        self.coordinator.start_offset() == model.keys.len() as i64
    }

    /// Whether the newest leader finishes all records without further faults, if the members forget
    /// what they hold.
    pub fn drains(&self, model: &Shares) -> bool {
        let (mut world, leader) = (self.clone(), self.leaders.len() - 1);
        world.log.end = model.keys.len() as i64;
        // Its member opens a new session.
        world.step(leader, Input::Confirm);
        for _ in 0..10 * RECORDS_MAX {
            if world.is_empty(model) {
                return true;
            }
            world.grants.clear();
            let moved = (world.load(model, leader))
                .or_else(|| world.store(leader))
                .or_else(|| world.write_letters(leader))
                .or_else(|| world.fetch(model, leader, 0))
                .or_else(|| world.expire(leader));
            if moved.is_none() {
                break;
            }
            if let Some(grant) = world.grants.pop_first() {
                world.acknowledge(grant, ACCEPT);
            }
        }
        false
    }

    fn initialize(&mut self, model: &Shares) {
        let is_first = self.state_epoch == 1;
        let answer = self.coordinator.ask(Initialize {
            key: KEY,
            state_epoch: self.state_epoch,
            start_offset: if model.starts_late && is_first {
                NO_START
            } else {
                Offset(0)
            },
        });
        self.broken.unless(answer.is_ok(), FENCED);
    }

    fn reset(&mut self, model: &Shares) {
        self.state_epoch += 1;
        (self.records, self.first_delivered) = (Default::default(), Some(0));
        self.initialize(model);
    }

    fn load(&mut self, model: &Shares, leader: usize) -> Option<()> {
        self.leaders[leader].core.is_none().then_some(())?;
        let (key, leader_epoch) = (KEY, LeaderEpoch(leader as i32));
        let state = self.coordinator.ask(Read { key, leader_epoch }).ok()?;
        self.newest_reader = self.newest_reader.max(leader);
        let settings = Settings {
            lock_ms: LOCK_MS,
            delivery_limit: DELIVERY_LIMIT,
            unfinished_max: UNFINISHED_MAX,
            has_dead_letters: model.has_dead_letters,
            backoff_ms: if model.waits { WAIT_MS } else { 0 },
            rules: Rules {
                delay_ms: model.waits.into(),
                is_ordered_by_key: model.is_ordered(),
                ..Rules::default()
            },
            ..Settings::default()
        };
        let start = match state.start_offset {
            NO_START => Offset(self.log.end),
            start => start,
        };
        let core = SharePartition::load(
            Now::default(),
            settings,
            start,
            &state.batches,
            &state.notes,
        );
        *self.leaders[leader] = Leader {
            core: Some(core),
            state_epoch: state.state_epoch,
            due: model.waits.then(Default::default),
            ..Leader::default()
        };
        self.step(leader, Input::Timer).map(drop)
    }

    fn fetch(&mut self, model: &Shares, leader: usize, member: usize) -> Option<()> {
        let from = self.leaders[leader].core.as_ref()?.next_offset(Offset(0))?;
        if from.0 < self.log.start {
            let start = Offset(self.log.start);
            return self.step(leader, Input::LogStart(start)).map(drop);
        }
        let batch = |offset: i64| LogBatch {
            offsets: offset..offset + 1,
            bytes: Bytes::new(),
            content: match model.is_ordered() || model.waits {
                true => Content::Records(vec![RecordFacts {
                    offset,
                    key: (model.is_ordered())
                        .then(|| model.keys.as_bytes()[offset as usize].into()),
                    not_before: Wall(if model.waits && offset == 0 {
                        WAIT_MS
                    } else {
                        0
                    }),
                }]),
                false => Content::Unread,
            },
        };
        let read = LogRead::of(from, (from.0..self.log.end).map(batch).collect());
        read.has(from).then_some(())?;
        let demand = Demand {
            member: MEMBERS[member].clone(),
            from: Offset(0),
            records_max: 1,
            is_exact: true,
            batch_size: 1,
            bytes_max: 1,
            min_one: true,
        };
        let mut deliveries = Vec::new();
        self.step_with(leader, |core, now, effects| {
            deliveries = core.acquire(now, &demand, &read, effects).deliveries;
        })?;
        for delivery in deliveries {
            let offset = delivery.offsets.start;
            self.delivered(
                model,
                Grant {
                    leader,
                    member,
                    offset,
                },
                delivery.count,
            );
        }
        Some(())
    }

    fn delivered(&mut self, model: &Shares, grant: Grant, count: i16) {
        let (offset, place) = (grant.offset, grant.offset as usize);
        let leader = &mut self.leaders[grant.leader];
        let lock = (grant.member, leader.now.after_ms(LOCK_MS), count);
        let was_free = leader.locks[place].replace(lock).is_none();
        self.broken.unless(was_free, ONE_HOLDER);
        self.broken.unless(count <= DELIVERY_LIMIT, COUNTED);
        if let Some(due) = leader.due {
            let is_early = (offset, count) == (0, 1) && leader.now < Mono(0).after_ms(WAIT_MS);
            self.broken
                .unless(!is_early && leader.now >= due[place], WAITS);
        }
        self.grants.insert(grant);
        if leader.state_epoch != self.state_epoch {
            return;
        }
        self.first_delivered = Some(self.first_delivered.map_or(offset, |it| it.min(offset)));
        self.records[place].may_be_given_up |= count == DELIVERY_LIMIT;
        // A deposed leader cannot know what the next one has stored.
        if grant.leader == self.newest_reader {
            let is_over = |it| self.coordinator.state_of(it) != DeliveryState::Available;
            let keys = model.keys.as_bytes();
            let mut earlier =
                (self.log.start..offset).filter(|it| keys[*it as usize] == keys[place]);
            let is_in_order = !model.is_ordered() || earlier.all(is_over);
            self.broken.unless(is_in_order, ORDERED);
            self.broken.unless(!is_over(offset), FINAL);
            (self.broken).unless(count > self.records[place].released, COUNTED);
        }
    }

    fn acknowledge(&mut self, grant: Grant, verdict: i8) -> Option<()> {
        let (
            Grant {
                leader,
                member,
                offset,
            },
            place,
        ) = (grant, grant.offset as usize);
        let is_in_window = self.leaders[leader].core.as_ref()?.start_offset().0 <= offset;
        let mut acknowledgements = Acknowledgements::default();
        (acknowledgements.add((offset, offset), &[verdict], true)).expect("it is valid");
        let held = self.leaders[leader].locks[place].filter(|lock| lock.0 == member);
        if verdict != RENEW {
            self.grants.remove(&grant);
        }
        if let Some((_, _, count)) = held.filter(|_| is_in_window) {
            let it = &mut *self.leaders[leader];
            it.locks[place] =
                (verdict == RENEW).then_some((member, it.now.after_ms(LOCK_MS), count));
            it.unanswered[place] = Some((verdict, count));
            if verdict == RELEASE {
                it.back_off(place);
            }
            if it.state_epoch == self.state_epoch {
                self.records[place].is_accepted |= verdict == ACCEPT;
                self.records[place].may_be_given_up |= verdict == REJECT;
            }
        }
        let input = Input::Acknowledge {
            // The answer to any other is not checked.
            token: if held.is_some() {
                offset as u64
            } else {
                u64::MAX
            },
            member: &MEMBERS[member],
            acknowledgements: &acknowledgements,
        };
        let effects = self.step(leader, input)?;
        let is_refused = (effects.iter()).any(|it| matches!(it, Effect::Answer(_, Err(_))));
        (self.broken).unless(!is_in_window || is_refused == held.is_none(), ONE_HOLDER);
        Some(())
    }

    fn answered(&mut self, leader: usize, token: u64, is_ok: bool) {
        let waiting = self.leaders[leader].unanswered.get_mut(token as usize);
        let Some((verdict, count)) = waiting.and_then(Option::take).filter(|_| is_ok) else {
            return;
        };
        let is_over = self.coordinator.state_of(token as i64) != DeliveryState::Available;
        match verdict {
            RELEASE => self.records[token as usize].released = count,
            ACCEPT | REJECT => self.broken.unless(is_over, DURABLE),
            _ => {}
        }
    }

    fn expire(&mut self, leader: usize) -> Option<()> {
        let it = &self.leaders[leader];
        let deadline = it.core.as_ref()?.deadline(clocks(it.now));
        // No run takes so long.
        self.advance(leader, deadline.filter(|at| *at < Mono(u64::MAX))?)
    }

    fn advance(&mut self, leader: usize, now: Mono) -> Option<()> {
        self.leaders[leader].now = now;
        self.leaders[leader].end_locks(|_, until| until <= now);
        self.step(leader, Input::Timer).map(drop)
    }

    /// The members are alike, so it is always the first that leaves.
    fn leave(&mut self, leader: usize) -> Option<()> {
        self.leaders[leader].end_locks(|member, _| member == 0);
        (self.grants).retain(|it| (it.leader, it.member) != (leader, 0));
        self.step(leader, Input::Left(&MEMBERS[0])).map(drop)
    }

    fn store(&mut self, leader: usize) -> Option<()> {
        self.leaders[leader].write.as_ref()?;
        let write = self.leaders[leader].write.take()?;
        if self.apply(write).is_ok() {
            return self.step(leader, Input::Written(Ok(()))).map(drop);
        }
        *self.leaders[leader] = Leader::default();
        self.grants.retain(|it| it.leader != leader);
        Some(())
    }

    fn apply(&mut self, write: Write) -> Result<(), ErrorCode> {
        let is_newest = write.leader_epoch.0 as usize == self.newest_reader
            && write.state_epoch == self.state_epoch;
        let answer = self.coordinator.ask(write);
        self.broken.unless(answer.is_ok() == is_newest, FENCED);
        answer
    }

    fn write_letters(&mut self, leader: usize) -> Option<()> {
        let end = self.leaders[leader].letters.last()?.offsets.end;
        let letters = std::mem::take(&mut self.leaders[leader].letters);
        for offset in letters.into_iter().flat_map(|it| it.offsets) {
            self.records[offset as usize].has_letter = true;
        }
        (self.step(leader, Input::DeadLettersWritten(NextOffset(end)))).map(drop)
    }

    fn step(&mut self, leader: usize, input: Input<'_>) -> Option<Vec<Effect>> {
        self.step_with(leader, |core, now, effects| core.step(now, input, effects))
    }

    fn step_with(
        &mut self,
        leader: usize,
        step: impl FnOnce(&mut SharePartition, Now, &mut Vec<Effect>),
    ) -> Option<Vec<Effect>> {
        let (it, mut effects) = (&mut *self.leaders[leader], Vec::new());
        let (core, now) = (it.core.as_mut()?, clocks(it.now));
        step(core, now, &mut effects);
        let unfinished = core.in_flight(now).into_iter().flat_map(|it| it.offsets);
        (self.broken).unless(unfinished.count() as i64 <= UNFINISHED_MAX, BOUNDED);
        for effect in &effects {
            let it = &mut *self.leaders[leader];
            match effect {
                Effect::Write(write) => {
                    it.write = Some(Write {
                        key: KEY,
                        state_epoch: it.state_epoch,
                        leader_epoch: LeaderEpoch(leader as i32),
                        start_offset: write.start_offset,
                        delivery_complete_count: write.delivery_complete_count,
                        batches: write.batches.clone(),
                        notes: write.notes,
                        valid_end: None,
                    });
                }
                Effect::WriteDeadLetters(letters) => it.letters.clone_from(letters),
                Effect::GaveUp(_) => {}
                Effect::Answer(token, result) => self.answered(leader, *token, result.is_ok()),
            }
        }
        Some(effects)
    }

    fn check_stored(&mut self, model: &Shares, before: &Coordinator) {
        let now = &self.coordinator;
        (self.broken).unless(now.start_offset() >= before.start_offset(), FINAL);
        let mut given_up = 0;
        for offset in self.first_delivered.unwrap_or(self.log.end)..self.log.end {
            let (record, state) = (self.records[offset as usize], now.state_of(offset));
            let stays = state.is_finished() || !before.state_of(offset).is_finished();
            self.broken.unless(stays, FINAL);
            if state != DeliveryState::Available && !record.is_accepted {
                given_up += 1;
                let has_reason = record.may_be_given_up || offset < self.log.start;
                self.broken.unless(has_reason, NONE_SKIPPED);
                let needs_letter = model.has_dead_letters && state.is_finished();
                self.broken
                    .unless(record.has_letter || !needs_letter, LETTER);
            }
        }
        self.broken.unless(now.given_up() >= given_up, TRACED);
    }
}

fn clocks(mono: Mono) -> Now {
    let wall = Wall(mono.since(Mono(0)).as_millis() as i64);
    Now { mono, wall }
}
