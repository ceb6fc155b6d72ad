//! JoinGroup: checks the request, chooses the member id, and starts a rebalance if necessary.

use bytes::Bytes;
use protocol::{JoinGroupRequest, JoinGroupResponse, Str};
use rand_chacha::ChaCha8Rng;
use rand_core::Rng;
use state_machine::ReplyTo;
use tracing::{debug, info};
use types::{ErrorCode, sometimes};

use super::member::{
    ClassicMember, MemberProtocol, ParkedJoin, member_protocols, rebalance_timeout_ms,
};
use super::{ClassicGroup, GroupState, Turn};
use crate::requests::{JoinGroup, refused_join};
use crate::subscription::{CONSUMER, claims_unassigned};
use crate::timers::Timer;

/// Since this version, a dynamic member first gets an id and then joins with it (KIP-394).
const VERSION_MEMBER_ID_REQUIRED: i16 = 4;
/// Since this version, a static leader that returns can be told to keep the assignment (KIP-814).
const VERSION_SKIP_ASSIGNMENT: i16 = 9;

/// A JoinGroup request.
pub(crate) struct Join<'a> {
    pub to: ReplyTo<JoinGroup>,
    pub version: i16,
    pub client_id: &'a Str,
    pub client_host: &'a Str,
    pub request: &'a JoinGroupRequest,
}

impl Join<'_> {
    /// The start of a new member id.
    pub fn name(&self) -> &Str {
        self.request
            .group_instance_id
            .as_ref()
            .unwrap_or(self.client_id)
    }

    pub fn needs_member_id(&self) -> bool {
        self.version >= VERSION_MEMBER_ID_REQUIRED && self.request.group_instance_id.is_none()
    }

    /// The new member that waits with this request.
    pub fn member(&self, member_id: Str, protocols: Vec<MemberProtocol>) -> ClassicMember {
        let request = self.request;
        ClassicMember {
            member_id,
            group_instance_id: request.group_instance_id.as_ref().map(Str::detached),
            client_id: self.client_id.detached(),
            client_host: self.client_host.detached(),
            rebalance_timeout_ms: self.rebalance_timeout_ms(),
            session_timeout_ms: request.session_timeout_ms,
            protocols,
            assignment: Bytes::new(),
            awaiting_join: Some(self.parked()),
            awaiting_sync: None,
            is_new: true,
            is_absent: false,
            session_deadline: None,
        }
    }

    fn cause(&self, member_id: &Str, what: &str) -> String {
        crate::cause::with_reason(
            &format!("member {member_id} {what}"),
            self.request.reason.as_ref(),
        )
    }

    fn parked(&self) -> ParkedJoin {
        ParkedJoin {
            to: self.to,
            version: self.version,
        }
    }

    /// The reason that the client gives (KIP-800).
    fn reason(&self) -> &str {
        self.request
            .reason
            .as_deref()
            .filter(|reason| !reason.is_empty())
            .unwrap_or("not provided")
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        let asked = if self.version == 0 {
            -1
        } else {
            self.request.rebalance_timeout_ms
        };
        rebalance_timeout_ms(asked, self.request.session_timeout_ms)
    }
}

impl ClassicGroup {
    /// Handles a JoinGroup request with a valid group id and session timeout.
    pub fn join(&mut self, turn: &mut Turn<'_>, rng: &mut ChaCha8Rng, join: &Join<'_>) {
        let request = join.request;
        let member_id = &request.member_id;
        let protocols = member_protocols(&request.protocols);
        let refuse = |turn: &mut Turn<'_>, error: ErrorCode| {
            debug!(group_id = %self.group_id, %member_id, ?error, "JoinGroup refused");
            let response = refused_join(join.version, error, member_id.clone());
            turn.reply_join(join.parked(), response);
        };
        if !self.accepts(turn, member_id) {
            sometimes!(Uncommon: "a classic group is full");
            let response =
                refused_join(join.version, ErrorCode::GROUP_MAX_SIZE_REACHED, Str::new());
            turn.reply_join(join.parked(), response);
            self.remove_pending(turn, member_id);
            self.remove(turn, member_id);
            // Perhaps the group was waiting only for this member.
            self.maybe_complete_join_phase(turn);
        } else if !self.supports(&request.protocol_type, &protocols) {
            sometimes!(Uncommon: "a member joins with protocols that the group lacks");
            refuse(turn, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        } else if member_id.is_empty() {
            self.join_new_member(turn, rng, join, protocols);
        } else if self.pending_members.contains_key(member_id)
            && request.group_instance_id.is_none()
        {
            self.remove_pending(turn, member_id);
            self.add_member(turn, join, member_id.detached(), protocols);
        } else if let Err(error) =
            self.validate_member(member_id, request.group_instance_id.as_ref())
        {
            sometimes!(Common: "a join comes from an unknown or fenced member");
            refuse(turn, error);
        } else if self.has_lost_partitions(member_id, &protocols) {
            sometimes!(Rare: "an absent member returns with partitions that it has lost");
            // The client gives up its partitions without a commit. Then it returns with its instance id.
            refuse(turn, ErrorCode::UNKNOWN_MEMBER_ID);
        } else {
            self.join_existing_member(turn, join, protocols);
        }
    }

    /// Whether a static member has missed a generation, whose leader did not know what it owns. Another
    /// member may own these partitions, and with the next generation both could commit for them.
    fn has_lost_partitions(&self, member_id: &Str, protocols: &[MemberProtocol]) -> bool {
        let member = &self.members[member_id];
        let claims_more = |it: &MemberProtocol| {
            claims_unassigned(&it.metadata, std::iter::once(&member.assignment))
        };
        member.is_absent
            && self.protocol_type.as_deref() == Some(CONSUMER)
            && !member.matches(protocols)
            && protocols.iter().any(claims_more)
    }

    /// Whether `group.max.size` allows the member.
    fn accepts(&self, turn: &Turn<'_>, member_id: &Str) -> bool {
        match self.state {
            GroupState::Empty => true,
            // Count only members that have rejoined. If the limit was lowered, the last ones to
            // join are refused.
            GroupState::PreparingRebalance => {
                self.members
                    .get(member_id)
                    .is_some_and(|member| member.awaiting_join.is_some())
                    || self.awaiting_join < turn.config.size_max
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                self.members.contains_key(member_id) || self.members.len() < turn.config.size_max
            }
        }
    }

    fn join_new_member(
        &mut self,
        turn: &mut Turn<'_>,
        rng: &mut ChaCha8Rng,
        join: &Join<'_>,
        protocols: Vec<MemberProtocol>,
    ) {
        let instance_id = join.request.group_instance_id.as_ref();
        let name = join.name();
        let mut new_id = new_member_id(rng, name);
        while self.members.contains_key(&new_id) || self.pending_members.contains_key(&new_id) {
            new_id = new_member_id(rng, name);
        }
        match instance_id {
            Some(instance_id) => match self.static_members.get(instance_id).cloned() {
                Some(old_id) => self.replace_static_member(turn, join, &old_id, new_id, protocols),
                None => self.add_member(turn, join, new_id, protocols),
            },
            None if join.needs_member_id() => {
                // The client may not get this answer. If it were already a member, each retry
                // without an id would add another one.
                let at = turn
                    .now
                    .mono
                    .after_ms(i64::from(join.request.session_timeout_ms));
                turn.timers.arm(at, self.session_timer(&new_id));
                self.add_pending(new_id.clone(), at);
                let response = refused_join(join.version, ErrorCode::MEMBER_ID_REQUIRED, new_id);
                turn.reply_join(join.parked(), response);
            }
            None => self.add_member(turn, join, new_id, protocols),
        }
    }

    /// Adds a member and starts a rebalance.
    fn add_member(
        &mut self,
        turn: &mut Turn<'_>,
        join: &Join<'_>,
        member_id: Str,
        protocols: Vec<MemberProtocol>,
    ) {
        let request = join.request;
        info!(group_id = %self.group_id, %member_id,
            instance_id = request.group_instance_id.as_deref().unwrap_or_default(),
            reason = join.reason(), "a member joins");
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.detached());
        }
        self.leader.get_or_insert_with(|| member_id.clone());
        self.insert(join.member(member_id.clone(), protocols));
        self.wait_for_more(turn);
        let timeout_ms = turn.config.new_member_join_timeout_ms;
        self.arm_session(turn, &member_id, timeout_ms);
        self.maybe_prepare_rebalance_or_complete_join(turn, &join.cause(&member_id, "joined"));
    }

    fn join_existing_member(
        &mut self,
        turn: &mut Turn<'_>,
        join: &Join<'_>,
        protocols: Vec<MemberProtocol>,
    ) {
        let member_id = &join.request.member_id;
        let is_leader = self.leader.as_ref() == Some(member_id);
        let member = self
            .members
            .get_mut(member_id)
            .expect("the member was validated");
        let repeats = member.matches(&protocols);
        if repeats && self.state != GroupState::PreparingRebalance {
            // The leader of this generation has seen the same metadata.
            let was_absent = std::mem::take(&mut member.is_absent);
            if was_absent && self.state == GroupState::Stable {
                // Otherwise the next coordinator would refuse the member.
                turn.out.record(self.record());
            }
        }
        match self.state {
            // The answer to the first JoinGroup got lost.
            GroupState::CompletingRebalance if repeats => {
                sometimes!(Rare: "a join is repeated before the assignment");
                turn.reply_join(join.parked(), self.current_generation(member_id));
            }
            // Nothing has changed, so a follower can continue with the current generation.
            GroupState::Stable if repeats && !is_leader => {
                sometimes!(Common: "a join is repeated in a stable group");
                turn.reply_join(join.parked(), self.current_generation(member_id));
            }
            GroupState::Empty => unreachable!("an empty group has no members"),
            // If the leader joins again, it wants a new assignment. Its metadata need not change,
            // for example if a topic got more partitions.
            GroupState::Stable if repeats => {
                sometimes!(Common: "the leader of a stable group joins again");
                self.rejoin(turn, join, protocols, "joined again as the leader")
            }
            _ => self.rejoin(turn, join, protocols, "joined again with new metadata"),
        }
    }

    /// Lets the JoinGroup request of a member wait, and starts a rebalance.
    fn rejoin(
        &mut self,
        turn: &mut Turn<'_>,
        join: &Join<'_>,
        protocols: Vec<MemberProtocol>,
        why: &'static str,
    ) {
        let member_id = &join.request.member_id;
        debug!(group_id = %self.group_id, %member_id, reason = join.reason(), why);
        self.update_member(join, member_id, protocols);
        self.park_join(turn, member_id, join.parked());
        self.maybe_prepare_rebalance_or_complete_join(turn, &join.cause(member_id, why));
    }

    fn update_member(&mut self, join: &Join<'_>, member_id: &Str, protocols: Vec<MemberProtocol>) {
        self.set_protocols(member_id, protocols);
        let member = self
            .members
            .get_mut(member_id)
            .expect("its protocols were just set");
        member.rebalance_timeout_ms = join.rebalance_timeout_ms();
        member.session_timeout_ms = join.request.session_timeout_ms;
    }

    /// Lets a JoinGroup request wait. If an earlier one of the same member waits, its connection is
    /// probably closed. It gets REBALANCE_IN_PROGRESS.
    fn park_join(&mut self, turn: &mut Turn<'_>, member_id: &Str, parked: ParkedJoin) {
        let member = self
            .members
            .get_mut(member_id)
            .expect("the caller has looked it up");
        if let Some(earlier) = member.awaiting_join.replace(parked) {
            sometimes!(Rare: "a join replaces one that waits");
            let error = ErrorCode::REBALANCE_IN_PROGRESS;
            let response = refused_join(earlier.version, error, member_id.clone());
            turn.reply_join(earlier, response);
        } else {
            self.awaiting_join += 1;
        }
    }

    /// A static member has returned without its id. It replaces its old self under a new id. The
    /// old id is fenced (KIP-345).
    fn replace_static_member(
        &mut self,
        turn: &mut Turn<'_>,
        join: &Join<'_>,
        old_id: &Str,
        new_id: Str,
        protocols: Vec<MemberProtocol>,
    ) {
        if self.state == GroupState::Stable && !self.fits_with(turn, old_id, &new_id, &protocols) {
            let error = ErrorCode::UNKNOWN_SERVER_ERROR;
            return turn.reply_join(join.parked(), refused_join(join.version, error, Str::new()));
        }
        info!(group_id = %self.group_id, %old_id, %new_id, reason = join.reason(),
            "a static member comes back");
        let old_leader = self.leader.clone();
        let is_complete = self.state == GroupState::Stable && !self.owes_a_second_round(old_id);
        sometimes!(Uncommon: "a static member returns between two rounds"
            if self.state == GroupState::Stable && !is_complete);
        let mut member = self
            .take(turn, old_id, ErrorCode::FENCED_INSTANCE_ID, true)
            .expect("a static member is a member");
        member.member_id = new_id.clone();
        member.client_id = join.client_id.detached();
        member.client_host = join.client_host.detached();
        (member.is_new, member.is_absent) = (false, false);
        self.insert(member);
        if self.leader.as_ref() == Some(old_id) {
            sometimes!(Common: "the static leader of a group comes back");
            self.leader = Some(new_id.clone());
        }
        if self.pending_sync.remove(old_id) {
            self.pending_sync.insert(new_id.clone());
        }
        self.update_member(join, &new_id, protocols);
        let timeout_ms = join.request.session_timeout_ms;
        self.arm_session(turn, &new_id, timeout_ms);
        match self.state {
            GroupState::Stable
                if is_complete && self.protocol.as_ref() == Some(&self.select_protocol()) =>
            {
                sometimes!(Common: "a static member comes back without a rebalance");
                // Nothing changes for the other members. The new id must be in the log. Otherwise
                // the next coordinator would fence the wrong client.
                self.compute_subscribed_topics();
                turn.out.record(self.record());
                let response = self.rejoined_static_member(join, new_id, old_leader);
                turn.reply_join(join.parked(), response);
            }
            GroupState::Stable | GroupState::CompletingRebalance => {
                sometimes!(Uncommon: "a static member comes back before the assignment"
                    if self.state == GroupState::CompletingRebalance);
                // In CompletingRebalance, the leader would assign partitions to the old id. So all
                // members must join again (KAFKA-9801).
                self.park_join(turn, &new_id, join.parked());
                self.prepare_rebalance(turn, &join.cause(&new_id, "came back"));
            }
            GroupState::PreparingRebalance => {
                sometimes!(Uncommon: "a static member comes back during a rebalance");
                self.park_join(turn, &new_id, join.parked());
                self.maybe_complete_join_phase(turn);
            }
            GroupState::Empty => unreachable!("an empty group has no static members"),
        }
    }

    /// Whether a member of a stable group has to start the second round of a cooperative
    /// rebalance. After a restart it does not know this, and a partition would stay without an owner.
    fn owes_a_second_round(&self, old_id: &Str) -> bool {
        let (Some(CONSUMER), Some(protocol)) = (self.protocol_type.as_deref(), &self.protocol)
        else {
            return false;
        };
        let old = &self.members[old_id];
        // Its own assignment comes first, because that usually ends the search.
        let members = [old].into_iter().chain(self.members.values());
        claims_unassigned(old.metadata(protocol), members.map(|it| &it.assignment))
    }

    /// The answer to a static member that returns to a stable group.
    fn rejoined_static_member(
        &self,
        join: &Join<'_>,
        new_id: Str,
        old_leader: Option<Str>,
    ) -> JoinGroupResponse {
        if join.version >= VERSION_SKIP_ASSIGNMENT {
            JoinGroupResponse {
                skip_assignment: self.leader.as_ref() == Some(&new_id),
                ..self.current_generation(&new_id)
            }
        } else {
            // Old versions cannot tell a leader to keep the assignment. So the answer names another
            // leader.
            JoinGroupResponse {
                leader: old_leader.unwrap_or_default(),
                members: Vec::new(),
                ..self.current_generation(&new_id)
            }
        }
    }

    /// Whether the record of the group still fits into a batch after the replacement.
    fn fits_with(
        &self,
        turn: &Turn<'_>,
        old_id: &Str,
        new_id: &Str,
        protocols: &[MemberProtocol],
    ) -> bool {
        let old = &self.members[old_id];
        let subscription = protocols
            .iter()
            .map(|protocol| protocol.metadata.len())
            .max();
        let before = self.record().size_max();
        let grows = new_id.len().saturating_sub(old_id.len()) + subscription.unwrap_or(0);
        let shrinks = self
            .protocol
            .as_deref()
            .map_or(0, |protocol| old.metadata(protocol).len());
        before + grows - shrinks <= turn.config.batch_bytes_max
    }

    /// Starts or restarts the session timer of a member.
    pub(super) fn arm_session(&mut self, turn: &mut Turn<'_>, member_id: &Str, timeout_ms: i32) {
        let timer = Timer::Session {
            group_id: self.group_id.clone(),
            member_id: member_id.clone(),
        };
        let member = self
            .members
            .get_mut(member_id)
            .expect("the caller has looked it up");
        let at = turn.now.mono.after_ms(i64::from(timeout_ms));
        match member.session_deadline.replace(at) {
            Some(earlier) if earlier == at => {}
            Some(earlier) => {
                turn.timers.disarm(earlier, timer.clone());
                turn.timers.arm(at, timer);
            }
            None => turn.timers.arm(at, timer),
        }
    }
}

/// Like Kafka's member ids: the client id or instance id, and a random UUID.
pub(crate) fn new_member_id(rng: &mut ChaCha8Rng, name: &str) -> Str {
    // The whole id must not be longer than a string of the protocol.
    let name = &name[..name.floor_char_boundary(32_000)];
    let mut bytes = [0u8; 16];
    rng.fill_bytes(&mut bytes);
    let bits = u128::from_be_bytes(types::Uuid::from_random(bytes).0);
    Str::from(format!(
        "{name}-{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        (bits >> 96) as u32,
        (bits >> 80) as u16,
        (bits >> 64) as u16,
        (bits >> 48) as u16,
        bits & 0xffff_ffff_ffff,
    ))
}
