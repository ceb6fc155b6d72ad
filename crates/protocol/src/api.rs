//! The APIs: numbers, names, versions, and header versions.

use std::fmt;

use crate::messages::API_TABLE;

/// The number of an API. The constants have Kafka's names, such as [`ApiKey::PRODUCE`].
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ApiKey(pub i16);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiInfo {
    pub key: ApiKey,
    /// For example `Produce`.
    pub name: &'static str,
    /// The first and the last version.
    pub versions: (i16, i16),
    /// Whether the last version can still change. Brokers must not offer it.
    pub latest_version_unstable: bool,
    /// The first version with compact lengths and tagged fields; `i16::MAX` if there is none.
    pub flexible_from: i16,
    /// Whether clients can send it to brokers.
    pub broker: bool,
    /// Whether clients can send it to controllers.
    pub controller: bool,
}

impl ApiInfo {
    /// Without a last version that can still change.
    #[must_use]
    pub const fn stable_versions(&self) -> (i16, i16) {
        (
            self.versions.0,
            self.versions.1 - self.latest_version_unstable as i16,
        )
    }

    #[must_use]
    pub const fn supports(&self, version: i16) -> bool {
        let (first, last) = self.stable_versions();
        first <= version && version <= last
    }
}

const KEY_MAX: usize = API_TABLE[API_TABLE.len() - 1].key.0 as usize;

static BY_KEY: [Option<&ApiInfo>; KEY_MAX + 1] = {
    let mut by_key = [None; KEY_MAX + 1];
    let mut i = 0;
    while i < API_TABLE.len() {
        by_key[API_TABLE[i].key.0 as usize] = Some(&API_TABLE[i]);
        i += 1;
    }
    by_key
};

impl ApiKey {
    /// Whether only Ottla has this API. ApiVersions leaves these out, because a feature announces them.
    #[must_use]
    pub const fn is_ottlas(self) -> bool {
        self.0 >= ApiKey::OTTLA_ALTER_LINK.0
    }

    /// `None` if the API does not exist or was removed.
    #[must_use]
    #[inline]
    pub fn info(self) -> Option<&'static ApiInfo> {
        *BY_KEY.get(usize::try_from(self.0).ok()?)?
    }

    /// `UNKNOWN` if the API does not exist.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.info().map_or("UNKNOWN", |info| info.name)
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name(), self.0)
    }
}

impl fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The header version of a request: 2 (with tagged fields) for flexible versions, otherwise 1.
#[must_use]
pub fn request_header_version(key: ApiKey, version: i16) -> i16 {
    if is_flexible(key, version) { 2 } else { 1 }
}

/// The header version of a response: 1 (with tagged fields) for flexible versions, otherwise 0.
///
/// For ApiVersions it is always 0, because the client does not know yet which versions the broker
/// supports (KIP-511).
#[must_use]
pub fn response_header_version(key: ApiKey, version: i16) -> i16 {
    if key != ApiKey::API_VERSIONS && is_flexible(key, version) {
        1
    } else {
        0
    }
}

fn is_flexible(key: ApiKey, version: i16) -> bool {
    key.info().is_some_and(|info| version >= info.flexible_from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_sorted_and_complete() {
        assert!(API_TABLE.windows(2).all(|pair| pair[0].key < pair[1].key));
        let kafkas = || API_TABLE.iter().filter(|info| !info.key.is_ottlas());
        assert_eq!(kafkas().filter(|info| info.broker).count(), 79);
        assert_eq!(kafkas().filter(|info| info.controller).count(), 42);
        assert_eq!(ApiKey::PRODUCE.info().unwrap().versions, (3, 13));
        assert_eq!(ApiKey(4).info(), None);
        assert_eq!(ApiKey(4).name(), "UNKNOWN");
        assert_eq!(ApiKey(-1).info(), None);
        assert_eq!(
            format!("{:?}", ApiKey::OFFSET_FOR_LEADER_EPOCH),
            "OffsetForLeaderEpoch (23)"
        );
    }

    #[test]
    fn unstable_versions_are_not_supported() {
        let init_producer_id = ApiKey::INIT_PRODUCER_ID.info().unwrap();
        assert_eq!(init_producer_id.versions, (0, 6));
        assert_eq!(init_producer_id.stable_versions(), (0, 5));
        assert!(init_producer_id.supports(5) && !init_producer_id.supports(6));
        let others = API_TABLE
            .iter()
            .filter(|info| info.latest_version_unstable)
            .count();
        assert_eq!(others, 1);
    }

    #[test]
    fn header_versions() {
        assert_eq!(request_header_version(ApiKey::PRODUCE, 8), 1);
        assert_eq!(request_header_version(ApiKey::PRODUCE, 9), 2);
        assert_eq!(response_header_version(ApiKey::PRODUCE, 8), 0);
        assert_eq!(response_header_version(ApiKey::PRODUCE, 9), 1);
        assert_eq!(request_header_version(ApiKey::API_VERSIONS, 3), 2);
        assert_eq!(response_header_version(ApiKey::API_VERSIONS, 3), 0);
        assert_eq!(request_header_version(ApiKey::SASL_HANDSHAKE, 1), 1);
    }
}
