//! Settings that remember which of them were read. A security setting that nobody reads protects
//! nothing, so its author must be told.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::str::FromStr;

use anyhow::{Context as _, Result};

#[derive(Clone)]
pub struct Properties {
    values: Rc<BTreeMap<String, (String, Cell<bool>)>>,
    /// The most specific one is the last.
    prefixes: Vec<String>,
}

impl Properties {
    pub fn new(
        values: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Properties {
        let values = values
            .into_iter()
            .map(|(key, value)| (key.into(), (value.into(), Cell::new(false))));
        Properties {
            values: Rc::new(values.collect()),
            prefixes: vec![String::new()],
        }
    }

    /// A view in which keys with one more part in front count first, such as `listener.name.public`.
    #[must_use]
    pub fn under(&self, part: &str) -> Properties {
        let mut view = self.clone();
        view.prefixes
            .push(self.full_name(&format!("{}.", part.to_lowercase())));
        view
    }

    /// The most specific name of a key.
    #[must_use]
    pub fn full_name(&self, key: &str) -> String {
        format!("{}{key}", self.prefixes.last().map_or("", String::as_str))
    }

    /// Values that it overrides count as read.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        (self.prefixes.iter()).fold(None, |found, prefix| {
            self.exactly(&format!("{prefix}{key}")).or(found)
        })
    }

    /// Ignores all prefixes.
    #[must_use]
    pub fn exactly(&self, name: &str) -> Option<&str> {
        let (value, is_read) = self.values.get(name)?;
        is_read.set(true);
        Some(value.trim())
    }

    pub fn required(&self, key: &str) -> Result<&str> {
        self.get(key)
            .filter(|it| !it.is_empty())
            .with_context(|| format!("{key} is missing"))
    }

    pub fn parsed_or<T: FromStr>(&self, key: &str, default: T) -> Result<T> {
        self.get(key).map_or(Ok(default), |text| {
            text.to_lowercase()
                .parse()
                .ok()
                .with_context(|| format!("{key}={text} is not valid"))
        })
    }

    #[must_use]
    pub fn list(&self, key: &str) -> Vec<&str> {
        let items = self.get(key).unwrap_or_default().split(',');
        items.map(str::trim).filter(|it| !it.is_empty()).collect()
    }

    pub fn unread(&self) -> impl Iterator<Item = &str> {
        (self.values.iter())
            .filter(|(_, (_, is_read))| !is_read.get())
            .map(|(key, _)| key.as_str())
    }
}
