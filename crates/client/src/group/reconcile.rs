//! The consumer protocol (KIP-848): the member follows the assignment that the coordinator sends.
//!
//! It first revokes partitions, and then starts new ones. It goes on reading all others.

use env::entropy::fresh_id;
use env::{Entropy, Env};
use protocol::{ConsumerGroupHeartbeatRequest, Str};
use types::ErrorCode;

use super::session::{Session, State};
use super::steps::Coordinator;
use super::{GroupConsumer, GroupProtocol, Phase, Polled};
use crate::{Cluster, Error, Result, TopicPartition};

impl<E: Env> GroupConsumer<E> {
    /// Joins with the protocol of the options, or with the newest that the coordinator has.
    pub(super) fn join(&mut self, coordinator: Coordinator) -> Result<()> {
        let Coordinator {
            connection,
            cluster,
        } = coordinator;
        // Brokers with only version 0 have a preview of the protocol.
        let version = connection.version::<ConsumerGroupHeartbeatRequest>(1, i16::MAX);
        if self.options.protocol == GroupProtocol::Newest && version.is_err() {
            self.fall_back();
        }
        if self.options.protocol == GroupProtocol::Classic {
            return self.join_classic(&connection);
        }
        if self.member_id.is_empty() {
            self.member_id = self.new_member_id();
        }
        let state = State {
            interest: self.interest.clone(),
            last_poll: self.last_poll.clone(),
            member_id: self.member_id.clone(),
            ..State::default()
        };
        let rack = Some(Str::from(&self.consumer.options().rack)).filter(|rack| !rack.is_empty());
        self.phase = Phase::Member(Session::start(cluster, self.options.clone(), rack, state));
        Ok(())
    }

    fn fall_back(&mut self) {
        self.options.protocol = GroupProtocol::Classic;
        self.member_id = Str::new();
    }

    /// In the simulator, members of one process differ only in their client id and the time.
    fn new_member_id(&mut self) -> Str {
        let client = types::fnv1a(&self.consumer.cluster().options().client_id);
        let name = client ^ self.now().0;
        Str::from(fresh_id(&mut self.env.entropy().stream("member id", name)).to_string())
    }

    pub(super) fn session(&self) -> Option<&Session> {
        match &self.phase {
            Phase::Member(session) => Some(session),
            _ => None,
        }
    }

    /// Gives up all partitions if the session has ended.
    pub(super) fn check_session(&mut self) -> Result<()> {
        let Phase::Member(session) = &self.phase else {
            return Ok(());
        };
        let state = session.state();
        self.member_id = state.member_id.clone();
        let has_joined = state.epoch > 0;
        let Some(error) = state.ended.clone() else {
            return Ok(());
        };
        drop(state);
        self.lose();
        match error.code() {
            Some(ErrorCode::FENCED_INSTANCE_ID) => Err(self.fence(error)),
            // The protocol is switched off, or the group is classic and cannot be converted.
            Some(ErrorCode::UNSUPPORTED_VERSION | ErrorCode::GROUP_ID_NOT_FOUND)
                if !has_joined && self.options.protocol == GroupProtocol::Newest =>
            {
                self.fall_back();
                Ok(())
            }
            Some(ErrorCode::GROUP_ID_NOT_FOUND) if has_joined => Ok(()),
            Some(ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::UNKNOWN_MEMBER_ID) => {
                tracing::info!(group = self.options.group_id.as_str(), %error, "the coordinator removed the member");
                self.postpone();
                Ok(())
            }
            _ => self.retry_later(error),
        }
    }

    /// Tells the coordinator that the member has given up these partitions.
    pub(super) fn release(&self, partitions: &[TopicPartition]) {
        let Some(session) = self.session() else {
            return;
        };
        session.state().release(partitions);
        session.beat_now();
    }

    /// Takes the next step towards the assignment.
    pub(super) fn reconcile(&mut self) {
        let has_names = self.follow_assignment();
        // The committed offsets can wait for a transaction, and other members wait for revoked partitions.
        if !self.events.is_empty() || self.find_positions() || has_names {
            return;
        }
        let is_all = self.interest.pattern.is_some();
        let topics = (!is_all).then(|| self.interest.topics.clone());
        let errand = self.errands.describe(topics, self.deadline());
        self.ask(errand, move |member, response| {
            member.consumer.cluster().apply(&response?, is_all)?;
            if member.follow_assignment() {
                return Ok(());
            }
            member.errands.tell(Cluster::change_broker);
            Err(Error::server(ErrorCode::UNKNOWN_TOPIC_ID))
        });
    }

    /// Returns false if the name of an assigned topic is not known.
    fn follow_assignment(&mut self) -> bool {
        let Phase::Member(session) = &mut self.phase else {
            return true;
        };
        if !session.state().has_news {
            return true;
        }
        let is_first = !std::mem::replace(&mut session.is_announced, true);
        let state = &mut *session.state();
        if is_first && state.assigned.is_empty() {
            // Tell the application that it is a member, even without partitions.
            self.events.push_back(Polled::Assigned(Vec::new()));
        }
        let starting = self.starting.len();
        let revoked = state.revoke(&mut self.starting);
        if self.starting.len() < starting {
            session.beat_now();
        }
        if !revoked.is_empty() {
            self.events.push_back(Polled::Revoked(revoked));
            return true;
        }
        state.take_assigned(self.consumer.cluster().metadata(), &mut self.starting);
        !state.has_news
    }
}
