//! Finds the topics that a part of the system needs.
//!
//! Connect and stream applications are clients, so nothing marks their topics. They are found by their names, and by the
//! groups of the running processes.

use std::collections::BTreeSet;
use std::fmt;

use client::Admin;
use client::admin::{Resource, ResourceKind};
use env_tokio::TokioEnv;
use metadata::names::{self, OFFSETS_TOPIC, SCHEMAS_TOPIC};
use protocol::Str;
use security::acl::Operation;
use types::ErrorCode;

use super::all_names;
use super::settings::describe;
use crate::cluster::{if_answered, may};
use crate::link::{Survey, has_had_links};
use crate::output::printable;

const STREAMS_SUFFIXES: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];
/// `ottla-connect` puts them after the name of its group.
const CONNECT_SUFFIXES: [&str; 4] = ["-configs", "-offsets", "-status", "-placement"];
/// The topics of Java's workers can have any name. These are the usual last words.
const JAVA_CONNECT_WORDS: [&str; 6] = [
    "config", "configs", "offset", "offsets", "status", "statuses",
];
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const TAKES_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

#[derive(Debug)]
pub struct Need {
    pub topic: Str,
    /// It follows the name of the topic in a sentence.
    why: String,
    /// How to end the need.
    pub next: &'static str,
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {} {}", self.topic, self.why)
    }
}

fn need(topic: &Str, why: impl Into<String>, next: &'static str) -> Need {
    Need {
        topic: topic.clone(),
        why: why.into(),
        next,
    }
}

/// Those of `topics` that must not be deleted.
pub async fn of_topics(admin: &mut Admin<TokioEnv>, topics: &BTreeSet<Str>) -> Vec<Need> {
    let mut needs = of_records(admin, topics).await;
    if !topics.is_empty() {
        needs.extend(dead_letters(admin, topics).await);
        needs.extend(copies(admin, topics).await);
    }
    needs
}

/// Those of `topics` whose records are the state of a part, so that it needs all of them.
pub async fn of_records(admin: &mut Admin<TokioEnv>, topics: &BTreeSet<Str>) -> Vec<Need> {
    let mut needs = Vec::from_iter(topics.iter().filter_map(of_cluster));
    needs.extend(of_groups(admin, topics).await);
    needs
}

fn of_cluster(topic: &Str) -> Option<Need> {
    let why = match topic.as_str() {
        OFFSETS_TOPIC => "is internal, and without it all groups lose their committed offsets",
        SCHEMAS_TOPIC => {
            "belongs to the schema registry, and without its schemas records cannot be read and ids are used again"
        }
        name if names::is_internal(name) => "is internal, and has the state of the coordinators",
        _ => return None,
    };
    Some(need(topic, why, "leave this topic as it is"))
}

/// Whether this is the name of a changelog or of a repartition topic of a stream application.
pub fn is_of_application(topic: &str, application: &str) -> bool {
    let rest = (topic.strip_prefix(application)).and_then(|it| it.strip_prefix('-'));
    rest.is_some_and(|rest| STREAMS_SUFFIXES.iter().any(|suffix| rest.ends_with(suffix)))
}

/// The groups that can own a topic of this name. `shop-eu-sums-changelog` can belong to `shop` or to `shop-eu`.
fn owners(topic: &str) -> Vec<&str> {
    let prefixes = topic.match_indices('-').map(|(at, _)| &topic[..at]);
    let applications = prefixes.filter(|it| is_of_application(topic, it));
    let workers = CONNECT_SUFFIXES
        .iter()
        .filter_map(|it| topic.strip_suffix(it));
    applications.chain(workers).collect()
}

fn is_named_like_java_connect(topic: &str) -> bool {
    let last = topic.rsplit(['-', '_', '.']).next().unwrap_or_default();
    topic.contains("connect") && JAVA_CONNECT_WORDS.contains(&last)
}

async fn of_groups(admin: &mut Admin<TokioEnv>, topics: &BTreeSet<Str>) -> Vec<Need> {
    let is_candidate = |it: &&Str| !owners(it).is_empty() || is_named_like_java_connect(it);
    let candidates = Vec::from_iter(topics.iter().filter(is_candidate));
    if candidates.is_empty() {
        return Vec::new();
    }
    let listed = if_answered(admin, async |admin| admin.list_groups(&[], &[]).await).await;
    let sees_all = may(admin, Operation::Describe).await.unwrap_or(false);
    let existing = admin.list_topics().await.unwrap_or_default();
    let existing = BTreeSet::from_iter(existing.iter().map(|it| it.name.as_str()));
    let mut needs = Vec::new();
    for topic in candidates {
        // An application of the group `orders` may well have an ordinary topic `orders-status`.
        let mut owners = owners(topic);
        owners.retain(|it| {
            is_of_application(topic, it) || existing.contains(format!("{it}-configs").as_str())
        });
        let is_java = is_named_like_java_connect(topic);
        let mut groups = listed.iter().flatten().filter(|it| {
            owners.contains(&it.group_id.as_str()) || (is_java && it.protocol_type == "connect")
        });
        let is_seen = groups.clone().next().is_some();
        if let Some(group) = groups.find(|it| !matches!(&*it.group_state, "Empty" | "Dead")) {
            let (part, next) = match is_of_application(topic, &group.group_id) {
                true => (
                    "stream application",
                    "stop the application; `ottla group reset-streams` then deletes its topics",
                ),
                false => ("Connect cluster", "stop its workers first"),
            };
            let id = printable(&group.group_id);
            needs.push(need(
                topic,
                format!("has the state of the running {part} {id}"),
                next,
            ));
        } else if !owners.is_empty()
            && (listed.is_none() || (!is_seen && !sees_all && is_hidden(admin, &owners).await))
        {
            let why =
                "can have the state of a running application, whose group cannot be described";
            needs.push(need(topic, why, "check that the application has stopped"));
        }
    }
    needs
}

/// Whether one of these groups, which are not in the user's list, may exist.
async fn is_hidden(admin: &mut Admin<TokioEnv>, groups: &[&str]) -> bool {
    let ids = Vec::from_iter(groups.iter().copied().map(Str::from));
    let described = if_answered(admin, async |admin| Ok(admin.describe_groups(&ids).await));
    let is_missing = |error: &client::Error| error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND);
    (described.await).is_none_or(|all| {
        all.iter()
            .any(|(_, it)| !it.as_ref().is_err_and(is_missing))
    })
}

/// A group needs its dead-letter topic even while no worker runs, because its setting outlasts them.
async fn dead_letters(admin: &mut Admin<TokioEnv>, topics: &BTreeSet<Str>) -> Vec<Need> {
    const NEXT: &str = "first take it from the group: `ottla config unset --group GROUP errors.deadletterqueue.topic.name`";
    let groups = match may(admin, Operation::DescribeConfigs).await {
        Ok(true) => all_names(admin, ResourceKind::Group).await,
        _ => None,
    };
    let resource = |name: &Str| Resource {
        kind: ResourceKind::Group,
        name: name.clone(),
    };
    let resources = Vec::from_iter(groups.iter().flatten().map(resource));
    let described = describe(admin, &resources, &[DEAD_LETTER_TOPIC]).await;
    let mut needs = Vec::new();
    for (group, entries) in &described {
        let named = entries
            .iter()
            .filter_map(|it| topics.get(it.value.as_ref()?.trim()));
        let why = format!("takes the dead letters of the group {}", printable(group));
        needs.extend(named.map(|topic| need(topic, &why, NEXT)));
    }
    if groups.is_some_and(|it| it.len() == described.len()) {
        return needs;
    }
    let others = (topics.iter()).filter(|topic| needs.iter().all(|it| it.topic != **topic));
    let others = Vec::from_iter(others.cloned().map(Resource::topic));
    let described = describe(admin, &others, &[TAKES_DEAD_LETTERS]).await;
    for Resource { name, .. } in &others {
        let takes_them = described
            .get(name)
            .map_or(name.starts_with("dlq."), |entries| {
                (entries.iter().flat_map(|it| &it.value)).any(|it| it.eq_ignore_ascii_case("true"))
            });
        let why = "can take the dead letters of a group whose settings cannot be read";
        needs.extend(takes_them.then(|| need(name, why, NEXT)));
    }
    needs
}

/// A user who may not see links learns nothing here. The link then copies the deleted topic again.
async fn copies(admin: &mut Admin<TokioEnv>, topics: &BTreeSet<Str>) -> Vec<Need> {
    if !has_had_links(admin).await.unwrap_or(false) {
        return Vec::new();
    }
    let links = Survey::take(admin)
        .await
        .map(|it| it.links)
        .unwrap_or_default();
    let mut needs = Vec::new();
    for listed in &links {
        let why = format!(
            "is a copy that the link {} keeps up to date",
            printable(&listed.link.name)
        );
        let next =
            "promote it first, or delete the link with `ottla link delete LINK --with-copies`";
        let copies = (listed.topics.iter())
            .filter(|(name, it)| topics.contains(*name) && !it.linked.phase.is_switched());
        needs.extend(copies.map(|(name, _)| need(name, &why, next)));
    }
    needs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_tells_which_groups_can_own_a_topic() {
        assert_eq!(owners("shop-eu-sums-changelog"), ["shop", "shop-eu"]);
        assert_eq!(owners("shop-keys-repartition"), ["shop"]);
        assert_eq!(owners("my-connect-offsets"), ["my-connect"]);
        assert!(owners("shop-changelog").is_empty());
        assert!(owners("orders").is_empty());
        assert!(is_named_like_java_connect("docker-connect-configs"));
        assert!(is_named_like_java_connect("my_connect_statuses"));
        assert!(!is_named_like_java_connect("order-status"));
    }
}
