//! Decides whether a reader's messages read what a writer's messages wrote.
//!
//! Messages are matched by name, and fields by number. Imported messages are compared, too, where
//! a field of both sides uses them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::{Protobuf, repairs, values};
use crate::compatibility::{FINDINGS_MAX, Finding};
use crate::limits::{Spent, Steps};

const FIELD_STEPS: usize = 20;
/// A message of these packages has a meaning that its namesake elsewhere need not have.
const WELL_KNOWN: [&str; 3] = ["google.protobuf", "google.type", "confluent.type"];

pub(crate) fn compare(
    reader: &Protobuf,
    writer: &Protobuf,
    steps: &mut Steps,
) -> Result<Vec<Finding>, Spent> {
    let (reader, writer) = (&reader.counted_file(), &writer.counted_file());
    if reader.package_name() != writer.package_name() {
        let (reader, writer) = (reader.package_name(), writer.package_name());
        let reason = format!("the writer's package is {writer:?}, but the reader's is {reader:?}");
        let remedy = "keep the package, or use another subject";
        return Ok(vec![
            Finding::new("PACKAGE_CHANGED", reason, remedy).at("package"),
        ]);
    }
    let mut comparison = Comparison::default();
    for written in declared_messages(writer) {
        let name = written.full_name();
        match reader.parent_pool().get_message_by_name(name) {
            Some(read) => comparison.enqueue(read, written),
            None => comparison.add(
                name,
                "MESSAGE_REMOVED",
                "the writer has this message, but the reader lacks it",
                "keep the message, and mark it with `option deprecated = true`",
            ),
        }
    }
    while let Some((read, written)) = comparison.queue.pop_front()
        && comparison.findings.len() < FINDINGS_MAX
    {
        steps.spend(FIELD_STEPS * (1 + written.fields().len()))?;
        steps.spend(read.fields().map(|it| symbol_count(&it)).sum())?;
        comparison.message(&read, &written);
    }
    Ok(comparison.findings)
}

/// The values of the enum in a field, or in its map.
fn symbol_count(field: &FieldDescriptor) -> usize {
    match field.kind() {
        Kind::Enum(list) => list.values().len(),
        Kind::Message(entry) if field.is_map() => symbol_count(&entry.map_entry_value_field()),
        _ => 0,
    }
}

/// A map's entry, a group and the copy of a group come and go with their field.
fn declared_messages(file: &prost_reflect::FileDescriptor) -> Vec<MessageDescriptor> {
    let mut all: Vec<_> = file.messages().collect();
    let mut next = 0;
    while let Some(outer) = all.get(next).cloned() {
        let groups = outer.fields().filter(FieldDescriptor::is_group);
        let groups: BTreeSet<_> = groups.map(|it| kind_name(&it.kind())).collect();
        all.extend(outer.child_messages().filter(|it| {
            let name = it.full_name();
            let original = name.strip_suffix('_').unwrap_or(name);
            !it.is_map_entry() && !groups.contains(name) && !groups.contains(original)
        }));
        next += 1;
    }
    all
}

#[derive(Default)]
struct Comparison {
    queue: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    seen: BTreeSet<[String; 2]>,
    findings: Vec<Finding>,
}

impl Comparison {
    fn enqueue(&mut self, read: MessageDescriptor, written: MessageDescriptor) {
        if self
            .seen
            .insert([&read, &written].map(|it| it.full_name().to_owned()))
        {
            self.queue.push_back((read, written));
        }
    }

    fn add(&mut self, path: &str, rule: &'static str, reason: impl Into<String>, remedy: &str) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings
                .push(Finding::new(rule, reason, remedy).at(path));
        }
    }

    fn message(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let reader_oneofs: BTreeSet<_> = reader.oneofs().map(|it| it.name().to_owned()).collect();
        // A oneof can go as a whole. If it stays, a reader takes a removed field for "none is set".
        let stays = |old: &OneofDescriptor| {
            reader_oneofs.contains(old.name())
                || old
                    .fields()
                    .any(|it| reader.get_field(it.number()).is_some())
        };
        let staying = writer.oneofs().filter(stays);
        let staying: BTreeSet<_> = staying.map(|it| it.name().to_owned()).collect();
        for written in writer.fields() {
            let read = reader.get_field(written.number());
            if let Some(read) = &read {
                self.field(read, &written);
            }
            if let Some(namesake) = reader.get_field_by_name(written.name())
                && namesake.number() != written.number()
                && let Some(found) = values::renumbered(
                    &namesake,
                    &written,
                    describe(&namesake) == describe(&written),
                )
            {
                self.add(&path(&namesake), found.rule, found.reason, &found.remedy);
            }
            if is_required(&written) && !read.as_ref().is_some_and(is_required) {
                self.add(
                    &path(&written),
                    "REQUIRED_FIELD_REMOVED",
                    "the writer requires this field, but the reader does not",
                    "keep a required field as it is",
                );
            }
            if let Some(old) =
                oneof(&written).filter(|it| read.is_none() && staying.contains(it.name()))
            {
                self.add(
                    &path(&written),
                    "ONEOF_FIELD_REMOVED",
                    format!("the reader's oneof {} lacks this field", old.name()),
                    "keep the field in its oneof, and mark it with `[deprecated = true]`",
                );
            }
        }
        for read in reader.fields().filter(is_required) {
            if !writer
                .get_field(read.number())
                .as_ref()
                .is_some_and(is_required)
            {
                self.add(
                    &path(&read),
                    "REQUIRED_FIELD_ADDED",
                    "the reader requires this field, but the writer can leave it out",
                    "make the field optional",
                );
            }
        }
        self.oneofs(reader, writer);
    }

    /// A reader keeps one field of a oneof, so the writer must not be able to set two of them.
    fn oneofs(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let existing: BTreeSet<_> = writer.oneofs().map(|it| it.name().to_owned()).collect();
        for new in reader.oneofs() {
            let mut origins = BTreeMap::new();
            for written in new.fields().filter_map(|it| writer.get_field(it.number())) {
                let origin =
                    oneof(&written).map_or(written.name().to_owned(), |it| it.name().into());
                origins.insert(origin, repairs::name(&written).to_owned());
            }
            let mut names = origins.values();
            let (Some(first), Some(second)) = (names.next(), names.next()) else {
                continue;
            };
            let rule = if existing.contains(new.name()) {
                "FIELD_MOVED_TO_EXISTING_ONEOF"
            } else {
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
            };
            self.add(
                new.full_name(),
                rule,
                format!(
                    "the writer can set both {first} and {second}, but the reader keeps only one"
                ),
                "leave the fields where they are, and give the oneof fields with new numbers",
            );
        }
    }

    fn field(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        let (read, written) = (reader.kind(), writer.kind());
        let is_packable = !matches!(written, Kind::String | Kind::Bytes | Kind::Message(_));
        let rule = match (&read, &written) {
            (Kind::Message(read), Kind::Message(written)) if reader.is_map() && writer.is_map() => {
                let entry: Vec<_> = read.fields().zip(written.fields()).collect();
                entry
                    .iter()
                    .find_map(|(read, written)| self.kinds(&read.kind(), &written.kind()))
            }
            _ if reader.is_group() != writer.is_group() => Some("FIELD_KIND_CHANGED"),
            _ => self.kinds(&read, &written).or_else(|| {
                // As in other registries, only a number without a label may become repeated.
                let has_label = writer.is_list() || writer.supports_presence();
                // A reader of a single value keeps the last of a list.
                ((is_packable && has_label || writer.is_list())
                    && reader.is_list() != writer.is_list())
                .then_some("FIELD_LABEL_CHANGED")
            }),
        };
        if let Some(rule) = rule {
            let (number, read, written) = (writer.number(), describe(reader), describe(writer));
            self.add(
                &path(reader),
                rule,
                format!(
                    "the field {number} is {written} for the writer, but {read} for the reader"
                ),
                "keep the type, or reserve this number and add a field with a new one",
            );
        } else if let Some(found) = values::change(reader, writer) {
            self.add(&path(reader), found.rule, found.reason, &found.remedy);
        }
    }

    /// Returns the rule that a change of type breaks.
    fn kinds(&mut self, reader: &Kind, writer: &Kind) -> Option<&'static str> {
        match (reader, writer) {
            (Kind::Message(read), Kind::Message(written)) => {
                // An imported message may move to another package.
                let [new, old] =
                    [read, written].map(|it| &it.full_name()[it.package_name().len()..]);
                let is_well_known =
                    [read, written].map(|it| WELL_KNOWN.contains(&it.package_name()));
                if new.trim_start_matches('.') != old.trim_start_matches('.')
                    || is_well_known[0] != is_well_known[1]
                {
                    return Some("FIELD_NAMED_TYPE_CHANGED");
                }
                self.enqueue(read.clone(), written.clone());
                None
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => Some("FIELD_KIND_CHANGED"),
            _ if encoding(reader) != encoding(writer) => Some("FIELD_SCALAR_KIND_CHANGED"),
            _ => (!values::holds(reader, writer)).then_some("FIELD_RANGE_CHANGED"),
        }
    }
}

/// Returns one type for all types that read each other's bytes.
fn encoding(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other.clone(),
    }
}

fn path(field: &FieldDescriptor) -> String {
    let message = field.parent_message();
    format!("{}.{}", message.full_name(), repairs::name(field))
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field
        .containing_oneof()
        .filter(|_| !field.field_descriptor_proto().proto3_optional())
}

fn describe(field: &FieldDescriptor) -> String {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            let types: Vec<_> = entry.fields().map(|it| kind_name(&it.kind())).collect();
            format!("map<{}>", types.join(", "))
        }
        kind => {
            let label = if field.is_list() { "repeated " } else { "" };
            format!(
                "{label}{}{}",
                if field.is_group() { "group " } else { "" },
                kind_name(&kind)
            )
        }
    }
}

fn kind_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => message.full_name().to_owned(),
        Kind::Enum(list) => list.full_name().to_owned(),
        scalar => format!("{scalar:?}"),
    }
}
