//! Compares topics, groups, permissions and users, and lists the clients that are still at the source.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::TransactionFilter;
use metadata::Image;
use metadata::links::{ItemKind, ItemState, Link, Phase};
use protocol::Str;

use super::{Findings, schemas};
use crate::site::{Site, some};
use crate::source::Client;
use crate::steward::groups::{self, SourceGroup};
use crate::steward::{acls, offsets, rights, survey, topics, users};
use crate::{lockout, vet};

/// The client must have the metadata of all topics.
pub(crate) async fn compare(
    site: &Site,
    client: &mut Client,
    image: &Image,
    link: &Link,
) -> Result<Findings, String> {
    let mut findings = Findings::default();
    compare_topics(client, image, link, &mut findings).await?;
    if let Some(why) = schemas::objection(site).await? {
        findings.block("schemas", why);
    }
    compare_groups(site, client, image, link, &mut findings).await;
    let differences = [
        ("acls", acls::differences(site, client, image, link).await),
        (
            "quotas",
            rights::quota_differences(client, image, link).await,
        ),
        ("users", users::differences(site, client, image, link).await),
    ];
    for (subject, found) in differences {
        for (is_blocking, text) in found.unwrap_or_else(|why| vec![(true, why)]) {
            findings.add(is_blocking, subject, text);
        }
    }
    let copies = image
        .topics_of_link(link.id)
        .filter(|(_, it)| it.phase == Phase::Copying && !it.is_gone);
    let mut copies = Vec::from_iter(copies.map(|(topic, it)| {
        (
            topic.name.clone(),
            it.begun(Phase::Requested, 0, Default::default()),
        )
    }));
    // The operator can still choose --unfenced, and a failover needs no lockout.
    for verdict in [
        lockout::choose(client, &mut copies).await,
        vet::may_lock_out_groups(client, link).await,
    ] {
        if let Err(why) = verdict.flatten() {
            findings.note("fences", why);
        }
    }
    let open = TransactionFilter {
        states: vec!["Ongoing".into()],
        ..Default::default()
    };
    let open = client.list_transactions(&open).await.unwrap_or_default();
    if !open.is_empty() {
        findings.note(
            "clients",
            format!(
                "a transaction is open at the source for {}",
                some(open.iter().map(|it| &it.id))
            ),
        );
    }
    Ok(findings)
}

async fn compare_topics(
    client: &mut Client,
    image: &Image,
    link: &Link,
    findings: &mut Findings,
) -> Result<(), String> {
    let (selection, mut failures) = (link.definition.topics(), Vec::new());
    let is_wanted = |name: &Str| topics::is_wanted(image, link, &selection, name);
    let originals = topics::read(client, image, &link.definition, is_wanted, &mut failures).await?;
    failures
        .into_iter()
        .for_each(|it| findings.block("topics", it));
    let mut kinds = BTreeMap::<_, Vec<Str>>::new();
    for original in &originals {
        let name = &original.topic.name;
        let copy = image.topic(name).map(|it| {
            (
                it,
                image.links().topic(it.id).filter(|it| it.link == link.id),
            )
        });
        let mut add = |is_blocking, subject, what: &str| {
            kinds
                .entry((is_blocking, subject, what.to_owned()))
                .or_default()
                .push(name.clone())
        };
        match copy {
            None => add(true, "topics", "this cluster has no copy of"),
            Some((_, None)) => add(
                true,
                "topics",
                "this cluster has a topic of its own in place of a copy of",
            ),
            Some((_, Some(it))) if it.source_id != original.topic.id => {
                add(
                    true,
                    "topics",
                    "the source has a new topic that is not copied until you delete the old copy of",
                );
            }
            Some((copy, _)) => {
                if copy.partitions.len() != original.topic.partitions.len() {
                    add(
                        true,
                        "topics",
                        "the source has another number of partitions of",
                    );
                }
                for key in original.differing_keys(image, copy) {
                    add(
                        true,
                        "settings",
                        &format!("{key} has another value here for"),
                    );
                }
                for key in &original.overridden {
                    add(
                        false,
                        "settings",
                        &format!("the link gives {key} another value than the source for"),
                    );
                }
                for key in &original.ignored {
                    add(false, "settings", &format!("{key} is not copied for"));
                }
            }
        }
    }
    for ((is_blocking, subject, what), names) in kinds {
        findings.add(is_blocking, subject, format!("{what} {}", some(names)));
    }
    Ok(())
}

async fn compare_groups(
    site: &Site,
    client: &mut Client,
    image: &Image,
    link: &Link,
    findings: &mut Findings,
) {
    let (mut groups, failure) = groups::read(client, image, link).await;
    failure
        .into_iter()
        .for_each(|it| findings.block("groups", it));
    groups.retain(|_, it| it.is_wanted());
    let state = |name: &Str| {
        image
            .links()
            .item(ItemKind::Group, name)
            .filter(|it| it.0 == link.id)
            .map(|it| it.1)
    };
    let held = Vec::from_iter(
        groups
            .keys()
            .filter(|it| state(it) == Some(ItemState::Held))
            .cloned(),
    );
    let own = survey::describe_groups(site, &held).await;
    let (mut missing, mut different, mut twice) = (Vec::new(), Vec::new(), Vec::new());
    for (name, group) in &groups {
        match state(name) {
            None if !image.links().is_finished(link) => missing.push(name),
            Some(ItemState::Moved) if group.has_members => twice.push(name),
            Some(ItemState::Held) if own.get(name).is_none_or(|it| differs(image, group, it)) => {
                different.push(name)
            }
            _ => {}
        }
    }
    for (names, what) in [
        (missing, "the link does not follow the group"),
        (
            different,
            "this cluster has other offsets than the source for the group",
        ),
        (twice, "the source still has members of the moved group"),
    ] {
        if !names.is_empty() {
            findings.block("groups", format!("{what} {}", some(names)));
        }
    }
    let active = Vec::from_iter(
        groups
            .iter()
            .filter(|(_, it)| it.has_members)
            .map(|(name, _)| name.clone()),
    );
    for (name, described) in client.describe_groups(&active).await {
        let members = described.map(|it| it.members).unwrap_or_default();
        let members = BTreeSet::from_iter(
            members
                .iter()
                .map(|it| format!("{} at {}", it.client_id, it.host.trim_start_matches('/'))),
        );
        if !members.is_empty() {
            findings.note(
                "clients",
                format!("the group {name} runs at the source: {}", some(members)),
            );
        }
    }
}

/// The offsets of a group that runs are a little older here.
fn differs(image: &Image, source: &SourceGroup, own: &SourceGroup) -> bool {
    let is_copy =
        |at| offsets::find(image, at).is_some_and(|(_, it)| !it.topic.phase.is_switched());
    source
        .offsets
        .iter()
        .filter(|(at, _)| is_copy(at))
        .any(|(at, (offset, _))| match own.offsets.get(at) {
            Some((own, _)) => own != offset && !source.has_members,
            None => true,
        })
}
