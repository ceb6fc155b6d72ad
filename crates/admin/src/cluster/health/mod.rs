//! The health of a cluster, for `ottla cluster health`, `ottla doctor cluster`, the console and `/healthz/cluster`.
//!
//! It has two halves. [`Facts`] are about the nodes and their replicas, and decide the status. [`Flow`] is about the
//! records that should reach links, connectors and groups. It leaves the status alone, because a rolling restart waits
//! for `ok`, and must not wait for a consumer.
//!
//! What could not be checked is a finding, too. So no findings means that all was checked, and is well.
//!
//! | Module | Contents |
//! |---|---|
//! | `kind` | the kinds of findings, each with its alerts |
//! | `facts`, `reports` | what the cluster and each broker say about themselves |
//! | `replicas`, `disks`, `client_state`, `bucket` | judge those facts |
//! | `flow` | asks for the second half |
//! | `links`, `connectors`, `consumers` | judge that half |

mod kind;

mod facts;
mod reports;

mod bucket;
pub mod client_state;
mod disks;
mod replicas;

mod flow;

mod connectors;
mod consumers;
mod links;

use crate::output::rows;

pub use self::facts::{Facts, take_out};
pub use self::flow::Flow;
pub use self::kind::{Kind, Part};
pub use self::reports::{Report, Reports, damaged, is_damaged};

pub const OK: &str = "ok";
pub const BROKEN: &str = "broken";
pub const DEGRADED: &str = "degraded";
pub const STALLED: &str = "stalled";
pub const LATE: &str = "late";
pub const UNKNOWN: &str = "unknown";
pub const RISK: &str = "risk";

rows! {
    /// The state of a cluster.
    struct Health {
        /// Of the nodes and partitions: `ok`; `degraded`: everything works, but less can fail; or `broken`: some partitions cannot be used.
        status: String,
        /// What is wrong, or could not be checked.
        findings: Vec<Finding>,
        /// Ids of the nodes of which any one can be restarted now without an interruption.
        may_restart: Vec<i32>,
    }
    /// Something that is wrong.
    struct Finding {
        /// `broken` or `degraded`, which decide the status; `stalled`: records do not reach a link's copy, a connector, the bucket or consumers;
        /// `late`: they reach it late; `unknown`: something could not be checked; or `risk`: a failure or a stranger could do needless harm.
        severity: String,
        /// What is wrong.
        what: String,
        /// What to do.
        next: String,
        /// `cluster`, `bucket`, `links`, `connectors`, `transactions`, `groups` or `queues`.
        part: Part,
        /// The link, connector or group that it is about.
        subject: Option<String>,
        /// The shipped alerts that watch for this kind of finding.
        alerts: Vec<String>,
    }
}

impl Health {
    pub fn add(&mut self, findings: impl IntoIterator<Item = Finding>) {
        self.findings.extend(findings);
        // Among failures of the cluster, the causes were added first.
        let later = [STALLED, LATE, UNKNOWN, RISK];
        (self.findings).sort_by_key(|it| later.iter().position(|one| *one == it.severity));
        let has = |severity: &&str| self.findings.iter().any(|it| it.severity == *severity);
        let status = [BROKEN, DEGRADED].into_iter().find(has).unwrap_or(OK);
        status.clone_into(&mut self.status);
    }

    pub fn restart_advice(&self) -> String {
        let nodes = Vec::from_iter(self.may_restart.iter().map(i32::to_string));
        match nodes.as_slice() {
            [] => "a restart of a node would interrupt clients: the cluster has no node to spare"
                .to_owned(),
            [node] => format!("node {node} can be restarted now without an interruption"),
            _ => format!(
                "any one of the nodes {} can be restarted now without an interruption",
                nodes.join(", ")
            ),
        }
    }
}

impl Finding {
    fn new(kind: Kind, severity: &str, what: String, next: impl Into<String>) -> Finding {
        Finding {
            severity: severity.to_owned(),
            what,
            next: next.into(),
            part: kind.part(),
            subject: None,
            alerts: kind.alerts().iter().map(|it| (*it).to_owned()).collect(),
        }
    }

    fn unknown(part: Part, what: String, next: impl Into<String>) -> Finding {
        Finding {
            part,
            ..Finding::new(Kind::Unknown, UNKNOWN, what, next)
        }
    }

    fn about(self, subject: &str) -> Finding {
        Finding {
            subject: Some(subject.to_owned()),
            ..self
        }
    }
}
