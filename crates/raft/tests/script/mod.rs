//! Runs the commands of a transcript.

use std::collections::BTreeMap;
use std::fmt::Write;

use ottla_raft::{
    Batch, Effect, ElectionState, Fence, Input, Outcome, QuorumConfig, QuorumReplica, Recovered,
    Rejection, ReplicaKey, Reply, Request, Role, SnapshotId, Timer, VoterChange, VoterSet,
};
use partition::{EpochCache, EpochEntry};
use types::{BrokerId, LeaderEpoch, Mono, NextOffset, Offset, Uuid};

fn key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id: BrokerId(id),
        directory_id: Uuid([id as u8; 16]),
    }
}

fn voted_text(election: &ElectionState) -> String {
    let voted = election.voted.map_or(-1, |voted| voted.id.0);
    format!(
        "epoch {} leader {} voted {voted}",
        election.leader_epoch, election.leader_id
    )
}

struct Host {
    replica: QuorumReplica,
    /// The state that would survive a power loss now.
    persisted: ElectionState,
    asked: ElectionState,
    sent: Vec<(Option<BrokerId>, Request)>,
    now: Mono,
}

pub(crate) fn run(script: &str) -> String {
    let mut host = recovered(&BTreeMap::new(), ElectionState::NONE);
    let mut transcript = String::new();
    for line in script.lines().map(str::trim) {
        if line.is_empty() || line.starts_with('#') {
            writeln!(transcript, "{line}").unwrap();
            continue;
        }
        writeln!(transcript, "{line}\n----").unwrap();
        let mut words = line.split_whitespace();
        let command = words.next().unwrap();
        let args: BTreeMap<&str, i64> = words
            .map(|word| word.split_once('=').unwrap())
            .map(|(name, value)| (name, value.parse().unwrap()))
            .collect();
        let number = |name: &str, default: i64| args.get(name).copied().unwrap_or(default);
        let fence = Fence(number("fence", 0) as u64);
        let input = match command {
            "recover" => {
                host = recovered(&args, ElectionState::NONE);
                None
            }
            // All unsynced data are lost.
            "power-loss" => {
                let end = host.replica.durable_end();
                let last_epoch = host.persisted.leader_epoch.0.into();
                let args = BTreeMap::from([
                    ("fence", number("fence", 1)),
                    ("end", end.0),
                    ("last-epoch", if end.0 > 0 { last_epoch } else { 0 }),
                ]);
                host = recovered(&args, host.persisted);
                None
            }
            "start" => Some(Input::Start),
            "timer" => {
                host.now = host.now.after_ms(number("after", 0));
                Some(Input::TimerFired(Timer::Election))
            }
            "check-quorum" => Some(Input::TimerFired(Timer::CheckQuorum)),
            "waited" => Some(Input::TimerFired(Timer::Comparison)),
            "snapshot-made" => Some(Input::SnapshotMade(SnapshotId {
                end: NextOffset(number("end", 0)),
                epoch: host.replica.last_epoch(),
            })),
            "retry" => Some(Input::TimerFired(Timer::Retry)),
            // A request from another replica.
            "vote-wanted" | "pre-vote-wanted" | "leads" | "leads-no-more" | "fetches" => {
                let from = key(number("from", 2) as i32);
                let epoch = LeaderEpoch(number("epoch", 1) as i32);
                let log_end = NextOffset(number("end", 0));
                let last_epoch = LeaderEpoch(number("last-epoch", 0) as i32);
                let (leader, voter) = (from.id, key(number("to", 1) as i32));
                let request = match command {
                    "leads" => Request::BeginEpoch {
                        epoch,
                        leader,
                        voter,
                    },
                    "leads-no-more" => Request::EndEpoch {
                        epoch,
                        leader,
                        successors: vec![voter],
                    },
                    "fetches" => Request::Fetch {
                        epoch,
                        replica: from,
                        from: log_end,
                        last_epoch,
                        high_watermark: NextOffset(number("hw", 0)),
                    },
                    _ => Request::Vote {
                        epoch,
                        candidate: from,
                        voter,
                        last_epoch,
                        log_end,
                        is_pre_vote: command == "pre-vote-wanted",
                    },
                };
                let token = number("t", 0) as u64;
                Some(Input::Request { token, request })
            }
            // The answer of another replica to the last request that it got.
            "granted" | "refused" | "records" | "diverging" | "snapshot" | "not-leader"
            | "silent" => {
                let from = BrokerId(number("from", 2) as i32);
                let answers = |request: &Request| match (command, request) {
                    ("granted" | "refused", Request::Vote { is_pre_vote, .. }) => {
                        !args.contains_key("pre") || *is_pre_vote
                    }
                    ("granted" | "refused", _) => false,
                    (_, request) => matches!(request, Request::Fetch { .. }),
                };
                let sent = |(to, request): &&(Option<BrokerId>, Request)| {
                    to.is_none_or(|to| to == from) && answers(request)
                };
                let request = host.sent.iter().rev().find(sent).unwrap().1.clone();
                let epoch = LeaderEpoch(number("epoch", host.replica.epoch().0.into()) as i32);
                let end = NextOffset(number("end", 0));
                let base = Offset(number("base", host.replica.log_end().0));
                let outcome = match command {
                    "records" => Outcome::Records {
                        high_watermark: NextOffset(number("hw", 0)),
                        batches: (base.0..end.0)
                            .map(|offset| Batch {
                                base: Offset(offset),
                                next: NextOffset(offset + 1),
                                epoch,
                                voters: None,
                            })
                            .collect(),
                    },
                    "diverging" => Outcome::Diverging {
                        epoch: LeaderEpoch(number("last-epoch", 0) as i32),
                        end,
                    },
                    "snapshot" => Outcome::Snapshot(SnapshotId {
                        end,
                        epoch: LeaderEpoch(number("last-epoch", 0) as i32),
                    }),
                    "not-leader" => Outcome::Refused(ottla_raft::Refusal::NotLeader),
                    _ => Outcome::Vote {
                        granted: command == "granted",
                    },
                };
                let leader = if matches!(command, "records" | "diverging" | "snapshot") {
                    from
                } else {
                    BrokerId(number("leader", -1) as i32)
                };
                let reply = Reply {
                    epoch,
                    leader,
                    outcome,
                };
                Some(if command == "silent" {
                    Input::Unanswered { request }
                } else {
                    Input::Reply { request, reply }
                })
            }
            "leader-gone" => Some(Input::LeaderGone {
                leader: BrokerId(number("leader", 2) as i32),
            }),
            "add-voter" | "remove-voter" => {
                let voter = key(number("id", 4) as i32);
                let change = if command == "add-voter" {
                    VoterChange::Add(voter, Vec::new())
                } else {
                    VoterChange::Remove(voter)
                };
                let token = number("t", 0) as u64;
                Some(Input::ChangeVoters { token, change })
            }
            "persisted" => {
                host.persisted = host.asked;
                Some(Input::ElectionPersisted(host.asked))
            }
            "persisted-long-ago" => Some(Input::ElectionPersisted(ElectionState {
                leader_epoch: LeaderEpoch(number("epoch", 0) as i32),
                leader_id: BrokerId::NONE,
                voted: Some(key(1)),
            })),
            "propose" => Some(Input::Propose {
                token: number("t", 0) as u64,
                records: number("n", 1) as u32,
                epoch: LeaderEpoch(number("epoch", 1) as i32),
            }),
            "synced" => Some(Input::Synced {
                fence,
                upto: NextOffset(number("upto", 0)),
            }),
            "io-failed" => Some(Input::IoFailed {
                fence,
                reason: "EIO".to_string(),
            }),
            "resign" => Some(Input::Resign),
            "state" => {
                state(&host.replica, &mut transcript);
                None
            }
            _ => panic!("no such command: {line}"),
        };
        if let Some(input) = input {
            let mut out = Vec::new();
            host.replica.step(host.now, input, &mut out);
            for effect in &out {
                match effect {
                    Effect::PersistElection(state) => host.asked = *state,
                    Effect::Send { to, request } => host.sent.push((*to, request.clone())),
                    _ => {}
                }
                writeln!(transcript, "{}", effect_text(effect)).unwrap();
            }
        }
        transcript.push('\n');
    }
    transcript
}

fn recovered(args: &BTreeMap<&str, i64>, persisted: ElectionState) -> Host {
    let number = |name: &str, default: i64| args.get(name).copied().unwrap_or(default);
    let log_end = number("end", 0);
    let election = ElectionState {
        leader_epoch: LeaderEpoch(number("epoch", persisted.leader_epoch.0.into()) as i32),
        ..persisted
    };
    Host {
        replica: QuorumReplica::new(
            QuorumConfig::new(
                key(number("me", 1) as i32),
                VoterSet::new((1..=number("voters", 1) as i32).map(key)),
                42,
            ),
            Recovered {
                fence: Fence(number("fence", 0) as u64),
                election,
                snapshot: SnapshotId::default(),
                epochs: EpochCache::from_entries((log_end > 0).then_some(EpochEntry {
                    epoch: LeaderEpoch(number("last-epoch", 0) as i32),
                    start: Offset(0),
                })),
                log_end: NextOffset(log_end),
                durable_end: NextOffset(number("durable", log_end)),
                voters: Vec::new(),
                committed: NextOffset(number("committed", 0)),
                may_be_old: number("old", 0) == 1,
            },
        ),
        persisted: election,
        asked: election,
        sent: Vec::new(),
        now: Mono(0),
    }
}

fn effect_text(effect: &Effect) -> String {
    match effect {
        Effect::PersistElection(election) => format!("persist {}", voted_text(election)),
        Effect::AppendLeaderChange {
            base_offset,
            epoch,
            leader,
            voters,
            granting,
            ..
        } => {
            let ids = |keys: &[ReplicaKey]| {
                let ids: Vec<String> = keys.iter().map(|key| key.id.to_string()).collect();
                ids.join(",")
            };
            format!(
                "append leader change at {base_offset} in epoch {epoch}: {leader} of [{}] by [{}]",
                ids(voters),
                ids(granting)
            )
        }
        Effect::Append {
            token,
            base_offset,
            epoch,
            ..
        } => format!("append t={token} at {base_offset} in epoch {epoch}"),
        Effect::Sync { upto, .. } => format!("sync upto {upto}"),
        Effect::SetTimer { timer, at } => format!("timer {timer:?} at {} ms", at.0 / 1_000_000),
        Effect::CommittedUpto(end) => format!("committed upto {end}"),
        Effect::BecameLeader { epoch, start } => {
            format!("became leader of epoch {epoch} from {start}")
        }
        Effect::Rejected { token, reason } => {
            let reason = match reason {
                Rejection::NotLeader { leader, epoch } => {
                    format!("not leader; {leader} leads epoch {epoch}")
                }
                Rejection::WrongEpoch { current } => format!("this is epoch {current}"),
                Rejection::Empty => "no records".to_string(),
            };
            format!("rejected t={token}: {reason}")
        }
        Effect::AppendVoters {
            base_offset,
            voters,
            ..
        } => {
            let ids: Vec<String> = voters.iter().map(|key| key.id.to_string()).collect();
            format!("append voters [{}] at {base_offset}", ids.join(","))
        }
        Effect::AppendFetched { batches, .. } => format!("append {batches} fetched"),
        Effect::Truncate { to, .. } => format!("truncate to {to}"),
        Effect::Send { to, request } => {
            let to = to.map_or("anybody".to_string(), |to| to.to_string());
            format!("to {to}: {}", request_text(request))
        }
        Effect::Answer { token, reply } => format!(
            "answer t={token}: epoch {} leader {}: {:?}",
            reply.epoch, reply.leader, reply.outcome
        ),
        Effect::AnswerRecords {
            token,
            from,
            upto,
            high_watermark,
            ..
        } => format!("answer t={token}: records {from}..{upto}, committed {high_watermark}"),
        Effect::FetchSnapshot { from, snapshot } => {
            format!(
                "fetch snapshot {}-{} from {from}",
                snapshot.end, snapshot.epoch
            )
        }
        Effect::LostLeadership { epoch } => format!("lost leadership of epoch {epoch}"),
        Effect::VotersChanged { token, result } => format!("voters t={token}: {result:?}"),
        Effect::Resigned { epoch, reason } => match reason {
            Some(reason) => format!("resigned in epoch {epoch}: {reason}"),
            None => format!("resigned in epoch {epoch}"),
        },
    }
}

fn request_text(request: &Request) -> String {
    match request {
        Request::Vote {
            epoch,
            last_epoch,
            log_end,
            is_pre_vote,
            ..
        } => {
            let question = if *is_pre_vote {
                "would you vote"
            } else {
                "vote"
            };
            format!(
                "{question} for me in epoch {epoch}? (log ends at {log_end}, epoch {last_epoch})"
            )
        }
        Request::BeginEpoch { epoch, .. } => format!("I lead epoch {epoch}"),
        Request::EndEpoch { epoch, .. } => format!("I lead epoch {epoch} no more"),
        Request::Fetch {
            epoch,
            from,
            last_epoch,
            ..
        } => format!("fetch from {from} after epoch {last_epoch}, in epoch {epoch}"),
    }
}

fn state(replica: &QuorumReplica, transcript: &mut String) {
    let role = match replica.role() {
        Role::Unattached => "unattached",
        Role::Prospective { .. } => "prospective",
        Role::Candidate { .. } => "candidate",
        Role::Follower { .. } => "follower",
        Role::Leader(leadership) if leadership.is_confirmed => "leader",
        Role::Leader(_) => "leader, unconfirmed",
        Role::Resigned => "resigned",
    };
    writeln!(
        transcript,
        "{role}; {}; log end {}, durable {}, high watermark {}",
        voted_text(&replica.election()),
        replica.log_end(),
        replica.durable_end(),
        replica.high_watermark(),
    )
    .unwrap();
}
