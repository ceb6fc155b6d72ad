//! Streams that escape control characters, for output that is written piece by piece.

use std::io::{self, IsTerminal, StdoutLock, Write};

use text::escape;

use super::Output;

/// Stdout for records and documents. A pipe or a file gets the exact bytes, and a terminal gets no control characters
/// except line breaks and tabs.
pub fn stdout(output: Output) -> Escaping<StdoutLock<'static>> {
    let out = io::stdout().lock();
    let escape: Escape = match output.is_text() {
        true => escape::printable_lines,
        false => escape::json,
    };
    let escape = out.is_terminal().then_some(escape);
    Escaping::new(out, escape)
}

type Escape = fn(&str) -> String;

/// Passes each write on as one write. If it escapes, bytes that are not UTF-8 become U+FFFD.
#[derive(Debug)]
pub struct Escaping<W> {
    out: W,
    escape: Option<Escape>,
    /// The start of a character whose other bytes come with the next write.
    pending: Vec<u8>,
}

impl<W> Escaping<W> {
    pub(crate) fn new(out: W, escape: Option<Escape>) -> Escaping<W> {
        Escaping {
            out,
            escape,
            pending: Vec::new(),
        }
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(escape) = self.escape else {
            return self.out.write(bytes);
        };
        self.pending.extend_from_slice(bytes);
        let last = self.pending.utf8_chunks().last();
        let whole = self.pending.len() - last.map_or(0, |it| it.invalid().len());
        let text = escape(&String::from_utf8_lossy(&self.pending[..whole]));
        self.pending.drain(..whole);
        self.out.write_all(text.as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_can_come_in_pieces() {
        let mut stream = Escaping::new(Vec::new(), Some(escape::printable_lines));
        for byte in ["ü\u{202e}".as_bytes(), b"\x9b\n"].concat() {
            stream.write_all(&[byte]).unwrap();
        }
        assert_eq!(stream.out, "ü\\u{202e}\u{fffd}\n".as_bytes());
    }
}
