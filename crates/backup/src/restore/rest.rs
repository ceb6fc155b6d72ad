//! Restores what is not a topic. What the cluster has already stays as it is, unless it is from an [`Earlier`] backup.

use std::collections::{BTreeMap, BTreeSet};

use admin::exit::{Exit, Failure, Tally};
use admin::output::{command, counted, printable, some, tell};
use anyhow::{Error, Result};
use client::Admin;
use client::admin::{ConfigChange, Resource, ResourceKind};
use env_tokio::TokioEnv;
use protocol::Str;
use security::quota::{Entity, Kind};

use super::earlier::Earlier;
use super::topics::Planned;
use super::{OffsetMaps, Restore, groups};
use crate::Part;
use crate::create::{OF_ALL_BROKERS, configs};
use crate::manifest::{Configs, Manifest, Rule};

type Quotas = BTreeMap<(Entity, Kind), f64>;

/// The defaults of all brokers to set. They act on every topic, and a retention among them deletes records. So none
/// is set if the cluster has `others`: topics that the restore does not give their settings.
pub(super) async fn defaults(
    admin: &mut Admin<TokioEnv>,
    (manifest, earlier): (&Manifest, &Earlier),
    others: &[client::Topic],
    args: &Restore,
    tally: &mut Tally,
) -> Configs {
    if !args.wants(Part::Defaults) {
        return Configs::new();
    }
    let place = (ResourceKind::Broker, OF_ALL_BROKERS);
    let older = Vec::from_iter(earlier.backups().map(|it| &it.defaults));
    let missing = missing(admin, place, &Str::new(), &manifest.defaults, &older).await;
    let missing = missing
        .map_err(|it| tally.failed(&Failure::client("reading the defaults of all brokers", &it)));
    let mut missing = missing.unwrap_or_default();
    // Kafka and older versions store values that would have no effect here.
    missing.retain(|key, value| {
        let refusal = metadata::configs::runtime::refusal(key, value);
        refusal
            .inspect(|why| tell!("left out: {}", printable(why)))
            .is_none()
    });
    if missing.is_empty() || others.is_empty() {
        return missing;
    }
    let names: Vec<_> = others.iter().map(|it| it.name.to_string()).collect();
    let what = format!(
        "the defaults of all brokers are left out, because they can change {}",
        some(&names)
    );
    let set = |(key, value)| command!("ottla config set --all-brokers {}={}", key, value);
    let commands = Vec::from_iter(missing.iter().map(set));
    let next = format!("if you want them, run {}", commands.join(", "));
    tally.failed(&Failure::new(Exit::Partial, what).next(next));
    Configs::new()
}

/// For a dry run.
pub(super) fn announce(manifest: &Manifest, defaults: &Configs, args: &Restore) {
    if !defaults.is_empty() {
        tell!(
            "the restore sets these defaults of all brokers: {}",
            pairs(defaults)
        );
    }
    for (part, count, thing) in [
        (Part::Quotas, manifest.quotas.len(), "quota"),
        (Part::Acls, manifest.acls.len(), "ACL"),
    ] {
        if args.wants(part) && count > 0 {
            tell!(
                "the restore adds {}, unless they exist",
                counted(count, thing)
            );
        }
    }
}

fn pairs(configs: &Configs) -> String {
    let pairs: Vec<_> = configs
        .iter()
        .map(|(key, it)| format!("{key}={it}"))
        .collect();
    printable(&pairs.join(" ")).to_string()
}

/// A part that the cluster refuses does not stop the others.
pub(super) async fn restore(
    admin: &mut Admin<TokioEnv>,
    (manifest, earlier): (&Manifest, &Earlier),
    defaults: Configs,
    topics: &[Planned<'_>],
    maps: &OffsetMaps,
    args: &Restore,
    tally: &mut Tally,
) -> Result<()> {
    let mut left = Vec::new();
    let mut report = |what: &str, thing: &str, result: client::Result<usize>| {
        if let Some(count @ 1..) = tally.take(&format!("restoring {what}"), result) {
            tell!("restored {what}: {}", counted(count, thing));
        }
    };
    for (id, group) in manifest.groups.iter().filter(|_| args.wants(Part::Groups)) {
        let has_all_topics = args.topic.is_empty();
        let restored = groups::restore(
            admin,
            (&id.into(), group),
            topics,
            maps,
            earlier,
            has_all_topics,
        )
        .await;
        let restored = restored.map(|(count, failure)| {
            left.extend(failure);
            count
        });
        report(&format!("group {}", printable(id)), "offset", restored);
    }
    let what = format!("the defaults of all brokers ({})", pairs(&defaults));
    let added = set(admin, ResourceKind::Broker, &Str::new(), defaults).await;
    report(&what, "setting", added);
    if args.wants(Part::Quotas) {
        let older = Vec::from_iter(earlier.backups().filter_map(|it| quotas(it).ok()));
        report(
            "quotas",
            "limit",
            add_quotas(admin, quotas(manifest)?, &older).await,
        );
    }
    if args.wants(Part::Acls) {
        let revoked = revoked_acls(admin, manifest, earlier).await;
        left.extend(revoked.unwrap_or_else(|it| Some(Failure::client("reading the ACLs", &it))));
    }
    // ACLs come last, because they can take away the rights of this client.
    if args.wants(Part::Acls) && !manifest.acls.is_empty() {
        let acls: Vec<_> = manifest.acls.iter().map(Rule::acl).collect::<Result<_>>()?;
        let created = admin.create_acls(&acls).await;
        report("ACLs", "rule", created.map(|()| acls.len()));
    }
    if args.wants(Part::Acls) && !manifest.users.is_empty() {
        let users = printable(&manifest.users.join(", "));
        tell!(
            "a backup has no passwords: these users need `ottla user create NAME --keep-acls`, unless they exist: {users}"
        );
    }
    left.iter().for_each(|it| tally.failed(it));
    Ok(())
}

/// Names the ACLs that the cluster has from an earlier backup, and that this one lacks.
async fn revoked_acls(
    admin: &mut Admin<TokioEnv>,
    manifest: &Manifest,
    earlier: &Earlier,
) -> client::Result<Option<Failure>> {
    let mut revoked = BTreeSet::from_iter(earlier.backups().flat_map(|it| &it.acls));
    for rule in &manifest.acls {
        revoked.remove(rule);
    }
    if revoked.is_empty() {
        return Ok(None);
    }
    let present = crate::visible::acls(admin).await?;
    let rules = present
        .iter()
        .map(Rule::of)
        .filter(|it| revoked.contains(it));
    let lines = Vec::from_iter(rules.map(|it| format!("\n  {}", printable(&it.to_string()))));
    Ok((!lines.is_empty()).then(|| {
        let what = format!(
            "the cluster keeps ACLs that only earlier backups have:{}",
            lines.concat()
        );
        Failure::lines(Exit::Partial, what).next("remove them with `ottla acl delete`")
    }))
}

/// The settings of `wanted` whose keys have no value from `source`, or another one that `older` backups have.
pub(super) async fn missing(
    admin: &mut Admin<TokioEnv>,
    (kind, source): (ResourceKind, i8),
    name: &Str,
    wanted: &Configs,
    older: &[&Configs],
) -> client::Result<Configs> {
    let mut missing = wanted.clone();
    if !missing.is_empty() {
        for entry in configs(admin, kind, name).await? {
            let is_in = |configs: &Configs| {
                configs
                    .get(&*entry.name)
                    .is_some_and(|it| entry.value.as_deref() == Some(it))
            };
            let is_outdated = !is_in(wanted) && older.iter().any(|it| is_in(it));
            if entry.config_source == source && !is_outdated {
                missing.remove(&*entry.name);
            }
        }
    }
    Ok(missing)
}

/// Returns the number of the settings.
pub(super) async fn set(
    admin: &mut Admin<TokioEnv>,
    kind: ResourceKind,
    name: &Str,
    configs: Configs,
) -> client::Result<usize> {
    if configs.is_empty() {
        return Ok(0);
    }
    let (count, name) = (configs.len(), name.clone());
    let changes = configs
        .into_iter()
        .map(|(key, it)| (key, ConfigChange::Set(it)));
    let changes = [(Resource { kind, name }, changes.collect())];
    let results = admin.alter_configs(&changes, false).await?;
    results.into_iter().try_for_each(|(_, it)| it)?;
    Ok(count)
}

fn quotas(manifest: &Manifest) -> Result<Quotas> {
    let mut quotas = Quotas::new();
    for quota in &manifest.quotas {
        let parts: BTreeMap<Str, Option<Str>> = (quota.entity.iter())
            .map(|(kind, name)| (kind.into(), name.as_ref().map(Str::from)))
            .collect();
        let entity = Entity::from_parts(&parts).map_err(Error::msg)?;
        let kind = Kind::of(&entity, &quota.key).map_err(Error::msg)?;
        quotas.insert((entity, kind), quota.value);
    }
    Ok(quotas)
}

async fn add_quotas(
    admin: &mut Admin<TokioEnv>,
    mut wanted: Quotas,
    older: &[Quotas],
) -> client::Result<usize> {
    if wanted.is_empty() && older.iter().all(Quotas::is_empty) {
        return Ok(0);
    }
    for (key, value) in admin.list_quotas().await? {
        let is_in = |quotas: &Quotas| quotas.get(&key) == Some(&value);
        let says = match (wanted.get(&key), older.iter().any(is_in)) {
            _ if is_in(&wanted) => None,
            (Some(_), true) | (None, false) => continue,
            (Some(other), false) => Some(format!("says {other}")),
            (None, true) => Some("no longer has it".to_owned()),
        };
        wanted.remove(&key);
        if let Some(says) = says {
            let parts = key
                .0
                .parts()
                .map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("default")));
            let entity = Vec::from_iter(parts).join(", ");
            tell!(
                "{} keeps its {}={value}; the backup {says}",
                printable(&entity),
                key.1.key()
            );
        }
    }
    for ((entity, kind), value) in &wanted {
        admin.set_quotas(entity, &[(*kind, Some(*value))]).await?;
    }
    Ok(wanted.len())
}
