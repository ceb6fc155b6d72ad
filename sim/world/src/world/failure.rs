//! The ways in which a run can fail.

use std::fmt;

use crate::node::Stop;

/// Why a run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A task panicked.
    Panic {
        /// The node.
        node: String,
        /// The task.
        task: &'static str,
        /// The message of the panic.
        message: String,
    },
    /// A task asked the operating system for the time, random numbers or threads.
    Tripwire {
        /// The node.
        node: String,
        /// The task.
        task: &'static str,
        /// The call and its backtrace.
        call: String,
    },
    /// Too many polls, in total or without progress of the time.
    Hangs {
        /// The limit, and the last tasks.
        report: String,
    },
    /// No more events are possible, but the awaited one has not happened.
    Deadlock {
        /// The remaining tasks.
        report: String,
    },
    /// An observer reported an error.
    Violation(String),
    /// The awaited event did not happen in time.
    TimedOut,
    /// The node's process ended first.
    Stopped(Stop),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Panic {
                node,
                task,
                message,
            } => {
                write!(f, "task {task} on {node} panicked: {message}")
            }
            Failure::Tripwire { node, task, call } => {
                write!(f, "task {task} on {node} left the world: {call}")
            }
            Failure::Hangs { report } => write!(f, "the run hangs: {report}"),
            Failure::Deadlock { report } => write!(f, "nothing is left to happen: {report}"),
            Failure::Violation(what) => f.write_str(what),
            Failure::TimedOut => f.write_str("what was waited for did not happen in time"),
            Failure::Stopped(stop) => write!(f, "the process ended first: {stop:?}"),
        }
    }
}

impl std::error::Error for Failure {}
