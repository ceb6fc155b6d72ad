//! The handlers that receive a schema: they register it, look it up, or check its compatibility.

use std::sync::Arc;

use env::Env;
use schema::{Guid, Likeness};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::analysis::{Basis, Candidate, Parser};
use super::call::Call;
use super::problem::{Code, Problem};
use super::reads::describe_version;
use super::records::Change;
use super::settings::is_unset;
use super::state::{Slot, State, Stored};
use super::submission::Submission;
use super::{Decision, Service, contract, import};
use crate::{Definition, Mode, Version};

pub(super) async fn look_up<E: Env>(
    service: &Service<E>,
    call: &Call<'_>,
    subject: &str,
) -> Result<Value, Problem> {
    let (new, deleted) = (Submission::of(call)?, call.flag("deleted")?);
    let basis = service.read(|state| {
        state.version(subject, Version::Latest, deleted)?;
        Basis::of(state, subject, &new.definition, true)
    });
    let basis = basis.await?;
    let found = match basis.exactly(&new) {
        Some(found) => found,
        None => {
            service
                .analyze(move |parser| search(parser, &new, &basis, deleted))
                .await?
        }
    };
    describe_version(service, call, subject, found).await
}

/// Prefers the version that a registration would find.
fn search<E: Env>(
    parser: &Parser<E>,
    new: &Submission,
    basis: &Basis,
    deleted: bool,
) -> Result<(i32, Slot), Problem> {
    let hidden = || {
        basis
            .versions
            .iter()
            .rfind(|it| deleted && new.is_exactly(&it.1.schema))
    };
    let mut candidate = match parser.candidate(new, basis, true) {
        Ok(candidate) => candidate,
        Err(problem) => return hidden().cloned().ok_or(problem),
    };
    let find = |candidate: &Candidate| {
        [candidate.likeness, Likeness::Generated]
            .into_iter()
            .find_map(|likeness| {
                let found = parser.find(new, candidate, basis, likeness);
                found.filter(|(_, slot)| deleted || !slot.is_deleted)
            })
    };
    if let Some(found) = find(&candidate) {
        return Ok(found);
    }
    candidate.schema = candidate.schema.without_map_entries()?;
    Err(Code::NoSchema.because(match find(&candidate) {
        None => "Schema not found".to_owned(),
        Some((number, _)) => format!(
            "Schema not found. Version {number} has the same messages, but this client would give \
             them other indexes, because it counts the entries of maps. Declare nested messages \
             before map fields"
        ),
    }))
}

/// Without a version, the answer is whether a registration would pass the check.
pub(super) async fn check<E: Env>(
    service: &Service<E>,
    call: &Call<'_>,
    subject: &str,
    version: Option<Version>,
) -> Result<Value, Problem> {
    let (new, verbose) = (Submission::of(call)?, call.flag("verbose")?);
    let basis = service.read(|state| {
        let mut basis = Basis::of(state, subject, &new.definition, false)?;
        match version.map(|it| state.version(subject, it, false)) {
            Some(Ok((number, _))) => basis.versions.retain(|it| it.0 == number),
            Some(Err(problem)) if version != Some(Version::Latest) => return Err(problem),
            _ => {}
        }
        Ok(basis)
    });
    let basis = basis.await?;
    let analysis = service.analyze(move |parser| analyze(parser, &new, &basis));
    let conflicts = analysis.await?.conflicts;
    let mut answer = json!({ "is_compatible": conflicts.is_empty() });
    if verbose {
        answer["messages"] = conflicts.into();
    }
    Ok(answer)
}

pub(super) async fn register<E: Env>(
    service: &Service<E>,
    call: &Call<'_>,
    subject: &str,
) -> Result<Value, Problem> {
    let new = Submission::of(call)?;
    let registered = match new.id {
        Some(id) => import::version(service, call, subject, (id, new)).await,
        None => {
            let analysis = Mutex::new(None);
            let registration = Registration {
                subject,
                new,
                analysis,
            };
            service.change_with(|| registration.decide(service)).await
        }
    };
    if let Err(problem) = &registered {
        service.counters.count_refusal(problem.code);
    }
    describe_version(service, call, subject, registered?).await
}

struct Registration<'a> {
    subject: &'a str,
    new: Arc<Submission>,
    /// A registration is decided at least twice. It is analyzed again only if its basis changed.
    analysis: Mutex<Option<(Basis, Analysis)>>,
}

struct Analysis {
    definition: Definition,
    rule_set: Option<Value>,
    /// The version of the subject that has this schema.
    same: Option<(i32, Slot)>,
    conflicts: Vec<String>,
}

impl Registration<'_> {
    async fn decide<E: Env>(&self, service: &Service<E>) -> Decision<(i32, Slot)> {
        let mut last = self.analysis.lock().await;
        loop {
            let step = service.table.read(|state| {
                match (
                    &*last,
                    Basis::of(state, self.subject, &self.new.definition, false),
                ) {
                    (_, Err(problem)) => Ok(Err(problem)),
                    (Some((old, analysis)), Ok(basis)) if *old == basis => {
                        Ok(self.conclude(state, analysis))
                    }
                    (_, Ok(basis)) => Err(basis),
                }
            });
            let basis = match step {
                Ok(decision) => return decision,
                Err(basis) => basis,
            };
            let new = self.new.clone();
            let analyzed = service.analyze(move |parser| {
                analyze(parser, &new, &basis).map(|analysis| (basis, analysis))
            });
            *last = Some(analyzed.await?);
        }
    }

    fn conclude(&self, state: &State, analysis: &Analysis) -> Decision<(i32, Slot)> {
        let subject = self.subject;
        if let Some((same_number, same)) = &analysis.same {
            let number = self.new.version.unwrap_or(*same_number);
            let slot = state.slot(subject, number);
            if let Some(slot) = slot.filter(|it| !it.is_deleted && it.schema == same.schema) {
                return Ok((Vec::new(), (number, slot.clone())));
            }
        }
        state.check_writable(Some(subject))?;
        if state.mode(Some(subject)) == Mode::Import {
            return Err(Code::NotPermitted.because(format!(
                "Subject '{subject}' is in the mode IMPORT, so a new schema needs an id. If an \
                 import has stopped, run it again"
            )));
        }
        let number = state.next_version(subject)?;
        let schema = self.evolve(state, analysis, number)?;
        let change = Change::version(subject, number, &schema, false);
        let is_deleted = false;
        Ok((vec![change], (number, Slot { schema, is_deleted })))
    }

    fn evolve(
        &self,
        state: &State,
        analysis: &Analysis,
        next: i32,
    ) -> Result<Arc<Stored>, Problem> {
        let subject = self.subject;
        if let Some(wanted) = self.new.version.filter(|wanted| *wanted != next) {
            return Err(Problem::invalid_schema(format_args!(
                "the next version of the subject '{subject}' is {next}, not {wanted}"
            )));
        }
        if !analysis.conflicts.is_empty() {
            let level = state.config(Some(subject)).level.unwrap_or_default();
            let what = match next {
                1 => "The schema is refused by",
                _ => "The schema is incompatible with an earlier schema of",
            };
            return Err(Code::Incompatible.because(format!(
                "{what} the subject '{subject}', whose level is {level}: {}",
                analysis.conflicts.join("; ")
            )));
        }
        let mut definition = analysis.definition.clone();
        contract::set_version(&mut definition, next);
        if let Some((_, Slot { schema, .. })) = &analysis.same
            && (&schema.definition.metadata, &schema.rule_set)
                == (&definition.metadata, &analysis.rule_set)
        {
            return Ok(schema.clone());
        }
        let mut new = Stored::new(0, None, definition, analysis.rule_set.clone());
        // MD5 can be made to collide, so the definitions are compared too.
        let mut alike = state.alike(new.fingerprint);
        if let Some(old) =
            alike.find(|it| (&it.definition, &it.rule_set) == (&new.definition, &new.rule_set))
        {
            return Ok(old.clone());
        }
        let id = state.highest_id().checked_add(1);
        new.id =
            id.ok_or_else(|| Code::NotPermitted.because("The registry has used its last id"))?;
        // Confluent's hash leaves the format out, so two schemas can have the same.
        while state.alike(new.guid).next().is_some() {
            new.guid = Guid::of_bytes(&[&new.guid.0, &new.id.to_be_bytes()]);
        }
        Ok(Arc::new(new))
    }
}

fn analyze<E: Env>(
    parser: &Parser<E>,
    new: &Submission,
    basis: &Basis,
) -> Result<Analysis, Problem> {
    let known = |(number, slot): (i32, Slot)| Analysis {
        definition: slot.schema.definition.clone(),
        rule_set: slot.schema.rule_set.clone(),
        same: Some((number, slot)),
        conflicts: Vec::new(),
    };
    if let Some(same) = basis.exactly(new) {
        return Ok(known(same));
    }
    let find = |candidate: &Candidate| parser.find(new, candidate, basis, candidate.likeness);
    let is_lenient = basis.config.validates_new_schemas == Some(false);
    let candidate = match parser.candidate(new, basis, is_lenient) {
        Ok(candidate) => candidate,
        Err(problem) if basis.latest().is_none() => return Err(problem),
        // A serializer registers its schema at each start, also one that came with an import.
        Err(problem) => {
            let same = parser
                .candidate(new, basis, true)
                .ok()
                .and_then(|it| find(&it));
            return same.filter(|it| !it.1.is_deleted).map(known).ok_or(problem);
        }
    };
    let same = match find(&candidate) {
        Some(same) if !same.1.is_deleted => return Ok(known(same)),
        deleted => deleted,
    };
    let latest = basis.latest().and_then(|it| it.rule_set.as_ref());
    if !new.rule_set.as_ref().is_none_or(is_unset) && !contract::fits(new.rule_set.as_ref(), latest)
    {
        return Err(Problem::invalid_schema(
            "this registry keeps the ruleSet of an import, but takes no new one",
        ));
    }
    Ok(Analysis {
        conflicts: parser.conflicts(&candidate, basis)?,
        rule_set: contract::inherit(new.rule_set.as_ref(), latest),
        definition: candidate.definition,
        same,
    })
}
