//! A request waits for its quota before it is read, as in Kafka. So it holds no memory that other clients need.

use std::sync::Arc;

use env::{Clock, Env};
use protocol::ApiKey;

use super::End;
use super::read::Frames;
use crate::context::Context;
use crate::guard::Meter;
use crate::net::peer::Peer;

/// A new connection takes over the wait of a shared quota. A consumer that is not told of a longer one
/// would time out, connect again, and never get records.
const UNTOLD_WAIT_MS_MAX: i32 = 3_000;

pub(crate) enum QuotaVerdict<E: Env> {
    Served(Meter<E>),
    /// A fetch gets an empty answer with this `throttle_time_ms`.
    Notice(i32),
}

/// Call it when the head of a request of `size` bytes has arrived.
pub(super) async fn admit<E: Env>(
    context: &Arc<Context<E>>,
    frames: &mut Frames<'_, E>,
    peer: &mut Peer,
    size: usize,
) -> Result<QuotaVerdict<E>, End> {
    let (key, version) = (frames.key(), frames.version());
    let can_announce = peer.throttle.can_announce(key, version);
    let meter = Meter::new(
        &context.guard,
        &context.cluster,
        peer,
        key,
        &String::from_utf8_lossy(frames.client_id(size).await?),
    );
    let wait_ms = can_announce.then(|| meter.settle_request_time());
    if let Some(wait_ms) = wait_ms.filter(|it| *it > UNTOLD_WAIT_MS_MAX) {
        return Ok(QuotaVerdict::Notice(wait_ms));
    }
    if let Some(until) = meter.muted_until() {
        if key == ApiKey::FETCH {
            Box::pin(frames.watch_for_end(until)).await?;
        }
        Box::pin(context.env.clock().sleep_until(until)).await;
        if let Some(span) = &peer.span {
            span.throttled();
        }
    }
    Ok(QuotaVerdict::Served(meter))
}
