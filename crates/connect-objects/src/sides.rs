//! The files of Confluent's S3 sink with the keys and the headers of records. Their rows match those of the values' file.

use connect::{Data, Error, Result, SinkRecord};

use crate::format::{Format, Shape, Shapes};
use crate::row::Metadata;

/// What a file has of its records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Values,
    Keys,
    Headers,
}

/// One row for one file. The value of its record is what the file gets.
pub(crate) struct Piece {
    pub side: Side,
    pub shape: Shape,
    pub record: SinkRecord,
}

pub(crate) struct Sides(Vec<(Side, Shapes)>);

impl Side {
    /// What comes before the extension of the format.
    pub fn infix(self) -> &'static str {
        match self {
            Side::Values => "",
            Side::Keys => ".keys",
            Side::Headers => ".headers",
        }
    }
}

impl Sides {
    pub fn new(formats: &[(Side, Format)]) -> Sides {
        Sides(
            formats
                .iter()
                .map(|(side, it)| (*side, Shapes::new(it.clone(), &[])))
                .collect(),
        )
    }

    /// The rows beside that of the value. Each is known to fit its file, so a bad record leaves no file a row ahead.
    pub fn of(&mut self, record: &SinkRecord) -> Result<Vec<Piece>> {
        let piece = |(side, shapes): &mut (Side, Shapes)| {
            let mut record = record.clone();
            record.record.value = match side {
                Side::Headers => Data::new(
                    &Metadata::Headers.schema(),
                    Metadata::Headers.value(&record),
                ),
                _ if record.record.key.value.is_null() => {
                    return Err(Error::bad_record(
                        "it has no key, and store.kafka.keys is true",
                    ));
                }
                _ => record.record.key.clone(),
            };
            let shape = shapes
                .of(&record)
                .and_then(|it| it.empty_content().add(&it, &record).map(|()| it));
            let shape = shape
                .map_err(|why| why.context(format_args!("{}.format.class", &side.infix()[1..])))?;
            Ok(Piece {
                side: *side,
                shape,
                record,
            })
        };
        self.0.iter_mut().map(piece).collect()
    }
}
