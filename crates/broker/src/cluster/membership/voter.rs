//! A controller registers (KIP-919), becomes a voter if its settings say so, and tells the quorum its
//! address (KIP-853).
//!
//! It asks to become a voter once for each start. A voter that an operator removes stays an observer until then.

use std::sync::Arc;

use env::{Env, race};
use flow::wait::pause;
use futures_util::future::try_join3;
use metadata::configs::agreed;
use protocol::{
    AddRaftVoterRequest, ControllerRegistrationRequest, RemoveRaftVoterRequest, Str,
    UpdateRaftVoterRequest,
};
use protocol::{
    add_raft_voter_request as add, controller_registration_request as registration,
    update_raft_voter_request as update,
};
use quorum::wire::check;
use quorum::{QuorumError, Status};
use raft::{Endpoint, ReplicaKey};
use types::{ErrorCode, Uuid};

use super::file;
use crate::cluster::ClusterView;
use crate::cluster::forward::{ToController, describe_request, partition_of};
use crate::config::Roles;

const RETRY_MS: i64 = 200;
/// The time for a new address or registration to reach this node's own log.
const UPDATE_MS: i64 = 1_000;
/// Nodes that are started together have joined after this time.
const THIRD_VOTER_MS: i64 = 10_000;
/// A voter with this node's id that fetches in so many checks in a row is another running node.
const SIGNS_OF_LIFE_MAX: usize = 4;

pub(crate) struct Applicant<E: Env> {
    pub cluster: Arc<ClusterView<E>>,
    pub me: ReplicaKey,
    pub endpoint: Endpoint,
}

impl<E: Env> Applicant<E> {
    pub async fn run(self) -> Result<(), QuorumError> {
        let cluster = &self.cluster;
        // A broker that is ready has shown that the node id is its own.
        let _ = cluster
            .is_ready
            .clone()
            .wait_for(|is_ready| *is_ready)
            .await;
        let mut signs_of_life = 0;
        while let Err(error) = self.take_seat().await {
            signs_of_life = if error == ErrorCode::DUPLICATE_VOTER {
                signs_of_life + 1
            } else {
                0
            };
            if signs_of_life == SIGNS_OF_LIFE_MAX {
                return Err(QuorumError::IdTaken(self.me.id));
            }
            tracing::debug!(%error, "this node is not a voter yet");
            pause(&cluster.env, RETRY_MS).await;
        }
        try_join3(
            self.keep_address(),
            self.register(),
            self.warn_of_two_voters(),
        )
        .await
        .map(|_| ())
    }

    /// Corrects this voter's address in the log whenever it is wrong.
    async fn keep_address(&self) -> Result<(), QuorumError> {
        let (
            controller,
            Endpoint {
                listener,
                host,
                port,
            },
        ) = (&self.cluster.controller, &self.endpoint);
        let request = UpdateRaftVoterRequest {
            cluster_id: None,
            voter_id: self.me.id.0,
            voter_directory_id: self.me.directory_id,
            listeners: vec![update::Listener {
                name: listener.into(),
                host: host.into(),
                port: *port,
            }],
            ..Default::default()
        };
        let is_wrong = |Status { voters, .. }: &Status| {
            voters.contains(self.me) && voters.endpoints(self.me).first() != Some(&self.endpoint)
        };
        let mut status = controller.quorum.status.clone();
        while status.wait_for(is_wrong).await.is_ok() {
            controller.insist(&request).await;
            pause(&self.cluster.env, UPDATE_MS).await;
        }
        Ok(())
    }

    async fn register(&self) -> Result<(), QuorumError> {
        let cluster = &self.cluster;
        // The only controller knows its own features. If it is no broker, the brokers must still learn
        // whether its listener is open.
        let is_dedicated = cluster.config.cluster.roles == Roles::Controller;
        let must_register = |status: &Status| is_dedicated || !status.voters.is_only(self.me);
        let mut status = cluster.controller.quorum.status.clone();
        let mut images = cluster.image.clone();
        if cluster.process.has_file {
            let has_brokers = images.wait_for(|it| file::has_other_brokers(it));
            race(status.wait_for(must_register), has_brokers).await;
        } else {
            let _ = status.wait_for(must_register).await;
        }
        loop {
            let response = cluster.controller.insist(&self.registration()).await;
            check(response.error_code).map_err(QuorumError::Registration)?;
            // An operator can unregister a controller while it has no vote. If it becomes a voter
            // again, upgrades need to know its features.
            let may_be_gone = if cluster.process.has_file {
                // A late registration of the process before this one would also report the old file.
                pause(&cluster.env, UPDATE_MS).await;
                let is_gone = images.wait_for(|it| !file::is_registered(cluster, it));
                is_gone.await
            } else {
                status.wait_for(|it| !it.voters.contains(self.me)).await
            };
            let is_voter = status.wait_for(|it| it.voters.contains(self.me));
            if may_be_gone.is_err() || is_voter.await.is_err() {
                return Ok(());
            }
        }
    }

    async fn take_seat(&self) -> Result<(), ErrorCode> {
        let (controller, cluster) = (&self.cluster.controller, &self.cluster.config.cluster);
        let (voter_id, voter_directory_id) = (self.me.id.0, self.me.directory_id);
        let (name, host, port) = (
            Str::from(&self.endpoint.listener),
            Str::from(&self.endpoint.host),
            self.endpoint.port,
        );
        let cluster_id = Some(Str::from(controller.quorum.cluster_id.as_str()));
        match self.seat().await? {
            Some((directory_id, _)) if directory_id == voter_directory_id => return Ok(()),
            Some(old) => self.remove_predecessor(old).await?,
            None if cluster.auto_join
                || cluster.voters.contains_key(&self.me.id)
                || self.cluster.config.founds_alone() => {}
            None => return Ok(()),
        }
        let listeners = vec![add::Listener { name, host, port }];
        let request = AddRaftVoterRequest {
            cluster_id,
            voter_id,
            voter_directory_id,
            listeners,
            ..Default::default()
        };
        self.change(&request, |response| response.error_code)
            .await?;
        tracing::info!("this node is a voter of the quorum now");
        Ok(())
    }

    async fn warn_of_two_voters(&self) -> Result<(), QuorumError> {
        pause(&self.cluster.env, THIRD_VOTER_MS).await;
        let voters = &self.cluster.controller.quorum.status.borrow().voters;
        if voters.contains(self.me) && voters.iter().count() == 2 {
            tracing::warn!(
                event = "two_voters",
                "the quorum has two voters and needs both: add a third, or run `ottla cluster remove` before this node leaves"
            );
        }
        Ok(())
    }

    /// The directory of the voter with this node's id, and the time of its last fetch.
    async fn seat(&self) -> Result<Option<(Uuid, i64)>, ErrorCode> {
        let response = self.cluster.controller.ask(describe_request()).await?;
        let quorum = partition_of(&response).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        let voter = quorum
            .current_voters
            .iter()
            .find(|it| it.replica_id == self.me.id.0);
        Ok(voter.map(|it| (it.replica_directory_id, it.last_fetch_timestamp)))
    }

    /// Removes the voter that this node was before it lost its metadata log, if that stays silent.
    async fn remove_predecessor(&self, old: (Uuid, i64)) -> Result<(), ErrorCode> {
        let cluster = &self.cluster;
        pause(
            &cluster.env,
            cluster
                .image()
                .broker_config()
                .controller_quorum_fetch_timeout_ms,
        )
        .await;
        if self.seat().await? != Some(old) {
            return Err(ErrorCode::DUPLICATE_VOTER);
        }
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: self.me.id.0,
            voter_directory_id: old.0,
        };
        match self.change(&request, |response| response.error_code).await {
            Err(ErrorCode::VOTER_NOT_FOUND) => Ok(()),
            result => result,
        }
    }

    /// Asks for a change of the voters until the leader can decide on it.
    async fn change<R: ToController>(
        &self,
        request: &R,
        error_of: fn(&R::Response) -> i16,
    ) -> Result<(), ErrorCode> {
        loop {
            match check(error_of(&self.cluster.controller.insist(request).await)) {
                Err(ErrorCode::REQUEST_TIMED_OUT) => pause(&self.cluster.env, RETRY_MS).await,
                result => return result,
            }
        }
    }

    fn registration(&self) -> ControllerRegistrationRequest {
        let features = self
            .cluster
            .config
            .features
            .iter()
            .map(|feature| registration::Feature {
                name: Str::from(feature.name),
                min_supported_version: feature.level_min,
                max_supported_version: feature.level_max,
            });
        let image = self.cluster.image();
        let file = agreed::report(&image).filter(|_| self.cluster.process.has_file);
        let Endpoint {
            listener,
            host,
            port,
        } = &self.endpoint;
        ControllerRegistrationRequest {
            controller_id: self.me.id.0,
            incarnation_id: self.cluster.incarnation_id,
            zk_migration_ready: false,
            listeners: vec![registration::Listener {
                name: listener.into(),
                host: host.into(),
                port: *port,
                security_protocol: self
                    .cluster
                    .config
                    .security
                    .listener(listener)
                    .protocol()
                    .number(),
            }],
            features: features.chain(file.map(|it| (&it).into())).collect(),
        }
    }
}
