//! Tab completion. The script that `ottla completions` prints runs the program with the words typed so far. The program
//! answers with commands and options from its command tree, and with names that it asks the cluster for.

mod typed;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap_complete::engine::{self, ArgValueCompleter, CompletionCandidate};
use clap_complete::env::Shells;
use client::Admin;
use client::admin::{Resource, ResourceKind};
use env_tokio::TokioEnv;
use metadata::configs::{self, Scope};
use protocol::Str;
use text::escape::{self, Insertion};

use self::typed::Typed;
use crate::arguments::connection_options_after_command;
use crate::connect;
use crate::connect::profiles::{self, Profiles};
use crate::connect::target::Target;
use crate::exit::Exit;

/// The script sets it to the name of the shell.
const VARIABLE: &str = "OTTLA_COMPLETE";

/// Nobody wants to wait longer after Tab. `--timeout` on the command line overrides it.
const TIMEOUT: Duration = Duration::from_millis(300);

thread_local! {
    /// The words typed so far: a completer is given only the one that it completes.
    static WORDS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    /// Whether a name that begins with a dash stays a name at the cursor: behind `--`, or in `--group=NAME`.
    static TAKES_DASHES: Cell<bool> = const { Cell::new(false) };
}

/// The script that makes a shell complete `ottla`.
pub fn script(shell: &str) -> Result<Vec<u8>> {
    // The library's script for bash expands `*` in candidates, and does not say whether a quote is open.
    if shell == "bash" {
        return Ok(include_bytes!("ottla.bash").to_vec());
    }
    let shells = Shells::builtins();
    let shell = shells.completer(shell).context("an unknown shell")?;
    let mut script = Vec::new();
    shell.write_registration(VARIABLE, "ottla", "ottla", "ottla", &mut script)?;
    Ok(script)
}

/// Prints candidates, if the script asks for them. `None` for every other command line.
pub fn answer(tree: impl FnOnce() -> clap::Command, args: &[OsString]) -> Option<Result<Exit>> {
    let shell = std::env::var(VARIABLE).ok()?;
    let start = args.iter().position(|arg| arg == "--")? + 1;
    Some(complete(tree(), &args[start..], &shell))
}

fn complete(mut tree: clap::Command, args: &[OsString], shell: &str) -> Result<Exit> {
    let args = Vec::from_iter(args.iter().map(|it| it.to_string_lossy().into_owned()));
    let request = match (shell, args.as_slice()) {
        ("bash", [line, replaced]) => Request::of_bash(line, replaced),
        ("bash", _) => None,
        _ => Some(Request::of_words(args, shell)),
    };
    let Some(request) = request else {
        return Ok(Exit::Ok);
    };
    let (before, current) = (
        &request.words[..request.index],
        &request.words[request.index],
    );
    let has_only_operands = before.iter().any(|word| word == "--");
    TAKES_DASHES.set(has_only_operands || (current.starts_with("--") && current.contains('=')));
    let words = request.words.iter().map(OsString::from).collect();
    let words = connection_options_after_command(words);
    let texts = words.iter().map(|word| word.to_string_lossy().into_owned());
    WORDS.set(texts.collect());
    let dir = std::env::current_dir().ok();
    let mut candidates = engine::complete(&mut tree, words, request.index, dir.as_deref())?;
    let is_option = |candidate: &CompletionCandidate| {
        candidate.get_value().as_encoded_bytes().starts_with(b"-")
    };
    // Before anything is typed, names are what people look for. `-` and Tab shows the options.
    if current.is_empty() && !has_only_operands && !candidates.iter().all(is_option) {
        candidates.retain(|candidate| !is_option(candidate));
    }
    let lines = candidates.iter().filter_map(|it| request.line(it, shell));
    let text = Vec::from_iter(lines).join("\n");
    io::stdout().lock().write_all(text.as_bytes())?;
    Ok(Exit::Ok)
}

/// What a shell wants completed.
struct Request {
    words: Vec<String>,
    /// The word at the cursor.
    index: usize,
    /// The start of that word which the shell does not replace.
    kept: String,
    insertion: Insertion,
}

impl Request {
    /// Bash replaces only what follows the last `:`, `=` or opening quote. That is `replaced`, the end of `line`.
    fn of_bash(line: &str, replaced: &str) -> Option<Request> {
        let kept = Typed::read(line.strip_suffix(replaced)?);
        let typed = Typed::read(line);
        let index = typed.finished.len();
        (kept.finished.len() == index).then(|| Request {
            words: [typed.finished, vec![typed.current]].concat(),
            index,
            kept: kept.current,
            insertion: match kept.quote {
                Some(_) => Insertion::BashInQuotes,
                None => Insertion::Bash,
            },
        })
    }

    fn of_words(mut words: Vec<String>, shell: &str) -> Request {
        // Shells that give no index complete the last word.
        let index = std::env::var("_CLAP_COMPLETE_INDEX").ok();
        let index = index.and_then(|index| index.parse().ok());
        let index: usize = index.unwrap_or(words.len().saturating_sub(1));
        words.resize(words.len().max(index + 1), String::new());
        // These shells leave the quotes in some words.
        let quoted = match shell {
            "zsh" => 0..words.len(),
            "fish" => index..index + 1,
            _ => 0..0,
        };
        for word in &mut words[quoted] {
            *word = Typed::read(word).current;
        }
        Request {
            words,
            index,
            kept: String::new(),
            insertion: match shell {
                "powershell" => Insertion::PowerShell,
                _ => Insertion::QuotedByShell,
            },
        }
    }

    /// A candidate as the shell's script reads it. `None` if it is not offered.
    fn line(&self, candidate: &CompletionCandidate, shell: &str) -> Option<String> {
        let value = candidate
            .get_value()
            .to_str()?
            .strip_prefix(self.kept.as_str())?;
        let value = escape::completion(value, self.insertion)?;
        let help = candidate.get_help().map(ToString::to_string);
        let help = help.as_deref().and_then(|help| help.lines().next());
        Some(match (shell, help) {
            ("zsh", help) => {
                let value = value.replace('\\', "\\\\").replace(':', "\\:");
                help.map_or(value.clone(), |help| format!("{value}:{help}"))
            }
            ("fish" | "powershell", Some(help)) => format!("{value}\t{help}"),
            _ => value,
        })
    }
}

/// The value of an option among the words typed so far.
fn option(names: &[&str]) -> Option<String> {
    WORDS.with_borrow(|words| {
        words.iter().enumerate().find_map(|(i, word)| {
            let attached = names
                .iter()
                .find_map(|name| word.strip_prefix(name)?.strip_prefix('='));
            match attached {
                Some(value) => Some(value.to_owned()),
                None if names.contains(&word.as_str()) => words.get(i + 1).cloned(),
                None => None,
            }
        })
    })
}

/// Asks the cluster that the command line names. Without an answer there are no candidates: an error message would
/// land in the middle of what somebody types.
fn ask<T: Default>(question: impl AsyncFnOnce(&mut Admin<TokioEnv>) -> client::Result<T>) -> T {
    let Ok(profile) = option(&["--profile"])
        .map(|it| profiles::name(&it))
        .transpose()
    else {
        return T::default();
    };
    let target = Target {
        bootstrap: option(&["-b", "--bootstrap"]),
        command_config: option(&["--command-config"]).map(Into::into),
        profile,
    };
    let Ok(options) = target.options() else {
        return T::default();
    };
    let timeout = option(&["--timeout"]).and_then(|text| connect::timeout(&text).ok());
    let timeout = timeout.unwrap_or(TIMEOUT);
    let options = options.client_id("ottla-completion").timeout(timeout);
    connect::run(Some(timeout), async |env, _| {
        Ok(question(&mut Admin::new(&env, options)).await?)
    })
    .unwrap_or_default()
}

fn matching(names: impl IntoIterator<Item = String>, current: &OsStr) -> Vec<CompletionCandidate> {
    let current = current.to_string_lossy();
    let names = names.into_iter();
    names
        .filter(|name| name.starts_with(&*current))
        .filter(|name| !name.starts_with('-') || TAKES_DASHES.get())
        .map(CompletionCandidate::new)
        .collect()
}

/// Completes the name of a profile.
pub fn profiles() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        let names = Profiles::of_user().and_then(|it| it.names());
        matching(names.unwrap_or_default(), current)
    })
}

/// Completes the name of a topic.
pub fn topics() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        let topics = ask(async |admin| admin.list_topics().await);
        let names = topics.iter().filter(|topic| !topic.internal);
        matching(names.map(|topic| topic.name.to_string()), current)
    })
}

/// Completes the name of a group.
pub fn groups() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        let groups = ask(async |admin| admin.list_groups(&[], &[]).await);
        matching(
            groups.iter().map(|group| group.group_id.to_string()),
            current,
        )
    })
}

/// Completes the key of a setting of the topic, broker or group that the command line names. `after` follows each key.
pub fn settings(after: &'static str) -> ArgValueCompleter {
    ArgValueCompleter::new(move |current: &OsStr| {
        let (resource, scope) = resource();
        let answers = ask(async |admin| {
            admin
                .describe_configs(&[resource], None, false, false)
                .await
        });
        let entries = answers.into_iter().filter_map(|(_, entries)| entries.ok());
        let mut keys: Vec<String> = entries
            .flatten()
            .map(|entry| entry.name.to_string())
            .collect();
        if keys.is_empty() {
            let known = configs::keys(scope).iter();
            keys = known.map(|key| key.name.to_owned()).collect();
        }
        let current = current.to_string_lossy();
        keys.retain(|key| key.starts_with(&*current));
        let candidate = |key: String| {
            let about = configs::find(scope, &key).map(|key| key.doc.into());
            CompletionCandidate::new(key + after).help(about)
        };
        keys.into_iter().map(candidate).collect()
    })
}

/// Completes any key that `ottla config explain` knows.
pub fn known_settings() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        let scopes = [Scope::Broker, Scope::Topic, Scope::Group];
        let keys = scopes.into_iter().flat_map(configs::keys);
        let names: BTreeSet<String> = keys.map(|key| key.name.to_owned()).collect();
        matching(names, current)
    })
}

/// Whose settings the command line is about. A new topic has those that every topic has.
fn resource() -> (Resource, Scope) {
    if let Some(group) = option(&["--group"]) {
        let resource = Resource {
            kind: ResourceKind::Group,
            name: Str::from(&group),
        };
        return (resource, Scope::Group);
    }
    let id = option(&["--broker"]);
    let is_all = WORDS.with_borrow(|words| words.iter().any(|word| word == "--all-brokers"));
    if id.is_some() || is_all {
        let resource = Resource {
            kind: ResourceKind::Broker,
            name: Str::from(&id.unwrap_or_default()),
        };
        return (resource, Scope::Broker);
    }
    let topic = option(&["--topic", "alter"]).unwrap_or_default();
    (Resource::topic(topic.as_str()), Scope::Topic)
}
