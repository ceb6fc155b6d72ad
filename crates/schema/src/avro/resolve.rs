//! The specification's schema resolution: rewrites a writer's payload as one of the reader.

use super::encode::write_bytes;
use super::input::{Blocks, Input};
use super::{Avro, Id, Kind, Record, Type, Union};
use crate::limits::{check_output, deeper, output_bytes_max};
use crate::{DataError, varint};

type Result<T> = std::result::Result<T, DataError>;

/// The reader's defaults and branches take steps that the payload does not pay for.
const READER_STEPS: usize = 1_000_000;

impl Avro {
    pub(crate) fn resolve(&self, writer: &Self, payload: &[u8]) -> Result<Vec<u8>> {
        let mut resolver = Resolver {
            reader: self,
            writer,
            input: Input::new(payload),
            out: Vec::with_capacity(payload.len()),
            out_bytes_max: output_bytes_max(payload.len()),
        };
        resolver.input.steps.grant(READER_STEPS);
        resolver.value(self.root, writer.root, 0)?;
        resolver.input.finish()?;
        Ok(resolver.out)
    }
}

struct Resolver<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    input: Input<'a>,
    out: Vec<u8>,
    out_bytes_max: usize,
}

impl Resolver<'_> {
    fn value(&mut self, reader_id: Id, writer_id: Id, depth: usize) -> Result<()> {
        let (reader, writer) = (&self.reader.types[reader_id], &self.writer.types[writer_id]);
        self.input.steps.spend(reader.name_steps())?;
        check_output(self.out.len(), self.out_bytes_max)?;
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(union)) => {
                let branch = self.input.branch(union)?;
                self.value(reader_id, branch, depth)
            }
            (Kind::Union(union), _) => {
                let index = self.branch(union, writer)?;
                varint::write(index as i64, &mut self.out);
                self.value(union.branches[index], writer_id, depth)
            }
            _ if !reader.answers_to(writer) => Err(mismatch(reader, writer)),
            (Kind::Array(to), Kind::Array(from)) => self.items(*to, *from, false, deeper(depth)?),
            (Kind::Map(to), Kind::Map(from)) => self.items(*to, *from, true, deeper(depth)?),
            (Kind::Record(to), Kind::Record(from)) => self.record(to, from, deeper(depth)?),
            _ => self.scalar(reader, writer_id),
        }
    }

    fn scalar(&mut self, reader: &Type, writer_id: Id) -> Result<()> {
        let writer = &self.writer.types[writer_id];
        let (input, out) = (&mut self.input, &mut self.out);
        match (&reader.kind, &writer.kind) {
            (Kind::Enum(to), Kind::Enum(from)) => {
                let symbol = input.symbol(from)?;
                let index = to
                    .by_name
                    .get(symbol)
                    .copied()
                    .or(to.default)
                    .ok_or_else(|| {
                        DataError::new(format!(
                            "the reader has neither the symbol {symbol} nor a default"
                        ))
                    })?;
                varint::write(index as i64, out);
            }
            (Kind::Fixed(to), Kind::Fixed(from)) if to != from => {
                return Err(DataError::new(format!(
                    "the writer has {from} bytes, the reader {to}"
                )));
            }
            (Kind::Float, Kind::Int | Kind::Long) => {
                out.extend((input.long()? as f32).to_le_bytes())
            }
            (Kind::Double, Kind::Int | Kind::Long) => {
                out.extend((input.long()? as f64).to_le_bytes());
            }
            (Kind::Double, Kind::Float) => {
                out.extend(f64::from(f32::from_le_bytes(input.array()?)).to_le_bytes());
            }
            (Kind::String, Kind::Bytes) => write_bytes(input.string()?.as_bytes(), out),
            _ if reader.has_kind_of(writer) || reader.promotes(writer) => {
                out.extend(input.skip(self.writer, writer_id, 0)?);
            }
            _ => return Err(mismatch(reader, writer)),
        }
        Ok(())
    }

    fn branch(&mut self, union: &Union, writer: &Type) -> Result<usize> {
        let spend = |steps| self.input.steps.spend(steps);
        (self.reader.branch_for(union, writer, spend)?)
            .ok_or_else(|| DataError::new(format!("the reader's union lacks {}", writer.label())))
    }

    fn items(&mut self, to: Id, from: Id, has_keys: bool, depth: usize) -> Result<()> {
        let (start, mut count, mut blocks) = (self.out.len(), 0, Blocks::default());
        while let Some(index) = self.input.next_item(&mut blocks)? {
            let key = has_keys.then(|| self.input.string()).transpose()?;
            if let Some(key) = key {
                write_bytes(key.as_bytes(), &mut self.out);
            }
            self.value(to, from, depth).map_err(|error| match key {
                Some(key) => error.in_field(key),
                None => error.in_item(index),
            })?;
            count += 1;
        }
        if count > 0 {
            let mut header = Vec::new();
            varint::write(count, &mut header);
            self.out.splice(start..start, header);
        }
        self.out.push(0);
        Ok(())
    }

    fn record(&mut self, to: &Record, from: &Record, depth: usize) -> Result<()> {
        let mut targets = vec![None; from.fields.len()];
        for (position, field) in to.fields.iter().enumerate() {
            self.input.steps.spend(1 + field.aliases.len())?;
            if let Some(source) = field.sources(from).next()
                && (targets[source].is_none() || field.name == from.fields[source].name)
            {
                targets[source] = Some(position);
            }
        }
        // The fields are converted in the writer's order, and then copied in the reader's.
        let start = self.out.len();
        let mut ranges = vec![None; to.fields.len()];
        for (field, target) in from.fields.iter().zip(targets) {
            let before = self.out.len() - start;
            let read = match target {
                Some(target) => self.value(to.fields[target].id, field.id, depth),
                None => self.input.skip(self.writer, field.id, depth).map(drop),
            };
            read.map_err(|it| it.in_field(&field.name))?;
            if let Some(target) = target {
                ranges[target] = Some(before..self.out.len() - start);
            }
        }
        let converted = self.out.split_off(start);
        for (field, range) in to.fields.iter().zip(ranges) {
            let (steps, out) = (&mut self.input.steps, &mut self.out);
            let written = match (range, &field.default) {
                (Some(range), _) => {
                    out.extend(&converted[range]);
                    Ok(())
                }
                (None, Some(default)) => self.reader.encode_default(field.id, default, steps, out),
                (None, None) => Err(DataError::new("the writer lacks it, and it has no default")),
            };
            written.map_err(|it| it.in_field(&field.name))?;
        }
        Ok(())
    }
}

fn mismatch(reader: &Type, writer: &Type) -> DataError {
    let (reader, writer) = (reader.label(), writer.label());
    DataError::new(format!(
        "the record has {writer}, which a reader of {reader} cannot read"
    ))
}
