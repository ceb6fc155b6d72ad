//! Clients whose requests are longer than their content.
//!
//! Kafka ignores such surplus bytes, and so does this node. librdkafka sends three of them when it asks for all topics.
//! The log names each version of such a client once, not once for each connection.

use std::collections::BTreeSet;

use env::Mutex;

/// How many clients are remembered. Clients choose their own names, so there could be any number.
const CLIENTS_MAX: usize = 100;

/// The clients that the log has named.
#[derive(Default)]
pub(crate) struct SurplusReports(Mutex<BTreeSet<String>>);

impl SurplusReports {
    /// Whether the log should name this client now: once, and only while there is room to remember it.
    pub fn is_due(&self, client: &str) -> bool {
        let mut reported = self.0.lock();
        !reported.contains(client)
            && reported.len() < CLIENTS_MAX
            && reported.insert(client.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_of_a_client_is_reported_once() {
        let reports = SurplusReports::default();
        let seen = [
            "librdkafka 2.15.1",
            "librdkafka 2.15.1",
            "librdkafka 2.16.0",
        ];
        assert_eq!(
            seen.map(|client| reports.is_due(client)),
            [true, false, true]
        );
        let others = (0..1000).filter(|number| reports.is_due(&number.to_string()));
        assert_eq!(others.count(), CLIENTS_MAX - 2);
    }
}
