//! The fault `bucket-outage`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::objects::Access;

use crate::faults::kind::{Kind, Strike};

/// The nodes do not reach the bucket for a while. Without a bucket, nothing happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketOutage {
    /// How long it lasts.
    pub ms: u64,
    /// Whether the store refuses their keys, instead of failing.
    pub refuses: bool,
}

impl Kind for BucketOutage {
    const NAME: &str = "bucket-outage";
    const KEEPS_DATA: bool = true;

    fn apply(&self, strike: &mut Strike<'_>) {
        let Some(bucket) = strike.site.history.bucket() else {
            return;
        };
        let access = if self.refuses {
            Access::Refused
        } else {
            Access::Outage
        };
        strike.each_process(|world, site, server| {
            let (bucket, machine) = (bucket.clone(), server.machine);
            bucket.set_access_of(machine, access);
            site.later(world, self.ms, move |_, _| {
                bucket.set_access_of(machine, Access::Open)
            });
        });
    }
}

impl Display for BucketOutage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let what = if self.refuses {
            "is refused by"
        } else {
            "does not reach"
        };
        write!(f, "{what} the bucket for {} ms", self.ms)
    }
}
