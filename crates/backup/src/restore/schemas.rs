//! Adds the schemas of a backup to the cluster's registry.
//!
//! The topic of the registry is not restored record by record, as the others are. The restore writes to it as a
//! registry does, with the same transactional id. So the registry can run meanwhile, and can have other schemas.

use std::collections::BTreeSet;

use admin::exit::{Exit, Failure};
use admin::output::{counted, printable, some, tell};
use anyhow::{Result, bail};
use client::Admin;
use env_tokio::TokioEnv;
use registry::SchemaId;
use registry::service::{Catalog, Merge, ServiceOptions, TOPIC};

use super::topics::{Planned, configs_of};
use super::{Restore, Restored};
use crate::Part;
use crate::manifest::{Chunk, Manifest, Topic, records};
use crate::schemas::{self, Found, Named};
use crate::store::Store;

pub(super) struct Schemas<'a> {
    /// The topic of the registry, if all of it is restored.
    whole: Option<&'a Topic>,
    wanted: Catalog,
    /// The ids in the restored records.
    named: BTreeSet<SchemaId>,
    /// Whether the registry can come from an earlier backup, so that this one replaces its values.
    follows: bool,
    /// How many records the registry lacks.
    missing: usize,
}

/// Changes nothing. Fails if a restored record would get another schema. `None` if there is nothing to restore.
pub(super) async fn plan<'a>(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    manifest: &'a Manifest,
    (topics, existing): (&[Planned<'_>], &[client::Topic]),
    args: &Restore,
) -> Result<Option<Schemas<'a>>> {
    if args.skip.contains(&Part::Schemas) || !args.wants(Part::Topics) {
        return Ok(None);
    }
    let saved = saved(store, manifest).await?;
    let found = schemas::read(admin, existing).await?;
    let Some(saved) = saved else {
        if admin.cluster().metadata().cluster_id.as_deref() != Some(&*manifest.cluster_id) {
            check_unsaved(store, topics, &found).await?;
        }
        return Ok(None);
    };
    let mut named = BTreeSet::new();
    for chunk in chunks(topics).filter(|_| !saved.is_empty()) {
        named.extend(Named::of(store, chunk, |id| saved.knows(id)).await?.iter());
    }
    let names_registry = |it: &String| super::topics::names(it) == (TOPIC, TOPIC);
    let whole = manifest.registry();
    let whole = whole.filter(|_| args.topic.is_empty() || args.topic.iter().any(names_registry));
    let wanted = match whole {
        Some(_) => saved,
        None => {
            let sources = Vec::from_iter(topics.iter().map(|it| it.source));
            Catalog::of(&saved.excerpt(&named, &sources))
        }
    };
    if whole.is_none() && wanted.is_empty() {
        return Ok(None);
    }
    let present = match found {
        Found::Missing => Box::default(),
        Found::Forbidden => bail!(schemas::forbidden("nothing was restored")),
        Found::Read(catalog) => catalog,
    };
    let is_original = |it: &client::Topic| manifest.has(TOPIC, &it.id.to_string());
    let mut schemas = Schemas {
        follows: whole.is_some() && !existing.iter().any(is_original),
        whole,
        wanted,
        named,
        missing: 0,
    };
    schemas.missing = schemas.merge(&present)?.entries.len();
    Ok(Some(schemas))
}

/// `None` if the backup knows nothing about schemas.
async fn saved(store: &Store, manifest: &Manifest) -> Result<Option<Catalog>> {
    let Some(topic) = manifest.registry() else {
        return Ok(manifest.schemas.as_deref().map(Catalog::of));
    };
    let mut catalog = Catalog::default();
    for chunk in topic.chunks() {
        for (_, record) in records(chunk.load(store).await?) {
            catalog.add(record.key.as_deref(), record.value.as_deref());
        }
    }
    Ok(Some(catalog))
}

fn chunks<'a>(topics: &'a [Planned<'_>]) -> impl Iterator<Item = &'a Chunk> {
    let targets = topics.iter().flat_map(|it| &it.targets);
    targets.flat_map(|it| &it.saved.chunks)
}

/// Fails if the records of a backup without schemas name an id that the cluster may have.
async fn check_unsaved(store: &Store, topics: &[Planned<'_>], found: &Found) -> Result<()> {
    let present = match found {
        Found::Forbidden => None,
        Found::Read(catalog) if !catalog.is_empty() => Some(catalog),
        _ => return Ok(()),
    };
    // A GUID is a hash of its schema, so only a number can mean another one.
    let is_used = |id| matches!(id, SchemaId::Id(_)) && present.is_none_or(|it| it.knows(id));
    for chunk in chunks(topics) {
        let named = Named::of(store, chunk, is_used).await?;
        let ids = Vec::from_iter(named.iter().map(|it| it.to_string()));
        if !ids.is_empty() {
            bail!(unsaved(&ids));
        }
    }
    Ok(())
}

fn unsaved(ids: &[String]) -> Failure {
    let what = format!(
        "nothing was restored: records name the schema ids {}, and the backup lacks these schemas, so they cannot be \
         compared with those of this cluster",
        some(ids)
    );
    let next = "if the ids mean the same here, as after `ottla schema import`, or if the records have no schemas, add \
                `--skip schemas`";
    Failure::new(Exit::Precondition, what).next(next)
}

impl Schemas<'_> {
    /// Decides again, because a client can have registered a schema since the plan.
    pub async fn restore(&self, admin: &mut Admin<TokioEnv>, args: &Restore) -> Result<()> {
        if self.whole.is_none() && self.missing == 0 {
            return Ok(());
        }
        let mut options = ServiceOptions::default();
        options.replication_factor = args.replicas.or(self.whole.map(|it| it.replicas));
        let configs = self.whole.map(|it| configs_of(it, args));
        options.topic_configs.extend(configs.unwrap_or_default());
        options.topic_configs.retain(|it| it.0 != "cleanup.policy");
        let table = schemas::open(admin, options)?;
        table.catch_up().await.map_err(schemas::failed("reading"))?;
        if self.missing == 0 {
            return Ok(());
        }
        let written = table.update(|| {
            std::future::ready(match table.read(|present| self.merge(present)) {
                Ok(Merge { entries, hidden }) => {
                    let count = entries.len();
                    (entries, Ok((count, hidden)))
                }
                Err(failure) => (Vec::new(), Err(failure)),
            })
        });
        let (count, hidden) = written.await.map_err(schemas::failed("restoring"))??;
        tell!("restored schemas: {} of {TOPIC}", counted(count, "record"));
        for subject in hidden {
            tell!(
                "the subject {} has other versions here, so those of the backup are added as deleted versions: they \
                 decode the restored records, and are never the latest",
                printable(&subject)
            );
        }
        Ok(())
    }

    /// For a dry run.
    pub fn announce(&self) {
        if self.missing > 0 {
            let count = counted(self.missing, "record");
            tell!("the restore adds schemas: {count} of {TOPIC}");
        }
    }

    pub fn row(&self, args: &Restore) -> Option<Restored> {
        let topic = self.whole?;
        let records: u64 = topic.chunks().map(|it| it.records).sum();
        let there = records.saturating_sub(self.missing as u64);
        Some(Restored {
            topic: TOPIC.to_owned(),
            source: TOPIC.to_owned(),
            partitions: 1,
            replicas: args.replicas.unwrap_or(topic.replicas),
            records,
            already_there: there.cast_signed(),
            same_offsets: false,
            suspended: Default::default(),
        })
    }

    fn merge(&self, present: &Catalog) -> Result<Merge, Failure> {
        let merged = present.merge(&self.wanted, &self.named, self.follows);
        merged.map_err(|conflicts| {
            let what = format!(
                "nothing was restored: this cluster has other schemas than the backup for {}, so readers would get \
                 wrong values",
                printable(&some(&conflicts))
            );
            let next = "restore into a cluster whose registry has not used these ids, or name only the topics that do \
                        not need them with `--topic`; if your clients use another registry, add `--skip schemas`";
            Failure::new(Exit::Precondition, what).next(next)
        })
    }
}
