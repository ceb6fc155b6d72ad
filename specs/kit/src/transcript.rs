//! A run of a model as text. A counterexample prints like this, and the same text in a file is a *story*.
//!
//! ```text
//! # A comment.
//! scenario m1-isr
//!     the state at the start
//! a step
//!     the state after it
//!   * a line that the step has changed
//! ```
//!
//! Only the lines without an indent are read. A step is found by its name among those that can happen, so a
//! model needs no parser.

use std::fmt::Debug;

use stateright::{Expectation, Model};

use crate::run::take_panic;

pub(crate) const SCENARIO: &str = "scenario ";

/// A model that has words for its steps and states. Others print their actions as they are in the code.
pub trait Told: Model {
    fn say(state: &Self::State, action: &Self::Action) -> String;

    /// A line for each part of the state.
    fn show(state: &Self::State) -> Vec<String>;

    /// The same start, but every event can happen at any time.
    #[must_use]
    fn unbounded(&self) -> Self;
}

pub(crate) struct Words<M: Model> {
    pub say: fn(&M::State, &M::Action) -> String,
    pub show: fn(&M::State) -> Vec<String>,
}

impl<M: Model<Action: Debug>> Default for Words<M> {
    fn default() -> Self {
        Words {
            say: |_, action| format!("{action:?}"),
            show: |_| Vec::new(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transcript {
    pub text: String,
    /// Why the run has ended early: a broken invariant, or a step that cannot happen.
    pub failure: Option<String>,
}

/// A model in one of its states, whatever its type.
pub(crate) trait Run {
    /// The names of the steps that can happen.
    fn steps(&self) -> Vec<String>;
    fn take(&mut self, step: usize);
    fn show(&self) -> Vec<String>;
    fn broken(&self) -> Option<&'static str>;
}

pub(crate) struct Running<'a, M: Model> {
    model: &'a M,
    words: &'a Words<M>,
    state: M::State,
}

impl<'a, M: Model> Running<'a, M> {
    pub fn new(model: &'a M, words: &'a Words<M>) -> Self {
        let state = model.init_states().swap_remove(0);
        Running {
            model,
            words,
            state,
        }
    }

    fn actions(&self) -> Vec<M::Action> {
        let mut actions = Vec::new();
        self.model.actions(&self.state, &mut actions);
        actions
    }

    /// The names of these steps, one in each line.
    pub fn name(mut self, path: &[M::Action]) -> String
    where
        M::Action: PartialEq,
    {
        let mut script = String::new();
        for action in path {
            let step = self.actions().iter().position(|it| it == action);
            let step = step.expect("the search has taken it");
            script += &(self.steps().swap_remove(step) + "\n");
            self.take(step);
        }
        script
    }
}

impl<M: Model> Run for Running<'_, M> {
    fn steps(&self) -> Vec<String> {
        let say = |action| (self.words.say)(&self.state, action);
        let actions = self.actions();
        let names = Vec::from_iter(actions.iter().map(say));
        let numbered = |(at, name): (usize, &String)| match names[..at]
            .iter()
            .filter(|it| *it == name)
            .count()
        {
            0 => name.clone(),
            before => format!("{name} ({})", before + 1),
        };
        names.iter().enumerate().map(numbered).collect()
    }

    fn take(&mut self, step: usize) {
        let action = self.actions().swap_remove(step);
        if let Some(next) = self.model.next_state(&self.state, action) {
            self.state = next;
        }
    }

    fn show(&self) -> Vec<String> {
        (self.words.show)(&self.state)
    }

    fn broken(&self) -> Option<&'static str> {
        let mut all = self.model.properties().into_iter();
        let broken = all.find(|it| {
            it.expectation == Expectation::Always && !(it.condition)(self.model, &self.state)
        });
        broken.map(|it| it.name)
    }
}

/// Takes the steps of `script`, and writes the states between them. After a failure it only copies the steps.
pub(crate) fn tell(run: &mut dyn Run, script: &str) -> Transcript {
    let (mut told, mut before) = (Transcript::default(), run.show());
    let mut is_begun = false;
    for line in script.lines().map(str::trim_end) {
        if let Some(state) = line.strip_prefix(' ').map(str::trim_start) {
            // States are written anew, so anything else with an indent would get lost.
            if state.starts_with('#') || run.steps().iter().any(|it| it == state) {
                told.line("", state);
                (told.failure).get_or_insert(format!(
                    "`{state}` is indented, as only states are: remove the spaces"
                ));
            }
            continue;
        }
        told.line("", line);
        if line.is_empty() || line.starts_with('#') || told.failure.is_some() {
            continue;
        }
        if std::mem::replace(&mut is_begun, true) || !line.starts_with(SCENARIO) {
            let steps = run.steps();
            let Some(step) = steps.iter().position(|it| it == line) else {
                told.line("    ", "This step cannot happen. These can:");
                steps.iter().for_each(|it| told.line("      ", it));
                told.failure = Some(format!("`{line}` cannot happen"));
                continue;
            };
            run.take(step);
        }
        let now = run.show();
        for it in &now {
            told.line(if before.contains(it) { "    " } else { "  * " }, it);
        }
        before = now;
        if let Some(invariant) = run.broken() {
            told.line("    BROKEN ", invariant);
            take_panic()
                .iter()
                .flat_map(|it| it.lines())
                .for_each(|it| told.line("      ", it));
            told.failure = Some(format!("`{line}` breaks {invariant}"));
        }
    }
    told
}

impl Transcript {
    fn line(&mut self, indent: &str, line: &str) {
        self.text.extend([indent, line.trim_end(), "\n"]);
    }
}
