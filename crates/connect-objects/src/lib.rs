//! `ObjectSink` writes records as JSON lines or Parquet to a bucket or a folder, exactly once.
//!
//! A store has no transactions, so the committed offsets carry the protocol. The sink collects a range of
//! each partition in memory. It commits an announcement of that range, uploads its files, and commits its
//! end. The group refuses the commits of a zombie, so a zombie can only upload what is announced. A task
//! that finds an announcement finishes the same range under the same names.
//!
//! | Module | Content |
//! |---|---|
//! | `sink` | that protocol, and when a range ends |
//! | `range` | the files of a range, their names, and the announcement |
//! | `folders` | the folder of each record |
//! | `changes` | the rows for deletes and truncations |
//! | `sides` | the files with keys and headers |
//! | `row` | what a file has of each record |
//! | `format`, `parquet`, `avro` | the content of a file |
//! | `settings`, `store` | the settings, and the store that they name |
//! | `s3_sink` | the settings of Confluent's S3 sink |

#![warn(missing_docs)]

mod sink;

mod folders;
mod range;

mod changes;
mod sides;

mod avro;
mod format;
mod parquet;
mod row;

mod s3_sink;
mod settings;
mod store;

pub use sink::ObjectSink;
pub use store::{CloudRole, OwnStore};
