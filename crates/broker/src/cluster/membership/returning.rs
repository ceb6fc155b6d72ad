//! A broker with replicas checks that its controllers have not founded the cluster again.
//!
//! If all voters lose their disks and are formatted with the old cluster id, they begin a new metadata
//! log. A broker that followed it would drop the last copy of the old one, and set its replicas aside.
//!
//! Such a quorum does not know the broker, and has none of the voters that the broker knows. One sign
//! alone proves nothing: an operator can remove the broker, or replace the voters one by one.

use std::collections::BTreeSet;

use controller::NO_SESSION;
use env::Env;
use flow::wait::pause;
use futures_util::future::select_all;
use metadata::Image;
use peers::{Address, Peers};
use protocol::{BrokerHeartbeatRequest, DescribeQuorumRequest, FetchRequest};
use quorum::wire::{Asked, Rpc};
use quorum::{Found, QuorumError, has_partitions, voters};
use raft::VoterSet;
use storage::Logs;
use types::{BrokerId, ClusterId, ErrorCode};

use super::join::{self, RETRY_MS, ROUNDS_PER_WARNING};
use crate::cluster::forward::{describe_request, envelope, partition_of};
use crate::config::{BrokerConfig, Roles};
use crate::guard::Identity;

/// Waits for an active controller. It must run before the broker fetches metadata.
pub(crate) async fn check_quorum<E: Env>(
    env: &E,
    config: &BrokerConfig,
    logs: &Logs<E::Disk>,
    empty: &Image,
    found: &Found<E>,
) -> Result<(), QuorumError> {
    let (me, voters) = (config.node_id, found.voters());
    let mut contacts = BTreeSet::from_iter(voters::others(voters, me));
    // A node must not wait for a leader that may need its vote.
    let may_vote = config.cluster.roles != Roles::Broker || voters.contains(found.identity.key);
    if may_vote || contacts.is_empty() || !has_replicas(env, logs).await {
        return Ok(());
    }
    contacts.extend(
        join::controllers(config)
            .chain(&found.identity.voters)
            .cloned(),
    );
    let timeout_ms = empty.broker_config().controller_quorum_request_timeout_ms;
    let broker = Returning {
        peers: Peers::new(env.clone(), &config.security.to_controllers, timeout_ms),
        me,
        cluster_id: empty.cluster_id(),
        voters,
        fetch: found.first_fetch(),
    };
    let mut asking = Vec::new();
    for contact in &contacts {
        asking.push(Box::pin(broker.insist(contact)));
    }
    while !asking.is_empty() {
        let ((answer, address), _, rest) = select_all(asking).await;
        match answer {
            Answer::SameQuorum => return Ok(()),
            Answer::FoundedAgain => return Err(QuorumError::FoundedAgain { address }),
            Answer::OtherCluster => asking = rest,
        }
    }
    // All of them refuse the broker's fetches, which ends in an error of its own.
    Ok(())
}

/// A directory that cannot be read may have some.
async fn has_replicas<E: Env>(env: &E, logs: &Logs<E::Disk>) -> bool {
    for dir in logs.placement().dirs() {
        if has_partitions(env.disk(), &dir.path).await.unwrap_or(true) {
            return true;
        }
    }
    false
}

struct Returning<'a, E: Env> {
    peers: Peers<E>,
    me: BrokerId,
    cluster_id: ClusterId,
    voters: &'a VoterSet,
    fetch: raft::Request,
}

enum Answer {
    SameQuorum,
    FoundedAgain,
    OtherCluster,
}

impl<E: Env> Returning<'_, E> {
    async fn insist(&self, contact: &Address) -> (Answer, String) {
        let (address, mut round) = (format!("{}:{}", contact.0, contact.1), 0);
        loop {
            round += 1;
            match self.ask_through(contact).await {
                Ok(answer) => return (answer, address),
                // An election takes a few rounds.
                Err(reason) if round % ROUNDS_PER_WARNING == 4 => {
                    tracing::warn!(
                        event = "controller_unreachable",
                        address,
                        reason,
                        "waiting for an active controller"
                    );
                }
                Err(_) => {}
            }
            pause(&self.peers.env, RETRY_MS).await;
        }
    }

    /// Asks `contact`, and then the leader that it names.
    async fn ask_through(&self, contact: &Address) -> Result<Answer, String> {
        let view = join::ask(&self.peers, contact).await?;
        if view.cluster_id != self.cluster_id {
            return Ok(Answer::OtherCluster);
        }
        for at in [Some(contact), view.leader().map(|(_, at)| at)] {
            let Some(at) = at else { continue };
            match self.is_founded_again(at).await {
                Some(false) => return Ok(Answer::SameQuorum),
                Some(true) => {
                    self.tell(at).await;
                    return Ok(Answer::FoundedAgain);
                }
                None => {}
            }
        }
        Err("it knows no leader, or this node lacks the right ClusterAction".into())
    }

    /// A lone founder can learn of its mistake from a fetch (`quorum::missed`). The answer is dropped.
    async fn tell(&self, at: &Address) {
        let asked = Asked {
            request: self.fetch.clone(),
            cluster_id: Some(self.cluster_id.as_str().into()),
            sender: None,
            wait_ms: 0,
            bytes_max: 0,
        };
        if let Some(request) = FetchRequest::write(&asked) {
            let _ = self.peers.call(at, &request, 0).await;
        }
    }

    /// `None` if no active controller answers there.
    async fn is_founded_again(&self, at: &Address) -> Option<bool> {
        let heartbeat = BrokerHeartbeatRequest {
            broker_id: self.me.0,
            broker_epoch: NO_SESSION,
            ..Default::default()
        };
        match ErrorCode(self.peers.call(at, &heartbeat, 0).await.ok()?.error_code) {
            ErrorCode::BROKER_ID_NOT_REGISTERED => {}
            ErrorCode::STALE_BROKER_EPOCH => return Some(false),
            _ => return None,
        }
        let (request, version) = envelope::wrap(&Identity::NOBODY, &describe_request())?;
        let response = self.peers.call(at, &request, 0).await.ok()?;
        let response = envelope::unwrap::<DescribeQuorumRequest>(response, version).ok()?;
        let mut theirs = partition_of(&response)?.current_voters.iter();
        Some(!theirs.any(|it| {
            self.voters
                .contains(voters::key(it.replica_id, it.replica_directory_id))
        }))
    }
}
