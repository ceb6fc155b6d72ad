//! Adds what the brokers report about their journals to the health of a cluster.

use metadata::findings::JOURNAL_TROUBLES;
use protocol::Str;

use super::health::{DEGRADED, Finding, Health, OK};

/// `told` is the result of [`super::health::ask_brokers`].
pub fn add_troubles(health: &mut Health, told: &[(Str, Str, String)]) {
    for (node, _, json) in told.iter().filter(|(_, key, _)| key == JOURNAL_TROUBLES) {
        let troubles: Vec<(String, String)> = serde_json::from_str(json).unwrap_or_default();
        for (what, next) in troubles {
            let finding = Finding {
                severity: DEGRADED.to_owned(),
                what: format!("node {node}: {what}"),
                next,
            };
            health.findings.insert(0, finding);
            if health.status == OK {
                DEGRADED.clone_into(&mut health.status);
            }
        }
    }
}
