//! GetTelemetrySubscriptions (key 71) and PushTelemetry (key 72): the metrics of clients (KIP-714).
//!
//! The id of a subscription follows from its content. So any broker can check a push, and a client that only asks
//! costs no memory.

use bytes::Bytes;
use env::entropy::fresh_id;
use env::{Clock, Entropy, Env};
use metadata::configs::client_metrics::Subscription;
use protocol::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse, Str,
};
use records::compression::decompress;
use records::{Codec, CompressionError};
use types::{ErrorCode, Uuid};

use super::Call;
use crate::guard::needs;
use crate::monitor::Push;
use crate::net::answer::Reply;

needs!(GetTelemetrySubscriptionsRequest, PushTelemetryRequest: nothing);

/// Clients take the first that they have.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

pub(crate) async fn subscriptions<E: Env>(
    call: Call<'_, E>,
    request: GetTelemetrySubscriptionsRequest,
) -> Reply {
    let context = call.context;
    let instance = match request.client_instance_id {
        Uuid::ZERO => {
            let salt = context.admission.next_connection_id();
            fresh_id(&mut context.env.entropy().stream("client instance", salt))
        }
        known => known,
    };
    let (subscription_id, subscription) = subscription(&call, instance);
    call.to.now(&GetTelemetrySubscriptionsResponse {
        client_instance_id: instance,
        subscription_id,
        accepted_compression_types: CODECS.map(|it| it.id().cast_signed()).to_vec(),
        push_interval_ms: subscription.interval_ms,
        telemetry_max_bytes: context.image().broker_config().telemetry_max_bytes,
        // With totals, the last push says everything, and a lost one does no harm.
        delta_temporality: false,
        requested_metrics: subscription.metrics.iter().map(Str::from).collect(),
        ..Default::default()
    })
}

pub(crate) async fn push<E: Env>(call: Call<'_, E>, request: PushTelemetryRequest) -> Reply {
    let error = accept(&call, &request).err();
    call.to.now(&PushTelemetryResponse {
        error_code: error.map_or(0, |it| it.0),
        ..Default::default()
    })
}

fn accept<E: Env>(call: &Call<'_, E>, request: &PushTelemetryRequest) -> Result<(), ErrorCode> {
    let (context, instance) = (call.context, request.client_instance_id);
    if instance == Uuid::ZERO {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let (id, subscription) = subscription(call, instance);
    if id != request.subscription_id {
        return Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID);
    }
    let codec = Codec::from_id(request.compression_type.cast_unsigned());
    let codec = codec.ok_or(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE)?;
    let bytes_max = context.image().broker_config().telemetry_max_bytes;
    let bytes_max = usize::try_from(bytes_max).unwrap_or(0);
    if request.metrics.len() > bytes_max {
        return Err(ErrorCode::TELEMETRY_TOO_LARGE);
    }
    if subscription.metrics.is_empty() || request.metrics.is_empty() {
        return Ok(());
    }
    let metrics = decompress(codec, &request.metrics, bytes_max).map_err(|error| match error {
        CompressionError::LimitExceeded { .. } => ErrorCode::TELEMETRY_TOO_LARGE,
        _ => ErrorCode::INVALID_RECORD,
    })?;
    let push = Push {
        principal: call.peer.identity.principal.as_str().to_owned(),
        instance,
        client_id: call.client_id.as_deref().unwrap_or_default().to_owned(),
        software: call.peer.software.clone().unwrap_or_default(),
        subscription_id: id,
        interval_ms: subscription.interval_ms.into(),
        is_last: request.terminating,
        arrived: context.env.clock().mono(),
        // The buffer of the decompression can be much larger than its content.
        metrics: Bytes::copy_from_slice(&metrics),
    };
    context.telemetry.pushes.add(push)
}

fn subscription<E: Env>(call: &Call<'_, E>, instance: Uuid) -> (i32, Subscription) {
    let software = call.peer.software.as_deref().unwrap_or_default();
    let (name, version) = software.split_once(' ').unwrap_or_default();
    let address = call.peer.addr;
    let client = [
        &instance.to_string(),
        call.client_id.as_deref().unwrap_or_default(),
        name,
        version,
        &address.ip().to_string(),
        &address.port().to_string(),
    ];
    let subscription = Subscription::of(&call.context.image(), client);
    let id = types::fnv1a(&format!("{instance} {subscription:?}"));
    (id as i32, subscription)
}
