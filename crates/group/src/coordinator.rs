//! The group coordinator of a partition of `__consumer_offsets`.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use protocol::Str;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use state_machine::{StateMachine, Ticket, With};
use tracing::debug;
use types::{Mono, Now};

use crate::classic::{ClassicGroup, GroupState, Turn};
use crate::config::GroupConfig;
use crate::record::Record;
use crate::requests::{Out, Request, Response};
use crate::retention::{Deletion, ExpiryPass};
use crate::stored::{StoredGroup, replay};
use crate::timers::{Timer, Timers};

/// The groups of a partition of `__consumer_offsets`.
///
/// Two coordinators are equal if their groups are, whatever their settings.
#[derive(Clone, Debug)]
pub struct GroupCoordinator {
    pub(crate) config: GroupConfig,
    rng: ChaCha8Rng,
    pub(crate) groups: BTreeMap<Str, StoredGroup>,
    replayed: u64,
}

impl PartialEq for GroupCoordinator {
    fn eq(&self, other: &GroupCoordinator) -> bool {
        self.groups == other.groups
    }
}

impl Eq for GroupCoordinator {}

/// State that is lost when the leader changes: changes of members, timers, and waiting requests.
#[derive(Clone, Debug, Default)]
pub struct Soft {
    pub(crate) rng: Option<ChaCha8Rng>,
    /// Groups with members, or with member ids that have not joined yet.
    pub(crate) groups: BTreeMap<Str, ClassicGroup>,
    pub(crate) timers: Timers,
    pub(crate) expiry: Option<ExpiryPass>,
    pub(crate) deletions: VecDeque<Deletion>,
}

impl GroupCoordinator {
    /// An empty coordinator. The host replays the log and then activates it. `rng` generates member
    /// ids. If it always has the same seed, as in a simulation, the ids also depend on the time and
    /// on the log.
    #[must_use]
    pub fn new(config: GroupConfig, rng: ChaCha8Rng) -> GroupCoordinator {
        GroupCoordinator {
            config,
            rng,
            groups: BTreeMap::new(),
            replayed: 0,
        }
    }

    /// The groups in the log.
    #[must_use]
    pub fn groups(&self) -> &BTreeMap<Str, StoredGroup> {
        &self.groups
    }

    /// Checks the invariants, also between `soft` and the log, and panics if one is broken. This is
    /// slow, so it is only for tests and the simulator.
    pub fn check(&self, soft: &Soft) {
        let mut timers = 0;
        for (group_id, group) in &soft.groups {
            assert!(!group.is_idle(), "{group_id} is idle and must be dropped");
            let logged = self
                .groups
                .get(group_id)
                .and_then(|stored| stored.metadata.as_ref());
            timers += group.check(logged);
        }
        assert_eq!(timers, soft.timers.len(), "every timer belongs to a group");
        for (group_id, stored) in &self.groups {
            assert!(stored.metadata.is_some() || !stored.offsets.is_empty());
            assert!(
                stored
                    .offsets
                    .values()
                    .all(|partitions| !partitions.is_empty())
            );
            let has_members = stored
                .metadata
                .as_ref()
                .is_some_and(|m| !m.members.is_empty());
            assert!(
                !has_members || soft.expiry.is_none() || soft.groups.contains_key(group_id),
                "{group_id} has members, but no timers"
            );
        }
    }

    /// The generator of member ids for one leader. An earlier leader may have had the same seed,
    /// and its ids can still be in use.
    fn member_id_rng(&self, now: Now) -> ChaCha8Rng {
        let mut seed = [0u8; 32];
        self.rng.clone().fill_bytes(&mut seed);
        let term = [self.replayed, now.mono.0, now.wall.0 as u64];
        for (bytes, number) in seed.chunks_exact_mut(8).zip(term) {
            for (byte, mixed_in) in bytes.iter_mut().zip(number.to_le_bytes()) {
                *byte ^= mixed_in;
            }
        }
        ChaCha8Rng::from_seed(seed)
    }

    /// The current state of a group, or its state in the log.
    pub(crate) fn view<'a>(&self, soft: &'a Soft, group_id: &Str) -> Option<Cow<'a, ClassicGroup>> {
        if let Some(group) = soft.groups.get(group_id) {
            return Some(Cow::Borrowed(group));
        }
        let stored = self.groups.get(group_id)?;
        let group = ClassicGroup::from_log(group_id.clone(), stored.metadata.as_ref());
        Some(Cow::Owned(group))
    }

    /// Calls `act` for a group with soft state. Afterwards drops the soft state if it is no longer
    /// needed.
    pub(crate) fn with_live<T>(
        &self,
        soft: &mut Soft,
        now: Now,
        group_id: &Str,
        out: &mut Out,
        act: impl FnOnce(&mut ClassicGroup, &mut Turn<'_>) -> T,
    ) -> Option<T> {
        let group = soft.groups.get_mut(group_id)?;
        let mut turn = Turn {
            config: &self.config,
            now,
            timers: &mut soft.timers,
            out,
        };
        let result = act(group, &mut turn);
        if group.is_idle() {
            soft.groups.remove(group_id);
        }
        Some(result)
    }

    fn timer_fired(&self, soft: &mut Soft, now: Now, timer: &Timer, out: &mut Out) {
        let (Timer::Join { group_id } | Timer::Sync { group_id } | Timer::Session { group_id, .. }) =
            timer;
        self.with_live(soft, now, group_id, out, |group, turn| match timer {
            Timer::Join { .. } => group.join_timer_fired(turn),
            Timer::Sync { .. } => group.sync_timer_fired(turn),
            Timer::Session { member_id, .. } => group.session_timer_fired(turn, member_id),
        })
        .expect("a timer is disarmed before its group is dropped");
    }
}

impl StateMachine for GroupCoordinator {
    type Request = Request;
    type Response = Response;
    type Record = Record;
    type Soft = Soft;

    fn commit_timeout_ms(&self) -> Option<i64> {
        Some(self.config.commit_timeout_ms.into())
    }

    /// # Panics
    ///
    /// If `activate` was not called.
    fn handle(&self, soft: &mut Soft, now: Now, ticket: Ticket, request: Request, out: &mut Out) {
        assert!(
            soft.rng.is_some(),
            "activate comes before the first request"
        );
        let with = With {
            core: self,
            soft,
            now,
            out,
        };
        request.decide(with, ticket);
    }

    fn tick(&self, soft: &mut Soft, now: Now, out: &mut Out) {
        // One decision is one batch. Timers that do not fit are handled in the next tick.
        let mut room = self.config.batch_bytes_max / 2;
        while let Some(timer) = soft.timers.pop_due(now.mono) {
            let written = out.records.len();
            self.timer_fired(soft, now, &timer, out);
            let bytes: usize = out.records[written..].iter().map(Record::size_max).sum();
            room = room.saturating_sub(bytes);
            if room == 0 {
                return;
            }
        }
        // These jobs read the replayed state, so they need a decision without earlier records.
        if out.records.is_empty() {
            self.continue_deletions(soft, now, &mut room, out);
        }
        if out.records.is_empty() {
            self.continue_expiry(soft, now, &mut room, out);
        }
    }

    fn deadline(&self, soft: &Soft) -> Option<Mono> {
        let deletions = (!soft.deletions.is_empty()).then_some(Mono(0));
        let expiry = soft.expiry.as_ref().map(ExpiryPass::due);
        [soft.timers.next(), deletions, expiry]
            .into_iter()
            .flatten()
            .min()
    }

    fn activate(&self, soft: &mut Soft, now: Now, out: &mut Out) {
        assert!(soft.rng.is_none(), "a coordinator is activated once");
        soft.rng = Some(self.member_id_rng(now));
        let interval_ms = self.config.offsets_retention_check_interval_ms;
        soft.expiry = Some(ExpiryPass::at(now.mono.after_ms(interval_ms)));
        for (group_id, stored) in &self.groups {
            let group = ClassicGroup::from_log(group_id.clone(), stored.metadata.as_ref());
            if group.state() == GroupState::Empty {
                continue;
            }
            soft.groups.insert(group_id.clone(), group);
            self.with_live(soft, now, group_id, out, |group, turn| {
                group.start_sessions(turn);
                if group.size() > turn.config.size_max {
                    // The limit was lowered. The rebalance lets members commit before some of them
                    // are refused.
                    group.prepare_rebalance(turn, "the group is larger than the limit");
                }
            });
        }
        debug!(
            groups = self.groups.len(),
            live = soft.groups.len(),
            "activated"
        );
    }

    fn replay(&mut self, record: &Record) {
        self.replayed += 1;
        replay(&mut self.groups, record);
    }
}
