//! The replicas of a topic whose replication is throttled (KIP-73).

use std::collections::BTreeSet;

use types::BrokerId;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ThrottledReplicas {
    All,
    /// Pairs of a partition and a broker.
    Listed(BTreeSet<(i32, BrokerId)>),
}

impl ThrottledReplicas {
    /// Takes `*`, or entries like `partition:broker`. A number that is too large names no replica.
    pub(super) fn parse(list: &[String]) -> ThrottledReplicas {
        if list == ["*"] {
            return ThrottledReplicas::All;
        }
        let pair = |entry: &String| {
            let (partition, broker) = entry.split_once(':')?;
            Some((partition.parse().ok()?, BrokerId(broker.parse().ok()?)))
        };
        ThrottledReplicas::Listed(list.iter().filter_map(pair).collect())
    }

    #[must_use]
    pub fn contains(&self, partition: i32, broker: BrokerId) -> bool {
        match self {
            ThrottledReplicas::All => true,
            ThrottledReplicas::Listed(pairs) => pairs.contains(&(partition, broker)),
        }
    }
}
