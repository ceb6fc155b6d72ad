//! Checks topics and their settings: a confirmed change must stay.

use std::collections::BTreeMap;

use types::Uuid;

use super::{Judge, about};

/// The possible states of a topic. Each admin client has its own topics and makes one call after
/// the other. If a call has no answer, both the old and the new state are possible.
#[derive(Clone, Debug, Default)]
struct Expected {
    /// Whether it may exist, and whether it may be missing.
    there: bool,
    absent: bool,
    id: Option<Uuid>,
    partitions: Vec<usize>,
    settings: BTreeMap<String, Vec<String>>,
    /// Keys and values of changes without an answer. Such a request can arrive at any later time, also
    /// for a new topic of this name. Kafka's protocol has nothing that would tell it from a new one.
    unanswered: Vec<(String, String)>,
}

/// A topic as the broker describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The topic id.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: usize,
    /// The requested settings.
    pub settings: BTreeMap<String, String>,
}

/// All topics of admin clients.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    topics: BTreeMap<String, Expected>,
}

impl Topics {
    /// A request to create a topic is sent.
    pub fn creating(&mut self, name: &str, partitions: usize) {
        let topic = self.topics.entry(name.to_owned()).or_insert(Expected {
            absent: true,
            ..Expected::default()
        });
        topic.there = true;
        topic.partitions = vec![partitions];
        topic.settings.clear();
        topic.id = None;
    }

    /// The topic was created.
    pub fn created(&mut self, name: &str, id: Option<Uuid>) {
        let topic = self.topics.get_mut(name).expect("asked for");
        topic.absent = false;
        topic.id = id.filter(|id| !id.is_zero());
    }

    /// A request to delete a topic is sent.
    pub fn deleting(&mut self, name: &str) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.absent = true;
        }
    }

    /// The topic was deleted.
    pub fn deleted(&mut self, name: &str) {
        if let Some(topic) = self.topics.get_mut(name) {
            (topic.there, topic.absent) = (false, true);
        }
    }

    /// A request to add partitions is sent.
    pub fn growing(&mut self, name: &str, to: usize) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.partitions.push(to);
        }
    }

    /// The partitions were added.
    pub fn grown(&mut self, name: &str, to: usize) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.partitions = vec![to];
        }
    }

    /// A request to change a setting is sent. Before the first change it has its default value.
    pub fn setting(&mut self, name: &str, key: &str, value: &str, default: &str) {
        if let Some(topic) = self.topics.get_mut(name) {
            let values = topic.settings.entry(key.to_owned()).or_default();
            if values.is_empty() {
                values.push(default.to_owned());
            }
            topic.unanswered.push((key.to_owned(), value.to_owned()));
        }
    }

    /// The last change of a setting certainly had no effect.
    pub fn not_set(&mut self, name: &str) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.unanswered.pop();
        }
    }

    /// The setting was changed.
    pub fn set(&mut self, name: &str, key: &str, value: &str) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.unanswered.pop();
            let values = vec![value.to_owned()];
            topic.settings.insert(key.to_owned(), values);
        }
    }

    /// The topics that may exist.
    #[must_use]
    pub fn may_be_there(&self) -> Vec<String> {
        let there = self.topics.iter().filter(|(_, topic)| topic.there);
        there.map(|(name, _)| name.clone()).collect()
    }

    /// The ids of the topics that certainly do not exist any more.
    #[must_use]
    pub fn deleted_ids(&self) -> Vec<Uuid> {
        let gone = self.topics.values().filter(|topic| !topic.there);
        gone.filter_map(|topic| topic.id).collect()
    }

    /// Compares the expected topics with `found`, when no request is in progress.
    pub fn finish(&self, found: &BTreeMap<String, Found>, judge: &mut Judge) {
        for (name, expected) in &self.topics {
            let _about = about::topic(name);
            let Some(found) = found.get(name) else {
                judge.check("C6", expected.absent, || {
                    format!("topic {name} was created and is gone")
                });
                continue;
            };
            judge.check("C6", expected.there, || {
                format!("topic {name} was deleted and is there")
            });
            judge.check("C6", expected.id.is_none_or(|id| id == found.id), || {
                format!("topic {name} has another id than it was given")
            });
            let partitions = &expected.partitions;
            judge.check("C6", partitions.contains(&found.partitions), || {
                format!(
                    "topic {name} has {} partitions, not {partitions:?}",
                    found.partitions
                )
            });
            for (key, values) in &expected.settings {
                let late = expected.unanswered.iter().filter(|(of, _)| of == key);
                let values: Vec<_> = values.iter().chain(late.map(|(_, it)| it)).collect();
                let value = found.settings.get(key);
                judge.check(
                    "C6",
                    value.is_none_or(|value| values.contains(&value)),
                    || format!("topic {name} has {key} = {value:?}, not one of {values:?}"),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(topics: &Topics, found: Option<(usize, &str)>) -> Option<&'static str> {
        let mut judge = Judge::default();
        let mut all = BTreeMap::new();
        if let Some((partitions, value)) = found {
            let settings = BTreeMap::from([("k".to_owned(), value.to_owned())]);
            let topic = Found {
                id: Uuid([1; 16]),
                partitions,
                settings,
            };
            all.insert("a".to_owned(), topic);
        }
        topics.finish(&all, &mut judge);
        judge.violation.map(|violation| violation.invariant)
    }

    #[test]
    fn what_was_confirmed_stays() {
        let mut topics = Topics::default();
        topics.creating("a", 2);
        assert_eq!(verdict(&topics, None), None);
        assert_eq!(verdict(&topics, Some((2, "1"))), None);
        topics.created("a", Some(Uuid([1; 16])));
        assert_eq!(verdict(&topics, None), Some("C6"));
        assert_eq!(verdict(&topics, Some((3, "1"))), Some("C6"));
        topics.growing("a", 3);
        assert_eq!(verdict(&topics, Some((3, "1"))), None);
        topics.grown("a", 3);
        assert_eq!(verdict(&topics, Some((2, "1"))), Some("C6"));
        topics.setting("a", "k", "1", "0");
        assert_eq!(verdict(&topics, Some((3, "0"))), None);
        assert_eq!(verdict(&topics, Some((3, "1"))), None);
        topics.set("a", "k", "1");
        assert_eq!(verdict(&topics, Some((3, "1"))), None);
        assert_eq!(verdict(&topics, Some((3, "2"))), Some("C6"));
        topics.deleting("a");
        assert_eq!(verdict(&topics, None), None);
        topics.deleted("a");
        assert_eq!(verdict(&topics, Some((3, "1"))), Some("C6"));
    }

    #[test]
    fn only_a_change_without_an_answer_can_come_late() {
        let mut topics = Topics::default();
        topics.creating("a", 1);
        topics.setting("a", "k", "unanswered", "0");
        topics.setting("a", "k", "refused", "0");
        topics.not_set("a");
        for value in ["older", "last"] {
            topics.setting("a", "k", value, "0");
            topics.set("a", "k", value);
        }
        let passes = ["unanswered", "last", "refused", "older", "0"]
            .map(|value| verdict(&topics, Some((1, value))).is_none());
        assert_eq!(passes, [true, true, false, false, false]);
    }

    #[test]
    fn another_topic_of_the_same_name_is_another() {
        let mut topics = Topics::default();
        topics.creating("a", 2);
        topics.created("a", Some(Uuid([2; 16])));
        assert_eq!(verdict(&topics, Some((2, "1"))), Some("C6"));
    }
}
