//! Shows a run: as a page for a browser, or in the terminal.
//!
//! Both begin with the violation and what led to it. The page is one file without a build step:
//! `page.html`, `page.css` and the scripts in this folder, with the recording inside.

mod pack;
mod page;
mod story;
mod terminal;

use self::story::Story;
use crate::failure::refused_action;
use crate::oracles::{INVARIANTS, Violation};
use crate::recording::{Recording, What};
use crate::run::record;
use crate::scenario::Scenario;

/// A recorded run, and what to say about it.
#[derive(Debug)]
pub struct View {
    /// The recording.
    pub recording: Recording,
    /// The seed.
    pub seed: u64,
    /// The broken invariant, if any.
    pub violation: Option<Violation>,
    /// The command that repeats the run.
    pub command: String,
    /// The scenario file, if there is one.
    pub scenario: Option<String>,
}

impl View {
    /// Runs a scenario. `file` is the path of its file.
    #[must_use]
    pub fn of(scenario: &Scenario, file: &std::path::Path) -> View {
        let (outcome, mut recording) = record(scenario);
        recording.learn_topics();
        View {
            recording,
            seed: scenario.seed,
            violation: outcome.failure.map(|it| it.violation),
            command: format!("{} replay {}", crate::cli::program(), file.display()),
            scenario: Some(scenario.to_toml()),
        }
    }

    fn story(&self) -> Story {
        let detail = self.violation.as_ref().map_or("", |it| &it.detail);
        Story::of(&self.recording, detail)
    }

    /// `R3 candidates-complete`, and the invariant in words.
    fn invariant(&self) -> Option<(String, &'static str)> {
        let id = self.violation.as_ref()?.invariant;
        Some(match INVARIANTS.iter().find(|it| it.id == id) {
            Some(known) => (format!("{id} {}", known.name), known.about),
            None => (id.to_owned(), "The test or one of its services has failed."),
        })
    }

    fn describe(&self, what: &What) -> String {
        match (what, &self.violation) {
            (What::Violation, Some(it)) if refused_action(&it.detail).is_some() => format!(
                "{}. The run ends at this step, so the logs may not show its effect.",
                self.recording.in_words(it).trim_end_matches('.')
            ),
            (What::Violation, Some(it)) => self.recording.in_words(it),
            _ => self.recording.describe(what),
        }
    }
}
