//! What the ids of schemas mean in each cluster, if this one has a registry of its own.
//!
//! A record names its schema by id. With another schema under that id, consumers decode wrong values without an error.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::links::{Link, Subject};
use metadata::names::SCHEMAS_TOPIC;
use protocol::{OttlaInspectLinkRequest, Str};
use records::Batches;
use serde_json::Value;
use types::Offset;

use super::Findings;
use super::records::DECOMPRESSED_BYTES_MAX;
use crate::site::{Site, some};
use crate::source::{self, Client, failed, is_forbidden};

const READ_BYTES: usize = 1 << 20;

/// The id and the content of the schema under each key.
#[derive(Default)]
struct Registry {
    schemas: BTreeMap<Bytes, (i64, [Value; 3])>,
    next: i64,
}

impl Registry {
    /// Returns whether the batches have had anything new.
    fn take(&mut self, batches: Bytes) -> bool {
        let before = self.next;
        for batch in Batches::new(batches).map_while(Result::ok) {
            self.next = self.next.max(batch.header().next_offset().0);
            for record in batch
                .records(DECOMPRESSED_BYTES_MAX)
                .into_iter()
                .flatten()
                .flatten()
            {
                let value = record
                    .value
                    .and_then(|it| serde_json::from_slice::<Value>(&it).ok());
                let schema = value.and_then(|it| {
                    let part = |key: &str, default: Value| {
                        it.get(key)
                            .filter(|it| !it.is_null())
                            .cloned()
                            .unwrap_or(default)
                    };
                    // White space in JSON means nothing.
                    let parsed = serde_json::from_str(it["schema"].as_str()?)
                        .unwrap_or_else(|_| it["schema"].clone());
                    Some((
                        it["id"].as_i64()?,
                        [
                            parsed,
                            part("schemaType", "AVRO".into()),
                            part("references", Value::Array(Vec::new())),
                        ],
                    ))
                });
                match (record.key, schema) {
                    (Some(key), Some(schema)) => drop(self.schemas.insert(key, schema)),
                    (Some(key), None) => drop(self.schemas.remove(&key)),
                    (None, _) => {}
                }
            }
        }
        self.next > before
    }

    fn into_ids(self) -> BTreeMap<i64, [Value; 3]> {
        self.schemas.into_values().collect()
    }
}

/// Asks the leader of this cluster's schemas. Returns why the copied records would be misread here.
pub(crate) async fn objection(site: &Site) -> Result<Option<Str>, String> {
    let image = site.host.image();
    let is_own = |id| {
        image
            .links()
            .topic(id)
            .is_none_or(|it| it.link != site.link)
    };
    let own = image.topic(SCHEMAS_TOPIC).filter(|it| is_own(it.id));
    let Some(leader) = own.and_then(|it| it.partition(0)).map(|it| it.leader) else {
        return Ok(None);
    };
    let request = OttlaInspectLinkRequest {
        link_id: site.link,
        subject: Subject::Schemas as i8,
        ..Default::default()
    };
    let response = site.host.clone().inspect_on(leader, request).await;
    let response = response.ok_or("the leader of _schemas in this cluster does not respond")?;
    match response.error_message {
        Some(why) => Err(why.into()),
        None => Ok(response.findings.into_iter().next().map(|it| it.text)),
    }
}

pub(super) async fn compare(
    site: &Site,
    client: &mut Client,
    link: &Link,
    findings: &mut Findings,
) -> Result<(), String> {
    let (image, at) = (
        site.host.image(),
        client::TopicPartition::new(SCHEMAS_TOPIC, 0),
    );
    let Some(topic) = (image.topic(SCHEMAS_TOPIC))
        .filter(|_| client.cluster().metadata().topic(SCHEMAS_TOPIC).is_some())
    else {
        return Ok(());
    };
    let (mut own, mut theirs) = (Registry::default(), Registry::default());
    let unreadable = |error| format!("this cluster cannot read its _schemas ({error})");
    while own.take(
        (site
            .host
            .read(topic.id_of(0), Offset(own.next), READ_BYTES)
            .await)
            .map_err(unreadable)?,
    ) {}
    let is_wanted = link.definition.topics().has(SCHEMAS_TOPIC);
    // An unused topic means no schema, and the link can take it over.
    if own.next == 0 {
        return Ok(());
    }
    theirs.next = source::start(client, &at)
        .await
        .map_err(failed("describe _schemas"))?
        .0;
    loop {
        let batches = match source::read(client, &at, Offset(theirs.next), READ_BYTES as i32).await
        {
            Err(error) if is_forbidden(&error) && !is_wanted => return Ok(()),
            read => read.map_err(failed("read _schemas"))?,
        };
        if !theirs.take(batches) {
            break;
        }
    }
    let (own, theirs) = (own.into_ids(), theirs.into_ids());
    let differs =
        |(id, schema): &(&i64, &[Value; 3])| own.get(*id).map_or(is_wanted, |it| it != *schema);
    let ids = Vec::from_iter(theirs.iter().filter(differs).map(|(id, _)| id));
    if !ids.is_empty() {
        findings.block("schemas", format!(
            "this cluster has its own _schemas, in which the id {} means another schema than at the source, or none, so consumers would misread the copied records; if no record here needs its schemas, delete that topic, and let the link copy it",
            some(ids)
        ));
    }
    Ok(())
}
