//! Maps the steps of [`partition::Replica`] and the decisions of the controller to actions.

use metadata::PartitionRegistration;
use partition::{Cut, Durability, Effect, FetchPosition, Input, Isolation, LeaderAnswer};
use types::{BrokerId, Offset};

use super::spec::{Action, Decision, Node, Replica, Replication, Role, Rules};
use crate::log::{Log, Tip};
use crate::{Environment, Fault, Refusal};

/// What the core and the specification must agree on. A log changes only at its ends, so these are enough.
#[derive(Debug, PartialEq)]
struct State {
    role: Role,
    leader_epoch: i32,
    partition_epoch: i32,
    log_start: i64,
    log_end: Tip,
    written: i64,
    durable: i64,
    high_watermark: i64,
}

impl State {
    fn of_core(core: &partition::Replica) -> State {
        let (log_start, end) = (core.log_start().0, core.log_end().0);
        let epoch = core.epochs().epoch_at(Offset(end - 1)).map(|it| it.0);
        State {
            role: match core.role() {
                partition::Role::Idle => Role::Idle,
                partition::Role::Leader => Role::Leader,
                partition::Role::Follower { .. } => Role::Follower,
                partition::Role::Cutting | partition::Role::Offline { .. } => Role::Ended,
            },
            leader_epoch: core.leader_epoch().0,
            partition_epoch: core.partition_epoch().0,
            log_start,
            log_end: Tip { epoch, end },
            written: core.written_end().0,
            durable: core.durable_end().0,
            high_watermark: core.high_watermark().0,
        }
    }

    fn of_spec(it: &Replica) -> State {
        State {
            role: it.role,
            leader_epoch: it.leader_epoch,
            partition_epoch: it.partition_epoch,
            log_start: it.log.start,
            log_end: it.log.tip(),
            written: it.written,
            durable: it.durable,
            high_watermark: it.high_watermark,
        }
    }
}

impl Replication {
    /// The controller has committed this state of the partition. The same state again is no action.
    pub fn decided(
        &mut self,
        it: &PartitionRegistration,
        environment: Environment<'_>,
    ) -> Result<(), Refusal> {
        let decision = Decision {
            leader_epoch: it.leader_epoch.0,
            partition_epoch: it.partition_epoch.0,
            leader: it.has_leader().then_some(it.leader.0),
            isr: nodes(&it.isr),
            eligible: [nodes(&it.elr), nodes(&it.last_known_elr)].concat(),
            has_complete_replica: !it.isr.is_empty() || !it.elr.is_empty(),
            compares_logs: !it.has_leader()
                && it.candidates().any(|id| it.uncompared.contains(&id)),
            replicas: nodes(&it.replicas),
            replication_factor: it.replication_factor(),
        };
        if self.has_decided(&decision) {
            return Ok(());
        }
        let mut result = self.decide(&decision, false);
        if result.is_err() && environment(Fault::ElectUncleanly) {
            result = self.decide(&decision, true);
        }
        result.map_err(|guard| Refusal::of(&format_args!("Decide({decision:?})"), guard))
    }

    /// The host has made a replica from the log on its disk.
    pub fn opened(
        &mut self,
        core: &partition::Replica,
        environment: Environment<'_>,
    ) -> Result<(), Refusal> {
        let (me, state) = (core.config().me.0, State::of_core(core));
        let epochs = core.epochs().entries().iter();
        let replica = Replica {
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            log: Log::new(
                state.log_start,
                state.log_end.end,
                epochs.map(|it| (it.epoch.0, it.start.0)),
            ),
            written: state.written,
            durable: state.durable,
            owed: state.durable,
            high_watermark: state.high_watermark,
            rules: rules(core),
            ..Replica::default()
        };
        let mut result = self.open(me, &replica);
        if result.is_err() && environment(Fault::LoseDurableState) {
            self.lose_log(me);
            result = self.open(me, &replica);
        }
        result.map_err(|guard| Refusal::of(&format_args!("Open"), guard))
    }

    /// `core` has handled `input`, and has returned `effects`.
    pub fn stepped(
        &mut self,
        core: &partition::Replica,
        input: &Input,
        effects: &[Effect],
        environment: Environment<'_>,
    ) -> Result<(), Refusal> {
        let (me, after) = (core.config().me.0, State::of_core(core));
        let before = State::of_spec(
            self.replicas
                .get(&me)
                .expect("a replica is opened before it steps"),
        );
        let received = received(core, &before, input);
        if let Some(Action::BecomeLeader(decision)) = &received
            && !self.has_decided(decision)
            && environment(Fault::HideDecision)
        {
            self.reveal(decision);
        }
        let takes_role = matches!(
            received,
            Some(Action::BecomeLeader(_) | Action::BecomeFollower { .. })
        );
        let epochs = Some((after.leader_epoch, after.partition_epoch));
        if takes_role && epochs < self.replicas[&me].last_role && environment(Fault::HideDecision) {
            self.forget_role(me);
        }
        let mut act = |action| {
            self.apply(me, &action)
                .map_err(|guard| Refusal::of(&action, guard))
        };
        received.map_or(Ok(()), &mut act)?;
        disk_actions(core, (&before, &after), input, &mut act)?;
        for action in effects.iter().filter_map(|it| caused(it, &after, input)) {
            act(action)?;
        }
        if after.role != before.role && matches!(after.role, Role::Idle | Role::Ended) {
            act(Action::Stop(after.role))?;
        }
        // The host asks for these at any time.
        if let Some(at) = core.fetch_position() {
            act(Action::SendFetch {
                epoch: at.leader_epoch.0,
                from: tip(&at),
                held: at.held_end.0,
            })?;
        }
        let end = core.log_end().position();
        if core
            .readable_on_follower(Isolation::HighWatermark, None, end)
            .is_some()
        {
            act(Action::ServeConsumers)?;
        }
        Refusal::unless_equal(&State::of_spec(&self.replicas[&me]), &after)
    }
}

/// The action that takes in a message. An outdated message has none, so the core must ignore it.
fn received(core: &partition::Replica, before: &State, input: &Input) -> Option<Action> {
    let is_news = |epochs| {
        epochs > (before.leader_epoch, before.partition_epoch) && before.role != Role::Ended
    };
    let is_current =
        |at: &FetchPosition, role| (at.leader_epoch.0, role) == (before.leader_epoch, before.role);
    match input {
        Input::ConfigChanged { .. } => Some(Action::Configure(rules(core))),
        Input::BecomeLeader {
            leader_epoch,
            partition_epoch,
            isr,
            replicas,
            adding,
            eligible,
        } if is_news((leader_epoch.0, partition_epoch.0)) => Some(Action::BecomeLeader(Decision {
            leader_epoch: leader_epoch.0,
            partition_epoch: partition_epoch.0,
            leader: Some(core.config().me.0),
            isr: nodes(isr),
            eligible: nodes(eligible),
            has_complete_replica: true,
            compares_logs: false,
            replicas: nodes(replicas),
            replication_factor: replicas.iter().filter(|it| !adding.contains(it)).count(),
        })),
        Input::BecomeFollower {
            leader_epoch,
            partition_epoch,
            ..
        } if is_news((leader_epoch.0, partition_epoch.0)) => Some(Action::BecomeFollower {
            leader_epoch: leader_epoch.0,
            partition_epoch: partition_epoch.0,
        }),
        // A fetch without a log start only reads.
        Input::FollowerFetched { follower, at }
            if is_current(at, Role::Leader) && at.log_start.0 >= 0 =>
        {
            Some(Action::ReceiveFetch {
                follower: follower.id.0,
                from: tip(at),
                held: at.held_end.0,
            })
        }
        Input::LeaderAnswered {
            asked,
            answer: LeaderAnswer::Agreed(leader),
        } if is_current(asked, Role::Follower) && tip(asked) == before.log_end => {
            Some(Action::ReceiveAgreement {
                high_watermark: leader.high_watermark.0,
            })
        }
        _ => None,
    }
}

fn disk_actions(
    core: &partition::Replica,
    (before, after): (&State, &State),
    input: &Input,
    act: &mut impl FnMut(Action) -> Result<(), Refusal>,
) -> Result<(), Refusal> {
    let (written, synced) = match *input {
        Input::Written { fence, upto } if fence == core.fence() => (upto.0, 0),
        Input::Synced { fence, upto } if fence == core.fence() => (upto.0, upto.0),
        _ => (0, 0),
    };
    if after.written > before.written {
        act(Action::Write {
            to: after.written,
            confirmed: written,
        })?;
    }
    if after.durable > before.durable {
        act(Action::Sync {
            to: after.durable,
            confirmed: synced,
        })?;
    }
    if after.log_start > before.log_start {
        act(Action::DeleteRecords {
            before: after.log_start,
        })?;
    }
    if after.log_end.end < before.log_end.end && matches!(input, Input::AppendFailed { .. }) {
        act(Action::TakeBack {
            to: after.log_end.end,
        })?;
    }
    Ok(())
}

fn caused(effect: &Effect, after: &State, input: &Input) -> Option<Action> {
    let leads = after.role == Role::Leader;
    Some(match effect {
        Effect::Append {
            base_offset,
            leader_epoch,
            ..
        } => {
            let (epoch, base, next) = (leader_epoch.0, base_offset.0, after.log_end.end);
            match leads {
                true => Action::Append { epoch, base, next },
                false => Action::Copy { epoch, base, next },
            }
        }
        // Only the last stable offset has moved.
        Effect::HighWatermarkMoved { .. } if matches!(input, Input::DamageDeleted { .. }) => {
            return None;
        }
        Effect::HighWatermarkMoved { high_watermark, .. } => match leads {
            true => Action::Commit {
                to: high_watermark.0,
            },
            false => Action::LearnCommit {
                to: high_watermark.0,
            },
        },
        Effect::ChangeIsr(change) => Action::ProposeIsr {
            staying: nodes(&change.staying),
            joining: change.joining.map(|(id, _)| id.0),
        },
        Effect::Cut(cut) => Action::Truncate {
            to: match cut {
                Cut::Truncate { to } => Some(to.0),
                Cut::Restart { .. } => None,
            },
            asked_in: match input {
                Input::LeaderAnswered { asked, .. } => Some(asked.leader_epoch.0),
                Input::Replicate { at, .. } => Some(at.leader_epoch.0),
                _ => None,
            },
        },
        _ => return None,
    })
}

fn rules(core: &partition::Replica) -> Rules {
    Rules {
        needs_sync: core.config().durability == Durability::Synced,
        min_isr: usize::try_from(core.config().min_insync_replicas).unwrap_or(0),
    }
}

fn tip(at: &FetchPosition) -> Tip {
    Tip {
        epoch: at.last_epoch.map(|it| it.0).filter(|it| *it >= 0),
        end: at.log_end.0,
    }
}

fn nodes(ids: &[BrokerId]) -> Vec<Node> {
    ids.iter().map(|id| id.0).collect()
}
