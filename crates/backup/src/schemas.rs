//! Finds the schemas that records name, and saves them.
//!
//! A backup of all topics has the topic of the registry. Any other backup has an excerpt of it in its manifest.

use std::collections::BTreeSet;

use admin::exit::{Exit, Failure};
use anyhow::{Result, anyhow, bail};
use client::table::{Table, TableError};
use client::{Admin, Client, Config, ErrorCode, TopicPartition};
use env_tokio::TokioEnv;
use records::RecordIter;
use registry::schema::wire::{self, KEY_HEADER, VALUE_HEADER};
use registry::service::{Catalog, ServiceOptions, TOPIC};
use registry::{Guid, SchemaId};
use serde::{Deserialize, Serialize};

use super::manifest::{Chunk, Manifest, decoded};
use super::store::Store;
use super::{Part, leader, visible};

/// Binary keys can look like countless ids. A chunk with more has no list, and is read again if its ids are needed.
const LISTED_MAX: usize = 200;

/// The schemas that some records seem to name. Other data can begin with the same bytes as an id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    ids: BTreeSet<i32>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    guids: BTreeSet<Guid>,
}

impl Named {
    pub fn add(&mut self, records: &RecordIter) {
        for record in records.views().flatten() {
            let is_about_schema =
                |key: &[u8]| key == KEY_HEADER.as_bytes() || key == VALUE_HEADER.as_bytes();
            let headers = record.headers().filter(|it| is_about_schema(it.0));
            let parts = headers.map(|it| it.1).chain([record.key, record.value]);
            for id in parts.filter_map(|it| wire::id(None, it?)) {
                self.insert(id);
            }
        }
    }

    /// `None` if they are too many for a manifest.
    pub fn into_listed(self) -> Option<Named> {
        (self.ids.len() + self.guids.len() <= LISTED_MAX).then_some(self)
    }

    /// Those of the chunk's ids that are `known`.
    pub(super) async fn of(
        store: &Store,
        chunk: &Chunk,
        is_known: impl Fn(SchemaId) -> bool,
    ) -> Result<Named> {
        let mut named = chunk.schemas.clone().unwrap_or_default();
        if chunk.schemas.is_none() {
            decoded(chunk.load(store).await?).for_each(|(_, records)| named.add(&records));
        }
        named.ids.retain(|it| is_known(SchemaId::Id(*it)));
        named.guids.retain(|it| is_known(SchemaId::Guid(*it)));
        Ok(named)
    }

    pub fn iter(&self) -> impl Iterator<Item = SchemaId> {
        let ids = self.ids.iter().copied().map(SchemaId::Id);
        ids.chain(self.guids.iter().copied().map(SchemaId::Guid))
    }

    fn insert(&mut self, id: SchemaId) {
        match id {
            // Each small number of eight bytes would name the id 0, which no registry hands out.
            SchemaId::Id(..=0) => {}
            SchemaId::Id(id) => _ = self.ids.insert(id),
            SchemaId::Guid(guid) => _ = self.guids.insert(guid),
        }
    }
}

/// Adds the schemas of the manifest's topics to it. It comes after the records, so that none of them lacks its schema.
pub(super) async fn save_excerpt(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    manifest: &mut Manifest,
    existing: &[client::Topic],
) -> Result<()> {
    let catalog = match read(admin, existing).await? {
        Found::Missing => return Ok(()),
        Found::Forbidden => None,
        Found::Read(catalog) => Some(catalog),
    };
    let is_known = |id| catalog.as_ref().is_none_or(|it| it.knows(id));
    let mut ids = BTreeSet::new();
    let partitions = (manifest.topics.values_mut()).flat_map(|it| &mut it.partitions);
    for chunk in partitions.flat_map(|it| &mut it.chunks) {
        let named = Named::of(store, chunk, is_known).await?;
        ids.extend(named.iter());
        if catalog.is_none() && !ids.is_empty() {
            bail!(forbidden("no backup was made"));
        }
        chunk.schemas.get_or_insert(named);
    }
    let topics = Vec::from_iter(manifest.topics.keys().map(String::as_str));
    manifest.schemas = catalog.map(|it| it.excerpt(&ids, &topics));
    Ok(())
}

pub(super) fn check_not_skipped(topics: &[String], skip: &[Part]) -> Result<(), Failure> {
    match skip.contains(&Part::Schemas) && topics.iter().any(|it| it == TOPIC) {
        true => Err(Failure::usage(format!(
            "`--skip schemas` leaves out the topic {TOPIC}, which `--topic` names"
        ))),
        false => Ok(()),
    }
}

pub(super) fn forbidden(outcome: &str) -> Failure {
    let what =
        format!("{outcome}: records name schemas, and this user may not read the topic {TOPIC}");
    Failure::new(Exit::NotAuthorised, what)
        .next("give it Read on that topic; if the schemas are kept elsewhere, add `--skip schemas`")
}

/// The topic of the cluster's registry.
pub(super) enum Found {
    Missing,
    /// The user may not read it. That matters only if records name schemas.
    Forbidden,
    Read(Box<Catalog>),
}

/// `existing` are the topics that the user sees.
pub(super) async fn read(admin: &mut Admin<TokioEnv>, existing: &[client::Topic]) -> Result<Found> {
    let Some(topic) = existing.iter().find(|it| it.name == TOPIC) else {
        let is_hidden = visible::is_hidden(admin, TOPIC).await;
        return match is_hidden
            .map_err(|it| Failure::client(&format!("looking for {TOPIC}"), &it))?
        {
            true => Ok(Found::Forbidden),
            false => Ok(Found::Missing),
        };
    };
    // A table would try again until its timeout.
    let first = leader::fetch(
        admin,
        (&TopicPartition::new(TOPIC, 0), topic.id),
        (0, -1),
        0,
    )
    .await;
    if first.is_err_and(|it| it.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)) {
        return Ok(Found::Forbidden);
    }
    let table = open(admin, ServiceOptions::default())?;
    table.catch_up().await.map_err(failed("reading"))?;
    Ok(Found::Read(Box::new(table.read(Catalog::copy))))
}

/// Creates the topic if it is missing.
pub(super) fn open(
    admin: &mut Admin<TokioEnv>,
    options: ServiceOptions,
) -> Result<Table<TokioEnv, Catalog>> {
    let cluster = &*admin.cluster();
    // The address is replaced with the other options.
    let mut config = Config::new("localhost")?;
    config.client = cluster.options().clone();
    let client = Client::with_config(cluster.env(), config);
    Ok(Catalog::open(&client, options))
}

pub(super) fn failed(doing: &'static str) -> impl Fn(TableError) -> anyhow::Error {
    move |error| {
        let what = format!("{doing} the schemas in {TOPIC} (`--skip schemas` leaves them out)");
        match error {
            TableError::NotDone(error) | TableError::Unknown(error) => {
                Failure::client(&what, &error).into()
            }
            TableError::Unfit(why) => anyhow!("{what}: {why}"),
        }
    }
}
