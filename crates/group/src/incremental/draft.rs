//! One decision about a group.
//!
//! A heartbeat can add a member, compute an assignment and reconcile. Each step must see the records
//! of the steps before, so they are applied to a copy of the group. A refusal drops the copy.

use std::borrow::Cow;
use std::sync::Arc;

use protocol::Str;
use state_machine::With;
use tracing::{info, warn};
use types::{ErrorCode, Now};

use super::live::{Deadlines, Notes};
use super::{
    Change, Group, Live, MemberState, Protocol, Rebalance, Refusal, Settings, Targets, refuse,
};
use crate::cause::Cause;
use crate::classic::ClassicGroup;
use crate::coordinator::GroupCoordinator;
use crate::record::Record;
use crate::share::Share;

/// The heartbeat interval of a member that waits for something. Kafka lets it wait a full interval.
const WAITING_INTERVAL_MS: i32 = 250;

const TOO_LARGE: &str =
    "The change of the group is too large for one batch. Raise message.max.bytes.";
const TOO_LARGE_PAUSE_MS: i64 = 5_000;

pub(crate) struct Draft<'a, P: Protocol> {
    pub core: &'a GroupCoordinator,
    pub now: Now,
    pub group_id: &'a Str,
    pub group: Cow<'a, Group<P>>,
    pub settings: Settings<'a>,
    live: &'a Live,
    pub notes: Notes,
    /// The classic group with this id, if there is one.
    pub classic: Option<Cow<'a, ClassicGroup>>,
    pub records: Vec<Record>,
    /// New deadlines, in order. `None` for a member that is removed.
    deadlines: Vec<(Str, Option<Deadlines>)>,
    cause: Option<Cause>,
}

impl<P: Protocol> Draft<'_, P> {
    /// Writes what `act` decides, unless it refuses or its records do not fit into a batch. In that
    /// case it decides again without a new assignment, so that the members can go on.
    pub fn decide<T>(
        with: &mut With<'_, GroupCoordinator>,
        group_id: &Str,
        act: impl Fn(&mut Draft<'_, P>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let attempt = |draft: &mut Draft<'_, P>| {
            let result = act(draft)?;
            match draft.core.fits(&draft.records) {
                true => Ok(result),
                false => refuse(ErrorCode::UNKNOWN_SERVER_ERROR, TOO_LARGE),
            }
        };
        let result = Self::run(with, group_id, attempt);
        if result.as_ref().is_err_and(|it| it.message == TOO_LARGE) {
            warn!(event = "group_too_large", %group_id, "{TOO_LARGE}");
            if let Some(live) = with.soft.live.get_mut(group_id)
                && live.too_large_until <= with.now.mono
            {
                live.too_large_until = with.now.mono.after_ms(TOO_LARGE_PAUSE_MS);
                return Self::run(with, group_id, attempt).inspect_err(|_| {
                    // The request itself is too large. It must not delay the others.
                    if let Some(live) = with.soft.live.get_mut(group_id) {
                        live.too_large_until = with.now.mono;
                    }
                });
            }
        }
        result
    }

    /// For small decisions that nobody has asked for.
    pub fn carry_out(
        with: &mut With<'_, GroupCoordinator>,
        group_id: &Str,
        act: impl FnOnce(&mut Draft<'_, P>),
    ) {
        let done = Self::run(with, group_id, |draft| {
            act(draft);
            Ok(())
        });
        done.expect("nothing was refused");
    }

    fn run<T>(
        with: &mut With<'_, GroupCoordinator>,
        group_id: &Str,
        act: impl FnOnce(&mut Draft<'_, P>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let (core, now) = (with.core, with.now);
        let (group_id, mut live) = (with.soft.live.remove_entry(group_id))
            .unwrap_or_else(|| (group_id.detached(), Live::default()));
        with.soft.touched.push(group_id.clone());
        let logged = core.groups.get(&group_id).and_then(P::of);
        let mut draft = Draft {
            core,
            now,
            group_id: &group_id,
            group: logged.map_or_else(Cow::default, Cow::Borrowed),
            settings: Settings {
                image: &core.image,
                protocol: P::NAME,
                group_id: &group_id,
            },
            live: &live,
            notes: live.notes.clone(),
            classic: core.view(with.soft, &group_id),
            records: Vec::new(),
            deadlines: Vec::new(),
            cause: None,
        };
        let result = act(&mut draft);
        let (epoch, is_created) = (
            draft.group.epoch(),
            logged.is_none() && !draft.group.is_nothing(),
        );
        let Draft {
            mut records,
            deadlines,
            cause,
            notes,
            ..
        } = draft;
        if result.is_ok() {
            live.notes = notes;
            if is_created {
                core.with_classic(with.soft, now, &group_id, with.out, ClassicGroup::dissolve);
            }
            with.out.records.append(&mut records);
            for (member_id, new) in deadlines {
                live.set_deadlines(&mut with.soft.timers, &group_id, &member_id, new);
            }
            if let Some(cause) = cause {
                info!(%group_id, epoch, cause = %cause.text, "the group rebalances");
                live.cause = Some(cause);
            }
        }
        if !live.deadlines.is_empty() {
            with.soft.live.insert(group_id, live);
        }
        result
    }

    pub fn write(&mut self, change: Change<P>) {
        if let Change::Member(member_id, None) = &change {
            self.deadlines.push((member_id.clone(), None));
        }
        self.group.to_mut().apply(&change);
        self.records.push(P::record(self.group_id.clone(), change));
    }

    /// Creates the group in place of a group of another type. The offsets stay, and the epochs go
    /// on, so that no old request fits a new epoch.
    pub fn create(&mut self) {
        let mut epoch = self
            .classic
            .as_ref()
            .map_or(0, |it| it.generation_id())
            .max(1);
        if let Some(stored) = self.core.groups.get(self.group_id) {
            epoch = epoch.max(stored.incremental().map_or(0, |it| it.epoch()));
            self.records.extend(stored.deletion(self.group_id));
        }
        self.write(Change::Epoch(Some((epoch, 0))));
        self.finish_assignment();
    }

    /// Makes sure that the group exists with this type. A member that joins can create it, or take
    /// over an empty group of another type.
    pub fn open(&mut self, joins: bool) -> Result<(), Refusal> {
        if !self.group.is_nothing() {
            return Ok(());
        }
        // The progress of a share group is not in offsets, so no other type can continue it.
        let is_taken = self.classic.is_some() || self.core.groups.contains_key(self.group_id);
        let is_in_use = !self.live.deadlines.is_empty()
            || self.core.is_share_group(self.group_id)
            || (is_taken && P::NAME == Share::NAME)
            || self.classic.as_ref().is_some_and(|it| it.size() > 0);
        if joins && !is_in_use {
            self.create();
            return Ok(());
        }
        if joins {
            let message = format!("Group {} is not a {} group.", self.group_id, P::NAME);
            return refuse(ErrorCode::GROUP_ID_NOT_FOUND, message);
        }
        // Kafka answers GROUP_ID_NOT_FOUND, which ends a consumer that was only away for too long.
        refuse(
            ErrorCode::UNKNOWN_MEMBER_ID,
            format!("Group {} has no such member.", self.group_id),
        )
    }

    /// Raises the group epoch, once in a decision.
    pub fn rebalance(&mut self, cause: &str) {
        if self.cause.is_none() {
            self.cause = Some(Cause::new(self.now, cause));
            let epoch = self.group.epoch().saturating_add(1);
            self.write(Change::Epoch(Some((epoch, self.group.metadata_hash()))));
        }
    }

    /// Whether the cluster or the group has changed since the last [`Draft::refresh`].
    pub fn needs_refresh(&self) -> bool {
        self.notes.refreshed != Some((self.core.image.position().0, self.group.epoch()))
    }

    /// Rebalances if the hash of the group's topics is new.
    pub fn refresh(&mut self, hash: i64) {
        if hash != self.group.metadata_hash() {
            if self.group.epoch() == self.group.assignment_epoch() {
                self.rebalance("the topics of the group, or its settings, have changed");
            }
            self.write(Change::Epoch(Some((self.group.epoch(), hash))));
        }
        self.notes.refreshed = Some((self.core.image.position().0, self.group.epoch()));
    }

    /// Runs the assignor if the group has changed. Members that join in a crowd share one run
    /// (KIP-1263).
    pub fn assign(&mut self, assignor: impl FnOnce(&Self) -> Targets<P>) {
        // A new member gets a new epoch or a refusal: see `remove`.
        let has_grown = self.group.members.len() > self.live.deadlines.len();
        if self.group.epoch() == self.group.assignment_epoch()
            || (self.now.mono < self.live.too_large_until && !has_grown)
            || self.now.mono < self.notes.assign_from
        {
            return;
        }
        for (member_id, target) in assignor(self) {
            if self
                .group
                .targets
                .get(&member_id)
                .is_none_or(|old| **old != target)
            {
                self.write(Change::Target(member_id, Some(Arc::new(target))));
            }
        }
        self.finish_assignment();
        // An assignment of nothing is cheap, and usually waits for a topic that is being created.
        if self.group.targets.values().any(|target| !target.is_empty()) {
            self.notes.assign_from = self
                .now
                .mono
                .after_ms(self.settings.int("assignment.interval.ms").into());
        }
    }

    pub(super) fn finish_assignment(&mut self) {
        self.write(Change::AssignmentEpoch(Some((
            self.group.epoch(),
            self.now.wall.into(),
        ))));
    }

    /// Starts the session of a member again.
    pub fn keep_alive(&mut self, member_id: &Str, rebalance: Rebalance) {
        let member = self
            .group
            .members
            .get(member_id)
            .expect("the caller has found the member");
        let after = |ms: i32| self.now.mono.after_ms(ms.max(0).into());
        let session_ms = P::classic_session_timeout_ms(member)
            .unwrap_or_else(|| self.settings.int("session.timeout.ms"));
        let running = self
            .live
            .deadlines
            .get(member_id)
            .and_then(|it| it.rebalance);
        let new = Some(after(P::rebalance_timeout_ms(member)));
        let deadlines = Deadlines {
            session: after(session_ms),
            rebalance: match rebalance {
                Rebalance::Begins => new,
                Rebalance::Continues => running.or(new),
                Rebalance::Done => None,
                Rebalance::Unchanged => running,
            },
        };
        self.deadlines.push((member_id.clone(), Some(deadlines)));
    }

    /// When a member is to send its next heartbeat. `is_busy` says that the group will change soon.
    pub fn heartbeat_interval_ms(&self, member_id: &Str, is_busy: bool) -> i32 {
        let interval_ms = self.settings.int("heartbeat.interval.ms");
        let waits = is_busy
            || self.group.epoch() > self.group.assignment_epoch()
            || self.group.current(member_id).state == MemberState::Unreleased;
        // The extra heartbeats of a large group are at most a thousand a second.
        let crowd_ms = i32::try_from(self.group.members.len()).unwrap_or(i32::MAX);
        if waits {
            interval_ms.min(WAITING_INTERVAL_MS.max(crowd_ms))
        } else {
            interval_ms
        }
    }
}
