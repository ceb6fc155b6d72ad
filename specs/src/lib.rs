//! All models together, for `cargo test` and `.ci/run all`.
//!
//! Each folder beside this one has the models of one subject, and builds only the cores that they step.

#[must_use]
pub fn models() -> kit::Models {
    kit::Models::from_iter([
        ottla_specs_producer::models(),
        ottla_specs_replication::models(),
        ottla_specs_quorum::models(),
        ottla_specs_transactions::models(),
        ottla_specs_groups::models(),
        ottla_specs_shares::models(),
        ottla_specs_storage::models(),
        ottla_specs_metadata::models(),
        ottla_specs_guards::models(),
    ])
}
