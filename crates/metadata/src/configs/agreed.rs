//! The [`AGREED_KEYS`]: what the files of the controllers say, and who has set the value that holds.
//!
//! A cluster reads these keys from the settings of all brokers. The controller keeps them equal to the
//! files, unless an operator has set one. It needs two more facts, which are stored in records that
//! every version can replay and keeps in its snapshots:
//!
//! * Each controller reports its file among the features of its registration. So a report ends with
//!   the process that has made it.
//! * The [`Origin`] of a value is a setting of [`origins`], a resource that no request can name.

use std::fmt::Write;

use protocol::Str;
use types::BrokerId;

use super::key::{ConfigKey, Value};
use super::{AGREED_KEYS, DURABILITY, MIN_INSYNC_REPLICAS, SAFE_MIN_ISR, Scope, find};
use crate::{ConfigResource, FeatureRange, Image, ResourceType};

/// The name of a reported feature is this, then `KEY=VALUE`. The value is empty if the file has none.
const REPORT: &str = "ottla.file:";

/// One of the [`AGREED_KEYS`], as one node sees it.
#[derive(Debug)]
pub struct Agreement<'a> {
    image: &'a Image,
    pub key: &'static str,
    /// The value for all brokers.
    pub value: Option<&'a str>,
    pub origin: Origin,
    /// The value in the file of each voter that has reported it.
    files: Vec<(BrokerId, Option<&'a str>)>,
    /// The other voters. They are starting, or run an older version.
    unreported: Vec<BrokerId>,
}

/// Who has set the value for all brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The controller has copied it from the files, or there is no value.
    Files,
    Operator,
    /// An older version has stored it, for either reason.
    Unknown,
}

/// A file says something else than the value that holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub key: String,
    /// Which value holds, and why.
    pub what: String,
    /// What resolves it.
    pub next: String,
}

impl<'a> Agreement<'a> {
    /// All [`AGREED_KEYS`].
    pub fn all(image: &'a Image, voters: &[BrokerId]) -> impl Iterator<Item = Agreement<'a>> {
        (AGREED_KEYS.into_iter()).map(move |key| Agreement::of(image, voters, key))
    }

    #[must_use]
    pub fn of(image: &'a Image, voters: &[BrokerId], key: &'static str) -> Agreement<'a> {
        let value = image.layers().of_all_brokers().get(key).map(Str::as_str);
        let stored = image.configs(&origins()).get(key);
        let is_stored = |origin: &Origin| origin.text(value).as_ref() == stored;
        let mut known = [Origin::Files, Origin::Operator].into_iter();
        let origin = match value {
            Some(_) => known.find(is_stored).unwrap_or(Origin::Unknown),
            None => Origin::Files,
        };
        let (mut files, mut unreported) = (Vec::new(), Vec::new());
        for id in voters {
            match file_of(image, *id, key) {
                Some(file) => files.push((*id, file)),
                None => unreported.push(*id),
            }
        }
        Agreement {
            image,
            key,
            value,
            origin,
            files,
            unreported,
        }
    }

    /// What the files of all voters say, if they agree. The inner `None` is the default.
    #[must_use]
    pub fn agreed(&self) -> Option<Option<&'a str>> {
        self.agreed_so_far().filter(|_| self.unreported.is_empty())
    }

    fn agreed_so_far(&self) -> Option<Option<&'a str>> {
        let mut files = self.files.iter().map(|(_, file)| *file);
        let first = files.clone().max()?;
        let first_meaning = meaning(self.key, first);
        (files.all(|it| meaning(self.key, it) == first_meaning)).then_some(first)
    }

    /// Whether a file with this value asks for the value that holds.
    #[must_use]
    pub fn holds(&self, file: Option<&str>) -> bool {
        meaning(self.key, file) == meaning(self.key, self.value)
    }

    /// The value that risks the fewest records, of this node's file and the reported ones.
    #[must_use]
    pub fn safest(&self) -> Option<&'a str> {
        let safety = |file: &Option<&str>| {
            let rank = match meaning(self.key, *file).as_deref() {
                None => SAFE_MIN_ISR,
                Some("replicated" | "true") => 0,
                Some(other) => other.parse().unwrap_or(1),
            };
            (rank, file.is_some())
        };
        let files = self.files.iter().map(|(_, file)| *file);
        (files.chain([self.image.static_config(self.key)])).max_by_key(safety)?
    }

    /// Whether the value that holds may change soon, without anybody doing anything.
    #[must_use]
    pub fn is_about_to_change(&self) -> bool {
        self.origin == Origin::Files
            && self.conflict().is_some()
            && self.agreed_so_far().is_some_and(|it| !self.holds(it))
    }

    /// `None` if no file says something else than the value that holds on this node.
    #[must_use]
    pub fn conflict(&self) -> Option<Conflict> {
        let (key, me, layers) = (self.key, self.image.node_id(), self.image.layers());
        let own = self.image.static_config(key);
        let conflict = |what, next| {
            let key = key.to_owned();
            Some(Conflict { key, what, next })
        };
        if let Some(value) = layers.of_broker().get(key) {
            let own = own.filter(|_| meaning(key, own) != meaning(key, Some(value)))?;
            return conflict(
                format!(
                    "{key}={value} holds, because an operator has set it for broker {me}; its file has {own}"
                ),
                format!("to use the file, run `ottla config unset --broker {me} {key}`"),
            );
        }
        if self.value.is_none() && layers.is_set(key) {
            // The only broker uses its own file.
            return None;
        }
        let mut files = self.files.clone();
        if own.is_some() && files.iter().all(|(id, _)| *id != me) {
            files.push((me, own));
        }
        // A file that lacks the key does not contradict an operator.
        let is_statement = |it: &Option<&str>| it.is_some() || self.origin != Origin::Operator;
        let others = files.iter().map(|(_, file)| *file);
        let other = (others.filter(|it| is_statement(it) && !self.holds(*it))).max()?;
        let holding = match meaning(key, self.value) {
            Some(value) => format!("{key}={value}"),
            None => format!("the default of {key}"),
        };
        let (why, next) = self.explain(other);
        let files = self.list(&files);
        conflict(format!("{holding} holds, because {why}; {files}"), next)
    }

    /// Why the value holds although a file has `other`, and what resolves that.
    fn explain(&self, other: Option<&str>) -> (&'static str, String) {
        let key = self.key;
        let set = |value: Option<&str>| {
            let value = meaning(key, value).unwrap_or_else(|| SAFE_MIN_ISR.to_string());
            text::escape::command!("ottla config set --all-brokers {}={}", key, value)
        };
        let unset = format!("to use the files, run `ottla config unset --all-brokers {key}`");
        let restart = format!(
            "give the key one value in all files and restart those nodes, or run {}",
            set(other)
        );
        match (self.origin, self.agreed()) {
            (Origin::Operator, _) => (
                "an operator has set it for all brokers",
                format!("{unset}; to keep the value, remove the key from the files"),
            ),
            (Origin::Unknown, _) => (
                "an older version has stored it, and an operator may have set it",
                format!("{unset}; to keep the value, run {}", set(self.value)),
            ),
            (Origin::Files, Some(agreed)) if self.holds(agreed) => {
                ("only the files of the controllers count", restart)
            }
            (Origin::Files, Some(agreed)) if key == DURABILITY => (
                "a change waits until each partition has a leader and enough replicas in sync",
                format!(
                    "repair what `ottla cluster health` finds; {} does not wait",
                    set(agreed)
                ),
            ),
            (Origin::Files, Some(agreed)) => (
                "the active controller has not applied the files yet",
                format!("wait, or run {}", set(agreed)),
            ),
            (Origin::Files, None) => ("the files of all controllers must agree", restart),
        }
    }

    fn list(&self, files: &[(BrokerId, Option<&str>)]) -> String {
        let files = files.iter().map(|(id, file)| {
            let value = file.map_or("no value", str::trim);
            format!("{value} on node {id}")
        });
        let mut text = format!("the files have {}", Vec::from_iter(files).join(", "));
        for id in &self.unreported {
            let _ = write!(text, "; node {id} is starting or runs an older version");
        }
        text
    }
}

impl Origin {
    /// How [`origins`] stores that `value` has this origin. The text for the files contains the value,
    /// because a controller of an older version changes values without their origins.
    #[must_use]
    pub fn text(self, value: Option<&str>) -> Option<Str> {
        match (self, value?) {
            (Origin::Files, value) => Some(format!("files:{value}").into()),
            (Origin::Operator, _) => Some(Str::from_static("operator")),
            (Origin::Unknown, _) => None,
        }
    }
}

#[must_use]
pub fn origins() -> ConfigResource {
    ConfigResource::new(ResourceType::Broker, Str::from_static("origins"))
}

/// The features with which this node reports its file.
pub fn report(image: &Image) -> impl Iterator<Item = FeatureRange> {
    AGREED_KEYS.into_iter().map(|key| {
        let value = image.static_config(key).and_then(|it| normal(key, it));
        FeatureRange {
            name: format!("{REPORT}{key}={}", value.unwrap_or_default()).into(),
            levels: 0..=0,
        }
    })
}

/// The value in the file of a controller. The outer `None` means that it is not known.
fn file_of<'a>(image: &'a Image, id: BrokerId, key: &str) -> Option<Option<&'a str>> {
    if id == image.node_id() {
        return Some(image.static_config(key));
    }
    let controller = image.controllers.get(&id)?;
    // The registration of a controller has no epoch, and that of an ended process can arrive late.
    let broker = image.broker(id).filter(|it| !it.fenced);
    if broker.is_some_and(|it| it.incarnation_id != controller.incarnation_id) {
        return None;
    }
    let value = controller.features.iter().find_map(|feature| {
        let rest = feature.name.as_str().strip_prefix(REPORT)?;
        rest.strip_prefix(key)?.strip_prefix('=')
    })?;
    match value {
        "" => Some(None),
        value => normal(key, value).map(|_| Some(value)),
    }
}

/// A text that is equal for values with the same effect. The default of `min.insync.replicas` equals
/// no number, because it depends on the topic.
fn meaning(key: &str, value: Option<&str>) -> Option<String> {
    let default = row(key).default.filter(|_| key != MIN_INSYNC_REPLICAS);
    normal(key, value.or(default)?)
}

/// The usual spelling of a value, if it is valid.
fn normal(key: &str, value: &str) -> Option<String> {
    match row(key).parse(value).ok()? {
        Value::Boolean(it) => Some(it.to_string()),
        Value::Integer(it) => Some(it.to_string()),
        Value::Text(it) => Some(it),
        Value::Double(_) | Value::List(_) => None,
    }
}

fn row(key: &str) -> &'static ConfigKey {
    find(Scope::Broker, key).expect("the agreed keys are in the table")
}
