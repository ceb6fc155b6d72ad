//! The grammar of JAAS, with the comments and escapes of Java's `StreamTokenizer`.
//!
//! A setting is `MODULE required key="value" ...;`. A file has sections: `NAME { MODULES };`.

use std::collections::BTreeMap;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

pub(super) struct Module {
    pub class: String,
    pub options: BTreeMap<String, String>,
}

pub(super) fn setting(text: &str) -> Option<Module> {
    let mut parser = Parser {
        rest: text,
        symbols: "=;",
    };
    parser.module().filter(|_| parser.is_at_end())
}

/// The error is the number of the line. Its text is not shown, because it can have a password.
pub(super) fn file(text: &str) -> Result<Vec<(String, Vec<Module>)>, usize> {
    let mut parser = Parser {
        rest: text,
        symbols: "=;{}",
    };
    let mut sections = Vec::new();
    while !parser.is_at_end() {
        let section = parser.section();
        let line = || text[..text.len() - parser.rest.len()].matches('\n').count() + 1;
        sections.push(section.ok_or_else(line)?);
    }
    Ok(sections)
}

struct Parser<'a> {
    rest: &'a str,
    /// They end a word.
    symbols: &'static str,
}

impl Parser<'_> {
    fn section(&mut self) -> Option<(String, Vec<Module>)> {
        let (name, mut modules) = (self.word()?, Vec::new());
        self.symbol('{')?;
        while self.symbol('}').is_none() {
            modules.push(self.module()?);
        }
        self.symbol(';')?;
        Some((name, modules))
    }

    fn module(&mut self) -> Option<Module> {
        let (class, mut options) = (self.word()?, BTreeMap::new());
        self.word()
            .filter(|it| FLAGS.contains(&&*it.to_lowercase()))?;
        while self.symbol(';').is_none() {
            let key = self.word()?;
            self.symbol('=')?;
            options.insert(key, self.word()?);
        }
        Some(Module { class, options })
    }

    fn is_at_end(&mut self) -> bool {
        self.skip_comments();
        self.rest.is_empty()
    }

    fn symbol(&mut self, symbol: char) -> Option<()> {
        self.skip_comments();
        self.rest = self.rest.strip_prefix(symbol)?;
        Some(())
    }

    /// Takes a word, or a text in quotes.
    fn word(&mut self) -> Option<String> {
        self.skip_comments();
        let mut chars = self.rest.chars();
        let Some(quote @ ('"' | '\'')) = chars.next() else {
            let end = (self.rest).find(|c: char| c.is_whitespace() || self.symbols.contains(c));
            let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
            self.rest = rest;
            return (!word.is_empty()).then(|| word.to_owned());
        };
        let mut word = String::new();
        loop {
            match chars.next()? {
                '\\' => word.push(escaped(&mut chars)?),
                c if c == quote => break,
                c => word.push(c),
            }
        }
        self.rest = chars.as_str();
        Some(word)
    }

    fn skip_comments(&mut self) {
        loop {
            self.rest = self.rest.trim_start();
            let (comment, end) = match self.rest.split_at_checked(2) {
                Some(("//", comment)) => (comment, "\n"),
                Some(("/*", comment)) => (comment, "*/"),
                _ => return,
            };
            self.rest = comment.split_once(end).map_or("", |it| it.1);
        }
    }
}

/// The character that follows a backslash, or that up to three octal digits stand for.
fn escaped(chars: &mut std::str::Chars<'_>) -> Option<char> {
    Some(match chars.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        first @ '0'..='7' => {
            let mut code = first.to_digit(8)?;
            for _ in 0..if first <= '3' { 2 } else { 1 } {
                let Some(digit) = chars.clone().next().and_then(|it| it.to_digit(8)) else {
                    break;
                };
                code = code * 8 + digit;
                chars.next();
            }
            char::from_u32(code)?
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Vec<String> {
        setting(text).unwrap().options.into_values().collect()
    }

    #[test]
    fn options_may_be_quoted() {
        let text = r#"M required a="x; \"y" b = 'z=' c=true d=a/{b} ;"#;
        assert_eq!(values(text), ["x; \"y", "z=", "true", "a/{b}"]);
        for bad in [
            "",
            "M;",
            "M required",
            "M required a;",
            "M required a=\"b;",
            "M required /* ;",
            "M required; N required;",
        ] {
            assert!(setting(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn escapes_and_comments_are_those_of_java() {
        let text = r#"/* a="0"; */ M required a="x\ty\\\q" // b="0";
            c="\101\477\0z" d="/* // */"; // the end"#;
        assert_eq!(values(text), ["x\ty\\q", "A'7\0z", "/* // */"]);
    }

    #[test]
    fn an_error_in_a_file_has_its_line() {
        assert_eq!(file("A {\n M required a=\"1\"\n};").err(), Some(3));
        assert_eq!(file("A{M required;N optional;};B{};").unwrap().len(), 2);
    }
}
