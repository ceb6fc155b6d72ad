//! Shows a run: as a page for a browser, or in the terminal.
//!
//! Both begin with the violation and the history of its subject. The page is one file without a build step:
//! `page.html`, `page.css` and the scripts in this folder, with the recording inside.

mod explanation;
mod pack;
mod page;
mod terminal;
pub(crate) mod trial;

use protocol::ApiKey;

use self::explanation::Explanation;
use crate::failure::refused_action;
use crate::oracles::{INVARIANTS, Violation};
use crate::recording::{Evidence, Recorder, Recording, What};
use crate::run::record_with;
use crate::scenario::Scenario;

/// Without an error or records, these say nothing new, and the page hides them at first.
const ROUTINE: [ApiKey; 6] = [
    ApiKey::FETCH,
    ApiKey::METADATA,
    ApiKey::API_VERSIONS,
    ApiKey::HEARTBEAT,
    ApiKey::BROKER_HEARTBEAT,
    ApiKey::CONSUMER_GROUP_HEARTBEAT,
];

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

/// A view with the history of its violation's subject.
#[derive(Debug)]
pub struct Explained {
    view: View,
    explanation: Explanation,
}

impl Explained {
    /// Runs a scenario. `file` is the path of its file.
    #[must_use]
    pub fn of(scenario: &Scenario, file: &std::path::Path) -> Explained {
        let (view, evidence) = View::with_evidence(scenario, file);
        Explained::new(view, &evidence)
    }

    pub(crate) fn new(view: View, evidence: &Evidence) -> Explained {
        let explanation = view.explanation(evidence);
        Explained { view, explanation }
    }

    /// The run.
    #[must_use]
    pub fn view(&self) -> &View {
        &self.view
    }

    /// The history in at most twenty lines, for the report of a failure.
    #[must_use]
    pub fn history(&self) -> String {
        self.view.history(&self.explanation)
    }

    /// The violation, a history, and the logs of the replicas at the end. With `all`, every entry is shown.
    ///
    /// Each line has a column for each node, with its state in the partition of the violation.
    #[must_use]
    pub fn text(&self, all: bool) -> String {
        self.view.text_with(&self.explanation, all)
    }

    /// The page. It needs no other file and no network.
    #[must_use]
    pub fn page(&self) -> String {
        self.view.page_with(&self.explanation)
    }
}

impl View {
    fn with_evidence(scenario: &Scenario, file: &std::path::Path) -> (View, Evidence) {
        let (outcome, mut recording, evidence) =
            record_with(scenario, Recorder::start_with_evidence);
        recording.learn_topics();
        let view = View {
            recording,
            seed: scenario.seed,
            violation: outcome.failure.map(|it| it.violation),
            command: format!("{} replay {}", crate::cli::program(), file.display()),
            scenario: Some(scenario.to_toml()),
        };
        (view, evidence)
    }

    fn explanation(&self, evidence: &Evidence) -> Explanation {
        let words = (self.violation.as_ref()).map(|it| self.recording.in_words(it));
        Explanation::of(&self.recording, evidence, &words.unwrap_or_default())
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
