//! A broker stays in the answers to Metadata for a moment after it was fenced.
//!
//! librdkafka can forget a new leader if the old one leaves the list of brokers in the same answer. It
//! then takes up to a second to ask again.

use std::collections::BTreeMap;

use env::Mutex;
use metadata::Image;
use types::{BrokerId, Mono};

const LISTED_MS: i64 = 1_000;

/// Until when each broker is listed.
#[derive(Default)]
pub(crate) struct Departures(Mutex<BTreeMap<BrokerId, Mono>>);

impl Departures {
    /// This must come before any handler sees `new`.
    pub fn note(&self, now: Mono, old: &Image, new: &Image) {
        for broker in new.brokers().filter(|it| it.fenced) {
            if old.broker(broker.id).is_some_and(|it| !it.fenced) {
                self.0.lock().insert(broker.id, now.after_ms(LISTED_MS));
            }
        }
    }

    pub fn is_recent(&self, now: Mono, broker: BrokerId) -> bool {
        self.0.lock().get(&broker).is_some_and(|until| now < *until)
    }
}
