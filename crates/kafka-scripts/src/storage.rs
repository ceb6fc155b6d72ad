//! `kafka-storage.sh`

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use admin::connect;
use admin::ids::fresh;
use admin::output::tell;
use anyhow::Result;
use clap::{ArgGroup, Args, Parser};
use metadata::features::{METADATA_VERSION, METADATA_VERSION_4_3};
use node::format;
use node::settings::cluster::VOTERS;
use node::settings::{Sources, node_config};
use security::sasl::scram::Credential;
use types::{ClusterId, Uuid};

use super::configs::scram_credential;
use super::features::level_name;
use super::java::joined;
use super::{Ended, Script, say, usage};

/// Format and describe the data directories of a node.
#[derive(Debug, Parser)]
pub(super) enum Storage {
    /// Print a new cluster id.
    RandomUuid,
    /// Store the ids of the cluster and of the node.
    Format(Format),
    /// Show whether the directories are formatted, and their ids.
    Info {
        /// The settings of the node.
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("voters"))]
pub(super) struct Format {
    /// The settings of the node.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// The id of the cluster.
    #[arg(short = 't', long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: ClusterId,
    /// This node bootstraps the cluster as its only voter.
    #[arg(short, long, group = "voters")]
    standalone: bool,
    /// The first voters. Ottla chooses the ids of their directories itself.
    #[arg(
        short = 'I',
        long,
        group = "voters",
        value_name = "ID@HOST:PORT:DIRECTORY,...",
        value_delimiter = ','
    )]
    initial_controllers: Vec<String>,
    /// This node joins a cluster that exists.
    #[arg(short = 'N', long, group = "voters")]
    no_initial_controllers: bool,
    /// A first user: SCRAM-SHA-256=[name=alice,password=secret], also with iterations=N. Can be repeated.
    #[arg(short = 'S', long, value_name = "USER")]
    add_scram: Vec<String>,
    /// Succeed if the directory is already formatted.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// A new cluster has the features of this release of Kafka.
    #[arg(short, long, value_name = "VERSION", value_parser = ["4.3", "4.3-IV0"])]
    release_version: Option<String>,
}

impl Script for Storage {
    const UNSUPPORTED: &[(&str, &str)] = &[
        ("--feature", "a new cluster has all features"),
        ("version-mapping", "it prints a table of Kafka's releases"),
        (
            "feature-dependencies",
            "it prints a table of Kafka's releases",
        ),
    ];

    fn run(self) -> Result<()> {
        match self {
            Storage::RandomUuid => say!("{}", random()?),
            Storage::Format(format) => format.run()?,
            Storage::Info { config } => info(&config)?,
        }
        Ok(())
    }
}

fn random() -> Result<Uuid> {
    connect::run(None, async |env, _| Ok(fresh::<1>(&env)[0]))
}

impl Format {
    fn run(self) -> Result<()> {
        let sources = Sources::of_file(&self.config);
        let settings = sources.given(&[])?;
        let names_voters = self.standalone || !self.initial_controllers.is_empty();
        let has_voters = settings.get(VOTERS).is_some_and(|it| !it.trim().is_empty());
        let is_controller = settings
            .get("process.roles")
            .is_some_and(|it| it.contains("controller"));
        if has_voters && names_voters {
            return Err(usage(format!(
                "{VOTERS} is set, so leave out --standalone and --initial-controllers"
            )));
        }
        if is_controller && !has_voters && !names_voters && !self.no_initial_controllers {
            let text = format!(
                "{VOTERS} is not set, so add --standalone, --initial-controllers or --no-initial-controllers"
            );
            return Err(usage(text));
        }
        let voters = self
            .initial_controllers
            .iter()
            .map(|voter| match voter.rsplit_once(':') {
                Some((address, directory)) if directory.parse::<Uuid>().is_ok() => Ok(address),
                _ => Err(usage(format!("{voter} is not ID@HOST:PORT:DIRECTORY"))),
            });
        let voters = voters.collect::<Result<Vec<_>>>()?.join(",");
        if !voters.is_empty() {
            tell!(
                "WARN Ottla chooses the id of each directory itself; `kafka-storage.sh info` shows it"
            );
        }
        let formatted = format::format(&format::Format {
            cluster_id: Some(self.cluster_id),
            voters: Some(voters).filter(|it| !it.is_empty()),
            standalone: self.standalone,
            ignore_formatted: self.ignore_formatted,
            credentials: self
                .add_scram
                .iter()
                .map(|it| user(it))
                .collect::<Result<_>>()?,
            sources,
            ..format::Format::default()
        })?;
        let kind = if names_voters {
            "dynamic metadata voter"
        } else {
            "metadata"
        };
        let release = level_name(METADATA_VERSION, METADATA_VERSION_4_3);
        match formatted.formatted {
            true => say!(
                "Formatting {kind} directory {} with metadata.version {release}.",
                formatted.data
            ),
            false => say!("All of the log directories are already formatted."),
        }
        Ok(())
    }
}

/// Reads the value of `--add-scram`.
fn user(text: &str) -> Result<(String, Credential)> {
    let wrong = || {
        usage(
            "Ottla supports --add-scram MECHANISM=[name=NAME,password=TEXT], also with iterations=N",
        )
    };
    let (mechanism, fields) = text
        .strip_suffix(']')
        .and_then(|it| it.split_once("=["))
        .ok_or_else(wrong)?;
    let fields = fields.split(',').map(|it| {
        it.split_once('=')
            .map(|(key, value)| (key, value.trim_matches('"')))
    });
    let mut fields: BTreeMap<&str, &str> = fields.collect::<Option<_>>().ok_or_else(wrong)?;
    let (name, password) = fields
        .remove("name")
        .zip(fields.remove("password"))
        .ok_or_else(wrong)?;
    let iterations = fields
        .remove("iterations")
        .map(|count| format!("iterations={count},"));
    if !fields.is_empty() {
        return Err(wrong());
    }
    let text = format!("{}password={password}", iterations.unwrap_or_default());
    let (hash, salt, salted) = scram_credential(mechanism, name, &text, &random()?.0)?;
    Ok((name.to_owned(), Credential::new(hash, salt, &salted)))
}

fn info(config: &Path) -> Result<()> {
    let dirs = BTreeSet::from_iter(node_config::log_dirs(
        &Sources::of_file(config).given(&[])?,
    )?);
    let (mut found, mut problems) = (Vec::new(), Vec::new());
    let mut first: Option<BTreeMap<String, String>> = None;
    for dir in &dirs {
        let (name, file) = (dir.display(), dir.join("meta.properties"));
        if !dir.is_dir() {
            problems.push(format!(
                "{name} {}",
                if dir.exists() {
                    "is not a directory"
                } else {
                    "does not exist"
                }
            ));
            continue;
        }
        found.push(name.to_string());
        if !file.exists() {
            problems.push(format!("{name} is not formatted."));
            continue;
        }
        let ids = BTreeMap::from_iter(admin::settings_file::read_file(&file)?);
        let first = first.get_or_insert_with(|| ids.clone());
        if let Some(kind) = ["cluster", "node"].into_iter().find(|it| {
            let key = format!("{it}.id");
            first.get(&key) != ids.get(&key)
        }) {
            problems.push(format!(
                "Mismatched {kind} IDs between storage directories."
            ));
        }
    }
    let print = |one: &str, many: &str, items: &[String]| -> Result<()> {
        if !items.is_empty() {
            say!(
                "Found {}:\n  {}\n",
                if items.len() == 1 { one } else { many },
                crate::java::on_lines(items, "\n  ")
            );
        }
        Ok(())
    };
    print("log directory", "log directories", &found)?;
    if let Some(ids) = first {
        say!(
            "Found metadata: {{{}}}\n",
            joined(
                ids.iter().map(|(key, value)| format!("{key}={value}")),
                ", "
            )
        );
    }
    print("problem", "problems", &problems)?;
    problems.is_empty().ok_or_else(|| Ended(1).into())
}
