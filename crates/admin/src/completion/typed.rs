//! Reads a command line that somebody is still typing. It can end inside quotes, which parsers of whole lines refuse.

use std::mem;

/// Words without their quotes and backslashes. Nothing is expanded.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Typed {
    pub finished: Vec<String>,
    /// The word at the cursor.
    pub current: String,
    /// The quote that is open at the cursor.
    pub quote: Option<char>,
}

impl Typed {
    pub fn read(line: &str) -> Typed {
        let mut typed = Typed::default();
        let mut is_in_word = false;
        let mut characters = line.chars().peekable();
        while let Some(character) = characters.next() {
            match (typed.quote, character) {
                (None, ' ' | '\t' | '\n') => {
                    if mem::take(&mut is_in_word) {
                        typed.finished.push(mem::take(&mut typed.current));
                    }
                    continue;
                }
                (None, '\'' | '"') => typed.quote = Some(character),
                (None, '\\') => typed.current.extend(characters.next()),
                (Some('"'), '\\') => {
                    let escaped = characters.next_if(|it| "\"\\$`".contains(*it));
                    typed.current.push(escaped.unwrap_or('\\'));
                }
                (Some(quote), _) if quote == character => typed.quote = None,
                _ => typed.current.push(character),
            }
            is_in_word = true;
        }
        typed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_can_end_anywhere() {
        for (line, words, quote) in [
            ("ottla  -b h:1 ", "ottla|-b|h:1|", None),
            (r#"a '' "b\"\c" d\ e\"#, r#"a||b"\c|d e"#, None),
            (r"a --group='b \", r"a|--group=b \", Some('\'')),
        ] {
            let typed = Typed::read(line);
            let found = format!("{}|{}", typed.finished.join("|"), typed.current);
            assert_eq!((found.as_str(), typed.quote), (words, quote));
        }
    }
}
