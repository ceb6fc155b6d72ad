//! Exit codes and error messages: what happened, why, and what to do next.

use std::process::ExitCode;
use std::{fmt, io};

use storage::StorageError;
use types::ErrorCode;

use crate::advice;
use crate::output::{Lines, lines, tell};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Ok,
    Failed,
    /// An option, a value or a configuration is wrong.
    Usage,
    /// Some of several items failed.
    Partial,
    NotFound,
    NotAuthorised,
    /// No broker answered in time.
    Unreachable,
    /// The command needs `--yes`, or is not possible in the present state: the group has members, the node runs.
    Precondition,
    /// SIGINT, SIGTERM or SIGHUP ended the command.
    Interrupted,
}

impl Exit {
    pub const fn code(self) -> u8 {
        match self {
            Exit::Ok => 0,
            Exit::Failed => 1,
            Exit::Usage => 2,
            Exit::Partial => 3,
            Exit::NotFound => 4,
            Exit::NotAuthorised => 5,
            Exit::Unreachable => 6,
            Exit::Precondition => 7,
            Exit::Interrupted => 130,
        }
    }

    fn of_code(code: ErrorCode) -> Exit {
        match code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::GROUP_ID_NOT_FOUND
            | ErrorCode::RESOURCE_NOT_FOUND
            | ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => Exit::NotFound,
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
            | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
            | ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED
            | ErrorCode::SASL_AUTHENTICATION_FAILED => Exit::NotAuthorised,
            ErrorCode::REQUEST_TIMED_OUT
            | ErrorCode::BROKER_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::LEADER_NOT_AVAILABLE
            | ErrorCode::NETWORK_EXCEPTION => Exit::Unreachable,
            // The only command that meets UNKNOWN_MEMBER_ID sets the offsets of a group that has members.
            ErrorCode::NON_EMPTY_GROUP
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
            | ErrorCode::TOPIC_DELETION_DISABLED => Exit::Precondition,
            _ => Exit::Failed,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit.code())
    }
}

/// An error with its exit code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub exit: Exit,
    /// What happened, and why.
    pub message: String,
    /// What to do next.
    pub next: Option<String>,
    /// Whether the line breaks in `message` are the program's own. Otherwise they are printed as `\n`.
    pub has_lines: bool,
}

impl Failure {
    pub fn new(exit: Exit, message: impl Into<String>) -> Failure {
        Failure {
            exit,
            message: message.into(),
            next: None,
            has_lines: false,
        }
    }

    /// A failure whose message has several lines. Build it with [`lines!`].
    pub fn lines(exit: Exit, message: impl Into<String>) -> Failure {
        Failure {
            has_lines: true,
            ..Failure::new(exit, message)
        }
    }

    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Usage, message)
    }

    pub fn next(mut self, next: impl Into<String>) -> Failure {
        self.next = Some(next.into());
        self
    }

    /// The failure for a fetch that gets `CORRUPT_MESSAGE`. `reading_on` says how to get the other records.
    pub fn damaged(at: &client::TopicPartition, offset: i64, reading_on: &str) -> Failure {
        let text =
            format!("offset {offset} of {at} is damaged on the broker's disk (CORRUPT_MESSAGE)");
        Failure::new(Exit::Failed, text).next(format!(
            "`ottla cluster health` names the node, and `ottla log verify DIR` there shows all damaged offsets; {reading_on}"
        ))
    }

    /// The failure for a client's error. `what` names the attempt: "listing topics".
    pub fn client(what: &str, error: &client::Error) -> Failure {
        use client::Error;
        let (exit, next) = match error {
            Error::Server { code, .. } => {
                let next = match advice::of(*code) {
                    Some(advice) => advice.next.to_owned(),
                    None => format!("`ottla explain {}`", code.name()),
                };
                (Exit::of_code(*code), Some(next))
            }
            Error::Denied { why, .. } if why.contains("invalid peer certificate") => {
                let next = "check ssl.truststore.location, and connect to a name that the broker's certificate has";
                (Exit::NotAuthorised, Some(next.to_owned()))
            }
            // With TLS 1.3 the broker judges the client's certificate after the client's handshake.
            Error::Denied { why, .. } | Error::Protocol { detail: why, .. }
                if why.contains("CertificateRequired")
                    || why.contains("this side's certificate") =>
            {
                let next =
                    "set ssl.keystore.location to a key and a certificate that the broker trusts";
                (Exit::NotAuthorised, Some(next.to_owned()))
            }
            Error::Io { message, .. } if message.contains("tls handshake eof") => {
                let next = "check security.protocol: this listener may have no TLS";
                (Exit::Unreachable, Some(next.to_owned()))
            }
            Error::Denied { .. } => {
                let next =
                    "check the file of `--command-config`; the broker's log says why it refuses";
                (Exit::NotAuthorised, Some(next.to_owned()))
            }
            Error::Closed { .. } => {
                let next = "the broker's log says why; if its listener has SASL, add `--command-config FILE`";
                (Exit::Unreachable, Some(next.to_owned()))
            }
            Error::Io { .. } | Error::Timeout { .. } => {
                let next = "check that the broker runs and that clients can reach the address that it advertises; \
                            `--bootstrap HOST:PORT` names another broker, `--timeout 60s` waits longer";
                (Exit::Unreachable, Some(next.to_owned()))
            }
            Error::Unsupported { .. } => {
                let next = "the broker is too old for this command: `ottla cluster info` shows its features";
                (Exit::Failed, Some(next.to_owned()))
            }
            Error::Protocol { detail, .. } if detail.contains("speaks TLS") => {
                let next = "add `--command-config FILE` with security.protocol=SSL or SASL_SSL, and ssl.truststore.location";
                (Exit::Failed, Some(next.to_owned()))
            }
            Error::Protocol { .. } => {
                let next = "`ottla doctor connect HOST:PORT` checks what listens at this address; for TLS, add `--command-config FILE` with security.protocol";
                (Exit::Failed, Some(next.to_owned()))
            }
            Error::Invalid(_) => (Exit::Usage, None),
        };
        Failure {
            next,
            ..Failure::new(exit, format!("{what}: {error}"))
        }
    }
}

impl Failure {
    /// The failure for an error of a data directory.
    pub fn storage(what: &str, error: StorageError) -> Failure {
        let next = match &error {
            StorageError::ForeignDisk { .. } => {
                "check the directory (`--data DIR` names another), and stop the node that uses it; nothing in it was \
                 changed"
            }
            StorageError::Io { .. } => {
                "check that the disk is mounted and has space, and that this user may write to it"
            }
            StorageError::Missing { .. }
            | StorageError::Superseded { .. }
            | StorageError::Damaged { .. }
            | StorageError::Identity { .. } => {
                "`ottla log verify DIR` shows which logs are damaged; restore those from a copy"
            }
        };
        Failure::of(what, error.into()).next(next)
    }

    /// The failure for any error. `what` says what was not possible.
    pub fn of(what: &str, error: anyhow::Error) -> Failure {
        let exit = of(&error).unwrap_or(Exit::Failed);
        Failure::lines(exit, lines!("{what}: {error}"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.has_lines {
            true => write!(f, "{}", Lines(&self.message))?,
            false => f.write_str(&self.message)?,
        }
        if let Some(next) = &self.next {
            write!(f, "{}{next}", Lines("\nnext: "))?;
        }
        Ok(())
    }
}

impl std::error::Error for Failure {}

/// The exit code of an error. `None` if the error is that the reader of the output has closed it (`| head`): that is
/// no failure.
pub fn of(error: &anyhow::Error) -> Option<Exit> {
    for cause in error.chain() {
        if let Some(failure) = cause.downcast_ref::<Failure>() {
            return Some(failure.exit);
        }
        let io = match cause.downcast_ref::<StorageError>() {
            Some(StorageError::ForeignDisk { .. }) => return Some(Exit::Precondition),
            Some(StorageError::Io { source, .. }) => Some(source),
            _ => cause.downcast_ref::<io::Error>(),
        };
        match io.map(io::Error::kind) {
            Some(io::ErrorKind::BrokenPipe) => return None,
            Some(io::ErrorKind::NotFound) => return Some(Exit::NotFound),
            Some(io::ErrorKind::PermissionDenied) => return Some(Exit::NotAuthorised),
            _ => {}
        }
    }
    Some(Exit::Failed)
}

/// Gives an error in the configuration the exit code for wrong usage. A file that is missing or may not be read keeps
/// its own.
pub fn configuration(error: anyhow::Error) -> anyhow::Error {
    match of(&error) {
        Some(Exit::Failed) => Failure::lines(Exit::Usage, lines!("{error:#}")).into(),
        _ => error,
    }
}

/// Of so many failed partitions, the error is printed.
const PARTITIONS_TOLD: usize = 10;

/// Counts the outcomes of a command about several items. Failures are printed at once.
#[derive(Debug, Default)]
pub struct Tally {
    done: usize,
    failures: Vec<Exit>,
    is_quiet: bool,
    is_about_all: bool,
    has_left_out: bool,
    first: Option<Failure>,
}

impl Tally {
    /// Prints nothing.
    pub fn quiet() -> Tally {
        Tally {
            is_quiet: true,
            ..Tally::default()
        }
    }

    /// For a command about the `named` items, or about all if none is named. In that case, an item that is not found
    /// was deleted after it was listed. It is left out, and is no failure.
    pub fn about(named: &[String]) -> Tally {
        Tally {
            is_about_all: named.is_empty(),
            ..Tally::default()
        }
    }

    /// `None` if the item is left out. Other errors are the caller's, and are not counted.
    pub fn unless_deleted<T>(&mut self, result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
        match result {
            Err(error) if error.downcast_ref().is_some_and(|it| self.leaves_out(it)) => Ok(None),
            other => other.map(Some),
        }
    }

    /// Whether the failure only says that a listed item is gone. The first one is printed.
    pub fn leaves_out(&mut self, failure: &Failure) -> bool {
        let is_deleted = self.is_about_all && failure.exit == Exit::NotFound;
        if is_deleted && !std::mem::replace(&mut self.has_left_out, true) {
            tell!(
                "an item no longer exists, and is left out: {}",
                failure.message
            );
        }
        is_deleted
    }

    /// Fails with the first failure.
    pub fn result(self) -> Result<(), Failure> {
        self.first.map_or(Ok(()), Err)
    }

    pub fn done(&mut self) {
        self.done += 1;
    }

    pub fn failed(&mut self, failure: &Failure) {
        if self.leaves_out(failure) {
            return;
        }
        if !self.is_quiet {
            tell!("ottla: {failure}");
        }
        self.count(failure);
    }

    /// Prints only the first few, because thousands of partitions can fail for one reason.
    pub(crate) fn failed_partitions(&mut self, mut failures: Vec<Failure>) {
        failures.retain(|it| !self.leaves_out(it));
        let (told, others) = failures.split_at(failures.len().min(PARTITIONS_TOLD));
        told.iter().for_each(|it| self.failed(it));
        others.iter().for_each(|it| self.count(it));
        if !others.is_empty() && !self.is_quiet {
            tell!("ottla: {} more of the partitions failed", others.len());
        }
    }

    fn count(&mut self, failure: &Failure) {
        self.first.get_or_insert_with(|| failure.clone());
        self.failures.push(failure.exit);
    }

    /// Counts a result. Returns its value if there is one.
    pub fn take<T>(&mut self, what: &str, result: client::Result<T>) -> Option<T> {
        match result {
            Ok(value) => {
                self.done();
                Some(value)
            }
            Err(error) => {
                self.failed(&Failure::client(what, &error));
                None
            }
        }
    }

    pub fn exit(&self) -> Exit {
        match self.failures.split_first() {
            None => Exit::Ok,
            Some(_) if self.done > 0 => Exit::Partial,
            Some((first, rest)) if rest.iter().all(|exit| exit == first) => *first,
            Some(_) => Exit::Failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_errors_have_exit_codes() {
        let code = |error: &client::Error| Failure::client("x", error).exit.code();
        let refused = |code| client::Error::server(code);
        assert_eq!(code(&refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)), 4);
        assert_eq!(code(&refused(ErrorCode::GROUP_ID_NOT_FOUND)), 4);
        assert_eq!(code(&refused(ErrorCode::TOPIC_AUTHORIZATION_FAILED)), 5);
        assert_eq!(code(&refused(ErrorCode::REQUEST_TIMED_OUT)), 6);
        assert_eq!(code(&refused(ErrorCode::NON_EMPTY_GROUP)), 7);
        assert_eq!(code(&refused(ErrorCode::TOPIC_ALREADY_EXISTS)), 1);
        assert_eq!(code(&client::Error::Invalid("no".into())), 2);
        let closed = client::Error::Closed {
            peer: "a:1".into(),
            sent: false,
        };
        assert_eq!(code(&closed), 6);
    }

    #[test]
    fn context_keeps_the_exit_code() {
        let error =
            anyhow::Error::new(Failure::new(Exit::NotFound, "gone")).context("while looking");
        assert_eq!(of(&error), Some(Exit::NotFound));
        let pipe =
            anyhow::Error::new(io::Error::from(io::ErrorKind::BrokenPipe)).context("writing");
        assert_eq!(of(&pipe), None);
        assert_eq!(of(&anyhow::anyhow!("else")), Some(Exit::Failed));
    }

    #[test]
    fn only_listed_items_that_are_gone_are_left_out() {
        let exit = |named: &[String], exit| {
            let mut tally = Tally::about(named);
            tally.failed_partitions(vec![Failure::new(exit, "x"); 2 * PARTITIONS_TOLD]);
            tally.exit()
        };
        assert_eq!(exit(&[], Exit::NotFound), Exit::Ok);
        assert_eq!(exit(&[], Exit::Unreachable), Exit::Unreachable);
        assert_eq!(exit(&["x".to_owned()], Exit::NotFound), Exit::NotFound);
    }

    #[test]
    fn the_exit_code_for_several_items() {
        let failed = |exits: &[Exit], done| Tally {
            done,
            failures: exits.to_vec(),
            ..Tally::default()
        };
        assert_eq!(failed(&[], 2).exit(), Exit::Ok);
        assert_eq!(failed(&[Exit::NotFound], 1).exit(), Exit::Partial);
        assert_eq!(
            failed(&[Exit::NotFound, Exit::NotFound], 0).exit(),
            Exit::NotFound
        );
        assert_eq!(
            failed(&[Exit::NotFound, Exit::Failed], 0).exit(),
            Exit::Failed
        );
    }
}
