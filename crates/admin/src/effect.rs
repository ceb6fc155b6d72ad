//! What an action changes, in a form that can be compared.
//!
//! Time passes while a person reads a plan. So the commands and the console make the plan again when it is confirmed,
//! and go on only if its effect is within the one that was shown. Kafka's requests have no conditions, so a change in
//! the moment between that comparison and the request stays possible.

use std::collections::{BTreeMap, BTreeSet};

use client::Topic;
use serde::{Deserialize, Serialize};

use crate::exit::{Exit, Failure};

/// The default is the effect of a harmless action, which is within every other.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Effect {
    /// By the name of each object: what tells it from another one of that name.
    objects: BTreeMap<String, String>,
    /// How much harm of each kind is done. `None` is an unknown amount.
    counts: BTreeMap<String, Option<i64>>,
    warnings: BTreeSet<String>,
    /// By the name of each object: what has happened if it is another one.
    #[serde(skip)]
    replaced: BTreeMap<String, String>,
}

/// How an effect goes beyond the one that was shown.
#[derive(Debug, PartialEq, Eq)]
pub enum Excess {
    /// It needs a new plan.
    Other(String),
    /// Only a count has grown. In a topic that is being written to, that happens after every plan, so the user must be
    /// able to accept it in advance.
    More(String),
}

impl Effect {
    /// `name` is a noun, such as `topic orders`. `replaced` is a sentence.
    pub fn object(&mut self, name: String, identity: impl ToString, replaced: String) {
        self.objects.insert(name.clone(), identity.to_string());
        self.replaced.insert(name, replaced);
    }

    pub fn topic(&mut self, topic: &Topic) {
        let name = &topic.name;
        self.object(format!("topic {name}"), topic.id, created_again(name));
    }

    /// Adds to a count. `what` is a plural, such as `deleted records of orders`.
    pub fn count(&mut self, what: String, count: Option<i64>) {
        let sum = self.counts.entry(what).or_insert(Some(0));
        *sum = sum.zip(count).map(|(sum, it)| sum.saturating_add(it));
    }

    /// A consequence that the user must have read.
    pub fn warn(&mut self, warning: String) {
        self.warnings.insert(warning);
    }

    pub fn beyond(&self, shown: &Effect) -> Option<Excess> {
        for (name, identity) in &self.objects {
            let why = match shown.objects.get(name) {
                Some(before) if before == identity => continue,
                Some(_) => self.replaced.get(name).cloned(),
                None => None,
            };
            let unseen = || format!("this also changes {name}, which was not shown");
            return Some(Excess::Other(why.unwrap_or_else(unseen)));
        }
        if let Some(warning) = self.warnings.difference(&shown.warnings).next() {
            return Some(Excess::Other(warning.clone()));
        }
        self.counts.iter().find_map(|(what, count)| {
            // Whoever has accepted an unknown amount has accepted any.
            let before = shown.counts.get(what).copied().unwrap_or(Some(0))?;
            let now = match count {
                Some(count) if *count <= before => return None,
                Some(count) => count.to_string(),
                None => "an unknown number".to_owned(),
            };
            let text = format!("the {what} have gone from {before} to {now} since the plan");
            Some(Excess::More(text))
        })
    }
}

impl From<Excess> for Failure {
    fn from((Excess::Other(why) | Excess::More(why)): Excess) -> Failure {
        Failure::new(Exit::Precondition, format!("{why}, so nothing was changed"))
    }
}

pub fn created_again(topic: &str) -> String {
    format!("topic {topic} was deleted and created again")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effect(id: &str, count: Option<i64>) -> Effect {
        let mut effect = Effect::default();
        effect.object("topic t".to_owned(), id, created_again("t"));
        effect.count("records".to_owned(), count);
        effect
    }

    #[test]
    fn an_effect_may_shrink_but_not_grow() {
        let grows = |shown, now| effect("a", now).beyond(&effect("a", shown));
        for (shown, now) in [
            (Some(5), Some(5)),
            (Some(5), Some(0)),
            (None, Some(9)),
            (None, None),
        ] {
            assert_eq!(grows(shown, now), None);
        }
        for now in [Some(6), None] {
            assert!(matches!(grows(Some(5), now), Some(Excess::More(_))));
        }
        assert_eq!(Effect::default().beyond(&effect("a", Some(1))), None);
    }

    #[test]
    fn another_object_or_a_new_warning_is_more_than_growth() {
        let (shown, mut warned) = (effect("a", Some(1)), effect("a", Some(2)));
        let replaced = effect("b", Some(2)).beyond(&shown);
        assert_eq!(replaced, Some(Excess::Other(created_again("t"))));
        warned.warn("careful".to_owned());
        assert_eq!(
            warned.beyond(&shown),
            Some(Excess::Other("careful".to_owned()))
        );
        assert!(matches!(
            shown.beyond(&Effect::default()),
            Some(Excess::Other(_))
        ));
    }
}
