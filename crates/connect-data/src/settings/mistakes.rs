//! Mistakes in settings, and suggestions for misspelt names.

use std::fmt::{self, Display};

/// What is wrong with one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// The name of the setting.
    pub setting: String,
    /// Whole sentences that say what is wrong, and what to do.
    pub message: String,
}

/// All mistakes in a configuration. It prints one on each line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mistakes(pub Vec<Mistake>);

impl Mistakes {
    /// A single mistake.
    pub fn of(setting: impl Into<String>, message: impl Display) -> Mistakes {
        let mut mistakes = Mistakes::default();
        mistakes.add(setting, message);
        mistakes
    }

    /// Adds a mistake.
    pub fn add(&mut self, setting: impl Into<String>, message: impl Display) {
        self.0.push(Mistake {
            setting: setting.into(),
            message: message.to_string(),
        });
    }

    /// Adds the mistakes of a plugin whose settings start with `prefix`.
    pub fn add_all(&mut self, prefix: &str, others: Mistakes) {
        for Mistake { setting, message } in others.0 {
            self.add(format!("{prefix}{setting}"), message);
        }
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `value`, if there are no mistakes.
    ///
    /// # Errors
    /// The mistakes.
    pub fn or<T>(self, value: T) -> Result<T, Mistakes> {
        if self.is_empty() {
            Ok(value)
        } else {
            Err(self)
        }
    }
}

impl Display for Mistakes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Mistake { setting, message }) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "\n" };
            let line = text::escape::printable(&format!("{setting}: {message}"));
            write!(f, "{separator}{line}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Mistakes {}

/// ` Did you mean NAME?` with the known name that is nearest to `name`, or nothing if none is near.
pub fn suggestion<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let (distance_max, name) = (2 + name.len() / 8, name.to_ascii_lowercase());
    (known.into_iter())
        .filter(|other| other.len().abs_diff(name.len()) <= distance_max)
        .map(|other| {
            (
                strsim::levenshtein(&other.to_ascii_lowercase(), &name),
                other,
            )
        })
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map_or_else(String::new, |(_, near)| format!(" Did you mean {near}?"))
}
