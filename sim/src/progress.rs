//! A line of progress on stderr: renewed every second on a terminal, else printed every ten seconds.

use std::io::{self, IsTerminal, Write as _};
use std::time::{Duration, Instant};

pub(crate) struct Progress {
    begun: Instant,
    interval: Duration,
    next: Instant,
    is_terminal: bool,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        let is_terminal = io::stderr().is_terminal();
        let interval = Duration::from_secs(if is_terminal { 1 } else { 10 });
        let begun = Instant::now();
        Progress {
            begun,
            interval,
            next: begun + interval,
            is_terminal,
        }
    }

    /// Prints lines that stay.
    pub(crate) fn print(&self, text: &str) {
        let clear = if self.is_terminal { "\r\x1b[K" } else { "" };
        // If stderr is closed, there is nobody to tell.
        let _ = write!(io::stderr(), "{clear}{text}");
    }

    /// Shows the line if that is due. `line` gets the seconds since the start.
    pub(crate) fn update(&mut self, line: impl FnOnce(f64) -> String) {
        let now = Instant::now();
        if now >= self.next {
            self.next = now + self.interval;
            let end = if self.is_terminal { "" } else { "\n" };
            self.print(&(line(self.begun.elapsed().as_secs_f64()) + end));
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.print("");
    }
}
