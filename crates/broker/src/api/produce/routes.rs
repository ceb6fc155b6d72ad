//! Passes accepted batches to their shards, to the buffer for the bucket, or to a link.

use std::net::IpAddr;
use std::sync::Arc;

use env::Env;
use flow::memory::SharedHeld;
use flow::wait::rare_pause;
use metadata::{Image, TopicImage};
use shard::{ByShard, Produce};
use types::Mono;

use crate::admission::credits::send_with_credit;
use crate::api::Call;
use crate::context::Context;

#[derive(Default)]
pub(super) struct Routes {
    for_disks: ByShard<Produce>,
    diskless: Vec<Produce>,
    forwarded: Vec<Produce>,
}

impl Routes {
    pub fn add<E: Env>(
        &mut self,
        context: &Context<E>,
        topic: Option<&Arc<TopicImage>>,
        produce: Produce,
    ) {
        let partition = produce.partition;
        match topic.is_some_and(|it| has_floor(it, partition.partition.0)) {
            true => self.diskless.push(produce),
            false => (self.for_disks).add(context.shards.shard_of(&partition), produce),
        }
    }

    pub fn forward(&mut self, produce: Produce) {
        self.forwarded.push(produce);
    }

    /// `held` is the memory of the batches.
    pub async fn send<E: Env>(
        self,
        call: &mut Call<'_, E>,
        image: &Image,
        held: SharedHeld,
        began: Mono,
    ) {
        for mut produce in self.forwarded {
            produce.held = Some(held.clone());
            call.context.links.forward(produce);
        }
        send(call.context, self.for_disks, &held, began).await;
        if !self.diskless.is_empty() {
            let request = (call.peer.addr.ip(), began);
            let buffering = buffer(call.context, image, self.diskless, &held, request);
            call.peer.awaits_upload = Box::pin(buffering).await;
        }
    }
}

/// Sends the batches to their shards, beginning with those that get credit at once.
async fn send<E: Env>(
    context: &Context<E>,
    accepted: ByShard<Produce>,
    held: &SharedHeld,
    began: Mono,
) {
    let mut without_credit = Vec::new();
    for (shard, mut batches) in accepted.0 {
        for batch in &mut batches {
            batch.held = Some(held.clone());
        }
        let must_wait = |it: &mut Produce| !context.admission.credits.try_grant(&context.env, it);
        without_credit.extend(batches.extract_if(.., must_wait));
        if !batches.is_empty() {
            rare_pause(&context.env, "batches reach their shard late", 3).await;
            context.shards.send_batches(shard, batches).await;
        }
    }
    if !without_credit.is_empty() {
        let waited = Box::pin(send_with_credit(
            &context.env,
            &context.admission.credits,
            &context.shards,
            without_credit,
            began,
        ))
        .await;
        context.telemetry.counters.waited_for_credit(waited);
    }
}

/// Whether the partition is or was diskless.
fn has_floor(topic: &TopicImage, index: i32) -> bool {
    let head = || topic.partition(index)?.head.as_deref();
    topic.config.tiering.is_some() && head().is_some_and(|it| it.floor.is_some())
}

/// Leaves the batches in the buffer for the bucket, and sends those on that go through the disks. Returns whether
/// the buffer has any.
async fn buffer<E: Env>(
    context: &Context<E>,
    image: &Image,
    batches: Vec<Produce>,
    held: &SharedHeld,
    request: (IpAddr, Mono),
) -> bool {
    let (mut for_disks, mut is_buffered) = (ByShard::default(), false);
    for mut batch in batches {
        batch.held = Some(held.clone());
        let batch = match &context.shards.tiers {
            Some(tiers) => (tiers.buffer.offer(&context.env, image, request, batch)).await,
            None => Some(batch),
        };
        match batch {
            Some(batch) => for_disks.add(context.shards.shard_of(&batch.partition), batch),
            None => is_buffered = true,
        }
    }
    send(context, for_disks, held, request.1).await;
    is_buffered
}
