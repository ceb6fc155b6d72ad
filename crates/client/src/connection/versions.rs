//! Agrees with a broker on the versions of requests.

use std::collections::BTreeMap;
use std::io;

use protocol::api_versions_response::ApiVersion;
use protocol::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, Message, Reader, Request, Str,
    decode_response_header, encode_request, response_header_version,
};
use tokio::io::{AsyncRead, AsyncWrite};
use types::{ErrorCode, knob};

use super::frames::{Input, write_all};

/// The first version of ApiVersions that is tried. Brokers since Kafka 3.8 support it. Older ones
/// answer with the versions that they support.
const API_VERSIONS_FIRST: i16 = 4;

/// The APIs and features that a broker supports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    ranges: BTreeMap<ApiKey, (i16, i16)>,
    features: BTreeMap<String, i16>,
    supported_features: BTreeMap<String, i16>,
}

impl Versions {
    fn new(response: &ApiVersionsResponse) -> Versions {
        let range = |v: &ApiVersion| (ApiKey(v.api_key), (v.min_version, v.max_version));
        Versions {
            ranges: response.api_keys.iter().map(range).collect(),
            features: response
                .finalized_features
                .iter()
                .map(|f| (f.name.to_string(), f.max_version_level))
                .collect(),
            supported_features: (response.supported_features.iter())
                .map(|it| (it.name.to_string(), it.max_version))
                .collect(),
        }
    }

    /// The first and last supported version of `api`.
    #[must_use]
    pub fn range(&self, api: ApiKey) -> Option<(i16, i16)> {
        match api {
            // ApiVersions does not list these.
            ApiKey::OTTLA_ALTER_BUCKET | ApiKey::OTTLA_REPAIR_OBJECTS => {
                (self.supported_level("ottla.objects.version") >= 2).then_some((0, 0))
            }
            _ => self.ranges.get(&api).copied(),
        }
    }

    /// All supported APIs with their first and last version.
    pub fn ranges(&self) -> impl Iterator<Item = (ApiKey, (i16, i16))> + '_ {
        self.ranges.iter().map(|(key, range)| (*key, *range))
    }

    /// The finalized features of the cluster.
    #[must_use]
    pub fn features(&self) -> &BTreeMap<String, i16> {
        &self.features
    }

    /// Whether the broker supports a feature, even if its cluster does not use that yet.
    #[must_use]
    pub fn supports_feature(&self, name: &str) -> bool {
        self.supported_features.contains_key(name)
    }

    /// The highest level of a feature that the broker supports.
    #[must_use]
    pub fn supported_level(&self, name: &str) -> i16 {
        self.supported_features.get(name).copied().unwrap_or(0)
    }

    /// The highest version up to `max` that client and broker support.
    pub(super) fn common<R: Request>(&self, max: i16) -> Option<i16> {
        let (low, high) = self.range(R::KEY)?;
        let ours = R::KEY.info()?.stable_versions();
        let version = high.min(ours.1).min(max);
        (version >= low.max(ours.0)).then_some(version)
    }
}

/// The simulator also runs this client as an older one, back to the versions of Kafka 2.5.
pub(super) fn newest_version(api: ApiKey) -> i16 {
    const ANY: i16 = i16::MAX;
    match api {
        ApiKey::PRODUCE => knob!("clients' version of Produce": ANY, 8..=12),
        ApiKey::FETCH => knob!("clients' version of Fetch": ANY, 11..=17),
        ApiKey::LIST_OFFSETS => knob!("clients' version of ListOffsets": ANY, 5..=9),
        ApiKey::OFFSET_COMMIT => knob!("clients' version of OffsetCommit": ANY, 8..=9),
        ApiKey::OFFSET_FETCH => knob!("clients' version of OffsetFetch": ANY, 7..=9),
        ApiKey::FIND_COORDINATOR => knob!("clients' version of FindCoordinator": ANY, 3..=5),
        ApiKey::JOIN_GROUP => knob!("clients' version of JoinGroup": ANY, 7..=8),
        ApiKey::INIT_PRODUCER_ID => knob!("clients' version of InitProducerId": ANY, 3..=4),
        _ => ANY,
    }
}

pub(super) enum Handshake {
    Io(io::Error),
    Protocol(String),
}

impl From<io::Error> for Handshake {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => Handshake::Protocol(error.to_string()),
            _ => Handshake::Io(error),
        }
    }
}

/// Asks for the supported versions. If the broker does not know the version of this request, it
/// answers in version 0 (KIP-511).
pub(super) async fn agree(
    reader: &mut (impl AsyncRead + Unpin),
    writer: &mut (impl AsyncWrite + Unpin),
    input: &mut Input,
    client_id: &str,
) -> std::result::Result<Versions, Handshake> {
    let mut version = API_VERSIONS_FIRST;
    loop {
        let request = ApiVersionsRequest {
            client_software_name: Str::from_static("ottla"),
            client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            ..ApiVersionsRequest::default()
        };
        let protocol = |e: &dyn std::fmt::Display| Handshake::Protocol(e.to_string());
        let frames = encode_request(-1, Some(client_id), &request, version)
            .map_err(|e| Handshake::Protocol(e.to_string()))?;
        write_all(writer, frames.into_iter().collect()).await?;
        let frame = input.frame(reader).await?;
        let mut r = Reader::new(frame.clone());
        let header = response_header_version(ApiKey::API_VERSIONS, version);
        decode_response_header(&mut r, header).map_err(|e| protocol(&e))?;
        let code = ErrorCode(Reader::new(r.rest()).i16().map_err(|e| protocol(&e))?);
        let refused = code == ErrorCode::UNSUPPORTED_VERSION;
        let body_version = if refused { 0 } else { version };
        let response =
            ApiVersionsResponse::decode(&mut r, body_version).map_err(|e| protocol(&e))?;
        let versions = Versions::new(&response);
        if !refused {
            if !code.is_none() {
                return Err(Handshake::Protocol(format!("ApiVersions failed: {code}")));
            }
            return Ok(versions);
        }
        let theirs = versions.range(ApiKey::API_VERSIONS).map_or(0, |r| r.1);
        if version == 0 || theirs >= version || theirs < 0 {
            return Err(Handshake::Protocol(format!(
                "ApiVersions {version} was refused, {theirs} offered"
            )));
        }
        version = theirs;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_version_is_the_highest_of_both() {
        let api = |api_key, min_version, max_version| ApiVersion {
            api_key,
            min_version,
            max_version,
        };
        let response = ApiVersionsResponse {
            api_keys: vec![api(3, 0, 9), api(0, 50, 60), api(22, 0, 6)],
            ..ApiVersionsResponse::default()
        };
        let versions = Versions::new(&response);
        assert_eq!(
            versions.common::<protocol::MetadataRequest>(i16::MAX),
            Some(9)
        );
        assert_eq!(versions.common::<protocol::MetadataRequest>(4), Some(4));
        assert_eq!(versions.common::<protocol::ProduceRequest>(i16::MAX), None);
        assert_eq!(versions.common::<protocol::FetchRequest>(i16::MAX), None);
        // Version 6 can still change, so it is not used even if the broker offers it.
        assert_eq!(
            versions.common::<protocol::InitProducerIdRequest>(i16::MAX),
            Some(5)
        );
    }
}
