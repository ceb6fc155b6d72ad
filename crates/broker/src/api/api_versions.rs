//! ApiVersions (key 18): what this node speaks.

use std::sync::Arc;

use env::Env;
use protocol::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use protocol::{ApiKey, ApiVersionsRequest, ApiVersionsResponse, Str};
use types::ErrorCode;

use super::Call;
use crate::context::Context;
use crate::guard::needs;
use crate::net::answer::{Reply, Responder};
use crate::net::dispatch::{SERVED, offers};

needs!(ApiVersionsRequest: nothing);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: ApiVersionsRequest) -> Reply {
    if call.to.version >= 3 {
        let software = [
            &request.client_software_name,
            &request.client_software_version,
        ];
        if software.iter().any(|name| !is_software_name(name)) {
            return call.to.now(&refused(ErrorCode::INVALID_REQUEST));
        }
        let software = software.map(|part| &**part).join(" ");
        tracing::debug!(connection = call.peer.id, software, "client software");
        call.peer.software = Some(software);
    }
    if let Err(error) = check_destination(&call, &request) {
        return call.to.now(&refused(error));
    }
    let mut response = answer(call.context, call.to.version);
    let is_offered = offers(&call.context.config, call.peer);
    response
        .api_keys
        .retain(|api| is_offered(ApiKey(api.api_key)));
    // Like Kafka without a receiver of metrics, a cluster without subscriptions spares its clients these requests.
    if call.context.image().client_metrics().next().is_none() {
        let telemetry = [
            ApiKey::GET_TELEMETRY_SUBSCRIPTIONS.0,
            ApiKey::PUSH_TELEMETRY.0,
        ];
        response
            .api_keys
            .retain(|it| !telemetry.contains(&it.api_key));
    }
    call.to.now(&response)
}

/// Since version 5, a client can name the cluster and the node that it expects at this address. If
/// the address belongs to another node, the client returns to its bootstrap servers (KIP-1242).
fn check_destination<E: Env>(
    call: &Call<'_, E>,
    request: &ApiVersionsRequest,
) -> Result<(), ErrorCode> {
    let context = call.context;
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, -1) => Ok(()),
        (None, _) | (_, -1) => Err(ErrorCode::INVALID_REQUEST),
        (Some(cluster_id), node_id) => {
            let is_here = node_id == context.config.node_id.0
                && cluster_id == context.cluster.controller.quorum.cluster_id.as_str();
            is_here.then_some(()).ok_or(ErrorCode::REBOOTSTRAP_REQUIRED)
        }
    }
}

fn refused(error: ErrorCode) -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: error.0,
        ..Default::default()
    }
}

/// The answer to a version that is too new: version 0, an error, and what is spoken, so that the client
/// can try again (KIP-511).
pub(crate) fn unsupported<E: Env>(context: &Arc<Context<E>>, to: Responder) -> Reply {
    let mut response = answer(context, 0);
    response.error_code = ErrorCode::UNSUPPORTED_VERSION.0;
    response.api_keys.retain(|api| api.api_key == to.key.0);
    Reply::Now(to.frame_at(&response, 0))
}

fn answer<E: Env>(context: &Arc<Context<E>>, version: i16) -> ApiVersionsResponse {
    let image = context.image();
    let features = image.features();
    ApiVersionsResponse {
        api_keys: SERVED
            .iter()
            .filter(|served| !served.key.is_ottlas())
            .map(|served| ApiVersion {
                api_key: served.key.0,
                min_version: served.min,
                max_version: served.max,
            })
            .collect(),
        supported_features: context
            .config
            .features
            .iter()
            // Versions before 4 cannot say that a feature may be off (KAFKA-17011).
            .filter(|feature| version >= 4 || feature.level_min > 0)
            .map(|feature| SupportedFeatureKey {
                name: Str::from_static(feature.name),
                min_version: feature.level_min,
                max_version: feature.level_max,
            })
            .collect(),
        finalized_features_epoch: image.position().0.0 - 1,
        finalized_features: features
            .iter()
            .filter(|(_, level)| **level > 0)
            .map(|(name, level)| FinalizedFeatureKey {
                name: name.clone(),
                max_version_level: *level,
                min_version_level: *level,
            })
            .collect(),
        ..Default::default()
    }
}

/// `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else {
        return false;
    };
    first.is_ascii_alphanumeric()
        && last.is_ascii_alphanumeric()
        && bytes
            .iter()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::is_software_name;

    #[test]
    fn software_names() {
        for good in ["a", "apache-kafka-java", "librdkafka", "2.15.0", "v4"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".", "a b", "a_b", "\u{e9}"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }
}
