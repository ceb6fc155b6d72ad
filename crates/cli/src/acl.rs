//! `ottla acl`

use admin::acl::{
    Check, Create, Operations, Target, create, decide, list, operations, principal, rules, target,
};
use admin::confirm::Consent;
use admin::connect::{Connect, Deadline};
use admin::exit::{Exit, Failure};
use admin::output::{self, Output, counted, tell};
use anyhow::Result;
use clap::{Args, Subcommand};
use client::Admin;
use env_tokio::TokioEnv;
use security::Principal;
use security::acl::Acl;

/// Say who may do what.
///
/// A PRINCIPAL is the name of a user, or * for everybody. A RESOURCE is `cluster`, or a type and a name: topic:orders,
/// group:billing, transactional-id:shop, user:User:bob, delegation-token:ID. A * at its end stands for any rest.
#[derive(Debug, Args)]
pub struct AclArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Create(Create),
    /// List rules.
    #[command(after_help = "\
Examples:
  ottla acl list
  ottla acl list alice
  ottla acl list --on topic:orders

Needs: Describe on the cluster
Replaces: kafka-acls.sh --list")]
    List {
        #[command(flatten)]
        selection: Selection,
        /// Only rules that apply to this resource, also by a prefix or *.
        #[arg(long, value_name = "RESOURCE", value_parser = target)]
        on: Option<Target>,
    },
    /// Delete the rules of a principal, or some of them.
    #[command(mut_arg("principal", |it| it.required(true)), after_help = "\
Examples:
  ottla acl delete alice read topic:orders
  ottla acl delete alice --yes

Needs: Alter on the cluster
Replaces: kafka-acls.sh --remove")]
    Delete {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        consent: Consent,
    },
    Check(Check),
}

#[derive(Debug, Args)]
struct Selection {
    /// Only rules that name this principal.
    #[arg(index = 1, value_parser = principal)]
    principal: Option<Principal>,
    /// Only rules that name one of these operations.
    #[arg(index = 2, value_parser = operations)]
    operations: Option<Operations>,
    /// Only rules that name one of these resources.
    #[arg(index = 3, value_parser = target)]
    resources: Vec<Target>,
}

pub fn run(args: &AclArgs, output: Output) -> Result<Exit> {
    args.connect.ask(async |admin, deadline| {
        let acls = match &args.command {
            Command::Create(args) => create(admin, args).await?,
            Command::List { selection, on } => {
                let mut acls = selection.of(list(admin).await?);
                acls.retain(|acl| {
                    on.as_ref().is_none_or(|Target(resource, _, name)| {
                        acl.resource == *resource && acl.covers(name)
                    })
                });
                acls
            }
            Command::Delete { selection, consent } => {
                delete(admin, selection, consent, deadline).await?
            }
            Command::Check(args) => return check(admin, args, output).await,
        };
        output::list(output, &rules(&acls))?;
        Ok(Exit::Ok)
    })
}

async fn delete(
    admin: &mut Admin<TokioEnv>,
    selection: &Selection,
    consent: &Consent,
    deadline: &Deadline,
) -> Result<Vec<Acl>> {
    let acls = selection.of(list(admin).await?);
    if acls.is_empty() {
        return Err(Failure::new(Exit::NotFound, "there is no such rule")
            .next("`ottla acl list` shows the rules; `all` selects only those that name All")
            .into());
    }
    let plan = format!(
        "{} will be deleted:\n{}",
        counted(acls.len(), "rule"),
        output::table(Output::Table, &rules(&acls))
    );
    if consent.to(&plan, deadline).await? {
        admin
            .delete_acls(&acls)
            .await
            .map_err(|error| Failure::client("deleting ACLs", &error))?;
        tell!("deleted:");
    }
    Ok(acls)
}

async fn check(admin: &mut Admin<TokioEnv>, args: &Check, output: Output) -> Result<Exit> {
    let decision = decide(admin, args).await?;
    let (word, exit) = if decision.allowed {
        ("allowed", Exit::Ok)
    } else {
        ("refused", Exit::Failed)
    };
    output::value(
        output,
        &decision,
        &output::lines!("{word}: {}", decision.reason),
    )?;
    Ok(exit)
}

impl Selection {
    fn of(&self, mut acls: Vec<Acl>) -> Vec<Acl> {
        acls.retain(|acl| {
            self.principal
                .as_ref()
                .is_none_or(|it| *it == acl.principal)
                && self
                    .operations
                    .as_ref()
                    .is_none_or(|it| it.0.contains(&acl.operation))
                && (self.resources.is_empty()
                    || self.resources.contains(&Target(
                        acl.resource,
                        acl.pattern,
                        acl.name.to_string(),
                    )))
        });
        acls
    }
}
