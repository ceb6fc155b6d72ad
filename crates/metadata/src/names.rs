//! The rules for topic names.
//!
//! Two names collide if they differ only in `.` and `_`, because Kafka's metrics replace both.

/// The longest name.
pub const LENGTH_MAX: usize = 249;

/// The id of a share group is repeated for each of its partitions, sessions and dead letters.
pub const SHARE_GROUP_ID_BYTES_MAX: usize = 255;
/// As in Kafka: the length of a UUID.
pub const SHARE_MEMBER_ID_BYTES_MAX: usize = 36;

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The topic with the state of share groups.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// The topic of the schema registry. For Kafka's clients it is an ordinary one.
pub const SCHEMAS_TOPIC: &str = "_schemas";
/// The transactional id with which each schema registry writes to its topic.
pub const SCHEMAS_TRANSACTIONAL_ID: &str = "ottla-schemas";
/// The metadata log. Clients cannot create a topic with this name.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Why a name is invalid, with Kafka's messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    #[error("Topic name is invalid: the empty string is not allowed")]
    Empty,
    /// The name is `.` or `..`.
    #[error("Topic name is invalid: '{0}' is not allowed")]
    Dots(String),
    #[error(
        "Topic name is invalid: the length of '{0}' is longer than the max allowed length {LENGTH_MAX}"
    )]
    TooLong(String),
    #[error(
        "Topic name is invalid: '{0}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
    )]
    Characters(String),
}

/// Checks the name of a topic.
pub fn check(name: &str) -> Result<(), InvalidName> {
    if name.is_empty() {
        Err(InvalidName::Empty)
    } else if name == "." || name == ".." {
        Err(InvalidName::Dots(name.to_owned()))
    } else if name.encode_utf16().count() > LENGTH_MAX {
        Err(InvalidName::TooLong(name.to_owned()))
    } else if !name
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
    {
        Err(InvalidName::Characters(name.to_owned()))
    } else {
        Ok(())
    }
}

/// Whether this is an internal topic of Kafka.
#[must_use]
pub fn is_internal(name: &str) -> bool {
    matches!(name, OFFSETS_TOPIC | TRANSACTIONS_TOPIC | SHARE_STATE_TOPIC)
}

/// The key that colliding names have in common. `None` if this name cannot collide.
#[must_use]
pub fn collision_key(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names() {
        let long = "x".repeat(249);
        for good in ["a", "A-b_c.9", "...", &long] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        let too_long = "x".repeat(250);
        for bad in [
            "", ".", "..", &too_long, "a b", "a/b", "é", "a\n", "a\0", "a:b",
        ] {
            assert!(check(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn collisions() {
        assert_eq!(collision_key("a.b_c"), collision_key("a_b.c"));
        assert_eq!(collision_key("abc"), None);
        assert_ne!(collision_key("a.b"), collision_key("a.c"));
    }
}
