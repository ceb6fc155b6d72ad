//! Decides whether a reader accepts every document of a writer. What has no proof is refused.
//!
//! Three usual changes pass without a proof, as in other registries: a required property with a
//! default, alternatives of a `oneOf` that overlap, and a `format` for a string that had none.
//! After the proof, [`values`] compares what the values mean.

use std::collections::BTreeSet;
use std::rc::Rc;

use serde_json::Value;

use super::accept::{Context, Written};
use super::node::Id;
use super::prove::{Cause, Gap, Gaps, Part, Prover};
use super::{Json, values};
use crate::Policy;
use crate::compatibility::{FINDINGS_MAX, Finding};
use crate::error::quote;
use crate::limits::{Spent, Steps};
use crate::tree::check_depth;

/// The budget for the example of one finding.
const EXAMPLE_STEPS: usize = 100_000;
const EXAMPLE_BYTES_MAX: usize = 2000;
/// The guesses that are kept on each level of an example.
const GUESSES_MAX: usize = 8;

pub(crate) fn compare(
    reader: &Json,
    writer: &Json,
    policy: Policy,
    steps: &mut Steps,
) -> Result<Vec<Finding>, Spent> {
    let mut prover = Prover::new(Context::new(reader, writer, steps), policy);
    let written = prover.context.written([0])?;
    let gaps = prover.prove(&written, 0)?;
    if gaps.is_empty() {
        return Ok(Vec::from_iter(values::compare(reader, writer, steps)?));
    }
    let mut report = Report {
        reader,
        writer,
        seen: BTreeSet::new(),
        findings: Vec::new(),
    };
    report.add(&gaps, &mut Vec::new());
    Ok(report.findings)
}

struct Report<'a> {
    reader: &'a Json,
    writer: &'a Json,
    /// Many paths can lead to one gap. It is reported at the first.
    seen: BTreeSet<*const Gap>,
    findings: Vec<Finding>,
}

impl Report<'_> {
    /// `trail` leads from the whole document to the value that has these gaps.
    fn add<'g>(&mut self, gaps: &'g Gaps, trail: &mut Vec<(&'g Written, &'g Part)>) {
        for gap in gaps {
            if self.findings.len() >= FINDINGS_MAX || !self.seen.insert(Rc::as_ptr(gap)) {
                continue;
            }
            match &gap.cause {
                Cause::Inside(part, inner) => {
                    trail.push((&gap.written, part));
                    self.add(inner, trail);
                    trail.pop();
                }
                Cause::Rule(reader, finding) => {
                    let path = path(trail) + &finding.path;
                    if self
                        .findings
                        .iter()
                        .all(|it| (&it.path, it.rule) != (&path, finding.rule))
                    {
                        let example = self
                            .example(&gap.written, *reader, finding, trail)
                            .unwrap_or(None);
                        self.findings.push(Finding {
                            example,
                            ..finding.clone().at(path)
                        });
                    }
                }
            }
        }
    }

    fn example(
        &self,
        written: &Written,
        reader: Id,
        finding: &Finding,
        trail: &[(&Written, &Part)],
    ) -> Result<Option<String>, Spent> {
        if trail.len() > crate::DEPTH_MAX {
            return Ok(None);
        }
        let mut steps = Steps::new(EXAMPLE_STEPS);
        let mut context = Context::new(self.reader, self.writer, &mut steps);
        let mut values = context.refused(written, reader, finding)?;
        for (outer, part) in trail.iter().rev() {
            let mut wrapped = Vec::new();
            for value in values.iter().take(GUESSES_MAX) {
                wrapped.extend(context.around(outer, part, value)?);
            }
            values = wrapped;
        }
        let breaks = |text: &String| {
            text.len() <= EXAMPLE_BYTES_MAX
                && check_depth(text, self.reader.depth_max()).is_ok()
                && self.writer.validate(text.as_bytes()).is_ok()
                && self.reader.validate(text.as_bytes()).is_err()
        };
        Ok(values
            .iter()
            .take(4 * GUESSES_MAX)
            .map(Value::to_string)
            .find(breaks))
    }
}

fn path(trail: &[(&Written, &Part)]) -> String {
    let parts = trail.iter().map(|(_, part)| match part {
        Part::Property(name) => format!(".{}", quote(name)),
        Part::OtherProperty => ".*".to_owned(),
        Part::Item(index) => format!("[{index}]"),
        Part::ItemsFrom(_) => "[]".to_owned(),
    });
    ["$".to_owned()].into_iter().chain(parts).collect()
}
