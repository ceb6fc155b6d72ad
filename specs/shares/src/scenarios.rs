//! The bounds of M10, and the planted bugs that each scenario must find.

use kit::Scenario;
use kit::parts::Bounds;

use super::Event::{self, *};
use super::Shares;

#[rustfmt::skip]
const EVERYTHING: Bounds<Event> = &[
    (3, Release), (2, Reject), (1, Renew), (1, Tick), (2, Expire), (1, Leave), (2, LateWrite),
    (2, FailOver), (1, Delete), (1, Visit), (1, Initialize), (1, Reset),
];

fn model(keys: &'static str, bounds: Bounds<Event>) -> Shares {
    Shares {
        keys,
        starts_late: false,
        has_dead_letters: false,
        waits: false,
        bounds,
    }
}

fn at_latest(model: Shares) -> Shares {
    Shares {
        starts_late: true,
        ..model
    }
}

fn with_letters(model: Shares) -> Shares {
    Shares {
        has_dead_letters: true,
        ..model
    }
}

fn with_waits(model: Shares) -> Shares {
    Shares {
        waits: true,
        ..model
    }
}

#[rustfmt::skip]
pub(crate) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("m10-locks", model("xxx", &[(1, Expire), (1, Leave)]))
            .kills(&["share-write-raises-state-epoch", "share-confirms-before-storing", "share-acknowledges-foreign-lock", "share-ended-session-keeps-records", "share-lock-expiry-archives"]),
        Scenario::new("m10-renew", model("xx", &[(1, Tick), (1, Renew), (2, Expire)]))
            .kills(&["share-renewal-does-nothing"]),
        Scenario::new("m10-waits", with_waits(model("xx", &[(1, Release), (2, Expire), (1, FailOver)])))
            .kills(&["share-skips-back-off", "share-delivers-before-its-time"]),
        Scenario::new("m10-window", model("xxxx", &[(1, Release), (1, Delete)]))
            .kills(&["share-ignores-log-start"]),
        Scenario::new("m10-fail-over", model("xx", &[(1, Release), (1, FailOver), (1, LateWrite)]))
            .kills(&["share-read-does-not-fence", "share-leader-forgets-delivery-counts", "share-leader-archives-released-records"]),
        Scenario::new("m10-start", at_latest(model("xx", &[(1, FailOver), (1, Initialize), (1, Reset)])))
            .kills(&["share-repeated-initialization-resets", "share-start-offset-is-not-stored"]),
        Scenario::new("m10-letters", with_letters(model("xx", &[(1, Reject), (1, FailOver)])))
            .kills(&["share-archives-without-dead-letter"]),
        Scenario::new("m10-deletions", with_letters(model("xx", &[(1, Release), (1, Delete), (1, Visit), (1, FailOver)]))),
        Scenario::new("m10-keys", model("xxy", &[(1, Release), (1, Expire)]))
            .kills(&["share-frees-key-before-storing"]),
        Scenario::new("m10-walks", with_letters(model("xxyx", EVERYTHING))).by_walks(300),
    ]
}
