//! The integration tests of this crate. They are one program, because each program costs a link.

mod image;
mod kafka_keys;
mod promises;
mod settings;
mod settings_page;
