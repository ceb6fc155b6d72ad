//! Checks groups of our own consumer: a partition has one owner, and no record is skipped.

use std::collections::{BTreeMap, BTreeSet};

use types::TopicPartition;

use super::Judge;

/// The records that the members of a group got, and the partitions that they own.
#[derive(Clone, Debug, Default)]
struct Team {
    given: BTreeMap<TopicPartition, BTreeSet<i64>>,
    owners: BTreeMap<(i32, TopicPartition), String>,
}

/// All groups of our own consumer.
#[derive(Clone, Debug, Default)]
pub struct Teams {
    teams: BTreeMap<String, Team>,
}

impl Teams {
    fn team(&mut self, group: &str) -> &mut Team {
        self.teams.entry(group.to_owned()).or_default()
    }

    /// A member got a record from a poll.
    pub fn given(&mut self, group: &str, at: TopicPartition, offset: i64) {
        let given = self.team(group).given.entry(at).or_default();
        given.insert(offset);
    }

    /// A member owns a partition in the generation of its assignment. No other member may own it.
    ///
    /// A generation that was only joined is not stored, so a coordinator can use its number again.
    pub fn owns(
        &mut self,
        group: &str,
        generation: i32,
        at: TopicPartition,
        member: &str,
        judge: &mut Judge,
    ) {
        let owners = &mut self.team(group).owners;
        let owner = owners
            .entry((generation, at))
            .or_insert_with(|| member.to_owned());
        judge.check("G1", owner == member, || {
            format!("group {group}, generation {generation}: {at:?} is {owner}'s and {member}'s")
        });
    }

    /// A member starts to read after the records `before`. Each of them must have been given to
    /// some member.
    pub fn starts(
        &mut self,
        group: &str,
        at: TopicPartition,
        position: i64,
        before: impl Iterator<Item = i64>,
        judge: &mut Judge,
    ) {
        let given = self.team(group).given.entry(at).or_default();
        let passed_over = before.into_iter().find(|offset| !given.contains(offset));
        judge.check("W10", passed_over.is_none(), || {
            format!(
                "group {group} goes on at {position} of {at:?}, and {passed_over:?} was given to nobody"
            )
        });
    }

    /// Whether all these records were given to some member.
    #[must_use]
    pub fn have(
        &self,
        group: &str,
        at: TopicPartition,
        mut all: impl Iterator<Item = i64>,
    ) -> bool {
        let given = (self.teams.get(group)).and_then(|team| team.given.get(&at));
        all.all(|offset| given.is_some_and(|given| given.contains(&offset)))
    }
}

#[cfg(test)]
mod tests {
    use types::{PartitionIndex, Uuid};

    use super::*;

    const AT: TopicPartition = TopicPartition {
        topic_id: Uuid([7; 16]),
        partition: PartitionIndex(0),
    };

    fn verdict(tell: impl FnOnce(&mut Teams, &mut Judge)) -> Option<&'static str> {
        let (mut teams, mut judge) = (Teams::default(), Judge::default());
        for offset in 0..3 {
            teams.given("g", AT, offset);
        }
        teams.owns("g", 1, AT, "a", &mut judge);
        teams.starts("g", AT, 3, 0..3, &mut judge);
        assert_eq!(judge.violation, None);
        tell(&mut teams, &mut judge);
        judge.violation.map(|violation| violation.invariant)
    }

    #[test]
    fn teams_are_judged() {
        for (group, generation, verdict_expected) in
            [("g", 1, Some("G1")), ("g", 2, None), ("h", 1, None)]
        {
            let told = verdict(|teams, judge| teams.owns(group, generation, AT, "b", judge));
            assert_eq!(told, verdict_expected, "{group} {generation}");
        }
        assert_eq!(
            verdict(|teams, judge| teams.starts("g", AT, 4, 0..4, judge)),
            Some("W10")
        );
        assert_eq!(
            verdict(|teams, judge| teams.starts("h", AT, 1, 0..1, judge)),
            Some("W10")
        );
    }

    #[test]
    fn what_is_missing_is_missed() {
        let mut teams = Teams::default();
        assert!(teams.have("g", AT, 0..0) && !teams.have("g", AT, 0..1));
        teams.given("g", AT, 0);
        assert!(teams.have("g", AT, 0..1) && !teams.have("g", AT, 0..2));
    }
}
