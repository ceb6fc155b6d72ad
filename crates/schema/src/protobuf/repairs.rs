//! Hides from the library what it would refuse, although clients can use the file, and puts it back
//! for the printer.
//!
//! | In the file | The library gets |
//! |---|---|
//! | an option that no import defines | nothing |
//! | an import without a reference | an empty file |
//! | fields whose names differ only in their spelling | stand-ins for these names |
//! | a name of an enum value that its scope has already | a stand-in |

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::{
    EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumValueDescriptor, FieldDescriptor, ReflectMessage, Value,
};

use super::walk::{self, Path};
use super::{guard, options, print};
use crate::SchemaError;

/// Marks the name of a stand-in. That of a field has the real name as its JSON name.
const STAND_IN: &str = "__stand_in";
/// These options change what a declaration means, so the library must see them.
const ESSENTIAL: [&str; 4] = [
    "allow_alias",
    "map_entry",
    "message_set_wire_format",
    "packed",
];

#[derive(Default)]
pub(super) struct Repairs {
    /// Each option is `name = value`.
    options: Vec<(Path, Vec<String>)>,
    pub(super) missing_imports: Vec<String>,
    pub(super) stand_ins: StandIns,
}

impl Repairs {
    /// Takes out the options that neither the file nor its imports define, or else all that can go.
    pub(super) fn set_options_aside(
        &mut self,
        file: &mut FileDescriptorProto,
        imports: &DescriptorPool,
        takes_all: bool,
    ) {
        let extensions = extensions(file, imports);
        let standard = file.descriptor().parent_pool().clone();
        for walk::Options { path, kind, list } in walk::options(file) {
            let full_name = format!("google.protobuf.{kind}");
            let holder = imports.get_message_by_name(&full_name);
            let holder = holder.or_else(|| standard.get_message_by_name(&full_name));
            let goes = |option: &mut UninterpretedOption| {
                let name = option.name[0].name_part.trim_start_matches('.');
                match (option.name[0].is_extension, takes_all) {
                    (true, true) => true,
                    (true, false) => !extensions.contains(&key(kind, name)),
                    (false, true) => !ESSENTIAL.contains(&name),
                    (false, false) => !holder.iter().any(|it| it.get_field_by_name(name).is_some()),
                }
            };
            let taken = list.extract_if(.., goes).map(|it| options::as_written(&it));
            self.options
                .extend(Some((path, taken.collect::<Vec<_>>())).filter(|it| !it.1.is_empty()));
        }
    }

    /// The descriptor that clients get. They could not load a missing import or an undefined option.
    pub(super) fn for_clients(&self, mut file: DynamicMessage) -> DynamicMessage {
        self.stand_ins.remove(&mut file);
        if self.missing_imports.is_empty() {
            return file;
        }
        let mut kept = BTreeMap::new();
        if let Some(Value::List(names)) = file.get_field_by_name_mut("dependency") {
            for (old, name) in (0..).zip(std::mem::take(names)) {
                if !self
                    .missing_imports
                    .iter()
                    .any(|it| name.as_str() == Some(it))
                {
                    kept.insert(old, Value::I32(names.len() as i32));
                    names.push(name);
                }
            }
        }
        for list in ["public_dependency", "weak_dependency"] {
            if let Some(Value::List(indexes)) = file.get_field_by_name_mut(list) {
                let moved = indexes.iter().filter_map(|it| kept.get(&it.as_i32()?));
                *indexes = moved.cloned().collect();
            }
        }
        file
    }

    /// The descriptor with all that the user wrote.
    pub(super) fn for_printing(&self, mut file: DynamicMessage) -> DynamicMessage {
        self.stand_ins.remove(&mut file);
        for (path, written) in &self.options {
            let holder = walk::at(&mut file, path)
                .and_then(|it| it.get_field_by_name_mut("options")?.as_message_mut());
            options::put_back(holder.expect("the options were taken from here"), written);
        }
        file
    }
}

/// Lists the options message and the name of each extension, both without their packages. If an
/// undefined option has such a name too, a further attempt sets it aside.
fn extensions(file: &FileDescriptorProto, imports: &DescriptorPool) -> BTreeSet<[String; 2]> {
    let imported = imports.all_extensions();
    let imported = imported.map(|it| key(it.containing_message().name(), it.name()));
    let own = walk::fields(file).filter(|it| it.extendee.is_some());
    imported
        .chain(own.map(|it| key(it.extendee(), it.name())))
        .collect()
}

fn key(kind: &str, name: &str) -> [String; 2] {
    [kind, name].map(|it| it.rsplit('.').next().unwrap_or(it).to_owned())
}

/// The fields and the enum values that need stand-ins.
#[derive(Default)]
pub(super) struct StandIns {
    fields: Vec<(Path, FieldDescriptorProto)>,
    /// Each value has its real name and the name of its stand-in.
    values: Vec<(Path, [String; 2])>,
}

impl StandIns {
    pub(super) fn of(
        file: &FileDescriptorProto,
        imports: &DescriptorPool,
    ) -> Result<Self, SchemaError> {
        let mut neighbours: Vec<_> = imports.file_descriptor_protos().collect();
        neighbours.retain(|it| !file.enum_type.is_empty() && it.package() == file.package());
        let values = neighbours
            .iter()
            .flat_map(|it| &it.enum_type)
            .flat_map(|it| &it.value);
        let messages = file.message_type.iter().map(|it| it.name());
        let taken = values.map(|it| it.name()).chain(messages);
        let mut values = clashing_values(&[5], &file.enum_type, taken.collect());
        let mut found = Vec::new();
        for (path, name, message) in walk::messages(file) {
            guard::check_field_names(&name, message)?;
            let taken = message.nested_type.iter().map(|it| it.name());
            let taken = taken.chain(message.field.iter().map(|it| it.name()));
            values.extend(clashing_values(
                &[&path[..], &[4]].concat(),
                &message.enum_type,
                taken.collect(),
            ));
            let mut users = BTreeMap::<_, Vec<i32>>::new();
            for (index, field) in (0..).zip(&message.field) {
                users
                    .entry((true, json_name(field)))
                    .or_default()
                    .push(index);
                if file.syntax() == "proto3" {
                    let letters = field.name().replace('_', "").to_ascii_lowercase();
                    users.entry((false, letters)).or_default().push(index);
                }
            }
            let clashing = users.into_values().filter(|it| it.len() > 1).flatten();
            found.extend(clashing.collect::<BTreeSet<_>>().into_iter().map(|index| {
                let field = message.field[index as usize].clone();
                ([&path[..], &[2, index]].concat(), field)
            }));
        }
        Ok(Self {
            fields: found,
            values,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.values.is_empty()
    }

    pub(super) fn insert(&self, file: &mut DynamicMessage) {
        self.rename_values(file, 1);
        self.rename(file, |it| {
            [format!("f{}{STAND_IN}", it.number()), it.name().to_owned()]
        });
    }

    fn remove(&self, file: &mut DynamicMessage) {
        self.rename_values(file, 0);
        self.rename(file, |it| [it.name().to_owned(), json_name(it)]);
    }

    fn rename_values(&self, file: &mut DynamicMessage, which: usize) {
        for (path, names) in &self.values {
            let value = walk::at(file, path).expect("the value was found here");
            value.set_field_by_name("name", Value::String(names[which].clone()));
        }
    }

    fn rename(&self, file: &mut DynamicMessage, names: fn(&FieldDescriptorProto) -> [String; 2]) {
        for (path, original) in &self.fields {
            let field = walk::at(file, path).expect("the field was found here");
            for (key, name) in ["name", "json_name"].into_iter().zip(names(original)) {
                field.set_field_by_name(key, Value::String(name));
            }
        }
    }
}

/// The values of all enums in one scope share their names with that scope. Java does not mind.
fn clashing_values<'a>(
    list: &[i32],
    enums: &'a [EnumDescriptorProto],
    mut taken: BTreeSet<&'a str>,
) -> Vec<(Path, [String; 2])> {
    taken.extend(enums.iter().map(|it| it.name()));
    let mut found = Vec::new();
    for (position, owner) in (0..).zip(enums) {
        for (index, value) in (0..)
            .zip(&owner.value)
            .filter(|it| taken.contains(it.1.name()))
        {
            let names = [
                value.name().to_owned(),
                value_stand_in(value.name(), owner.name()),
            ];
            found.push(([list, &[position, 2, index]].concat(), names));
        }
        taken.extend(owner.value.iter().map(|it| it.name()));
    }
    found
}

pub(super) fn value_stand_in(name: &str, enum_name: &str) -> String {
    format!("{name}{STAND_IN}_{enum_name}")
}

/// The name of an enum value in its schema.
pub fn value_name(value: &EnumValueDescriptor) -> &str {
    value.name().split(STAND_IN).next().unwrap_or_default()
}

/// The name of a field in its schema.
pub fn name(field: &FieldDescriptor) -> &str {
    match field.name().ends_with(STAND_IN) {
        true => field.json_name(),
        false => field.name(),
    }
}

fn json_name(field: &FieldDescriptorProto) -> String {
    let given = field.json_name.clone();
    given.unwrap_or_else(|| print::camel_case(field.name(), false))
}
