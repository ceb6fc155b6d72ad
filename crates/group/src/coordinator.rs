//! The group coordinator of a partition of `__consumer_offsets`.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use metadata::Image;
use protocol::Str;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use state_machine::{StateMachine, Ticket, With};
use tracing::debug;
use types::{Mono, Now, ProducerId};

use crate::classic::{ClassicGroup, GroupState, Turn};
use crate::config::GroupConfig;
use crate::footprint::group_bytes;
use crate::incremental::{AnyGroup, Live};
use crate::pending::PendingOffsets;
use crate::record::Record;
use crate::requests::{Out, Request, Response};
use crate::retention::{Deletion, ExpiryPass};
use crate::share::Job;
use crate::stored::{StoredGroup, replay};
use crate::timers::{Timer, Timers};
use crate::trim::TrimPass;

/// The size of a batch without its records.
const BATCH_OVERHEAD: usize = 128;

/// The groups of a partition of `__consumer_offsets`.
///
/// Two coordinators are equal if their groups are, whatever their settings.
#[derive(Clone, Debug)]
pub struct GroupCoordinator {
    pub(crate) config: GroupConfig,
    /// Decisions read it. The replayed state does not depend on it.
    pub(crate) image: Arc<Image>,
    rng: ChaCha8Rng,
    pub(crate) groups: BTreeMap<Str, StoredGroup>,
    pub(crate) pending: PendingOffsets,
    /// The highest state epoch of the share groups whose deletion is still in the log.
    pub(crate) deleted_state_epoch: i32,
    replayed: u64,
    /// The memory of `groups`.
    pub(crate) stored_bytes: usize,
    pub(crate) clock_lead_ms: i64,
}

impl PartialEq for GroupCoordinator {
    fn eq(&self, other: &GroupCoordinator) -> bool {
        self.groups == other.groups && self.pending == other.pending
    }
}

impl Eq for GroupCoordinator {}

/// State that is lost when the leader changes: changes of members, timers, and waiting requests.
#[derive(Clone, Debug, Default)]
pub struct Soft {
    pub(crate) rng: Option<ChaCha8Rng>,
    /// Groups with members, or with member ids that have not joined yet.
    pub(crate) groups: BTreeMap<Str, ClassicGroup>,
    /// Groups of the other types with members.
    pub(crate) live: BTreeMap<Str, Live>,
    pub(crate) share_jobs: BTreeMap<Str, Job>,
    pub(crate) timers: Timers,
    pub(crate) expiry: Option<ExpiryPass>,
    pub(crate) deletions: VecDeque<Deletion>,
    pub(crate) trim: TrimPass,
    /// The groups whose soft state the last decision may have changed.
    pub(crate) touched: Vec<Str>,
}

/// A group of any type.
#[allow(clippy::large_enum_variant, reason = "it is never stored")]
pub(crate) enum Found<'a> {
    Classic(Cow<'a, ClassicGroup>),
    Incremental(AnyGroup<'a>),
}

impl GroupCoordinator {
    /// An empty coordinator. The host replays the log and then activates it. `rng` generates member
    /// ids. If it always has the same seed, as in a simulation, the ids also depend on the time and
    /// on the log.
    #[must_use]
    pub fn new(mut config: GroupConfig, image: Arc<Image>, rng: ChaCha8Rng) -> GroupCoordinator {
        config.follow(&image);
        GroupCoordinator {
            config,
            image,
            rng,
            groups: BTreeMap::new(),
            pending: PendingOffsets::default(),
            deleted_state_epoch: 0,
            replayed: 0,
            stored_bytes: 0,
            clock_lead_ms: 0,
        }
    }

    /// Sets the topics and the settings for the next decisions.
    pub fn observe(&mut self, image: Arc<Image>) {
        if !Arc::ptr_eq(&self.image, &image) {
            self.config.follow(&image);
            self.image = image;
        }
    }

    /// Offsets expire so much later than the wall clock says, because it has jumped ahead.
    pub fn set_clock_lead(&mut self, ms: i64) {
        self.clock_lead_ms = ms;
    }

    /// The settings and the metadata that the next decision uses.
    #[must_use]
    pub fn surroundings(&self) -> (&GroupConfig, &Image) {
        (&self.config, &self.image)
    }

    /// The groups in the log.
    #[must_use]
    pub fn groups(&self) -> &BTreeMap<Str, StoredGroup> {
        &self.groups
    }

    /// Checks the invariants, also between `soft` and the log, and panics if one is broken. This is
    /// slow, so it is only for tests and the simulator.
    pub fn check(&self, soft: &Soft) {
        let mut timers: usize = soft.live.values().map(|live| live.deadlines.len()).sum();
        for (group_id, group) in &soft.groups {
            assert!(!group.is_idle(), "{group_id} is idle and must be dropped");
            let logged = self
                .groups
                .get(group_id)
                .and_then(|stored| stored.metadata.as_ref());
            timers += group.check(logged);
        }
        assert_eq!(timers, soft.timers.len(), "every timer belongs to a group");
        let bytes = self
            .groups
            .iter()
            .map(|(id, it)| group_bytes(id) + it.bytes);
        assert_eq!(self.stored_bytes, bytes.sum::<usize>());
        for (group_id, stored) in &self.groups {
            assert!(!stored.is_nothing());
            let types = [
                stored.metadata.is_some() || soft.groups.contains_key(group_id),
                stored.consumer.is_some(),
                stored.share.is_some(),
                stored.streams.is_some(),
            ];
            assert!(
                types.into_iter().filter(|it| *it).count() <= 1,
                "{group_id} has two types"
            );
            if let Some(group) = stored.incremental() {
                group.check();
                let timers = soft
                    .live
                    .get(group_id)
                    .map_or(0, |live| live.deadlines.len());
                assert!(
                    soft.expiry.is_none() || timers == group.size(),
                    "each member has a timer"
                );
            }
            assert!(
                stored
                    .offsets
                    .topics()
                    .iter()
                    .all(|(_, partitions)| !partitions.is_empty())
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
        for (bytes, number) in seed.as_chunks_mut::<8>().0.iter_mut().zip(term) {
            for (byte, mixed_in) in bytes.iter_mut().zip(number.to_le_bytes()) {
                *byte ^= mixed_in;
            }
        }
        ChaCha8Rng::from_seed(seed)
    }

    pub(crate) fn incremental(&self, group_id: &str) -> Option<AnyGroup<'_>> {
        self.groups.get(group_id)?.incremental()
    }

    pub(crate) fn is_consumer_group(&self, group_id: &str) -> bool {
        matches!(self.incremental(group_id), Some(AnyGroup::Consumer(_)))
    }

    pub(crate) fn is_share_group(&self, group_id: &str) -> bool {
        matches!(self.incremental(group_id), Some(AnyGroup::Share(_)))
    }

    /// Whether the log takes these records as one batch.
    pub(crate) fn fits(&self, records: &[Record]) -> bool {
        records.iter().map(Record::size_max).sum::<usize>() + BATCH_OVERHEAD
            <= self.config.batch_bytes_max
    }

    /// Decides whether a group exists, and of which type it is. Offsets alone make a classic group,
    /// also those of an open transaction.
    pub(crate) fn find<'a>(&'a self, soft: &'a Soft, group_id: &Str) -> Option<Found<'a>> {
        match self.groups.get(group_id) {
            Some(stored) => Some(Self::find_stored(soft, group_id, stored)),
            None => self.view(soft, group_id).map(Found::Classic),
        }
    }

    /// The same for a group in the log. It saves the searches of a walk over all groups.
    pub(crate) fn find_stored<'a>(
        soft: &'a Soft,
        group_id: &Str,
        stored: &'a StoredGroup,
    ) -> Found<'a> {
        match (stored.incremental(), soft.groups.get(group_id)) {
            (Some(group), _) => Found::Incremental(group),
            (None, Some(group)) => Found::Classic(Cow::Borrowed(group)),
            (None, None) => {
                let group = ClassicGroup::from_log(group_id.clone(), stored.metadata.as_ref());
                Found::Classic(Cow::Owned(group))
            }
        }
    }

    /// The current state of a classic group, or its state in the log.
    pub(crate) fn view<'a>(&self, soft: &'a Soft, group_id: &Str) -> Option<Cow<'a, ClassicGroup>> {
        if let Some(group) = soft.groups.get(group_id) {
            return Some(Cow::Borrowed(group));
        }
        let metadata = match self.groups.get(group_id) {
            Some(stored) if stored.incremental().is_some() => return None,
            Some(stored) => stored.metadata.as_ref(),
            None if self.pending.of_group(group_id).next().is_some() => None,
            None => return None,
        };
        let group = ClassicGroup::from_log(group_id.clone(), metadata);
        Some(Cow::Owned(group))
    }

    /// Calls `act` for a classic group with soft state. Afterwards drops the soft state if it is no longer
    /// needed.
    pub(crate) fn with_classic<T>(
        &self,
        soft: &mut Soft,
        now: Now,
        group_id: &Str,
        out: &mut Out,
        act: impl FnOnce(&mut ClassicGroup, &mut Turn<'_>) -> T,
    ) -> Option<T> {
        let group = soft.groups.get_mut(group_id)?;
        soft.touched.push(group.group_id().clone());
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
        match timer {
            Timer::Join { group_id } => {
                self.with_classic(soft, now, group_id, out, ClassicGroup::join_timer_fired)
            }
            Timer::Sync { group_id } => {
                self.with_classic(soft, now, group_id, out, ClassicGroup::sync_timer_fired)
            }
            Timer::Session {
                group_id,
                member_id,
            } => self.with_classic(soft, now, group_id, out, |group, turn| {
                group.session_timer_fired(turn, member_id)
            }),
            Timer::Member {
                group_id,
                member_id,
            } => {
                let mut with = With {
                    core: self,
                    soft,
                    now,
                    out,
                };
                self.incremental(group_id)
                    .map(|group| group.expire(&mut with, group_id, member_id))
            }
        }
        .expect("a timer is disarmed before its group is dropped");
    }
}

impl Soft {
    pub(crate) fn new_member_id(&mut self, name: &str) -> Str {
        let rng = self
            .rng
            .as_mut()
            .expect("activate comes before the first request");
        crate::classic::new_member_id(rng, name)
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
        soft.touched.clear();
        let with = With {
            core: self,
            soft,
            now,
            out,
        };
        request.decide(with, ticket);
    }

    fn tick(&self, soft: &mut Soft, now: Now, out: &mut Out) {
        soft.touched.clear();
        // One decision is one batch. Timers that do not fit are handled in the next tick.
        let mut room = self.config.batch_bytes_max / 2;
        while let Some(timer) = soft.timers.pop_due(now.mono) {
            let written = out.records.len();
            self.timer_fired(soft, now, &timer, out);
            let bytes: usize = out.records[written..].iter().map(Record::size_max).sum();
            room = room.saturating_sub(bytes);
            // The next timer of such a group must see these records.
            if room == 0 || matches!(timer, Timer::Member { .. }) {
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
        if out.records.is_empty() {
            self.continue_trim(soft, now, &mut room, out);
        }
    }

    fn deadline(&self, soft: &Soft) -> Option<Mono> {
        let deletions = (!soft.deletions.is_empty()).then_some(Mono(0));
        let expiry = soft.expiry.as_ref().map(ExpiryPass::due);
        [
            soft.timers.next(),
            deletions,
            expiry,
            self.trim_deadline(soft),
        ]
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
            if let Some(group) = stored.incremental() {
                group.activate(
                    &mut With {
                        core: self,
                        soft,
                        now,
                        out,
                    },
                    group_id,
                );
                continue;
            }
            let group = ClassicGroup::from_log(group_id.clone(), stored.metadata.as_ref());
            if group.state() == GroupState::Empty {
                continue;
            }
            soft.groups.insert(group_id.clone(), group);
            self.with_classic(soft, now, group_id, out, |group, turn| {
                group.start_sessions(turn);
                if group.size() > turn.config.size_max {
                    // The limit was lowered. The rebalance lets members commit before some of them
                    // are refused.
                    group.prepare_rebalance(turn, "the group is larger than the limit");
                }
            });
        }
        soft.touched = Vec::new();
        debug!(
            groups = self.groups.len(),
            live = soft.groups.len(),
            "activated"
        );
    }

    fn replay(&mut self, record: &Record) {
        self.replayed += 1;
        if let Some(epoch) = Job::deleted_epoch_in(record) {
            self.deleted_state_epoch = self.deleted_state_epoch.max(epoch);
        }
        self.pending.supersede(record);
        replay(&mut self.groups, &mut self.stored_bytes, record);
    }

    fn replay_pending(&mut self, producer_id: ProducerId, record: &Record) {
        self.pending.stage(producer_id, record);
    }

    fn end_transaction(&mut self, producer_id: ProducerId, committed: bool) {
        for record in self.pending.end(producer_id, committed) {
            replay(&mut self.groups, &mut self.stored_bytes, &record);
        }
    }
}
