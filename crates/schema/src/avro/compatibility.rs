//! Decides whether the specification's schema resolution succeeds for every record.
//!
//! Types are recursive, so the comparison has three passes and no recursion. It lists each pair of
//! types that resolution can meet, spreads failures from inner pairs to outer ones, and then
//! follows the failures down from the root. If there are none, [`values`] looks at logical types.

use std::collections::{BTreeMap, VecDeque};

use super::{Avro, Enum, Field, Id, Kind, Record, Type, values};
use crate::compatibility::{FINDINGS_MAX, Finding};
use crate::error::quote;
use crate::limits::{Spent, Steps};
use crate::tree::Tree;

const PAIR_STEPS: usize = 20;
const FINDING_STEPS: usize = 50;

pub(crate) fn compare(
    reader: &Avro,
    writer: &Avro,
    steps: &mut Steps,
) -> Result<Vec<Finding>, Spent> {
    let mut graph = Graph {
        reader,
        writer,
        steps,
        pairs: Vec::new(),
        by_ids: BTreeMap::new(),
    };
    graph.pair(reader.root, writer.root);
    let mut next = 0;
    while next < graph.pairs.len() {
        graph.expand(next)?;
        next += 1;
    }
    graph.spread_failures();
    match graph.pairs[0].fails {
        true => Ok(graph.report()),
        false => values::compare(reader, writer, steps),
    }
}

struct Graph<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    steps: &'a mut Steps,
    pairs: Vec<Pair<'a>>,
    by_ids: BTreeMap<(Id, Id), usize>,
}

#[derive(Default)]
struct Pair<'a> {
    reader: Id,
    writer: Id,
    /// The paths of these findings start at this pair.
    findings: Vec<Finding>,
    inner: Vec<(Step<'a>, usize)>,
    outer: Vec<usize>,
    /// How many inner pairs may still fail. A reader's union needs only one good branch.
    spare: usize,
    fails: bool,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Branch,
    Item,
    Field(&'a str),
}

impl<'a> Graph<'a> {
    fn pair(&mut self, reader: Id, writer: Id) -> usize {
        *self.by_ids.entry((reader, writer)).or_insert_with(|| {
            self.pairs.push(Pair {
                reader,
                writer,
                ..Pair::default()
            });
            self.pairs.len() - 1
        })
    }

    fn link(&mut self, outer: usize, step: Step<'a>, reader: Id, writer: Id) -> Result<(), Spent> {
        let inner = self.pair(reader, writer);
        self.pairs[outer].inner.push((step, inner));
        self.pairs[inner].outer.push(outer);
        self.steps.spend(PAIR_STEPS)
    }

    fn fail(&mut self, at: usize, finding: Finding) -> Result<(), Spent> {
        self.pairs[at].findings.push(finding);
        self.steps.spend(FINDING_STEPS)
    }

    fn expand(&mut self, at: usize) -> Result<(), Spent> {
        let (reader_id, writer_id) = (self.pairs[at].reader, self.pairs[at].writer);
        let (reader, writer) = (&self.reader.types[reader_id], &self.writer.types[writer_id]);
        self.steps.spend(reader.name_steps())?;
        if reader.has_kind_of(writer) && !reader.answers_to(writer) {
            self.fail(at, name_mismatch(reader, writer))?;
        }
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(union)) => {
                let mut branches = union.branches.iter();
                branches.try_for_each(|branch| self.link(at, Step::Branch, reader_id, *branch))
            }
            (Kind::Union(union), _) => self.branches(at, &union.branches, writer_id),
            (Kind::Array(reader), Kind::Array(writer)) | (Kind::Map(reader), Kind::Map(writer)) => {
                self.link(at, Step::Item, *reader, *writer)
            }
            (Kind::Record(reader), Kind::Record(writer)) => self.fields(at, reader, writer),
            (Kind::Enum(reader), Kind::Enum(writer)) => self.symbols(at, reader, writer),
            (Kind::Fixed(reader), Kind::Fixed(writer)) if reader != writer => {
                let reason = format!("the writer has {writer} bytes, but the reader has {reader}");
                let remedy = "keep the size, and add a new field for the other size";
                self.fail(at, Finding::new("FIXED_SIZE_MISMATCH", reason, remedy))
            }
            _ if reader.has_kind_of(writer) || reader.promotes(writer) => Ok(()),
            _ => self.fail(at, type_mismatch(reader, writer)),
        }
    }

    fn branches(&mut self, at: usize, branches: &[Id], writer_id: Id) -> Result<(), Spent> {
        let writer = &self.writer.types[writer_id];
        for &id in branches {
            let branch = &self.reader.types[id];
            self.steps.spend(branch.name_steps())?;
            if branch.promotes(writer) || (branch.has_kind_of(writer) && branch.answers_to(writer))
            {
                self.link(at, Step::Branch, id, writer_id)?;
            }
        }
        if let Some(spare) = self.pairs[at].inner.len().checked_sub(1) {
            self.pairs[at].spare = spare;
            return Ok(());
        }
        let label = quote(writer.label());
        let reason = format!("the writer can write {label}, which the reader's union lacks");
        let remedy = format!("give the reader's union the branch {label} first, and keep it");
        self.fail(at, Finding::new("MISSING_UNION_BRANCH", reason, remedy))
    }

    fn fields(&mut self, at: usize, reader: &'a Record, writer: &Record) -> Result<(), Spent> {
        for field in &reader.fields {
            self.steps.spend(4 * (1 + field.aliases.len()))?;
            let mut sources = field.sources(writer);
            let finding = match (sources.next(), sources.next()) {
                (Some(source), None) => {
                    self.link(
                        at,
                        Step::Field(&field.name),
                        field.id,
                        writer.fields[source].id,
                    )?;
                    continue;
                }
                (None, _) if self.has_default(field) => continue,
                (None, _) if field.default.is_some() => Finding::new(
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    "the writer lacks this field, and its default is not a symbol of its enum",
                    "choose one of the symbols as the default",
                ),
                (None, _) => Finding::new(
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    "the writer lacks this field, and the reader has no default for it",
                    "add or remove only fields that have a default; to rename a field, list its \
                     old name in \"aliases\"",
                ),
                (Some(_), Some(_)) => Finding::new(
                    "AMBIGUOUS_FIELD_ALIAS",
                    "the name and the aliases of this field match several fields of the writer",
                    "remove the aliases that name other fields",
                ),
            };
            self.fail(at, finding.at(format!(".{}", quote(&field.name))))?;
        }
        Ok(())
    }

    fn has_default(&self, field: &Field) -> bool {
        match (&self.reader.types[field.id].kind, &field.default) {
            (Kind::Enum(list), Some(Tree::String(symbol))) => list.by_name.contains_key(symbol),
            (_, default) => default.is_some(),
        }
    }

    fn symbols(&mut self, at: usize, reader: &Enum, writer: &Enum) -> Result<(), Spent> {
        self.steps.spend(4 * writer.symbols.len())?;
        let missing = writer
            .symbols
            .iter()
            .filter(|it| !reader.by_name.contains_key(*it));
        let missing: Vec<_> = missing.take(50).map(|it| quote(it)).collect();
        if missing.is_empty() || reader.default.is_some() {
            return Ok(());
        }
        let reason = format!(
            "the reader lacks the symbols {}",
            quote(&missing.join(", "))
        );
        let remedy = "keep the symbols, or give the reader's enum a \"default\" first";
        self.fail(at, Finding::new("MISSING_ENUM_SYMBOLS", reason, remedy))
    }

    fn spread_failures(&mut self) {
        let all = 0..self.pairs.len();
        let mut failed: Vec<_> = all
            .filter(|at| !self.pairs[*at].findings.is_empty())
            .collect();
        while let Some(at) = failed.pop() {
            if std::mem::replace(&mut self.pairs[at].fails, true) {
                continue;
            }
            for outer in std::mem::take(&mut self.pairs[at].outer) {
                match self.pairs[outer].spare.checked_sub(1) {
                    Some(spare) => self.pairs[outer].spare = spare,
                    None => failed.push(outer),
                }
            }
        }
    }

    /// Reports each failure once, at its shortest path.
    fn report(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut reached_by = BTreeMap::<usize, (usize, Step)>::new();
        let mut queue = VecDeque::from_iter(self.pairs[0].fails.then_some(0));
        while let Some(at) = queue.pop_front() {
            for finding in self.pairs[at]
                .findings
                .iter()
                .take(FINDINGS_MAX - findings.len())
            {
                let path = self.path(at, &reached_by) + &finding.path;
                findings.push(finding.clone().at(path));
            }
            for &(step, inner) in &self.pairs[at].inner {
                if self.pairs[inner].fails && inner != 0 && !reached_by.contains_key(&inner) {
                    reached_by.insert(inner, (at, step));
                    queue.push_back(inner);
                }
            }
        }
        findings
    }

    fn path(&self, mut at: usize, reached_by: &BTreeMap<usize, (usize, Step)>) -> String {
        let mut parts = Vec::new();
        let mut root = None;
        while let Some(&(outer, step)) = reached_by.get(&at) {
            match step {
                // The branch of a union at the root gives the path its first name.
                Step::Branch => root = root.or(Some(self.pairs[at].writer)),
                Step::Item => parts.push("[]".to_owned()),
                Step::Field(name) => parts.push(format!(".{}", quote(name))),
            }
            if !matches!(step, Step::Branch) {
                root = None;
            }
            at = outer;
        }
        let name = &self.writer.types[root.unwrap_or(self.writer.root)].name;
        parts.push(name.as_ref().map_or("$", |it| it.short()).to_owned());
        parts.into_iter().rev().collect()
    }
}

fn name_mismatch(reader: &Type, writer: &Type) -> Finding {
    let (reader, writer) = (quote(reader.label()), quote(writer.label()));
    Finding::new(
        "NAME_MISMATCH",
        format!("the writer's type is {writer}, but the reader's is {reader}"),
        format!("keep the name, or list {writer} in the reader's \"aliases\""),
    )
}

fn type_mismatch(reader: &Type, writer: &Type) -> Finding {
    let (reader, writer) = (quote(reader.label()), quote(writer.label()));
    Finding::new(
        "TYPE_MISMATCH",
        format!("the writer can write {writer}, which a reader of {reader} cannot read"),
        "keep the type, and add a field with a default for the new type; or make the reader's \
         type a union of both",
    )
}
