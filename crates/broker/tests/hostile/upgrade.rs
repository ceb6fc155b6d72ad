//! A rolling upgrade to a version with a higher `metadata.version`.

use broker::BrokerConfig;
use metadata::features::{METADATA_VERSION, METADATA_VERSION_4_3, SupportedFeature};
use protocol::UpdateFeaturesRequest;
use protocol::update_features_request::FeatureUpdateKey;
use types::ErrorCode;

use crate::nodes::{Nodes, founder};
use crate::quorum::with_snapshots;

const fn up_to(level_max: i16) -> SupportedFeature {
    SupportedFeature {
        name: METADATA_VERSION,
        level_min: METADATA_VERSION_4_3,
        level_max,
    }
}

const OLD: &[SupportedFeature] = &[up_to(METADATA_VERSION_4_3)];
const NEW: &[SupportedFeature] = &[up_to(METADATA_VERSION_4_3 + 1)];

fn node(n: i32, features: &'static [SupportedFeature]) -> BrokerConfig {
    BrokerConfig {
        features,
        ..with_snapshots(founder(n))
    }
}

fn raise(cluster: &mut Nodes) -> ErrorCode {
    cluster.pause(2_000);
    let feature_updates = vec![FeatureUpdateKey {
        feature: METADATA_VERSION.into(),
        max_version_level: NEW[0].level_max,
        ..Default::default()
    }];
    ErrorCode(
        cluster
            .ask(
                1,
                UpdateFeaturesRequest {
                    feature_updates,
                    ..Default::default()
                },
            )
            .error_code,
    )
}

#[test]
fn a_level_rises_after_the_last_node_and_then_keeps_old_versions_out() {
    let mut cluster = Nodes::new(1, 3, |n| node(n, OLD));
    // Until then a node can go back.
    for (n, features) in [(1, NEW), (2, NEW), (1, OLD), (3, NEW), (1, NEW)] {
        assert_eq!(raise(&mut cluster), ErrorCode::INVALID_UPDATE_VERSION);
        cluster.restart_with(n, node(n, features)).unwrap();
    }
    assert_eq!(raise(&mut cluster), ErrorCode::NONE);
    cluster.create(2, "orders", 3);
    cluster.pause(1_000);
    let error = cluster.restart_with(2, node(2, OLD)).unwrap_err();
    assert!(
        error.starts_with("the cluster uses level 31 of metadata.version"),
        "{error}"
    );
}
