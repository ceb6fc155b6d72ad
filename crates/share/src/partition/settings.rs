//! The settings of the group and of the topic that a share partition follows.

use protocol::Str;
use types::Mono;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    pub lock_ms: i64,
    pub delivery_limit: i16,
    /// No further batch is begun while so many records are unfinished.
    pub unfinished_max: i64,
    pub may_renew: bool,
    pub has_dead_letters: bool,
    /// The wait before the second delivery. It doubles with each further one.
    pub backoff_ms: i64,
    pub backoff_ms_max: i64,
    pub rules: Rules,
}

/// Settings that need a look at each record. Without them, batches are not decompressed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Rules {
    /// A record waits until all earlier records with its key are finished.
    pub is_ordered_by_key: bool,
    /// A record waits so long after its timestamp.
    pub delay_ms: i64,
    /// A record waits until the time in this header. Empty for none.
    pub not_before_header: Str,
}

/// Kafka's defaults.
impl Default for Settings {
    fn default() -> Settings {
        Settings {
            lock_ms: 30_000,
            delivery_limit: 5,
            unfinished_max: 2_000,
            may_renew: true,
            has_dead_letters: false,
            backoff_ms: 0,
            backoff_ms_max: 60_000,
            rules: Rules::default(),
        }
    }
}

impl Settings {
    /// When a record is available again that comes back from its `count`-th delivery. `None` is at once.
    pub(super) fn backoff_end(&self, now: Mono, count: i16) -> Option<Mono> {
        let doublings = u32::try_from(count).ok()?.checked_sub(1)?;
        let ms = types::backoff_ms(self.backoff_ms, doublings, self.backoff_ms_max);
        (ms > 0).then(|| now.after_ms(ms))
    }
}

impl Rules {
    #[must_use]
    pub fn need_records(&self) -> bool {
        self.is_ordered_by_key || self.can_delay()
    }

    /// Rules with which a read tells each offset that has a record.
    #[must_use]
    pub fn with_offsets() -> Rules {
        Rules {
            is_ordered_by_key: true,
            ..Rules::default()
        }
    }

    pub(super) fn can_delay(&self) -> bool {
        self.delay_ms > 0 || !self.not_before_header.is_empty()
    }
}
