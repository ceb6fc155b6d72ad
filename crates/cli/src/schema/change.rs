//! `ottla schema register`, `delete`, `level` and `mode`

use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, counted, rows};
use admin::schemas::subjects::{self, SubjectVersion};
use admin::schemas::{Doing as _, failure};
use anyhow::Result;
use clap::Args;
use registry::schema::Policy;
use registry::{Error, Level, Method, Mode, Registry, Version, escape};
use serde_json::{Value, json};

use super::NewSchema;

/// The API's codes for a subject and a version that are soft deleted already.
const SOFT_DELETED: [i32; 2] = [40404, 40406];

#[derive(Debug, Args)]
pub(super) struct Delete {
    /// The subject.
    subject: String,
    /// Only this version.
    #[arg(value_name = "VERSION")]
    number: Option<Version>,
    /// Remove the schemas for good. Records that carry their ids can no longer be decoded.
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Debug, Args)]
pub(super) struct LevelArgs {
    /// The subject [default: the whole registry].
    subject: Option<String>,
    /// NONE, BACKWARD, FORWARD or FULL; the last three also with _TRANSITIVE.
    #[arg(long, value_name = "LEVEL")]
    set: Option<Level>,
    /// STRICT, or LENIENT, which lets any JSON Schema object gain and lose optional properties.
    #[arg(long)]
    policy: Option<Policy>,
    /// Go back to the default.
    #[arg(long, conflicts_with_all = ["set", "policy"])]
    unset: bool,
}

#[derive(Debug, Args)]
pub(super) struct ModeArgs {
    /// The subject [default: the whole registry].
    subject: Option<String>,
    /// READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.
    #[arg(long, value_name = "MODE")]
    set: Option<Mode>,
    /// Set IMPORT although there are schemas.
    #[arg(long, requires = "set")]
    force: bool,
    /// Go back to the default.
    #[arg(long, conflicts_with = "set", requires = "subject")]
    unset: bool,
}

rows! {
    /// The deleted versions of a subject.
    struct DeletedVersions {
        /// Name of the subject.
        subject: String => "SUBJECT",
        /// Numbers of the versions.
        versions: Vec<i32> => "VERSIONS",
        /// Whether the schemas are removed for good.
        permanent: bool => "PERMANENT",
    }
    /// A compatibility level or a mode.
    struct Setting {
        /// Name of the subject; null for the whole registry.
        subject: Option<String> => "SUBJECT",
        /// The value that is in effect.
        value: String => "VALUE",
        /// Whether the subject has the value of the whole registry, and none of its own.
        inherited: bool => "INHERITED",
        /// With a level: the policy for JSON Schema, if one is set.
        policy: Option<String>,
    }
}

pub(super) async fn register(
    args: &NewSchema,
    registry: &Registry,
    output: Output,
) -> Result<Exit> {
    let (subject, definition) = (&args.subject, args.definition()?);
    let what = format!("registering {}", args.file.display());
    let id = registry.register(subject, &definition).await.doing(&what)?;
    let found = registry.look_up(subject, &definition).await;
    let found = found.doing(&format!(
        "the schema is registered with id {id}; looking up its version"
    ))?;
    output::list(output, &[SubjectVersion::from(&found)])?;
    Ok(Exit::Ok)
}

pub(super) async fn delete(
    args: &Delete,
    registry: &Registry,
    deadline: &Deadline,
    output: Output,
) -> Result<Exit> {
    let (subject, permanent) = (&args.subject, args.permanent);
    let what = format!("deleting from {subject}");
    // The number is fixed before the question, because `latest` can change meanwhile.
    let only = match args.number {
        Some(version) => {
            let deleted = permanent && version != Version::Latest;
            Some(
                subjects::version(registry, subject, version, deleted)
                    .await?
                    .version,
            )
        }
        None => None,
    };
    let mut versions = match only {
        Some(number) => vec![number],
        None => registry.versions(subject, permanent).await.doing(&what)?,
    };
    let which = only.map_or_else(
        || counted(versions.len(), "version"),
        |it| format!("version {it}"),
    );
    let plan = match permanent {
        true => output::lines!(
            "{which} of {subject} will be deleted permanently; records that need them can no longer be decoded"
        ),
        false => {
            output::lines!(
                "{which} of {subject} will be deleted; existing records can still be decoded"
            )
        }
    };
    if args.consent.to(&plan, deadline).await? {
        // The API takes a permanent deletion only after a soft one.
        match remove(registry, subject, only, false).await {
            Ok(removed) => versions = removed,
            Err(error) if permanent && is_soft_deleted(&error) => {}
            Err(error) => return Err(failure(&what, &error).into()),
        }
        if permanent {
            let what = output::lines!("{which} of {subject}: soft deleted, but not permanently");
            versions = remove(registry, subject, only, true).await.doing(&what)?;
        }
    }
    let deleted = DeletedVersions {
        subject: subject.clone(),
        versions,
        permanent,
    };
    args.consent.report(output, &[deleted], &Tally::default())?;
    Ok(Exit::Ok)
}

async fn remove(
    registry: &Registry,
    subject: &str,
    only: Option<i32>,
    permanent: bool,
) -> Result<Vec<i32>, Error> {
    match only {
        Some(number) => Ok(vec![
            registry
                .delete_version(subject, Version::Number(number), permanent)
                .await?,
        ]),
        None => registry.delete_subject(subject, permanent).await,
    }
}

pub(super) fn is_soft_deleted(error: &Error) -> bool {
    error
        .code()
        .is_some_and(|code| SOFT_DELETED.contains(&code))
}

pub(super) async fn level(args: &LevelArgs, registry: &Registry, output: Output) -> Result<Exit> {
    let subject = args.subject.as_deref();
    let mut body = serde_json::Map::new();
    body.extend(args.set.map(|it| ("compatibility".to_owned(), json!(it))));
    body.extend(
        args.policy
            .map(|it| ("compatibilityPolicy".to_owned(), json!(it))),
    );
    if !body.is_empty() {
        let body = Value::from(body);
        let set = registry
            .call::<Value>(Method::Put, path("config", subject), Some(&body))
            .await;
        set.doing("setting the level")?;
    } else if args.unset {
        unset(registry, "config", subject).await?;
    }
    print(registry, "config", "compatibilityLevel", subject, output).await
}

pub(super) async fn mode(args: &ModeArgs, registry: &Registry, output: Output) -> Result<Exit> {
    let subject = args.subject.as_deref();
    if let Some(mode) = args.set {
        registry
            .set_mode(subject, mode, args.force)
            .await
            .doing("setting the mode")?;
    } else if args.unset {
        unset(registry, "mode", subject).await?;
    }
    print(registry, "mode", "mode", subject, output).await
}

/// `kind` is `config` or `mode`.
pub(super) fn path(kind: &str, subject: Option<&str>) -> String {
    match subject {
        Some(subject) => format!("/{kind}/{}", escape(subject)),
        None => format!("/{kind}"),
    }
}

/// The settings of a subject or the registry. They are null if the subject has none of its own.
pub(super) async fn own(
    registry: &Registry,
    kind: &str,
    subject: Option<&str>,
) -> Result<Value, Failure> {
    match registry
        .call::<Value>(Method::Get, path(kind, subject), None)
        .await
    {
        Err(error) if error.is_not_found() => Ok(Value::Null),
        found => found.doing("reading the settings"),
    }
}

async fn unset(registry: &Registry, kind: &str, subject: Option<&str>) -> Result<(), Failure> {
    match registry
        .call::<Value>(Method::Delete, path(kind, subject), None)
        .await
    {
        Err(error) if error.is_not_found() => Ok(()),
        removed => removed.map(drop).doing("removing the setting"),
    }
}

async fn print(
    registry: &Registry,
    kind: &str,
    field: &str,
    subject: Option<&str>,
    output: Output,
) -> Result<Exit> {
    let mut settings = own(registry, kind, subject).await?;
    let inherited = settings[field].is_null();
    if inherited {
        settings = own(registry, kind, None).await?;
    }
    let setting = Setting {
        subject: subject.map(str::to_owned),
        value: settings[field].as_str().unwrap_or_default().to_owned(),
        inherited,
        policy: settings["compatibilityPolicy"].as_str().map(str::to_owned),
    };
    output::list(output, &[setting])?;
    Ok(Exit::Ok)
}
