//! The stream for log lines and messages. A node writes to it through a queue, so that a slow reader does not stall the node.

mod logs;
mod queue;

use std::io::Write;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;

pub use self::logs::{PrintableFields, json_stderr};
use self::queue::Queue;
use crate::output::{Lines, tell};

/// Only a node has one. Other commands wait for their reader.
static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();

pub fn stderr() -> Box<dyn Write> {
    match QUEUE.get() {
        Some(queue) => Box::new(&**queue),
        None => Box::new(std::io::stderr()),
    }
}

/// From now on, nothing waits for the reader of stderr.
pub fn use_a_queue() -> Result<()> {
    let queue = Queue::start(std::io::stderr(), |lines| {
        tracing::error!(
            target: "ottla::logging",
            event = "stderr_overflow",
            lines,
            "lines of this log are missing here, because it was read too slowly: check what reads the node's stderr"
        );
    })?;
    let queue = QUEUE.get_or_init(|| queue);
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match queue.is_empty() {
        true => usual(panic),
        false => tell!("{}", Lines(panic.to_string())),
    }));
    Ok(())
}

/// Gives the reader five seconds for the lines that still wait.
pub fn finish() {
    if let Some(queue) = QUEUE.get() {
        queue.drain(Duration::from_secs(5));
    }
}
