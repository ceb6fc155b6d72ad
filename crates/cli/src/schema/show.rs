//! `ottla schema list`, `show`, `check` and `diff`

use admin::exit::{Exit, Failure};
use admin::output::{self, Output, rows, tell};
use admin::schemas::Doing as _;
use admin::schemas::subjects::{self, SubjectVersion};
use anyhow::Result;
use clap::Args;
use registry::{Registry, SchemaId, Version};

use super::NewSchema;

#[derive(Debug, Args)]
pub(super) struct List {
    /// List the versions of this subject [default: the latest version of each subject].
    subject: Option<String>,
    /// Include what is deleted, but not permanently.
    #[arg(long)]
    deleted: bool,
}

#[derive(Debug, Args)]
pub(super) struct Show {
    /// The subject.
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// Its version [default: latest].
    #[arg(value_name = "VERSION")]
    number: Option<Version>,
    /// Print the schema with this id.
    #[arg(long, conflicts_with = "subject", value_parser = clap::value_parser!(i32).range(1..))]
    id: Option<i32>,
}

#[derive(Debug, Args)]
pub(super) struct Diff {
    /// The subject.
    subject: String,
    /// The first version [default: the one before the latest].
    old: Option<Version>,
    /// The second version [default: latest].
    new: Option<Version>,
}

rows! {
    /// A schema.
    struct ShownSchema {
        /// Name of the subject; null with `--id`.
        subject: Option<String>,
        /// Number of the version; null with `--id`.
        version: Option<i32>,
        /// The id that records carry.
        id: i32,
        /// AVRO, PROTOBUF or JSON.
        format: String,
        /// The schemas that it imports, each as NAME=SUBJECT:VERSION.
        references: Vec<String>,
        /// The text, as the registry stores it.
        schema: String,
    }
    /// Whether a subject would accept a schema.
    struct Compatibility {
        /// Whether it would.
        compatible: bool,
        /// Why it would not.
        reasons: Vec<String>,
    }
}

pub(super) async fn list(args: &List, registry: &Registry, output: Output) -> Result<Exit> {
    let Some(subject) = &args.subject else {
        output::list(output, &subjects::latest(registry, "", args.deleted).await?)?;
        return Ok(Exit::Ok);
    };
    let numbers = registry.versions(subject, args.deleted).await;
    let mut rows = Vec::new();
    for number in numbers.doing(&format!("listing the versions of {subject}"))? {
        let found = subjects::version(registry, subject, Version::Number(number), true).await?;
        rows.push(SubjectVersion::from(&found));
    }
    output::list(output, &rows)?;
    Ok(Exit::Ok)
}

/// Only the schema goes to stdout, so that it can be saved and registered again.
pub(super) async fn show(args: &Show, registry: &Registry, output: Output) -> Result<Exit> {
    let (version, id, definition) = match (&args.subject, args.id) {
        (Some(subject), _) => {
            let version = args.number.unwrap_or(Version::Latest);
            let found = subjects::version(registry, subject, version, version != Version::Latest);
            let found = found.await?;
            (Some(found.version), found.id, found.definition)
        }
        (None, id) => {
            let id = id.expect("the command line has a subject or an id");
            let found = registry.definition(SchemaId::Id(id)).await;
            (None, id, found.doing(&format!("reading schema {id}"))?)
        }
    };
    let text = subjects::pretty(registry, &definition).await?;
    let shown = ShownSchema {
        subject: args.subject.clone(),
        version,
        id,
        format: definition.format.name().to_owned(),
        references: subjects::references(&definition).collect(),
        schema: definition.text,
    };
    if output.is_text() {
        let version = version
            .map(|it| format!("version {it}, "))
            .unwrap_or_default();
        tell!("{version}id {id}, {}", shown.format);
        for reference in &shown.references {
            tell!("reference: {reference}");
        }
    }
    output::value(output, &shown, &text)?;
    Ok(Exit::Ok)
}

pub(super) async fn check(args: &NewSchema, registry: &Registry, output: Output) -> Result<Exit> {
    let reasons = registry.check(&args.subject, &args.definition()?).await;
    let reasons = reasons.doing(&format!("checking {}", args.file.display()))?;
    let compatible = reasons.is_empty();
    // A mistyped subject accepts everything.
    if compatible
        && let Err(error) = registry.versions(&args.subject, false).await
        && error.is_not_found()
    {
        let subject = &args.subject;
        tell!("note: {subject} has no versions, so the schema was compared with nothing");
    }
    let (text, exit) = match compatible {
        true => ("compatible".to_owned(), Exit::Ok),
        false => (
            format!("incompatible:{}", output::indented(&reasons)),
            Exit::Failed,
        ),
    };
    output::value(
        output,
        &Compatibility {
            compatible,
            reasons,
        },
        &text,
    )?;
    Ok(exit)
}

pub(super) async fn diff(args: &Diff, registry: &Registry, output: Output) -> Result<Exit> {
    let subject = &args.subject;
    let read = |version: Version| {
        subjects::version(registry, subject, version, version != Version::Latest)
    };
    let new = read(args.new.unwrap_or(Version::Latest)).await?;
    let old = match args.old {
        Some(version) => version,
        None => {
            let numbers = registry.versions(subject, false).await;
            let numbers = numbers.doing(&format!("listing the versions of {subject}"))?;
            let before = numbers.into_iter().filter(|it| *it < new.version).max();
            let only_one =
                || Failure::new(Exit::NotFound, format!("{subject} has only one version"));
            Version::Number(before.ok_or_else(only_one)?)
        }
    };
    let old = read(old).await?;
    let lines = subjects::difference(registry, &old.definition, &new.definition).await?;
    let mut text = vec![
        format!("--- version {}, id {}", old.version, old.id),
        format!("+++ version {}, id {}", new.version, new.id),
    ];
    text.extend(lines.iter().map(|it| format!("{}{}", it.change, it.text)));
    output::list_as(output, &lines, &text.join("\n"))?;
    Ok(Exit::Ok)
}
