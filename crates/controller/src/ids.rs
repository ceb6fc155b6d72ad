//! Ids of new topics, ACLs and tokens.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use types::Uuid;

use crate::Controller;

/// Generates the topic ids of one request.
pub(crate) struct FreshIds<'a> {
    controller: &'a Controller,
    generator: ChaCha8Rng,
}

impl Controller {
    /// New topic ids. The random numbers depend on the seed, which is different for each
    /// controller, and on the number of replayed records.
    pub(crate) fn fresh_ids(&self) -> FreshIds<'_> {
        let mut generator = ChaCha8Rng::from_seed(self.seed);
        generator.set_stream(self.replayed);
        FreshIds {
            controller: self,
            generator,
        }
    }
}

impl FreshIds<'_> {
    /// Like Kafka, skips ids that start with a dash, because tools would take them for an option.
    pub fn next(&mut self) -> Uuid {
        loop {
            let mut bytes = [0; 16];
            self.generator.fill_bytes(&mut bytes);
            let id = Uuid::from_random(bytes);
            if !id.to_string().starts_with('-') && self.controller.image.topic_by_id(id).is_none() {
                return id;
            }
        }
    }
}
