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

/// Level 1 lets the log have the heads of tiered partitions. Level 2 adds the record of the custody. Only a node with a
/// bucket supports it, and the first tiered topic raises it.
pub const OBJECTS_VERSION: &str = "ottla.objects.version";

/// Level 1 lets the log have links, and topics that a link has sealed. Level 2 adds recovery points, discarded
/// records, users and sealed groups. The first use raises it.
pub const LINKS_VERSION: &str = "ottla.links.version";

/// A broker that runs the schema registry lists this among the features of its registration. It has no levels, and
/// clients do not see it.
pub const RUNS_REGISTRY: &str = "ottla.runs.registry";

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
pub const WITH_BUCKET: &[SupportedFeature] = ALL.split_at(1).1;

/// [`SUPPORTED`], between the two features that only some nodes have.
const ALL: &[SupportedFeature] = &{
    let links = SupportedFeature {
        name: LINKS_VERSION,
        level_min: 0,
        level_max: crate::links::LEVEL,
    };
    let mut all = [links; SUPPORTED.len() + 2];
    let (middle, last) = all.split_at_mut(1).1.split_at_mut(SUPPORTED.len());
    middle.copy_from_slice(SUPPORTED);
    (last[0].name, last[0].level_max) = (OBJECTS_VERSION, crate::custody::LEVEL);
    all
};

/// The features of a node of this version.
#[must_use]
pub fn of_node(has_bucket: bool, runs_links: bool) -> &'static [SupportedFeature] {
    &ALL[usize::from(!runs_links)..ALL.len() - usize::from(!has_bucket)]
}

/// Whether a cluster has this feature only from its first use. Until then, it can do without it again.
#[must_use]
pub fn starts_with_use(name: &str) -> bool {
    name == OBJECTS_VERSION || name == LINKS_VERSION
}

/// Whether a program with these features supports `level`. Level 0 means that the feature is off.
#[must_use]
pub fn supports(features: &[SupportedFeature], name: &str, level: i16) -> bool {
    let found = features.iter().find(|feature| feature.name == name);
    found.map_or(level == 0, |it| {
        (it.level_min..=it.level_max).contains(&level)
    })
}
