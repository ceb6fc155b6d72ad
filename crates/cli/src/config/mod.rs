//! `ottla config`

pub mod explain;
mod lint;

use admin::arguments::key_value;
use admin::completion;
use admin::config::{Changes, Setting, apply, changes, entries, suggestion};
use admin::confirm::Forcible;
use admin::connect::{Connect, Deadline};
use admin::exit::{Exit, Failure};
use admin::output::{self, Output, command, counted, rows, tell};
use admin::stakes::{Action, at_stake};
use admin::topic::show::replication;
use admin::topic::{find_again, find_one};
use anyhow::Result;
use clap::{Args, Subcommand};
use client::Admin;
use client::admin::{Resource, ResourceKind};
use env_tokio::TokioEnv;
use metadata::configs::{self, MIN_INSYNC_REPLICAS, Scope};
use protocol::Str;

pub use lint::Linted;

/// There is no command for it: see `docs/internals/design-notes.md`.
pub const RELOAD: &str = "A node reads its configuration file again at SIGHUP: `systemctl reload ottla`, or `kill -HUP PID`.";

/// Show, change and explain the settings of topics, brokers and groups.
#[derive(Debug, Args)]
#[command(after_help = RELOAD)]
pub struct Config {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Get(Get),
    Set(Set),
    Unset(Unset),
    Explain(explain::ExplainKey),
    Lint(lint::Lint),
}

/// What the settings belong to.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Owner {
    /// A topic.
    #[arg(long, value_name = "NAME", add = completion::topics())]
    topic: Option<String>,
    /// A broker.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// The defaults of all brokers. A broker's own setting takes precedence.
    #[arg(long)]
    all_brokers: bool,
    /// The log levels of a broker. A restart resets them.
    #[arg(long, value_name = "ID")]
    loggers: Option<i32>,
    /// A group.
    #[arg(long, value_name = "NAME", add = completion::groups())]
    group: Option<String>,
    /// A subscription to the metrics of clients.
    #[arg(long, value_name = "NAME")]
    client_metrics: Option<String>,
}

impl Owner {
    fn resource(&self) -> Resource {
        if let Some(id) = self.loggers {
            let kind = ResourceKind::BrokerLogger;
            return Resource {
                kind,
                ..Resource::broker(id)
            };
        }
        match (&self.topic, self.broker, &self.group) {
            (Some(topic), _, _) => Resource::topic(topic.as_str()),
            (_, Some(id), _) => Resource::broker(id),
            (_, _, Some(group)) => Resource {
                kind: ResourceKind::Group,
                name: Str::from(group),
            },
            _ => match &self.client_metrics {
                Some(name) => Resource {
                    kind: ResourceKind::ClientMetrics,
                    name: Str::from(name),
                },
                None => Resource {
                    kind: ResourceKind::Broker,
                    name: Str::new(),
                },
            },
        }
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(id) = self.loggers {
            return write!(f, "the log of broker {id}");
        }
        match (&self.topic, self.broker, &self.group) {
            (Some(topic), _, _) => write!(f, "topic {topic}"),
            (_, Some(id), _) => write!(f, "broker {id}"),
            (_, _, Some(group)) => write!(f, "group {group}"),
            _ => match &self.client_metrics {
                Some(name) => write!(f, "subscription {name}"),
                None => f.write_str("all brokers"),
            },
        }
    }
}

/// Show the settings of a running cluster, and where each value comes from.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla config get --topic orders
  ottla config get --topic orders retention.ms --output json
  ottla config get --broker 1 --set-only

Replaces: kafka-configs.sh --describe")]
struct Get {
    #[command(flatten)]
    owner: Owner,
    /// Keys [default: all].
    #[arg(value_name = "KEY", add = completion::settings(""))]
    keys: Vec<String>,
    /// Leave out keys that have their default value.
    #[arg(long)]
    set_only: bool,
}

/// Change settings of a running cluster. If that deletes records, it shows how many, and asks.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla config set --topic orders retention.ms=7d
  ottla config set --all-brokers log.retention.ms=86400000
  ottla config set --loggers 1 ottla_controller=debug
  ottla config set --topic orders max.message.bytes=10485760 --dry-run

Replaces: kafka-configs.sh --alter --add-config")]
struct Set {
    #[command(flatten)]
    owner: Owner,
    #[arg(
        value_name = "KEY=VALUE",
        required = true,
        value_parser = key_value,
        add = completion::settings("=")
    )]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    approval: Forcible,
}

/// Reset settings of a running cluster to their defaults. If that deletes records, it shows how many, and asks.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla config unset --topic orders retention.ms
  ottla config unset --broker 1 log.retention.ms
  ottla config unset --topic orders retention.ms retention.bytes --dry-run

Replaces: kafka-configs.sh --alter --delete-config")]
struct Unset {
    #[command(flatten)]
    owner: Owner,
    #[arg(value_name = "KEY", required = true, add = completion::settings(""))]
    keys: Vec<String>,
    #[command(flatten)]
    approval: Forcible,
}

rows! {
    /// A setting that was changed.
    struct Changed {
        /// What the setting belongs to.
        resource: String => "RESOURCE",
        /// Key of the setting.
        key: String => "KEY",
        /// The new value; null if the setting was reset to its default.
        value: Option<String> => "VALUE",
        /// Whether the request was only checked.
        dry_run: bool => "DRY-RUN",
    }
}

pub fn run(args: &Config, output: Output) -> Result<Exit> {
    match &args.command {
        Command::Explain(explain) => explain::run(explain, output),
        Command::Lint(lint) => lint::run(lint, output),
        Command::Get(get) => {
            let settings = args
                .connect
                .ask(async |admin, _| self::get(admin, get).await)?;
            output::list(output, &settings)?;
            Ok(Exit::Ok)
        }
        Command::Set(set) => {
            let mut changes = changes(&set.settings, &[])?;
            if set.owner.loggers.is_some() {
                // `--log` takes levels in lower case, and brokers only in upper case.
                let levels = changes.values_mut().flatten();
                levels.for_each(|it| it.make_ascii_uppercase());
            }
            change(args, &set.owner, changes, &set.approval, output)
        }
        Command::Unset(unset) => {
            let changes = changes(&[], &unset.keys)?;
            change(args, &unset.owner, changes, &unset.approval, output)
        }
    }
}

async fn get(admin: &mut Admin<TokioEnv>, args: &Get) -> Result<Vec<Setting>> {
    let keys: Vec<Str> = args.keys.iter().map(Str::from).collect();
    let wanted = (!keys.is_empty()).then_some(keys.as_slice());
    let mut settings = entries(
        admin,
        args.owner.resource(),
        wanted,
        &args.owner.to_string(),
    )
    .await?;
    if args.owner.group.is_some() && wanted.is_none() {
        // Brokers list the keys that Kafka 4.3 lacks only if they are set or named.
        let all = configs::keys(Scope::Group).iter().map(|key| key.name);
        let missing = all.filter(|name| settings.iter().all(|it| it.key != *name));
        let missing: Vec<Str> = missing.map(Str::from_static).collect();
        if !missing.is_empty() {
            let (resource, what) = (args.owner.resource(), args.owner.to_string());
            settings.extend(entries(admin, resource, Some(&missing), &what).await?);
            settings.sort_by(|a, b| a.key.cmp(&b.key));
        }
    }
    if args.set_only {
        settings.retain(|setting| setting.source != "default");
    }
    for key in &args.keys {
        if !args.set_only && !settings.iter().any(|setting| setting.key == *key) {
            let what = format!("{} has no setting `{key}`", args.owner);
            let next = match suggestion(args.owner.resource().kind, [key.as_str()]) {
                Some(suggestion) => suggestion,
                None => "without a key, `ottla config get` shows all settings".to_owned(),
            };
            return Err(Failure::new(Exit::NotFound, what).next(next).into());
        }
    }
    Ok(settings)
}

fn change(
    args: &Config,
    owner: &Owner,
    changes: Changes,
    approval: &Forcible,
    output: Output,
) -> Result<Exit> {
    let what = owner.to_string();
    args.connect.ask(async |admin, deadline| {
        apply_and_tell(admin, owner.resource(), &changes, &what, approval, deadline).await
    })?;
    let dry_run = approval.consent.dry_run;
    let changed: Vec<Changed> = changes
        .into_iter()
        .map(|(key, value)| Changed {
            resource: owner.to_string(),
            key,
            value,
            dry_run,
        })
        .collect();
    output::list(output, &changed)?;
    Ok(Exit::Ok)
}

/// Changes settings, and asks first if that deletes records. For a topic, it prints the value in effect after a reset,
/// and warns of settings that need more replicas.
pub(crate) async fn apply_and_tell(
    admin: &mut Admin<TokioEnv>,
    resource: Resource,
    changes: &Changes,
    what: &str,
    approval: &Forcible,
    deadline: &Deadline,
) -> Result<()> {
    let (topic, is_topic) = (resource.name.clone(), resource.kind == ResourceKind::Topic);
    // Right after the change, a broker may still answer with the old value. The notes are no reason to fail.
    let mut before = Vec::new();
    if is_topic && changes.values().any(Option::is_none) {
        before = entries(admin, resource.clone(), None, what)
            .await
            .unwrap_or_default();
    }
    // Nobody should confirm what the broker then refuses.
    apply(admin, &resource, changes, what, true).await?;
    let action = Action::Configure(std::slice::from_ref(&resource), changes);
    let stakes = deadline.suspended(at_stake(admin, action)).await;
    approval.check(&stakes)?;
    let shown = match is_topic && !stakes.losses.is_empty() {
        // The right to change its settings does not include the right to describe a topic.
        true => find_one(admin, &topic).await.ok(),
        false => None,
    };
    if approval.consent.to_lose(&stakes, deadline).await? {
        if approval.consent.was_asked() {
            if let Some(shown) = shown {
                find_again(admin, &topic, shown.id).await?;
            }
            let now = deadline.suspended(at_stake(admin, action)).await;
            approval.again(&stakes, &now, deadline).await?;
        }
        apply(admin, &resource, changes, what, false).await?;
    }
    for setting in &before {
        if changes.get(&setting.key) == Some(&None) {
            tell_reset(&topic, setting);
        }
    }
    if is_topic
        && [MIN_INSYNC_REPLICAS, DISKLESS]
            .iter()
            .any(|it| changes.contains_key(*it))
        && let Ok(found) = admin.describe_topics(std::slice::from_ref(&topic)).await
        && let Some((_, Ok(found))) = found.into_iter().next()
    {
        warn_of_replicas(
            &topic,
            |key| changes.get(key)?.as_deref(),
            replication(&found),
        );
    }
    Ok(())
}

/// `setting` is from before the reset.
fn tell_reset(topic: &str, setting: &Setting) {
    let Some(next) = setting.synonyms.iter().find(|it| it.source != "topic") else {
        return tell!(
            "{} shows the value in effect",
            command!("ottla config get --topic {} {}", topic, setting.key)
        );
    };
    let [old, new] = [&setting.value, &next.value].map(|it| it.as_deref().unwrap_or_default());
    tell!(
        "without its own {}, topic {topic} has {}={new} ({})",
        setting.key,
        next.key,
        next.source
    );
    if setting.key == MIN_INSYNC_REPLICAS && new.parse::<usize>().ok() < old.parse().ok() {
        tell!(
            "warning: {MIN_INSYNC_REPLICAS} falls from {old} to {new}, so a write with acks=all can be on fewer replicas\n\
             next: with three replicas, run {}",
            command!(
                "ottla topic alter {} --set {}=2",
                topic,
                MIN_INSYNC_REPLICAS
            )
        );
    }
}

pub(crate) const DISKLESS: &str = "diskless.enable";
pub(crate) const LONE_POINTERS: &str = "so one disk has the only pointers to their newest records, and after its loss only a restore of the whole cluster brings them back";

/// Warns of new settings that do not suit the topic's number of replicas.
pub(crate) fn warn_of_replicas<'a>(
    topic: &str,
    value_of: impl Fn(&str) -> Option<&'a str>,
    replicas: usize,
) {
    if replicas == 1 && value_of(DISKLESS).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    {
        tell!(
            "warning: the partitions of the diskless topic {topic} have one replica, {LONE_POINTERS}"
        );
    }
    let min_isr = value_of(MIN_INSYNC_REPLICAS).unwrap_or_default();
    if min_isr.parse::<usize>().is_ok_and(|it| it > replicas) {
        tell!(
            "warning: topic {topic} has {} and {MIN_INSYNC_REPLICAS}={min_isr}, so writes with acks=all need all replicas",
            counted(replicas, "replica")
        );
    }
}
