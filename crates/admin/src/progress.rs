//! Progress on stderr: one line that is rewritten on a terminal, elsewhere a line every ten seconds.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use crate::output::printable;

/// Counts records that are consumed or produced.
#[derive(Debug)]
pub struct Progress {
    verb: &'static str,
    /// When the last line was printed, and its records and bytes. The rates count from there.
    shown: (Instant, u64, u64),
    line: Option<StatusLine>,
    records: u64,
    bytes: u64,
}

impl Progress {
    /// Starts now. `verb` is `consumed` or `produced`. If the records themselves are on the terminal, because somebody
    /// types or reads them there, progress would garble them: then nothing is printed.
    pub fn new(verb: &'static str, records_on_terminal: bool) -> Progress {
        let line =
            Some(StatusLine::new()).filter(|line| !(line.is_terminal && records_on_terminal));
        Progress {
            verb,
            shown: (Instant::now(), 0, 0),
            line,
            records: 0,
            bytes: 0,
        }
    }

    pub fn add(&mut self, records: u64, size: u64) {
        self.records += records;
        self.bytes += size;
        let Some(line) = &mut self.line else { return };
        line.show(|| {
            let now = (Instant::now(), self.records, self.bytes);
            let (at, records, size) = std::mem::replace(&mut self.shown, now);
            let seconds = at.elapsed().as_secs_f64().max(0.001);
            format!(
                "{} {} records, {}, {:.0} records/s, {}/s",
                self.verb,
                self.records,
                bytes(self.bytes),
                (self.records - records) as f64 / seconds,
                bytes(((self.bytes - size) as f64 / seconds) as u64)
            )
        });
    }

    /// Makes room for a message.
    pub fn clear(&mut self) {
        if let Some(line) = &mut self.line {
            line.clear();
        }
    }
}

#[derive(Debug)]
pub struct StatusLine {
    next: Instant,
    interval: Duration,
    is_terminal: bool,
    has_line: bool,
}

impl Default for StatusLine {
    fn default() -> StatusLine {
        StatusLine::new()
    }
}

impl StatusLine {
    pub fn new() -> StatusLine {
        let is_terminal = io::stderr().is_terminal();
        let interval = Duration::from_secs(if is_terminal { 1 } else { 10 });
        StatusLine {
            next: Instant::now() + interval,
            interval,
            is_terminal,
            has_line: false,
        }
    }

    /// Prints the text if a line is due.
    pub fn show(&mut self, text: impl FnOnce() -> String) {
        let now = Instant::now();
        if now < self.next {
            return;
        }
        self.next = now + self.interval;
        let text = printable(&text());
        let mut err = io::stderr().lock();
        // Progress that cannot be printed is no reason to stop.
        let _ = if self.is_terminal {
            self.has_line = true;
            write!(err, "\r\x1b[K{text}").and_then(|()| err.flush())
        } else {
            writeln!(err, "{text}")
        };
    }

    fn clear(&mut self) {
        if std::mem::take(&mut self.has_line) {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        self.clear();
    }
}

/// A number of bytes with its unit: `1.5 KiB`.
pub fn bytes(count: u64) -> String {
    bytesize::ByteSize(count).to_string()
}

#[cfg(test)]
mod tests {
    use super::bytes;

    #[test]
    fn bytes_have_units() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(5 << 30), "5.0 GiB");
        assert_eq!(bytes(u64::MAX), "16.0 EiB");
    }
}
