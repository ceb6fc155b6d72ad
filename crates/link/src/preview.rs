//! What a new link would copy, and what would not come along.

use std::collections::BTreeSet;

use broker::links::Preview;
use client::Topics;
use flow::wait::within;
use metadata::Image;
use metadata::links::{Action, Definition, LEVEL, Part, lockouts};
use protocol::ottla_alter_link_response::PlannedTopic;
use protocol::{OttlaAlterLinkRequest, Str};
use security::acl::Resource;
use types::ProducerId;

use crate::site::{Site, some};
use crate::source::{self, Client};
use crate::steward::topics::{self, Original};
use crate::steward::{acls, groups};
use crate::{lockout, vet};

/// How long the notes about users, groups and ACLs may take.
const NOTES_MS: i64 = 3_000;

pub(crate) async fn look(site: Site, request: OttlaAlterLinkRequest) -> Result<Preview, String> {
    let (name, definition) = (request.name, Definition::default().with(&request.settings)?);
    let (mut client, mut notes) = source::dial(&site, &name, &definition).await?;
    let (image, about_the_file) = (site.host.image(), notes.len());
    let source_cluster_id = source::identify(&mut client, Topics::All).await?;
    if source_cluster_id == image.cluster_id().to_string() {
        return Err("the source has the id of this cluster; check its address, or format this cluster with an id of its own".to_owned());
    }
    let selection = definition.topics();
    let mut originals = topics::read(
        &mut client,
        &image,
        &definition,
        |it| selection.has(it),
        &mut notes,
    )
    .await?;
    if originals.is_empty() && notes.len() == about_the_file {
        notes.push("the source shows the link's user no topic that matches; the expression must match whole names".to_owned());
    }
    let mut refusal = acls::exposure(&mut client, &site, &definition).await?;
    if request.action == Action::Reverse as i8 && refusal.is_none() {
        let names = Vec::from_iter(originals.iter().map(|it| it.topic.name.clone()));
        refusal = vet::may_seal(&mut client, &names).await?.err();
        if definition.copies(Part::Groups) && !vet::may_alter_cluster(&mut client).await? {
            refusal = Some(
                "the link's user needs Alter on the source cluster, to lock out the groups that move"
                    .to_owned(),
            );
        }
    }
    let mut taken = Vec::new();
    for topic in originals
        .iter()
        .filter_map(|it| image.topic(&it.topic.name))
    {
        let is_free = match image.links().topic(topic.id) {
            _ if request.reversed.iter().any(|it| it.topic_id == topic.id) => true,
            Some(linked) => image
                .links()
                .named(&name)
                .is_some_and(|it| it.id == linked.link),
            None => topics::is_unused(&site, topic).await,
        };
        taken.extend((!is_free).then_some(&topic.name));
    }
    originals.retain(|it| !taken.contains(&&it.topic.name));
    if !taken.is_empty() {
        notes.push(topics::name_is_taken(taken));
    }
    about_topics(&originals, &image, &mut notes);
    let asked = about_the_rest(&mut client, &definition, &mut notes);
    if within(&site.env, NOTES_MS, asked).await.is_none() {
        notes.push("the source is slow, so these notes are not complete".to_owned());
    }
    let planned = originals.into_iter().map(|it| PlannedTopic {
        partitions: it.topic.partitions.len() as i32,
        name: it.topic.name,
    });
    Ok(Preview {
        source_cluster_id,
        refusal,
        topics: planned.collect(),
        notes: notes.into_iter().map(Str::from).collect(),
    })
}

fn about_topics(originals: &[Original], image: &Image, notes: &mut Vec<String>) {
    let ignored = BTreeSet::from_iter(originals.iter().flat_map(|it| &it.ignored));
    if !ignored.is_empty() {
        notes.push(format!(
            "these settings of topics stay behind: {}; --topic-config sets one for all copies",
            some(ignored)
        ));
    }
    if (1..ProducerId::UNIQUE_FROM.0).contains(&image.next_producer_id()) {
        notes.push(format!(
            "producers of this cluster have ids below {}, which the source uses, too; restart them before they write to a linked topic",
            image.next_producer_id()
        ));
    }
}

async fn about_the_rest(client: &mut Client, definition: &Definition, notes: &mut Vec<String>) {
    notes.push(
        "transactional ids, delegation tokens and the settings of brokers and groups stay behind"
            .to_owned(),
    );
    let level = source::level(client).await.unwrap_or(0);
    let brings_users = level >= LEVEL
        && definition.copies(Part::Users)
        && vet::may_alter_cluster(client).await == Ok(true);
    match client.list_users().await {
        _ if brings_users => {}
        Ok(users) if users.is_empty() => {}
        Ok(users) => notes.push(format!(
            "passwords stay behind; create these users again: {}",
            some(users.keys())
        )),
        Err(_) => notes.push("passwords stay behind; create the users again".to_owned()),
    }
    let (_, failure) = groups::list(client).await;
    notes.extend(failure.filter(|_| definition.copies(Part::Groups)));
    match lockout::list_acls(client).await {
        Ok(None) if level == 0 => {
            notes.push("the source has no authorizer, so it can have no lockout, and a promotion needs --unfenced".to_owned());
        }
        Ok(Some(acls)) if definition.copies(Part::Acls) && !acls.is_empty() => {
            let (acls, selection) = (lockouts::without_lockouts(&acls), definition.topics());
            let others = acls.iter().filter(|it| {
                it.resource != Resource::Topic && !definition.copies_acl(it, &selection)
            });
            let others = Vec::from_iter(others);
            if !others.is_empty() {
                notes.push(format!(
                    "ACLs on the cluster, on users and on tokens stay behind: {}",
                    some(others)
                ));
            }
        }
        Ok(_) => {}
        Err(why) => notes.push(why),
    }
}
