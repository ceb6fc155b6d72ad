//! The topic and the schemas of a table, and the values of its rows.

use std::sync::Arc;

use connect::{Bytes, Data, Schema, Str, Struct, Type, Value};
use serde::{Deserialize, Serialize};

use super::catalog::{Column, Definition};
use super::columns::Mask;
use super::events;
use super::format::{Format, Loss};
use super::mapping::{Mapping, precision_and_scale};
use super::options::Options;
use crate::pgoutput::{Cell, Malformed, Old, Tuple};
use crate::toast;

pub(super) struct Table {
    pub definition: Definition,
    pub schema_name: Str,
    pub name: Str,
    pub topic: Str,
    pub envelope: Schema,
    /// The positions of the columns in the keys of records.
    pub key: Vec<usize>,
    /// One for each column of `key`.
    pub key_form: Vec<KeyPart>,
    /// Whether the ledger knows that the topic has records of this table.
    pub has_written: bool,
    /// Whether the old row of a change has all columns of the key.
    pub has_old_keys: bool,
    /// One for each column.
    fields: Vec<Field>,
    /// Whether each column is in the rows as it is.
    is_plain: bool,
    row_schema: Schema,
    key_schema: Option<Schema>,
}

/// What a column of a key was like when its first record was written. Converters write the schema into a key, and a
/// key with other bytes goes to another partition. So the schema does not follow a new default or a new label.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyPart {
    name: String,
    type_oid: u32,
    is_required: bool,
    default: Option<String>,
    /// The labels of an enum.
    labels: Option<String>,
}

struct Field {
    name: String,
    mapping: Mapping,
    is_shown: bool,
    /// Whether the row or the key has it.
    is_needed: bool,
    mask: Option<Mask>,
}

pub(super) struct Row {
    pub key: Data,
    pub value: Struct,
    /// The position and the text of each value that its schema cannot hold exactly.
    pub losses: Vec<(usize, Loss, String)>,
}

impl Table {
    /// `known` is the form of the keys that the topic has.
    pub fn new(definition: Definition, options: &Options, known: &[KeyPart]) -> Table {
        let full_name = format!("{}.{}", definition.schema, definition.name);
        let names = Vec::from_iter(definition.columns.iter().map(|it| it.name.as_str()));
        let empty = Schema::of(Type::Boolean);
        let mut table = Table {
            schema_name: (&definition.schema).into(),
            name: (&definition.name).into(),
            topic: options
                .names
                .topic(&definition.schema, &definition.name)
                .into(),
            key: options
                .columns
                .key(&full_name, &names)
                .unwrap_or_else(|| definition.key.clone()),
            definition,
            key_form: Vec::new(),
            has_written: false,
            has_old_keys: true,
            fields: Vec::new(),
            is_plain: true,
            envelope: empty.clone(),
            row_schema: empty,
            key_schema: None,
        };
        table.has_old_keys = table
            .key
            .iter()
            .all(|it| table.definition.columns[*it].is_identity);
        for position in &table.key {
            let column = &mut table.definition.columns[*position];
            let is_same = |it: &&KeyPart| it.name == column.name && it.type_oid == column.type_oid;
            let part = known
                .iter()
                .find(is_same)
                .cloned()
                .unwrap_or_else(|| KeyPart {
                    name: column.name.clone(),
                    type_oid: column.type_oid,
                    is_required: column.is_required,
                    default: column.default.clone(),
                    labels: None,
                });
            // The catalog knows nothing of a table that was dropped meanwhile.
            column.is_required |= part.is_required && column.type_name.is_empty();
            table.key_form.push(part);
        }
        table.build(options);
        table
    }

    /// Must get each whole row before it is read. It makes a column optional that has a null, because the
    /// column can have become `NOT NULL` after the change.
    pub fn admit(&mut self, tuple: &Tuple<'_>, options: &Options) -> Result<(), Malformed> {
        self.check_width(tuple)?;
        let mut has_changed = false;
        for (column, cell) in self.definition.columns.iter_mut().zip(tuple.clone()) {
            if column.is_required && cell == Cell::Null {
                (column.is_required, has_changed) = (false, true);
            }
        }
        if has_changed {
            self.build(options);
        }
        Ok(())
    }

    pub fn check_width(&self, tuple: &Tuple<'_>) -> Result<(), Malformed> {
        (tuple.len() == self.fields.len())
            .then_some(())
            .ok_or(Malformed)
    }

    /// Reads a row. An unchanged TOAST value comes from `old` if it is there. A value that its schema cannot hold
    /// becomes a null, and makes its column optional.
    pub fn row(
        &mut self,
        options: &Options,
        frame: &Bytes,
        tuple: &Tuple<'_>,
        old: Option<&Old<'_>>,
    ) -> Row {
        let (mut cells, mut old_cells) = (tuple.clone(), old.map(|it| it.tuple.clone()));
        let (mut losses, mut unavailable) = (Vec::new(), Vec::new());
        let value = |(position, field): (usize, &Field)| {
            let mapping = &field.mapping;
            match (cells.next(), old_cells.as_mut().and_then(Iterator::next)) {
                _ if !field.is_needed => Value::Null,
                (Some(Cell::Text(text)), _) | (Some(Cell::Unchanged), Some(Cell::Text(text))) => {
                    let value = mapping.parse(frame, text);
                    if let Some(loss) = value
                        .as_ref()
                        .map_or(Some(Loss::All), |_| mapping.format.loss(text))
                    {
                        losses.push((position, loss, String::from_utf8_lossy(text).into_owned()));
                    }
                    value.unwrap_or_default()
                }
                (Some(Cell::Unchanged), _) => {
                    unavailable.extend(field.mask.as_ref().map(|_| position));
                    toast::placeholder(&mapping.schema).unwrap_or_else(|| mapping.fallback())
                }
                (Some(Cell::Null) | None, _) => mapping.fallback(),
            }
        };
        // An iterator of known length allocates once.
        let values: Arc<[Value]> = self.fields.iter().enumerate().map(value).collect();
        let mut has_changed = false;
        for (position, ..) in losses
            .iter()
            .filter(|(at, loss, _)| *loss == Loss::All && !self.key.contains(at))
        {
            has_changed |= std::mem::take(&mut self.definition.columns[*position].is_required);
        }
        if has_changed {
            self.build(options);
            return self.row(options, frame, tuple, old);
        }
        let key = self.key_schema.as_ref().map(|schema| {
            let parts: Arc<[Value]> = self.key.iter().map(|it| values[*it].clone()).collect();
            Struct::new(schema.clone(), parts).into()
        });
        let values = if self.is_plain {
            values
        } else {
            self.project(&values, &unavailable)
        };
        Row {
            key: key.unwrap_or_default(),
            value: Struct::new(self.row_schema.clone(), values),
            losses,
        }
    }

    pub fn has_whole_key(&self, row: &Row) -> bool {
        row.losses
            .iter()
            .all(|(position, loss, _)| *loss != Loss::All || !self.key.contains(position))
    }

    /// Whether two rows have the same key. It compares texts, because NaN is not equal to itself.
    pub fn is_same_key(&self, old: &Tuple<'_>, new: &Tuple<'_>) -> bool {
        (self.key.iter()).all(|it| old.clone().zip(new.clone()).nth(*it).is_some_and(is_same))
    }

    /// Whether two rows differ only in columns that the events lack.
    pub fn shows_same(&self, old: &Tuple<'_>, new: &Tuple<'_>) -> bool {
        (old.clone().zip(new.clone()).zip(&self.fields))
            .all(|(cells, it)| !it.is_shown || is_same(cells))
    }

    /// The names of the fields of its keys.
    pub fn key_fields(&self) -> impl Iterator<Item = &str> {
        self.key.iter().map(|it| self.fields[*it].name.as_str())
    }

    pub fn needs(&self, position: usize) -> bool {
        self.fields[position].is_needed
    }

    /// The name of a column's field, unless its values are left out or masked.
    pub fn plain_field(&self, position: usize) -> Option<&str> {
        let field = &self.fields[position];
        (field.is_shown && field.mask.is_none()).then_some(&field.name)
    }

    /// Sentences about a column that has `what`.
    pub fn explain(&self, position: usize, what: &str) -> String {
        let advice = self.fields[position].mapping.format.advice();
        format!(
            "Its column {} has {what}. {advice}",
            self.definition.columns[position].name
        )
    }

    fn project(&self, values: &[Value], unavailable: &[usize]) -> Arc<[Value]> {
        let shown = self.fields.iter().enumerate().filter(|(_, it)| it.is_shown);
        let value = |(position, field): (usize, &Field)| match &field.mask {
            Some(mask) if !field.can_apply(mask) => Value::Null,
            Some(mask) if !unavailable.contains(&position) => {
                let length =
                    length(&self.definition.columns[position]).map_or(usize::MAX, |it| it as usize);
                mask.apply(&values[position], length)
            }
            _ => values[position].clone(),
        };
        shown.map(value).collect()
    }

    fn build(&mut self, options: &Options) {
        let field = |(position, column)| {
            Field::new(
                &self.definition,
                column,
                self.key.contains(&position),
                options,
            )
        };
        self.fields = self
            .definition
            .columns
            .iter()
            .enumerate()
            .map(field)
            .collect();
        // Two names can become one when they are made valid for Avro.
        let mut names = std::collections::BTreeSet::new();
        for field in &mut self.fields {
            while !names.insert(field.name.clone()) {
                field.name.push('_');
            }
        }
        self.is_plain = self
            .fields
            .iter()
            .all(|it| it.is_shown && it.mask.is_none());
        let name = |part| options.names.schema(&self.topic, part);
        let key = self
            .key
            .iter()
            .zip(&mut self.key_form)
            .map(|(position, part)| {
                let schema = part.schema(&self.definition, *position, options);
                (&self.fields[*position].name, schema)
            });
        self.key_schema =
            (!self.key.is_empty()).then(|| Schema::structure(key).name(name("Key")).build());
        let shown = self
            .fields
            .iter()
            .filter(|it| it.is_shown)
            .map(|it| (&it.name, it.shown_schema()));
        self.row_schema = Schema::structure(shown)
            .name(name("Value"))
            .optional(true)
            .build();
        self.envelope = events::envelope_schema(name("Envelope"), &self.row_schema);
    }
}

impl KeyPart {
    fn schema(&mut self, definition: &Definition, position: usize, options: &Options) -> Schema {
        let mut column = definition.columns[position].clone();
        column.is_required &= self.is_required;
        column.default.clone_from(&self.default);
        let mut schema = Field::new(definition, &column, true, options)
            .mapping
            .schema
            .to_builder();
        if let Some((_, labels)) = schema
            .parameters
            .iter_mut()
            .find(|(name, _)| name == "allowed")
        {
            *labels = self
                .labels
                .get_or_insert_with(|| labels.to_string())
                .as_str()
                .into();
        }
        schema.build()
    }
}

impl Field {
    fn new(definition: &Definition, column: &Column, is_in_key: bool, options: &Options) -> Field {
        let (table, rules) = (
            format!("{}.{}", definition.schema, definition.name),
            &options.columns,
        );
        let mut mapping = Mapping::new(
            &definition.types,
            column.type_oid,
            column.modifier,
            &options.modes,
        );
        let is_shown = rules.shows(&table, &column.name);
        let can_be_cut = mapping.schema.name.is_none()
            && matches!(mapping.schema.kind, Type::String | Type::Bytes);
        let mask = rules
            .mask(&table, &column.name)
            .filter(|it| can_be_cut || !matches!(it, Mask::Cut(_)));
        if column.is_required {
            mapping.require(column.default.as_deref().filter(|_| mask.is_none()));
        }
        if options.placeholder != toast::PLACEHOLDER
            && toast::placeholder(&mapping.schema).is_some()
        {
            mapping.add_parameter(toast::PARAMETER, &options.placeholder);
        }
        if !column.type_name.is_empty() && rules.describes(&table, &column.name, &column.type_name)
        {
            mapping.add_parameter(
                "__debezium.source.column.type",
                column.type_name.to_uppercase(),
            );
            let digits =
                precision_and_scale(column.modifier).filter(|_| column.type_name == "numeric");
            if let Some(length) = length(column).or(digits.map(|(precision, _)| precision)) {
                mapping.add_parameter("__debezium.source.column.length", length.to_string());
            }
            if let Some((_, scale)) = digits {
                mapping.add_parameter("__debezium.source.column.scale", scale.to_string());
            }
            mapping.add_parameter("__debezium.source.column.name", &column.name);
        }
        Field {
            name: options.names.field(&column.name),
            mapping,
            is_shown,
            is_needed: is_shown || is_in_key,
            mask: mask.cloned(),
        }
    }

    /// A mask for texts makes the values of other types null.
    fn can_apply(&self, mask: &Mask) -> bool {
        matches!(mask, Mask::Cut(_)) || matches!(self.mapping.format, Format::Text)
    }

    fn shown_schema(&self) -> Schema {
        let mut schema = self.mapping.schema.to_builder();
        match &self.mask {
            None => return self.mapping.schema.clone(),
            Some(Mask::Cut(length)) => {
                return schema
                    .parameter("truncateLength", length.to_string())
                    .build();
            }
            Some(mask) if self.can_apply(mask) => {
                (schema.name, schema.version) = (None, None);
                schema
                    .parameters
                    .retain(|(name, _)| name != "allowed" && name != "__ottla.type");
            }
            Some(_) => schema.optional = true,
        }
        schema.parameter("masked", "true").build()
    }
}

fn is_same((old, new): (Cell<'_>, Cell<'_>)) -> bool {
    new == Cell::Unchanged || old == new
}

/// The length of a `char` or `varchar`.
fn length(column: &Column) -> Option<i32> {
    (matches!(column.type_oid, 1042 | 1043) && column.modifier > 4).then(|| column.modifier - 4)
}
