//! The converters that need no other system.

pub(crate) mod binary;
mod bytes;
mod header;
mod json;
mod number;
mod string;

pub(crate) use header::typed_header;
pub use json::write_json;

use crate::{Converter, Definition, Part, Plugin, Setting};

pub(crate) fn all() -> Vec<Plugin<dyn Converter, Part>> {
    let others = [
        binary::plugin(),
        bytes::plugin(),
        string::plugin(),
        json::plugin(),
        header::plugin(),
    ];
    others.into_iter().chain(number::plugins()).collect()
}

/// Files often keep the settings of another converter, which Java's converters ignore.
fn definition(settings: impl IntoIterator<Item = Setting>) -> Definition {
    Definition::new(settings)
        .harmless(
            &["schemas.enable"],
            "Only JsonConverter writes schemas into records.",
        )
        .harmless(
            &[
                "schema.registry.",
                "basic.auth.",
                "auto.register.schemas",
                "enhanced.avro.schema.support",
            ],
            "This converter uses no registry.",
        )
        .harmless(
            &["converter.type"],
            "The worker tells a converter what it converts.",
        )
}
