//! How the keys of a topic are spread over its partitions.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

pub use client::Partitioner;

use crate::state::spec::StoreSpec;

/// The partitioner of each store of a topology. The handles of stores exist before `build` knows it.
#[derive(Clone, Default)]
pub(crate) struct StorePartitioners(Arc<OnceLock<BTreeMap<String, Partitioner>>>);

impl StorePartitioners {
    pub fn set(&self, stores: &[StoreSpec]) {
        let entry = |it: &StoreSpec| (it.name.clone(), it.partitioner.clone());
        self.0.get_or_init(|| stores.iter().map(entry).collect());
    }

    pub fn of(&self, store: &str) -> Option<&Partitioner> {
        self.0.get()?.get(store)
    }
}
