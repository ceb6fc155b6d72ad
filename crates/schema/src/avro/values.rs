//! Finds where a resolution that succeeds gives the reader other values than the writer meant.
//!
//! Avro's libraries ignore logical types when they resolve, and round when they promote. This walk
//! takes the branches that a reader takes.

use std::collections::BTreeSet;

use super::{Avro, Id, Kind, Type};
use crate::compatibility::{FINDINGS_MAX, Finding};
use crate::error::quote;
use crate::limits::{Spent, Steps};
use crate::meaning::{Meaning, bytes_read_as_text};
use crate::tree::{Members, Tree, member};

const PAIR_STEPS: usize = 5;

/// Two types that resolution meets, and the way to them.
struct Place<'a> {
    reader: Id,
    writer: Id,
    outer: Option<usize>,
    step: Step<'a>,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Branch,
    Item,
    Field(&'a str),
}

pub(super) fn compare(
    reader: &Avro,
    writer: &Avro,
    steps: &mut Steps,
) -> Result<Vec<Finding>, Spent> {
    let mut places = vec![Place {
        reader: reader.root,
        writer: writer.root,
        outer: None,
        step: Step::Branch,
    }];
    let mut seen = BTreeSet::from([(reader.root, writer.root)]);
    let (mut findings, mut at) = (Vec::new(), 0);
    while at < places.len() && findings.len() < FINDINGS_MAX {
        let (read_id, written_id) = (places[at].reader, places[at].writer);
        let (read, written) = (&reader.types[read_id], &writer.types[written_id]);
        let mut inner = Vec::new();
        match (&read.kind, &written.kind) {
            (_, Kind::Union(union)) => {
                inner.extend(union.branches.iter().map(|it| (read_id, *it, Step::Branch)));
            }
            (Kind::Union(union), _) => {
                let index = reader.branch_for(union, written, |count| steps.spend(count))?;
                inner.extend(index.map(|it| (union.branches[it], written_id, Step::Branch)));
            }
            (Kind::Array(to), Kind::Array(from)) | (Kind::Map(to), Kind::Map(from)) => {
                inner.push((*to, *from, Step::Item));
            }
            (Kind::Record(to), Kind::Record(from)) => {
                steps.spend(to.fields.iter().map(|it| 1 + it.aliases.len()).sum())?;
                inner.extend(to.fields.iter().filter_map(|field| {
                    let source = &from.fields[field.sources(from).next()?];
                    Some((field.id, source.id, Step::Field(&field.name)))
                }));
            }
            _ => {}
        }
        if ![read, written]
            .iter()
            .any(|it| matches!(it.kind, Kind::Union(_)))
        {
            steps.spend(read.attributes.len() + written.attributes.len())?;
            findings.extend(change(read, written).map(|it| it.at(path(writer, &places, at))));
        }
        steps.spend(PAIR_STEPS * inner.len())?;
        inner.retain(|it| seen.insert((it.0, it.1)));
        places.extend(inner.into_iter().map(|(reader, writer, step)| Place {
            reader,
            writer,
            outer: Some(at),
            step,
        }));
        at += 1;
    }
    Ok(findings)
}

fn change(reader: &Type, writer: &Type) -> Option<Finding> {
    let is_text = |it: &Type, meaning: &Option<Meaning>| match it.kind {
        Kind::String => true,
        Kind::Bytes => meaning.is_none(),
        _ => false,
    };
    let (read, written) = (meaning(reader), meaning(writer));
    let is_text = is_text(reader, &read) && is_text(writer, &written);
    let changed = Meaning::change(read.as_ref(), written.as_ref(), is_text);
    changed.or_else(|| match (&writer.kind, &reader.kind) {
        (Kind::Int | Kind::Long, Kind::Float) | (Kind::Long, Kind::Double) => {
            let (reader, writer) = (reader.keyword(), writer.keyword());
            Some(Finding::new(
                "NUMBER_ROUNDED",
                format!("a reader of {reader} rounds the large numbers of a writer of {writer}"),
                format!(
                    "make the reader's type a union of {writer} and {reader}, or add a new field"
                ),
            ))
        }
        (Kind::Bytes, Kind::String) => Some(bytes_read_as_text()),
        _ => None,
    })
}

/// A logical type counts even if Ottla does not know it, because the reader's library may.
fn meaning(of: &Type) -> Option<Meaning> {
    let text = |members: &Members, key: &str| match member(members, key)? {
        Tree::String(text) | Tree::Number(text) => Some(text.clone()),
        _ => None,
    };
    if let Some(name) = text(&of.attributes, "logicalType") {
        return Some(Meaning::new(&name, |key| text(&of.attributes, key)));
    }
    Meaning::of_connect(&text(&of.attributes, "connect.name")?, |key| match member(
        &of.attributes,
        "connect.parameters",
    )? {
        Tree::Object(parameters) => text(parameters, key),
        _ => None,
    })
}

fn path(writer: &Avro, places: &[Place], at: usize) -> String {
    let mut trail = Vec::from_iter(std::iter::successors(Some(&places[at]), |it| {
        Some(&places[it.outer?])
    }));
    trail.reverse();
    // The branch of a union at the root gives the path its first name.
    let root = trail
        .iter()
        .take_while(|it| matches!(it.step, Step::Branch));
    let name = root
        .last()
        .and_then(|it| writer.types[it.writer].name.as_ref());
    let mut path = name.map_or("$", |it| it.short()).to_owned();
    for place in trail {
        match place.step {
            Step::Branch => {}
            Step::Item => path += "[]",
            Step::Field(name) => path += &format!(".{}", quote(name)),
        }
    }
    path
}
