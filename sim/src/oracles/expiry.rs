//! Computes when the offsets of a group may have expired.
//!
//! Offsets expire some time after the last member has left the group, according to the broker's
//! wall clock. Then the group is deleted, too. The broker does not report this. But an answer to a
//! member proves that the group had a member after the request was sent, and the time since then is
//! known.

use std::collections::{BTreeMap, BTreeSet};

/// How far the broker's clock can be ahead of the last reported time, in ms.
const WALL_SLACK_MS: i64 = 1_000;

/// How long a group may have been without members.
#[derive(Clone, Debug, Default)]
struct Life {
    /// The earliest possible time when the last member left.
    low: Option<i64>,
    /// The times when offsets may have expired.
    gaps: BTreeSet<u64>,
    /// The last answer to each member, by id and generation. Between two answers to the same member
    /// the group had a member.
    answers: BTreeMap<(String, i32), u64>,
}

/// The broker's clock and all groups. The event numbers are those of [`super::group::Groups`].
#[derive(Clone, Debug, Default)]
pub struct Expiry {
    /// How long unused offsets are kept. `None` if they cannot expire in this run.
    retention_ms: Option<i64>,
    /// The reported times of the broker's wall clock.
    walls: Vec<(u64, i64)>,
    lives: BTreeMap<String, Life>,
}

impl Expiry {
    /// Offsets may expire after `retention_ms`.
    pub fn after(&mut self, retention_ms: i64) {
        self.retention_ms = Some(retention_ms);
    }

    /// Whether offsets can expire in this run.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.retention_ms.is_some()
    }

    /// The time of the broker's wall clock.
    pub fn wall(&mut self, now: u64, wall_ms: i64) {
        let Some(retention_ms) = self.retention_ms else {
            return;
        };
        self.walls.push((now, wall_ms));
        for life in self.lives.values_mut() {
            let low = life.low.map_or(wall_ms, |low| low.min(wall_ms));
            life.low = Some(low);
            if wall_ms - low + WALL_SLACK_MS >= retention_ms {
                life.gaps.insert(now);
            }
        }
    }

    /// A member got an answer to a request that it sent at `began`.
    pub fn lives(&mut self, group: &str, began: u64, now: u64, id: &str, generation: i32) {
        // The time was reported before the request was sent, and often after that.
        let before = self.walls.partition_point(|(at, _)| *at < began);
        let since = &self.walls[before.saturating_sub(1)..];
        let life = self.lives.entry(group.to_owned()).or_default();
        life.low = since.iter().map(|(_, wall)| *wall).min();
        if let Some(last) = life.answers.insert((id.to_owned(), generation), now) {
            life.gaps.retain(|gap| *gap < last || *gap > began);
        }
    }

    /// Whether the offsets of a group may have expired after they were used at `since`.
    #[must_use]
    pub fn may_have_come(&self, group: &str, since: u64) -> bool {
        match self.lives.get(group) {
            Some(life) => life.gaps.range(since..).next().is_some(),
            // A commit can succeed without an answer to the member, and the member may have left at
            // once (found with seed 700225).
            None => self.is_long_since(since),
        }
    }

    /// Whether offsets that were used at `moment` are now old enough to expire.
    #[must_use]
    pub fn is_long_since(&self, moment: u64) -> bool {
        let Some(retention_ms) = self.retention_ms else {
            return false;
        };
        let before = self.walls.partition_point(|(at, _)| *at < moment);
        let mut low = i64::MAX;
        (self.walls[before.saturating_sub(1)..].iter()).any(|(_, wall)| {
            low = low.min(*wall);
            wall - low + WALL_SLACK_MS >= retention_ms
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_member_left_after_its_last_answer() {
        let mut expiry = Expiry::default();
        expiry.wall(1, 0);
        assert!(!expiry.is_on());
        expiry.after(10_000);
        expiry.wall(2, 50_000);
        expiry.wall(3, 0);
        // The clock was at 0 or later when the request was sent.
        expiry.lives("g", 4, 5, "m", 1);
        expiry.wall(6, 8_999);
        assert!(!expiry.may_have_come("g", 0));
        expiry.wall(7, 9_000);
        assert!(expiry.may_have_come("g", 0), "the clock may be a second on");
        assert!(!expiry.may_have_come("g", 8));
        // An answer to another member does not prove that the group always had a member, but one to
        // the same member does.
        expiry.lives("g", 8, 9, "n", 2);
        assert!(expiry.may_have_come("g", 0));
        expiry.lives("g", 10, 11, "m", 1);
        assert!(!expiry.may_have_come("g", 0));
    }

    #[test]
    fn offsets_expire_though_no_member_was_ever_answered() {
        let mut expiry = Expiry::default();
        assert!(!expiry.may_have_come("g", 0));
        expiry.after(10_000);
        for (now, wall) in [(1, 50_000), (3, 70_000), (5, 60_000), (7, 68_999)] {
            expiry.wall(now, wall);
        }
        assert!(expiry.may_have_come("g", 2), "the clock showed 50000 then");
        assert!(!expiry.may_have_come("g", 4));
        expiry.wall(8, 69_000);
        assert!(expiry.may_have_come("g", 4));
        assert!(!expiry.may_have_come("g", 9));
    }
}
