//! A regular expression from a client.

use regex_bites::{Regex, RegexBuilder};

/// Size classes of compiled expressions, in bytes. The library does not tell the exact size.
const SIZES: [usize; 3] = [4 << 10, 32 << 10, 256 << 10];
/// The matcher's memory is the size times the number of groups.
const GROUPS_MAX: usize = 255;

/// Matches whole names, without backtracking. The syntax is RE2's, except `\p` and `\Q`.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    size: usize,
}

impl Pattern {
    /// # Errors
    /// Why the expression is invalid or too large.
    pub fn new(text: &str) -> Result<Pattern, String> {
        let build = |size| {
            // `a)|(b` is valid only inside the brackets.
            RegexBuilder::new(text).size_limit(size).build()?;
            let whole = RegexBuilder::new(&format!(r"\A(?:{text})\z"))
                .size_limit(size)
                .build();
            whole.map(|regex| Pattern { regex, size })
        };
        let [small, medium, large] = SIZES;
        match build(small)
            .or_else(|_| build(medium))
            .or_else(|_| build(large))
        {
            Ok(it) if it.regex.captures_len() - 1 > GROUPS_MAX => {
                Err(format!("it has more than {GROUPS_MAX} groups"))
            }
            built => built.map_err(|error| error.to_string()),
        }
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.regex.is_match(name)
    }

    /// The time of [`Pattern::matches`] is at most proportional to this.
    #[must_use]
    pub fn cost(&self, name: &str) -> usize {
        self.size * name.len()
    }
}
