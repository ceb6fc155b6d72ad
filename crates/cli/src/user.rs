//! `ottla user`

use std::path::PathBuf;

use admin::acl;
use admin::confirm::Consent;
use admin::connect::Connect;
use admin::exit::{Exit, Failure};
use admin::ids::fresh;
use admin::output::{self, Output, counted, rows, tell};
use admin::user::{self, Rules, change, read_password, row, user_name};
use anyhow::Result;
use clap::{Args, Subcommand};
use client::Admin;
use env_tokio::TokioEnv;
use security::Secret;
use security::sasl::scram::Hash;

/// Create, list and delete the users that authenticate with SCRAM.
#[derive(Debug, Args)]
pub struct UserArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a user for SCRAM-SHA-256 and SCRAM-SHA-512.
    ///
    /// It refuses a name that ACLs allow something already, since they can be those of a deleted user.
    #[command(after_help = "\
Examples:
  ottla user create bob
  ottla user create bob --password-file password.txt

Needs: Alter on the cluster
Replaces: kafka-configs.sh --alter --entity-type users")]
    Create {
        #[command(flatten)]
        account: Account,
        /// Give the user the ACLs that name it already, as after a restore.
        #[arg(long)]
        keep_acls: bool,
    },
    /// Change the password of a user.
    ///
    /// Its sessions and its delegation tokens end.
    #[command(after_help = "\
Examples:
  ottla user passwd alice --password-file - < password.txt

Needs: Alter on the cluster
Replaces: kafka-configs.sh --alter --entity-type users")]
    Passwd(Account),
    /// List the users.
    #[command(after_help = "\
Examples:
  ottla user list

Needs: Describe on the cluster
Replaces: kafka-configs.sh --describe --entity-type users")]
    List,
    /// Delete a user.
    ///
    /// Its sessions and its delegation tokens end, and the ACLs that allow it something are deleted.
    #[command(after_help = "\
Examples:
  ottla user delete alice --yes

Needs: Alter on the cluster
Replaces: kafka-configs.sh --alter --entity-type users --delete-config")]
    Delete {
        /// Name of the user.
        name: String,
        /// Keep its ACLs, as for a user who logs in with a certificate from now on.
        #[arg(long)]
        keep_acls: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, Args)]
struct Account {
    /// Name of the user.
    #[arg(value_parser = user_name)]
    name: String,
    /// File with the password, or - for stdin [default: print a random password].
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

rows! {
    /// A user with a new password.
    struct NewPassword {
        /// Name of the user.
        name: String,
        /// The password, if this command has chosen it.
        password: Option<String>,
    }
}

pub fn run(args: &UserArgs, output: Output) -> Result<Exit> {
    let given = match &args.command {
        Command::Create { account: it, .. } | Command::Passwd(it) => {
            it.password_file.as_deref().map(read_password).transpose()?
        }
        Command::List | Command::Delete { .. } => None,
    };
    args.connect.ask(async |admin, deadline| {
        let users = admin
            .list_users()
            .await
            .map_err(|error| Failure::client("listing users", &error))?;
        let existing = |name: &str| {
            users.get(name).ok_or_else(|| {
                Failure::new(Exit::NotFound, format!("there is no user {name}"))
                    .next("`ottla user list` shows the users")
            })
        };
        match &args.command {
            Command::List => output::list(
                output,
                &users
                    .iter()
                    .map(|(name, hashes)| row(name, hashes))
                    .collect::<Vec<_>>(),
            )?,
            Command::Create { account: it, .. } if existing(&it.name).is_ok() => {
                let text = format!("the user {} exists already", it.name);
                return Err(Failure::new(Exit::Precondition, text)
                    .next("`ottla user passwd` changes its password")
                    .into());
            }
            Command::Create { account, keep_acls } => {
                if !keep_acls {
                    user::check_no_rules(admin, &account.name).await?;
                }
                set_password(admin, &account.name, given, output).await?;
            }
            Command::Passwd(it) => {
                existing(&it.name)?;
                set_password(admin, &it.name, given, output).await?;
            }
            Command::Delete {
                name,
                keep_acls,
                consent,
            } => {
                let hashes = existing(name)?;
                let rules = match keep_acls {
                    true => Rules::default(),
                    false => Rules::of(admin, name).await?,
                };
                let mut plan = plan(name, &rules);
                if user::mechanism_of(admin, name).is_some() {
                    plan = format!("{}\n{}", plan.trim_end(), user::OWN_USER);
                }
                if consent.to(&plan, deadline).await? {
                    user::delete(admin, name, hashes, &rules.deleted).await?;
                    let count = counted(rules.deleted.len(), "rule");
                    tell!("deleted {name}, with its sessions, its tokens and {count}");
                }
                for (rule, why) in &rules.kept {
                    tell!("this rule stays: {rule} ({why})");
                }
                output::list(output, &[row(name, hashes)])?;
            }
        }
        Ok(Exit::Ok)
    })
}

fn plan(name: &str, rules: &Rules) -> String {
    match rules.deleted.is_empty() {
        true => output::lines!("the user {name} will be deleted"),
        false => output::lines!(
            "the user {name} will be deleted, with these rules:\n{}",
            output::Lines(output::table(Output::Table, &acl::rules(&rules.deleted)))
        ),
    }
}

async fn set_password(
    admin: &mut Admin<TokioEnv>,
    name: &str,
    given: Option<Secret>,
    output: Output,
) -> Result<()> {
    let random = fresh::<1>(admin.cluster().env())[0].to_string();
    let password = given.is_none().then(|| random.clone());
    change(
        admin,
        name,
        &Hash::ALL,
        Some(&given.unwrap_or(Secret::new(random))),
    )
    .await?;
    if password.is_some() {
        tell!("the password of {name} is printed only this once");
    }
    let text = password
        .clone()
        .unwrap_or(format!("the password of {name} is set"));
    output::value(
        output,
        &NewPassword {
            name: name.to_owned(),
            password,
        },
        &text,
    )
}
