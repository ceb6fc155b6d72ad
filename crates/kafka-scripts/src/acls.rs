//! `kafka-acls.sh`

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Result, ensure};
use clap::{ArgGroup, Parser, ValueEnum};
use client::{Admin, Str};
use env_tokio::TokioEnv;
use security::Principal;
use security::acl::{Acl, CLUSTER, Operation, Pattern, Permission, Resource, WILDCARD};

use super::client::Nodes;
use super::java::{constant, joined, on_lines};
use super::{Script, say, usage};

/// Add, list and remove ACLs.
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true))]
#[command(group = ArgGroup::new("role").multiple(true).conflicts_with_all(["list", "operation", "deny_principal", "deny_host"]))]
pub(super) struct Acls {
    #[command(flatten)]
    nodes: Nodes,
    /// Add ACLs.
    #[arg(long, group = "action")]
    add: bool,
    /// Remove ACLs. Without principals: all of the resources.
    #[arg(long, group = "action")]
    remove: bool,
    /// List ACLs.
    #[arg(long, group = "action", conflicts_with_all = ["allow_principal", "deny_principal", "allow_host", "deny_host"])]
    list: bool,
    /// A topic. Like the other resources, principals, hosts and operations, it can be repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// A group.
    #[arg(long)]
    group: Vec<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
    /// A transactional id.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// A delegation token.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// A user for whom tokens are made.
    #[arg(long, value_name = "PRINCIPAL")]
    user_principal: Vec<String>,
    /// What the names of resources mean.
    #[arg(
        long,
        value_name = "TYPE",
        value_enum,
        ignore_case = true,
        default_value = "literal"
    )]
    resource_pattern_type: Matching,
    /// Who is allowed, such as User:alice.
    #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
    allow_principal: Vec<Principal>,
    /// Who is denied.
    #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
    deny_principal: Vec<Principal>,
    /// From where they are allowed [default: *].
    #[arg(long, value_name = "ADDRESS", requires = "allow_principal")]
    allow_host: Vec<String>,
    /// From where they are denied [default: *].
    #[arg(long, value_name = "ADDRESS", requires = "deny_principal")]
    deny_host: Vec<String>,
    /// Read, Write, Describe, ... [default: All].
    #[arg(long)]
    operation: Vec<Operation>,
    /// The operations that a producer needs.
    #[arg(long, group = "role", requires = "topic")]
    producer: bool,
    /// With --producer: IdempotentWrite on the cluster, too.
    #[arg(long, requires = "producer")]
    idempotent: bool,
    /// The operations that a consumer needs.
    #[arg(long, group = "role", requires_all = ["topic", "group"])]
    consumer: bool,
    /// List only the ACLs of this principal.
    #[arg(long, value_parser = principal, conflicts_with_all = ["add", "remove"])]
    principal: Vec<Principal>,
    /// Remove without asking.
    #[arg(long)]
    force: bool,
}

fn principal(text: &str) -> Result<Principal, String> {
    Principal::parse(text.trim())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Matching {
    Literal,
    Prefixed,
    /// Both kinds with this name.
    Any,
    /// All ACLs that apply to this name.
    Match,
}

/// A resource pattern, or a filter for them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Target(Resource, Str, Matching);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Entry(Principal, Str, Operation, Permission);

impl Script for Acls {
    const FAILURE_PREFIX: Option<&str> = Some("Error while executing ACL command: ");

    fn run(self) -> Result<()> {
        if self.list {
            return self.print(self.nodes.ask(async |admin| Ok(admin.list_acls().await?))?);
        }
        let mut plan = self.plan()?;
        if self.add {
            return self.nodes.ask(async |admin| add(admin, &plan).await);
        }
        for (target, entries) in plan.clone() {
            if !self.force && !confirm(&target, &entries)? {
                plan.remove(&target);
            }
        }
        self.nodes.ask(async |admin| {
            let mut acls = admin.list_acls().await?;
            acls.retain(|acl| {
                let mut selecting = plan.iter().filter(|(target, _)| target.selects(acl));
                selecting
                    .any(|(_, entries)| entries.is_empty() || entries.contains(&Entry::of(acl)))
            });
            Ok(admin.delete_acls(&acls).await?)
        })
    }
}

impl Acls {
    fn targets(&self) -> Vec<Target> {
        let named = [
            (Resource::Topic, &self.topic),
            (Resource::Group, &self.group),
            (Resource::TransactionalId, &self.transactional_id),
            (Resource::DelegationToken, &self.delegation_token),
            (Resource::User, &self.user_principal),
        ];
        let named = named.into_iter().flat_map(|(resource, names)| {
            names.iter().map(move |name| {
                Target(resource, Str::from(name.trim()), self.resource_pattern_type)
            })
        });
        let cluster = Target(Resource::Cluster, Str::from(CLUSTER), Matching::Literal);
        named
            .chain((self.cluster || self.idempotent).then_some(cluster))
            .collect()
    }

    /// The operations that the options mean for a kind of resource.
    fn operations(&self, resource: Resource) -> Vec<Operation> {
        use Operation::{All, Create, Describe, IdempotentWrite, Read, Write};
        if !self.producer && !self.consumer {
            return if self.operation.is_empty() {
                vec![All]
            } else {
                self.operation.clone()
            };
        }
        let roles: [(bool, Resource, &[Operation]); 5] = [
            (self.producer, Resource::Topic, &[Write, Describe, Create]),
            (self.producer, Resource::TransactionalId, &[Write, Describe]),
            (self.idempotent, Resource::Cluster, &[IdempotentWrite]),
            (self.consumer, Resource::Topic, &[Read, Describe]),
            (self.consumer, Resource::Group, &[Read]),
        ];
        let applying = roles.iter().filter(|it| it.0 && it.1 == resource);
        applying.flat_map(|it| it.2).copied().collect()
    }

    fn plan(&self) -> Result<BTreeMap<Target, BTreeSet<Entry>>> {
        let (mut plan, anywhere) = (BTreeMap::new(), vec![WILDCARD.to_owned()]);
        for target in self.targets() {
            let (operations, valid) = (self.operations(target.0), target.0.operations());
            if operations.is_empty() {
                return Err(usage(format!(
                    "--producer and --consumer have no rights for {target}"
                )));
            }
            if operations
                .iter()
                .any(|it| *it != Operation::All && !valid.contains(it))
            {
                return Err(usage(format!(
                    "{} has only the operations All, {}",
                    target.0,
                    joined(valid, ", ")
                )));
            }
            let mut entries = BTreeSet::new();
            for (permission, principals, hosts) in [
                (Permission::Allow, &self.allow_principal, &self.allow_host),
                (Permission::Deny, &self.deny_principal, &self.deny_host),
            ] {
                let hosts = if hosts.is_empty() { &anywhere } else { hosts };
                for (principal, host) in principals
                    .iter()
                    .flat_map(|it| hosts.iter().map(move |host| (it, host)))
                {
                    let entry = |it: &Operation| {
                        Entry(principal.clone(), Str::from(host.trim()), *it, permission)
                    };
                    entries.extend(operations.iter().map(entry));
                }
            }
            plan.insert(target, entries);
        }
        match plan.is_empty() {
            true => Err(usage("name a resource: --topic, --group, --cluster, ...")),
            false => Ok(plan),
        }
    }

    fn print(&self, mut acls: Vec<Acl>) -> Result<()> {
        let targets = self.targets();
        acls.retain(|acl| targets.is_empty() || targets.iter().any(|it| it.selects(acl)));
        let all = self.principal.is_empty().then_some(None);
        for principal in self.principal.iter().map(Some).chain(all) {
            if let Some(principal) = principal {
                say!("ACLs for principal `{}`", principal.as_str());
            }
            let own = Vec::from_iter(
                acls.iter()
                    .filter(|acl| principal.is_none_or(|it| *it == acl.principal)),
            );
            for same in own.chunk_by(|a, b| Target::of(a) == Target::of(b)) {
                let entries = on_lines(same.iter().map(|acl| Entry::of(acl)), "\n\t");
                say!(
                    "Current ACLs for resource `{}`:\n\t{entries}\n",
                    Target::of(same[0])
                );
            }
        }
        Ok(())
    }
}

async fn add(admin: &mut Admin<TokioEnv>, plan: &BTreeMap<Target, BTreeSet<Entry>>) -> Result<()> {
    let known = admin.list_acls().await?;
    for (target, entries) in plan {
        let pattern = match target.2 {
            _ if entries.is_empty() => {
                return Err(usage("--add needs --allow-principal or --deny-principal"));
            }
            Matching::Literal => Pattern::Literal,
            Matching::Prefixed => Pattern::Prefixed,
            Matching::Any | Matching::Match => {
                return Err(usage("--add needs literal or prefixed names"));
            }
        };
        let mut new = Vec::new();
        for entry in entries {
            let Entry(principal, host, operation, permission) = entry.clone();
            let (resource, name) = (target.0, target.1.clone());
            let acl = Acl {
                resource,
                pattern,
                name,
                principal,
                host,
                operation,
                permission,
            };
            match known.contains(&acl) {
                true => say!("Acl (pattern={target}, entry={entry}) already exists."),
                false => new.push(acl),
            }
        }
        if !new.is_empty() {
            say!(
                "Adding ACLs for resource `{target}`: \n \t{}\n",
                on_lines(new.iter().map(Entry::of), "\n\t")
            );
            admin.create_acls(&new).await?;
        }
    }
    Ok(())
}

fn confirm(target: &Target, entries: &BTreeSet<Entry>) -> Result<bool> {
    match entries.is_empty() {
        true => {
            say!("Are you sure you want to delete all ACLs for resource filter `{target}`? (y/n)")
        }
        false => say!(
            "Are you sure you want to remove ACLs: \n \t{}\n from resource filter `{target}`? (y/n)",
            on_lines(entries, "\n\t")
        ),
    }
    let mut answer = String::new();
    ensure!(
        std::io::stdin().read_line(&mut answer)? > 0,
        "nobody has answered; --force removes without asking"
    );
    Ok(answer.trim().eq_ignore_ascii_case("y"))
}

impl Target {
    fn of(acl: &Acl) -> Target {
        let matching = match acl.pattern {
            Pattern::Literal => Matching::Literal,
            Pattern::Prefixed => Matching::Prefixed,
        };
        Target(acl.resource, acl.name.clone(), matching)
    }

    fn selects(&self, acl: &Acl) -> bool {
        match self.2 {
            Matching::Literal | Matching::Prefixed => *self == Target::of(acl),
            Matching::Any => acl.resource == self.0 && acl.name == self.1,
            Matching::Match => acl.resource == self.0 && acl.covers(&self.1),
        }
    }
}

impl Entry {
    fn of(acl: &Acl) -> Entry {
        Entry(
            acl.principal.clone(),
            acl.host.clone(),
            acl.operation,
            acl.permission,
        )
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, matching) = (constant(self.0), constant(format_args!("{:?}", self.2)));
        write!(
            f,
            "ResourcePattern(resourceType={resource}, name={}, patternType={matching})",
            self.1
        )
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (principal, operation, permission) =
            (self.0.as_str(), constant(self.2), constant(self.3));
        write!(
            f,
            "(principal={principal}, host={}, operation={operation}, permissionType={permission})",
            self.1
        )
    }
}
