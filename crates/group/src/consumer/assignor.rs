//! The assignors `uniform` and `range`. The same group and topics always give the same result.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, TopicImage};
use protocol::Str;
use types::Uuid;

use super::{Consumer, Member, racks, topic_list};
use crate::incremental::balance::balance;
use crate::incremental::{Group, Settings, Targets, Units};

/// With different subscriptions, one move can allow another. This bounds the time for such chains.
const ROUNDS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Assignor {
    /// First equal numbers of partitions, then partitions in the member's rack, then few moves.
    Uniform,
    /// Consecutive partitions of each topic. Topics of the same size stay together, for joins.
    Range,
}

/// Topics by their subscribers, which are indexes into the list of members.
type Classes<'a> = BTreeMap<Vec<usize>, Vec<&'a TopicImage>>;

impl Assignor {
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// The assignors of `group.consumer.assignors`. It has their names or Kafka's class names.
    pub fn enabled(settings: Settings<'_>) -> Vec<Assignor> {
        let parse = |word: &String| match word.rsplit('.').next()? {
            "uniform" | "UniformAssignor" => Some(Assignor::Uniform),
            "range" | "RangeAssignor" => Some(Assignor::Range),
            _ => None,
        };
        settings
            .words("assignors")
            .iter()
            .filter_map(parse)
            .collect()
    }

    pub fn assign(self, group: &Group<Consumer>, image: &Image) -> Targets<Consumer> {
        let mut members: Vec<(&Str, &Member)> =
            group.members.iter().map(|(id, it)| (id, &**it)).collect();
        // A static member keeps its place when it gets a new id.
        members.sort_by_key(|&(id, it)| {
            (
                it.instance_id.is_none(),
                it.instance_id.as_ref().unwrap_or(id),
            )
        });
        let classes = classes(group, image, &members);
        let mut targets = vec![Units::<Consumer>::new(); members.len()];
        match self {
            Assignor::Uniform => uniform(group, image, &members, &classes, &mut targets),
            Assignor::Range => range(&classes, &mut targets),
        }
        members
            .iter()
            .map(|(id, _)| (*id).clone())
            .zip(targets)
            .collect()
    }
}

impl Group<Consumer> {
    /// The assignor that most members ask for, or else the broker's first.
    pub(crate) fn assignor(&self, settings: Settings<'_>) -> Assignor {
        let votes = |assignor: &Assignor| {
            let members = self.members.values();
            members
                .filter(|it| it.server_assignor.as_deref() == Some(assignor.name()))
                .count()
        };
        Assignor::enabled(settings)
            .into_iter()
            .rev()
            .max_by_key(votes)
            .unwrap_or(Assignor::Uniform)
    }
}

/// Looks at each subscription once, however its members are spread over the list.
fn classes<'a>(
    group: &Group<Consumer>,
    image: &'a Image,
    members: &[(&Str, &Member)],
) -> Classes<'a> {
    let mut alike: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (index, (_, it)) in members.iter().enumerate() {
        let subscription = (
            &it.subscribed_topic_regex,
            &it.ottla_hidden_topics,
            topic_list(it),
        );
        alike.entry(subscription).or_default().push(index);
    }
    let alike = Vec::from_iter(alike.into_values());
    let mut subscriptions: BTreeMap<&Str, Vec<usize>> = BTreeMap::new();
    for (number, indexes) in alike.iter().enumerate() {
        for topic in BTreeSet::from_iter(group.subscription(members[indexes[0]].1)) {
            subscriptions.entry(topic).or_default().push(number);
        }
    }
    let mut by_subscriptions = Classes::new();
    for (name, numbers) in subscriptions {
        if let Some(topic) = image.topic(name) {
            by_subscriptions.entry(numbers).or_default().push(topic);
        }
    }
    let by_subscribers = by_subscriptions.into_iter().map(|(numbers, topics)| {
        let mut subscribers = Vec::from_iter(numbers.iter().flat_map(|it| &alike[*it]).copied());
        subscribers.sort_unstable();
        (subscribers, topics)
    });
    by_subscribers.collect()
}

fn range(classes: &Classes<'_>, targets: &mut [Units<Consumer>]) {
    for (subscribers, topics) in classes {
        for topic in topics {
            let (count, members) = (topic.partitions.len(), subscribers.len());
            let mut partitions = partitions_of(topic);
            for (place, member) in subscribers.iter().enumerate() {
                let share = count / members + usize::from(place < count % members);
                targets[*member].extend(partitions.by_ref().take(share));
            }
        }
    }
}

fn uniform(
    group: &Group<Consumer>,
    image: &Image,
    members: &[(&Str, &Member)],
    classes: &Classes<'_>,
    targets: &mut [Units<Consumer>],
) {
    let mut previous = BTreeMap::new();
    for (member, (id, _)) in members.iter().enumerate() {
        previous.extend(
            group
                .target(id)
                .iter()
                .map(|partition| (*partition, member)),
        );
    }
    let mut loads = vec![0; members.len()];
    let mut pools = Vec::new();
    for (subscribers, topics) in classes {
        let partitions: Vec<_> = topics
            .iter()
            .flat_map(|topic| partitions_of(topic))
            .collect();
        let owner = |partition| {
            previous
                .get(partition)
                .copied()
                .filter(|it| subscribers.binary_search(it).is_ok())
        };
        let owners: Vec<Option<usize>> = partitions.iter().map(owner).collect();
        owners
            .iter()
            .flatten()
            .for_each(|member| loads[*member] += 1);
        pools.push((subscribers, partitions, owners));
    }
    // Partitions with few possible owners go first.
    pools.sort_by_key(|(subscribers, ..)| subscribers.len());
    for _ in 0..ROUNDS_MAX {
        let mut has_changed = false;
        for (subscribers, partitions, owners) in &mut pools {
            // With this rank, a member gives up some partitions of each topic, and not whole topics.
            has_changed |= balance(owners, subscribers, &mut loads, |unit| partitions[unit].1);
        }
        if !has_changed {
            break;
        }
    }
    let member_racks: Vec<Option<&Str>> =
        members.iter().map(|(_, it)| it.rack_id.as_ref()).collect();
    let has_racks = member_racks.iter().any(Option::is_some);
    for (_, partitions, owners) in pools {
        let mut owners: Vec<usize> = owners
            .into_iter()
            .map(|it| it.expect("a class has subscribers"))
            .collect();
        if has_racks {
            racks::localise(image, &partitions, &mut owners, &member_racks);
        }
        for (partition, owner) in partitions.into_iter().zip(owners) {
            targets[owner].insert(partition);
        }
    }
}

fn partitions_of(topic: &TopicImage) -> impl Iterator<Item = (Uuid, i32)> {
    topic.partitions.keys().map(|index| (topic.id, *index))
}
