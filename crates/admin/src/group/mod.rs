//! Groups, and the partitions of a group that an operation is limited to.

pub mod change;
pub mod delete;
pub mod lag;
pub mod list;
pub mod reading;
pub mod share;
pub mod show;

use anyhow::Result;

use crate::exit::Failure;

/// A topic (`orders`), or some of its partitions (`orders:0,3`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    pub topic: String,
    /// Empty means all partitions.
    pub partitions: Vec<i32>,
}

impl Selection {
    pub fn contains(&self, at: &client::TopicPartition) -> bool {
        at.topic == self.topic
            && (self.partitions.is_empty() || self.partitions.contains(&at.partition))
    }
}

impl std::str::FromStr for Selection {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Selection, Failure> {
        let bad = || Failure::usage(format!("`{text}`: write TOPIC or TOPIC:0,3"));
        let (topic, numbers) = match text.split_once(':') {
            Some((topic, numbers)) => (topic, Some(numbers)),
            None => (text, None),
        };
        if topic.is_empty() {
            return Err(bad());
        }
        let number = |text: &str| {
            text.trim()
                .parse::<i32>()
                .ok()
                .filter(|n| *n >= 0)
                .ok_or_else(bad)
        };
        let partitions = match numbers {
            Some(numbers) => numbers
                .split(',')
                .map(number)
                .collect::<Result<Vec<_>, _>>()?,
            None => Vec::new(),
        };
        Ok(Selection {
            topic: topic.to_owned(),
            partitions,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selections() {
        let parsed: Selection = "orders:0,3".parse().unwrap();
        assert_eq!(
            (parsed.topic.as_str(), parsed.partitions),
            ("orders", vec![0, 3])
        );
        let parsed: Selection = "orders".parse().unwrap();
        assert!(parsed.partitions.is_empty());
        for bad in ["", ":0", "a:", "a:x", "a:-1"] {
            assert!(bad.parse::<Selection>().is_err(), "{bad}");
        }
    }
}
