//! The feature levels that this version supports.
//!
//! A finalised level is a promise of the whole cluster: the log can contain records of that level,
//! and clients change their behaviour. So this list contains only what is implemented.

/// This feature decides which metadata records can be in the log.
pub const METADATA_VERSION: &str = "metadata.version";

/// The metadata version of a new cluster: that of Kafka 4.3 (4.3-IV0).
pub const METADATA_VERSION_4_3: i16 = 30;

/// Level 1 offers the consumer group protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";

/// Level 1 offers share groups (KIP-932), level 2 also their dead letters (KIP-1191).
pub const SHARE_VERSION: &str = "share.version";

/// Level 1 offers streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// Level 2 tells producers to use a new epoch for each transaction (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Level 1 lets the log have the heads of tiered partitions. Only a node with a bucket supports it, and
/// the first tiered topic raises it.
pub const OBJECTS_VERSION: &str = "ottla.objects.version";

/// A feature and its supported levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    pub name: &'static str,
    pub level_min: i16,
    pub level_max: i16,
}

/// A new cluster starts with the highest level of each.
pub const SUPPORTED: &[SupportedFeature] = &[
    SupportedFeature {
        name: METADATA_VERSION,
        level_min: METADATA_VERSION_4_3,
        level_max: METADATA_VERSION_4_3,
    },
    SupportedFeature {
        name: GROUP_VERSION,
        level_min: 0,
        level_max: 1,
    },
    SupportedFeature {
        name: SHARE_VERSION,
        level_min: 0,
        level_max: 2,
    },
    SupportedFeature {
        name: STREAMS_VERSION,
        level_min: 0,
        level_max: 1,
    },
    SupportedFeature {
        name: TRANSACTION_VERSION,
        level_min: 0,
        level_max: 2,
    },
];

/// The features of a node that has a bucket.
pub const WITH_BUCKET: &[SupportedFeature] = &{
    let objects = SupportedFeature {
        name: OBJECTS_VERSION,
        level_min: 0,
        level_max: 1,
    };
    let mut all = [objects; SUPPORTED.len() + 1];
    all.split_at_mut(SUPPORTED.len())
        .0
        .copy_from_slice(SUPPORTED);
    all
};

/// Whether a program with these features supports `level`. Level 0 means that the feature is off.
#[must_use]
pub fn supports(features: &[SupportedFeature], name: &str, level: i16) -> bool {
    let found = features.iter().find(|feature| feature.name == name);
    found.map_or(level == 0, |it| {
        (it.level_min..=it.level_max).contains(&level)
    })
}
