//! What an operator has asked of a link. Records and requests have it as a list of `KEY=VALUE`.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;
use security::acl::{self, Acl, Resource};
use text::pattern::Pattern;
use types::TimestampMs;

use crate::names;

/// Among the kept settings, this says that the copies keep the records before the start of their sources.
pub const LOG_START: &str = "log.start";

/// The settings that a copy takes from its source. The others concern a cluster's disks and replicas.
pub const FOLLOWED_SETTINGS: [&str; 20] = [
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "errors.deadletterqueue.group.enable",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "ottla.share.delay.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.jitter.ms",
    "segment.ms",
];

/// A throttle below this would not let the largest batches through in useful time.
const THROTTLE_MIN: u64 = 16 << 10;

/// What a link copies beside topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Groups,
    Acls,
    Quotas,
    Users,
}

impl Part {
    pub const ALL: [Part; 4] = [Part::Groups, Part::Acls, Part::Quotas, Part::Users];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Part::Groups => "groups",
            Part::Acls => "acls",
            Part::Quotas => "quotas",
            Part::Users => "users",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definition {
    /// The address of a source without TLS and SASL. Otherwise each node has a client file.
    pub source: Option<String>,
    /// Regular expressions for whole names. Without one for groups, the link takes all groups of its topics.
    pub topics: Option<String>,
    pub exclude: Option<String>,
    pub groups: Option<String>,
    pub skipped: BTreeSet<Part>,
    /// The bytes that each node may copy in a second.
    pub throttle: Option<u64>,
    pub replication_factor: Option<i16>,
    /// Whether producers can write to its copies.
    pub forwards: bool,
    /// Whether groups move without a lockout at the source.
    pub leaves_groups_unfenced: bool,
    /// A new copy leaves out the records before this time, unless it is compacted.
    pub start: Option<TimestampMs>,
    /// The settings that a topic keeps when it becomes a copy, and [`LOG_START`].
    pub kept_settings: BTreeSet<Str>,
    /// They take precedence over the settings at the source.
    pub topic_settings: BTreeMap<Str, Str>,
}

/// Chooses names.
#[derive(Clone, Debug)]
pub struct Selection {
    included: Option<Pattern>,
    excluded: Option<Pattern>,
}

impl Selection {
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        let matches = |it: &Option<Pattern>| it.as_ref().is_some_and(|it| it.matches(name));
        matches(&self.included) && !matches(&self.excluded) && !names::is_internal(name)
    }
}

impl Definition {
    /// Applies changes. `KEY=VALUE` sets a key, and `KEY` removes it.
    ///
    /// # Errors
    /// A key is unknown, or its value is invalid.
    pub fn with(mut self, changes: &[Str]) -> Result<Definition, String> {
        for change in changes {
            let (key, value) = match change.split_once('=') {
                Some((key, value)) => (key, Some(value)),
                None => (&**change, None),
            };
            self.set(key, value)
                .map_err(|why| format!("{key}: {why}"))?;
        }
        match self.topics {
            Some(_) => Ok(self),
            None => Err("topics: a link needs a regular expression for its topics".to_owned()),
        }
    }

    fn set(&mut self, key: &str, value: Option<&str>) -> Result<(), String> {
        let pattern = || {
            let checked = value.map(|it| Pattern::new(it).map(|_| it.to_owned()));
            (checked.transpose()).map_err(|why| format!("this is no regular expression: {why}"))
        };
        match key {
            "source" if value.is_some_and(|it| it.contains('@')) => {
                return Err("a login belongs into the client file of the link".to_owned());
            }
            "source" => self.source = value.map(str::to_owned),
            "topics" => self.topics = pattern()?,
            "exclude" => self.exclude = pattern()?,
            "groups" => self.groups = pattern()?,
            "skip" => {
                let part = |name: &str| {
                    let found = Part::ALL.into_iter().find(|it| it.name() == name);
                    found.ok_or_else(|| {
                        format!("`{name}` is none of groups, acls, quotas and users")
                    })
                };
                let names = value.into_iter().flat_map(|it| it.split(','));
                self.skipped = names.map(part).collect::<Result<_, _>>()?;
            }
            "throttle" => self.throttle = at_least(value, THROTTLE_MIN)?,
            "replication.factor" => self.replication_factor = at_least(value, 1)?,
            "forward" if value.is_none_or(|it| it == "true") => self.forwards = value.is_some(),
            "unfenced.groups" if value.is_none_or(|it| it == "true") => {
                self.leaves_groups_unfenced = value.is_some()
            }
            "start" => self.start = at_least(value, 0)?.map(TimestampMs),
            "keep" => {
                let keys = value.into_iter().flat_map(|it| it.split(','));
                self.kept_settings = keys.map(Str::from).collect();
            }
            _ => match (key.strip_prefix("topic."), value) {
                (Some(key), Some(value)) => {
                    drop(self.topic_settings.insert(key.into(), value.into()))
                }
                (Some(key), None) => drop(self.topic_settings.remove(key)),
                (None, _) => return Err("a link has no such setting".to_owned()),
            },
        }
        Ok(())
    }

    #[must_use]
    pub fn to_settings(&self) -> Vec<Str> {
        let skipped = Vec::from_iter(self.skipped.iter().map(|it| it.name())).join(",");
        let kept = Vec::from_iter(self.kept_settings.iter().map(Str::as_str)).join(",");
        let own = [
            ("source", self.source.clone()),
            ("topics", self.topics.clone()),
            ("exclude", self.exclude.clone()),
            ("groups", self.groups.clone()),
            ("skip", Some(skipped).filter(|it| !it.is_empty())),
            ("throttle", self.throttle.map(|it| it.to_string())),
            (
                "replication.factor",
                self.replication_factor.map(|it| it.to_string()),
            ),
            ("forward", self.forwards.then(|| "true".to_owned())),
            (
                "unfenced.groups",
                self.leaves_groups_unfenced.then(|| "true".to_owned()),
            ),
            ("start", self.start.map(|it| it.0.to_string())),
            ("keep", Some(kept).filter(|it| !it.is_empty())),
        ];
        let own = own
            .into_iter()
            .filter_map(|(key, value)| Some(format!("{key}={}", value?)));
        let of_topics =
            (self.topic_settings.iter()).map(|(key, value)| format!("topic.{key}={value}"));
        own.chain(of_topics).map(Str::from).collect()
    }

    /// It compiles the expressions, so keep the result for many names.
    #[must_use]
    pub fn topics(&self) -> Selection {
        Selection {
            included: compiled(self.topics.as_deref()),
            excluded: compiled(self.exclude.as_deref()),
        }
    }

    #[must_use]
    pub fn groups(&self) -> Selection {
        let expression = self.groups.as_deref().unwrap_or("(?s).*");
        Selection {
            included: compiled(self.copies(Part::Groups).then_some(expression)),
            excluded: None,
        }
    }

    #[must_use]
    pub fn copies(&self, part: Part) -> bool {
        !self.skipped.contains(&part)
    }

    /// Whether the link follows this ACL, even if no topic has its name yet. `topics` is [`Definition::topics`].
    ///
    /// ACLs on the cluster, on users and on tokens stay behind. They could lock the nodes of this cluster out.
    #[must_use]
    pub fn copies_acl(&self, acl: &Acl, topics: &Selection) -> bool {
        self.copies(Part::Acls)
            && match acl.resource {
                Resource::Topic if acl.pattern == acl::Pattern::Prefixed => ["", "a", "0"]
                    .iter()
                    .any(|it| topics.has(&format!("{}{it}", acl.name))),
                Resource::Topic => acl.name == acl::WILDCARD || topics.has(&acl.name),
                Resource::Group | Resource::TransactionalId => true,
                Resource::Cluster | Resource::DelegationToken | Resource::User => false,
            }
    }

    /// Whether the copies keep records that their sources have deleted.
    #[must_use]
    pub fn has_own_retention(&self) -> bool {
        let keys = ["retention.ms", "retention.bytes", LOG_START];
        keys.iter().any(|it| self.overrides(it))
    }

    /// Whether the copies can have another value for this setting than their sources.
    #[must_use]
    pub fn overrides(&self, key: &str) -> bool {
        self.topic_settings.contains_key(key) || self.kept_settings.contains(key)
    }

    /// Whether the link decides this setting of its copies.
    #[must_use]
    pub fn decides(&self, key: &str) -> bool {
        FOLLOWED_SETTINGS.contains(&key) || self.topic_settings.contains_key(key)
    }
}

/// [`Definition::with`] has checked the expression.
fn compiled(expression: Option<&str>) -> Option<Pattern> {
    Pattern::new(expression?).ok()
}

fn at_least<T>(value: Option<&str>, least: T) -> Result<Option<T>, String>
where
    T: std::str::FromStr + PartialOrd + std::fmt::Display,
{
    let number = |text: &str| text.parse().ok().filter(|it| *it >= least);
    let parsed = value.map(|it| number(it).ok_or_else(|| format!("write a number from {least}")));
    parsed.transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defined(settings: &[&str]) -> Result<Definition, String> {
        Definition::default().with(&Vec::from_iter(settings.iter().map(|it| Str::from(*it))))
    }

    #[test]
    fn a_definition_survives_its_record() {
        let settings = [
            "source=a:1,b:2",
            "topics=a=b|.*",
            "exclude=tmp-.*",
            "skip=acls,quotas",
            "throttle=1000000",
            "forward=true",
            "start=1700000000000",
            "keep=segment.ms",
            "topic.retention.ms=-1",
        ];
        let definition = defined(&settings).unwrap();
        assert_eq!(definition.to_settings(), settings);
        let topics = definition.topics();
        assert!(topics.has("orders") && !topics.has("tmp-1") && !topics.has("__consumer_offsets"));
        let fewer = definition.with(&["topic.retention.ms".into(), "forward".into()]);
        assert!(fewer.is_ok_and(|it| !it.has_own_retention() && !it.forwards));
    }

    #[test]
    fn mistakes_name_their_key() {
        for wrong in [
            "topics=*",
            "skip=keys",
            "throttle=5",
            "source=me:secret@a:1",
            "colour=red",
        ] {
            let why = defined(&["topics=a", wrong]).unwrap_err();
            let (key, _) = wrong.split_once('=').unwrap();
            assert!(why.starts_with(key) && !why.contains("secret"), "{why}");
        }
        assert!(defined(&[]).is_err());
    }
}
