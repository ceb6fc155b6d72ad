//! `ottla user`

use std::path::PathBuf;

use admin::confirm::Consent;
use admin::connect::Connect;
use admin::exit::{Exit, Failure};
use admin::ids::fresh;
use admin::output::{self, Output, rows, tell};
use admin::user::{change, read_password, row, user_name};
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
    #[command(after_help = "\
Examples:
  ottla user create bob
  ottla user create bob --password-file password.txt

Needs: Alter on the cluster
Replaces: kafka-configs.sh --alter --entity-type users")]
    Create(Account),
    /// Change the password of a user.
    ///
    /// Open connections go on until they have to reauthenticate (connections.max.reauth.ms).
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
    /// Its ACLs and its delegation tokens stay. Open connections go on until they have to reauthenticate; to stop
    /// them at once, delete the ACLs, too.
    #[command(after_help = "\
Examples:
  ottla user delete alice --yes

Needs: Alter on the cluster
Replaces: kafka-configs.sh --alter --entity-type users --delete-config")]
    Delete {
        /// Name of the user.
        name: String,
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
        Command::Create(it) | Command::Passwd(it) => {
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
            Command::Create(it) if existing(&it.name).is_ok() => {
                let text = format!("the user {} exists already", it.name);
                return Err(Failure::new(Exit::Precondition, text)
                    .next("`ottla user passwd` changes its password")
                    .into());
            }
            Command::Create(it) => set_password(admin, &it.name, given, output).await?,
            Command::Passwd(it) => {
                existing(&it.name)?;
                set_password(admin, &it.name, given, output).await?;
            }
            Command::Delete { name, consent } => {
                let hashes = existing(name)?;
                if consent
                    .to(&output::lines!("the user {name} will be deleted"), deadline)
                    .await?
                {
                    change(admin, name, hashes, None).await?;
                    tell!("deleted; the ACLs and tokens of {name} stay");
                }
                output::list(output, &[row(name, hashes)])?;
            }
        }
        Ok(Exit::Ok)
    })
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
