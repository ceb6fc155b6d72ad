//! Checks groups of our own consumer: a partition has one owner, and no record is skipped.

use std::collections::{BTreeMap, BTreeSet};

use types::TopicPartition;

use super::{Judge, about};

/// The records that the members of a group got, and the partitions that they own.
#[derive(Clone, Debug, Default)]
struct Team {
    given: BTreeMap<TopicPartition, BTreeSet<i64>>,
    /// Each owner comes with the number of `member_ids` when it was last seen.
    owners: BTreeMap<(i32, TopicPartition), (String, usize)>,
    /// In the order in which they first owned something.
    member_ids: Vec<String>,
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
    /// A group without members and offsets is removed, and counts from 1 again. So a new member id may
    /// follow an owner that is never seen again.
    pub fn owns(
        &mut self,
        group: &str,
        generation: i32,
        at: TopicPartition,
        (member, member_id): (&str, &str),
        judge: &mut Judge,
    ) {
        let _about = (about::partition(at), about::group(group));
        let Team {
            owners, member_ids, ..
        } = self.team(group);
        if !member_ids.iter().any(|it| it == member_id) {
            member_ids.push(member_id.to_owned());
        }
        let now = (member.to_owned(), member_ids.len());
        let (owner, known) = owners.insert((generation, at), now).unwrap_or_default();
        let is_successor = member_ids[known..].iter().any(|it| it == member_id);
        judge.check("G1", owner == member || is_successor, || {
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
        let _about = (about::partition(at), about::group(group));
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
        teams.owns("g", 0, AT, ("b", "b-1"), &mut judge);
        teams.owns("g", 1, AT, ("a", "a-1"), &mut judge);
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
            let told =
                verdict(|teams, judge| teams.owns(group, generation, AT, ("b", "b-1"), judge));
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
    fn a_new_member_may_follow_only_an_owner_that_has_gone() {
        for (ids, expected) in [(&["c-1"][..], None), (&["c-1", "a-1"], Some("G1"))] {
            let told = verdict(|teams, judge| {
                for id in ids {
                    teams.owns("g", 1, AT, (&id[..1], id), judge);
                }
            });
            assert_eq!(told, expected);
        }
    }

    #[test]
    fn what_is_missing_is_missed() {
        let mut teams = Teams::default();
        assert!(teams.have("g", AT, 0..0) && !teams.have("g", AT, 0..1));
        teams.given("g", AT, 0);
        assert!(teams.have("g", AT, 0..1) && !teams.have("g", AT, 0..2));
    }
}
