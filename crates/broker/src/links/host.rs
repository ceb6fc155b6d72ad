//! The node as a [`LinkHost`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use env::{Clock, Env, Mutex, watch};
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::ItemKind;
use metadata::names::OFFSETS_TOPIC;
use peers::Peers;
use protocol::{
    OttlaApplyLinkRequest, OttlaApplyLinkResponse, OttlaDescribeLinksRequest,
    OttlaDescribeLinksResponse, OttlaInspectLinkRequest, OttlaInspectLinkResponse,
    OttlaNoteLinkRequest, OttlaNoteLinkResponse, Request, Str,
};
use security::Principal;
use shard::{CopyOrder, FirstBatches, Isolation, Produce, ShardMessage, Unsynced};
use types::{BrokerId, ErrorCode, Mono, Offset, TopicPartition};

use super::LinkHost;
use crate::cluster::auto_create;
use crate::coordinators::{Coordinators, partition_of};
use crate::share::log::{Found, Log};
use crate::share::services::ShareServices;

/// How long another broker may take for a report.
const PEER_MS: i64 = 2_000;
/// A member counts as waiting for so long after its last try.
const WAITING_MS: i64 = 15_000;

pub(crate) struct Links<E: Env> {
    pub(super) coordinators: Arc<Coordinators<E>>,
    reads: Arc<ShareServices<E>>,
    /// `None` without an authorizer.
    super_users: Option<BTreeSet<Principal>>,
    peers: Peers<E>,
    /// When a member last tried to join each held group.
    waiting: Mutex<BTreeMap<Str, Mono>>,
}

impl<E: Env> Links<E> {
    pub fn new(reads: Arc<ShareServices<E>>, super_users: Option<BTreeSet<Principal>>) -> Links<E> {
        let coordinators = reads.coordinators.clone();
        let dialer = &coordinators.cluster.config.security.to_brokers;
        Links {
            peers: Peers::new(coordinators.env.clone(), dialer, PEER_MS),
            coordinators,
            reads,
            super_users,
            waiting: Mutex::default(),
        }
    }

    pub fn member_waits(&self, group: &Str) {
        let now = self.coordinators.env.clock().mono();
        self.waiting.lock().insert(group.detached(), now);
    }

    pub fn forward(&self, produce: Produce) {
        match &self.coordinators.cluster.process.links {
            Some(runner) => runner.forward(produce),
            None => produce.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }

    /// What this node does for each link.
    pub fn report(&self) -> OttlaDescribeLinksResponse {
        let Some(runner) = &self.coordinators.cluster.process.links else {
            return OttlaDescribeLinksResponse::default();
        };
        let (image, now) = (self.image(), self.coordinators.env.clock().mono());
        let (mut links, mut waiting) = (runner.report(), self.waiting.lock());
        waiting
            .retain(|group, at| now < at.after_ms(WAITING_MS) && image.links().holds_group(group));
        for link in &mut links {
            let owner = |group| {
                image
                    .links()
                    .item(ItemKind::Group, group)
                    .map(|(owner, _)| owner)
            };
            let own = waiting.keys().filter(|it| owner(it) == Some(link.link_id));
            link.waiting_groups = own.cloned().collect();
        }
        OttlaDescribeLinksResponse {
            links,
            ..Default::default()
        }
    }

    fn is_me(&self, broker: BrokerId) -> bool {
        broker == self.coordinators.cluster.config.node_id
    }

    async fn call<R: Request>(
        &self,
        broker: BrokerId,
        request: &R,
        wait_ms: i64,
    ) -> Option<R::Response> {
        let (image, listener) = (
            self.image(),
            self.coordinators.cluster.config.inter_broker_listener(),
        );
        let endpoint = image.broker(broker)?.endpoint(listener)?;
        let address = (endpoint.host.to_string(), endpoint.port);
        self.peers.call(&address, request, wait_ms).await.ok()
    }
}

impl<E: Env> LinkHost for Links<E> {
    fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.coordinators.cluster.image.clone()
    }

    fn image(&self) -> Arc<Image> {
        self.coordinators.cluster.image()
    }

    fn has_authorizer(&self) -> bool {
        self.super_users.is_some()
    }

    fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.iter().any(|it| it.contains(principal))
    }

    fn queued_request_bytes_max(&self) -> usize {
        self.coordinators
            .cluster
            .config
            .limits
            .queued_request_bytes_max
    }

    fn first_batches(&self) -> &FirstBatches {
        &self.coordinators.shards.first_batches
    }

    fn copy(&self, order: CopyOrder) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let shard = self.coordinators.shards.queue_of(&order.partition);
            // If the shard has stopped, the order is dropped with its reply.
            let _ = shard.send(ShardMessage::Copy(Box::new(order))).await;
        })
    }

    fn read(
        &self,
        id: TopicPartition,
        mut offset: Offset,
        bytes: usize,
    ) -> BoxFuture<'_, Result<Bytes, ErrorCode>> {
        Box::pin(async move {
            let log = Log {
                services: &self.reads,
                partition: id,
                isolation: Isolation::Uncommitted,
                leader_epoch: None,
            };
            loop {
                match log.read(offset, bytes, Weak::new(), Unsynced::Wait).await? {
                    Found::Batches(chunks, _) => return Ok(chunks.concat().into()),
                    Found::LogStart(start) if start > offset => offset = start,
                    Found::Nothing => return Ok(Bytes::new()),
                    Found::LogStart(_) | Found::TryAgain => {
                        return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
                    }
                }
            }
        })
    }

    fn coordinator(&self, group: Str) -> BoxFuture<'_, Result<TopicPartition, ErrorCode>> {
        Box::pin(async move {
            auto_create::internal_topic(&self.coordinators.cluster, OFFSETS_TOPIC).await?;
            partition_of(&self.image(), OFFSETS_TOPIC, &group)
        })
    }

    fn note(
        &self,
        request: OttlaNoteLinkRequest,
    ) -> BoxFuture<'_, Result<OttlaNoteLinkResponse, ErrorCode>> {
        Box::pin(self.coordinators.cluster.controller.ask(request))
    }

    fn report_of(&self, broker: BrokerId) -> BoxFuture<'_, Option<OttlaDescribeLinksResponse>> {
        Box::pin(async move {
            match self.is_me(broker) {
                true => Some(self.report()),
                false => {
                    self.call(broker, &OttlaDescribeLinksRequest::default(), 0)
                        .await
                }
            }
        })
    }

    fn apply_on(
        &self,
        broker: BrokerId,
        request: OttlaApplyLinkRequest,
    ) -> BoxFuture<'_, Option<OttlaApplyLinkResponse>> {
        Box::pin(async move {
            match self.is_me(broker) {
                true => Some(self.apply(request).await),
                false => {
                    self.call(broker, &request, super::apply::PATIENCE_MS.into())
                        .await
                }
            }
        })
    }

    fn inspect_on(
        self: Arc<Self>,
        broker: BrokerId,
        request: OttlaInspectLinkRequest,
    ) -> BoxFuture<'static, Option<OttlaInspectLinkResponse>> {
        Box::pin(async move {
            match self.is_me(broker) {
                true => Some(self.inspect(request).await),
                false => {
                    self.call(broker, &request, super::apply::PATIENCE_MS.into())
                        .await
                }
            }
        })
    }
}
