//! Rebalances: collects the members and forms a generation.

use bytes::Bytes;
use protocol::Str;
use tracing::info;
use types::{ErrorCode, Mono, sometimes};

use super::{ClassicGroup, GroupState, Turn};
use crate::cause::Cause;
use crate::requests::refused_sync;
use crate::timers::Timer;

/// How long to wait at least if no member has rejoined.
const RETRY_MS_MIN: i32 = 1_000;

impl ClassicGroup {
    /// After members have changed: starts a rebalance, or checks whether the current one is
    /// complete.
    pub(super) fn maybe_prepare_rebalance_or_complete_join(
        &mut self,
        turn: &mut Turn<'_>,
        reason: &str,
    ) {
        if self.state == GroupState::PreparingRebalance {
            self.maybe_complete_join_phase(turn);
        } else {
            self.prepare_rebalance(turn, reason);
        }
    }

    /// Ends the join phase if all members have joined. An initial rebalance waits for more.
    pub(super) fn maybe_complete_join_phase(&mut self, turn: &mut Turn<'_>) {
        if self.state == GroupState::PreparingRebalance
            && !self.is_initial
            && self.has_all_members_joined()
        {
            self.complete_join(turn);
        }
    }

    /// Starts a rebalance: all members must join again.
    pub fn prepare_rebalance(&mut self, turn: &mut Turn<'_>, reason: &str) {
        let cause = self.cause.insert(Cause::new(turn.now, reason));
        info!(group_id = %self.group_id, generation_id = self.generation_id,
            state = self.state.name(), cause = %cause.text, "the group rebalances");
        if self.state == GroupState::CompletingRebalance {
            sometimes!(Common: "a rebalance begins before the last one has ended");
            self.drop_assignment(turn, ErrorCode::REBALANCE_IN_PROGRESS);
        }
        self.disarm_sync(turn);
        self.pending_sync.clear();
        self.is_initial = self.state == GroupState::Empty;
        self.enter(turn, GroupState::PreparingRebalance);
        if self.is_initial {
            let delay_ms = turn.config.initial_rebalance_delay_ms;
            let delay_ms = delay_ms.min(self.rebalance_timeout_ms()).max(0);
            self.initial_wait = Some(turn.now.mono.after_ms(delay_ms.into()));
            self.wait_for_more(turn);
        } else if self.has_all_members_joined() {
            self.complete_join(turn);
        } else {
            self.arm_join(turn, self.rebalance_timeout_ms());
        }
    }

    /// The time for joining is over.
    pub fn join_timer_fired(&mut self, turn: &mut Turn<'_>) {
        self.join_deadline = None;
        if self.initial_wait.is_some_and(|end| turn.now.mono < end)
            && !self.pending_members.is_empty()
        {
            // A client has got its id, and is about to join.
            self.wait_for_more(turn);
        } else {
            self.complete_join(turn);
        }
    }

    /// In an initial rebalance, starts the wait for the next member again.
    pub(super) fn wait_for_more(&mut self, turn: &mut Turn<'_>) {
        if let Some(end) = self.initial_wait {
            self.disarm_join(turn);
            let quiet = turn
                .now
                .mono
                .after_ms(turn.config.initial_rebalance_quiet_ms.into());
            self.arm_join_at(turn, quiet.min(end));
        }
    }

    /// Ends the join phase with the members that have joined.
    pub(super) fn complete_join(&mut self, turn: &mut Turn<'_>) {
        assert_eq!(self.state, GroupState::PreparingRebalance);
        self.initial_wait = None;
        self.disarm_join(turn);
        // Static members stay until their session expires.
        let absent: Vec<Str> = self
            .members
            .values()
            .filter(|m| m.awaiting_join.is_none() && m.group_instance_id.is_none())
            .map(|m| m.member_id.clone())
            .collect();
        for member_id in absent {
            sometimes!(Uncommon: "a member does not join again in time");
            info!(group_id = %self.group_id, %member_id, "a member did not rejoin in time");
            self.remove(turn, &member_id);
        }
        if self.members.is_empty() {
            self.become_empty(turn);
        } else if self.elect_leader_that_joined() {
            self.form_generation(turn);
        } else {
            sometimes!(Uncommon: "only absent static members are left in a rebalance");
            // Only static members are left, and none has rejoined. Wait until they rejoin or
            // expire.
            let timeout_ms = self.rebalance_timeout_ms().max(RETRY_MS_MIN);
            self.arm_join(turn, timeout_ms);
        }
    }

    /// Makes sure that the leader has joined. Returns false if nobody has.
    fn elect_leader_that_joined(&mut self) -> bool {
        let has_joined = |id: &Str| {
            self.members
                .get(id)
                .is_some_and(|m| m.awaiting_join.is_some())
        };
        if self.leader.as_ref().is_some_and(has_joined) {
            return true;
        }
        let joined = self
            .members
            .values()
            .find(|member| member.awaiting_join.is_some());
        let Some(joined) = joined.map(|member| member.member_id.clone()) else {
            return false;
        };
        sometimes!(Uncommon: "a group gets another leader");
        info!(group_id = %self.group_id, leader = %joined, "a new leader is elected");
        self.leader = Some(joined);
        true
    }

    fn become_empty(&mut self, turn: &mut Turn<'_>) {
        self.generation_id = self.generation_id.saturating_add(1);
        self.protocol = None;
        self.leader = None;
        self.pending_sync.clear();
        self.compute_subscribed_topics();
        self.enter(turn, GroupState::Empty);
        info!(group_id = %self.group_id, generation_id = self.generation_id, "the group is empty");
        turn.out.record(self.record());
    }

    /// Forms the next generation and answers all members that have joined.
    fn form_generation(&mut self, turn: &mut Turn<'_>) {
        self.generation_id = self.generation_id.saturating_add(1);
        self.protocol = Some(self.select_protocol());
        self.compute_subscribed_topics();
        self.enter(turn, GroupState::CompletingRebalance);
        info!(group_id = %self.group_id, generation_id = self.generation_id,
            members = self.members.len(), "a generation is formed");
        let member_ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in &member_ids {
            let member = self.members.get_mut(member_id).expect("it was just listed");
            (member.is_new, member.is_absent) = (false, member.awaiting_join.is_none());
            let session_timeout_ms = member.session_timeout_ms;
            if let Some(parked) = member.awaiting_join.take() {
                self.awaiting_join -= 1;
                turn.reply_join(parked, self.current_generation(member_id));
            }
            self.arm_session(turn, member_id, session_timeout_ms);
        }
        self.pending_sync = member_ids.into_iter().collect();
        let timeout_ms = i64::from(self.rebalance_timeout_ms());
        let at = turn.now.mono.after_ms(timeout_ms);
        turn.timers.arm(
            at,
            Timer::Sync {
                group_id: self.group_id.clone(),
            },
        );
        self.sync_deadline = Some(at);
    }

    /// Removes the assignments, and answers waiting SyncGroup requests with `error`.
    pub(super) fn drop_assignment(&mut self, turn: &mut Turn<'_>, error: ErrorCode) {
        let mut waited = Vec::new();
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
            if let Some(ticket) = member.awaiting_sync.take() {
                turn.out.answer(ticket, refused_sync(error));
                waited.push((member.member_id.clone(), member.session_timeout_ms));
            }
        }
        // Their sessions may have expired while they waited.
        for (member_id, session_timeout_ms) in waited {
            self.arm_session(turn, &member_id, session_timeout_ms);
        }
    }

    pub(super) fn enter(&mut self, turn: &Turn<'_>, state: GroupState) {
        self.state = state;
        self.state_timestamp = turn.now.wall.into();
    }

    pub(super) fn disarm_sync(&mut self, turn: &mut Turn<'_>) {
        if let Some(at) = self.sync_deadline.take() {
            turn.timers.disarm(
                at,
                Timer::Sync {
                    group_id: self.group_id.clone(),
                },
            );
        }
    }

    pub(super) fn disarm_join(&mut self, turn: &mut Turn<'_>) {
        if let Some(at) = self.join_deadline.take() {
            let group_id = self.group_id.clone();
            turn.timers.disarm(at, Timer::Join { group_id });
        }
    }

    fn arm_join(&mut self, turn: &mut Turn<'_>, timeout_ms: i32) {
        self.arm_join_at(turn, turn.now.mono.after_ms(timeout_ms.into()));
    }

    fn arm_join_at(&mut self, turn: &mut Turn<'_>, at: Mono) {
        turn.timers.arm(
            at,
            Timer::Join {
                group_id: self.group_id.clone(),
            },
        );
        let earlier = self.join_deadline.replace(at);
        assert_eq!(earlier, None, "there is only one join deadline");
    }
}
