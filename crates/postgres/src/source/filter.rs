//! Lists of regular expressions that choose schemas, tables and columns.

use connect::Settings;
use regex::{Regex, RegexBuilder};

pub(super) struct Filter {
    /// If there is none, all names are included.
    pub included: Vec<Regex>,
    excluded: Vec<Regex>,
}

impl Filter {
    /// Reads the settings `KIND.include.list` and `KIND.exclude.list`.
    pub fn new(settings: &Settings, kind: &str) -> Filter {
        let list = |word| patterns(settings.optional(&format!("{kind}.{word}.list")));
        Filter {
            included: list("include"),
            excluded: list("exclude"),
        }
    }

    pub fn excludes(&self, name: &str) -> bool {
        is_in(&self.excluded, name)
    }

    pub fn admits(&self, name: &str) -> bool {
        (self.included.is_empty() || is_in(&self.included, name)) && !self.excludes(name)
    }
}

pub(super) fn is_in(patterns: &[Regex], name: &str) -> bool {
    patterns.iter().any(|it| it.is_match(name))
}

/// The patterns of a setting that [`check_patterns`] has passed.
pub(super) fn patterns(list: Option<&str>) -> Vec<Regex> {
    let texts = items(list.unwrap_or_default());
    Vec::from_iter(
        texts
            .iter()
            .map(|it| pattern(it).expect("the setting was checked")),
    )
}

pub(super) fn check_patterns(list: &str) -> Result<(), String> {
    items(list).iter().try_for_each(|it| pattern(it).map(drop))
}

/// A pattern matches a whole name, in any case.
pub(super) fn pattern(text: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(&format!("^(?:{})$", text.trim()))
        .case_insensitive(true)
        .build();
    built.map_err(|_| format!("{text} is not a regular expression, or looks ahead or behind. Use an exclude list for that."))
}

/// A comma within a pattern has a backslash before it.
fn items(list: &str) -> Vec<String> {
    let list = list.replace("\\,", "\0");
    let items = list.split(',').filter(|it| !it.trim().is_empty());
    items.map(|it| it.replace('\0', ",")).collect()
}
