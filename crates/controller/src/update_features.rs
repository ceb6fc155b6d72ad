//! UpdateFeatures (key 57).
//!
//! To upgrade a cluster, restart each node with the new program, and then raise the level. The
//! controller raises a level only if every broker and voter supports it, and from then on refuses
//! brokers that do not. A level cannot be lowered, because the logs may contain records that need it.
//! The exception is `transaction.version` 2: it only tells clients which protocol to use.

use metadata::features::{METADATA_VERSION, OBJECTS_VERSION, TRANSACTION_VERSION};
use protocol::update_features_request::FeatureUpdateKey;
use protocol::update_features_response::UpdatableFeatureResult;
use protocol::{FeatureLevelRecord, UpdateFeaturesRequest, UpdateFeaturesResponse};
use types::ErrorCode;

use crate::Controller;
use crate::draft::Draft;
use crate::error::Refused;

/// Kafka's features that this version does not support. Their level is 0.
const NOT_YET: &[&str] = &["eligible.leader.replicas.version", "kraft.version"];

/// The `upgrade_type` that allows no downgrade.
const UPGRADE: i8 = 1;

impl Controller {
    /// If one feature is refused, none is changed.
    pub(crate) fn update_features(
        &self,
        request: &UpdateFeaturesRequest,
        draft: &mut Draft,
    ) -> UpdateFeaturesResponse {
        let refused = request
            .feature_updates
            .iter()
            .find_map(|update| self.update(update).err());
        if let Some(refused) = refused {
            let (error_code, error_message) = refused.fields();
            return UpdateFeaturesResponse {
                error_code,
                error_message,
                ..Default::default()
            };
        }
        for update in request
            .feature_updates
            .iter()
            .filter(|_| !request.validate_only)
        {
            if update.max_version_level != draft.image().feature_level(&update.feature) {
                let record = FeatureLevelRecord {
                    name: update.feature.detached(),
                    feature_level: update.max_version_level,
                };
                draft.push(record.into());
                if *update.feature == *OBJECTS_VERSION {
                    draft.extend(draft.image().custody_records(self.image.custody()));
                }
            }
        }
        let results = (request.feature_updates.iter())
            .map(|update| UpdatableFeatureResult {
                feature: update.feature.clone(),
                ..Default::default()
            })
            .collect();
        UpdateFeaturesResponse {
            error_message: None,
            results,
            ..Default::default()
        }
    }

    /// Refuses records of ACLs, users, tokens and quotas while a node may run that cannot read them.
    ///
    /// Such versions know no feature but `metadata.version`, so a level of any other keeps them out.
    pub(crate) fn check_security_level(&self) -> Result<(), Refused> {
        let mut features = self.image.features().iter();
        if features.any(|(name, level)| **name != *METADATA_VERSION && *level > 0) {
            return Ok(());
        }
        let why = "Nodes of an older version cannot read this change. Restart all nodes with this \
                   version, and run `ottla cluster upgrade`.";
        Err(Refused::new(ErrorCode::UNSUPPORTED_VERSION, why))
    }

    fn update(&self, update: &FeatureUpdateKey) -> Result<(), Refused> {
        let (name, level) = (&update.feature, update.max_version_level);
        let refused = |why: String| {
            let message = format!(
                "The update failed for all features since the following feature had an error: \
                 Invalid update version {level} for feature {name}. {why}"
            );
            Err(Refused::new(ErrorCode::INVALID_UPDATE_VERSION, message))
        };
        if !(1..=3).contains(&update.upgrade_type) {
            return refused("The controller does not support the given upgrade type.".into());
        }
        if level < 0 {
            return refused("A feature version cannot be less than 0.".into());
        }
        let me = self.image.node_id();
        match self.features.iter().find(|feature| feature.name == &**name) {
            Some(f) if (f.level_min..=f.level_max).contains(&level) => self
                .check_downgrade(update)
                .and_then(|()| self.check_nodes(name, level))
                .or_else(refused),
            Some(f) => refused(format!(
                "Local controller {me} only supports versions {}-{}",
                f.level_min, f.level_max
            )),
            None if level == 0 && NOT_YET.contains(&&**name) => Ok(()),
            None if level == 0 => refused(format!("Feature {name} not found.")),
            None => refused(format!(
                "Local controller {me} does not support this feature."
            )),
        }
    }

    fn check_downgrade(&self, update: &FeatureUpdateKey) -> Result<(), String> {
        let (name, level) = (&*update.feature, update.max_version_level);
        if level >= self.image.feature_level(name) {
            Ok(())
        } else if (name, level) != (TRANSACTION_VERSION, 1) {
            Err("Only transaction.version can be lowered, and only to 1.".into())
        } else if update.upgrade_type == UPGRADE && !update.allow_downgrade {
            Err("This is a downgrade, so ask for a downgrade.".into())
        } else {
            Ok(())
        }
    }

    pub(crate) fn check_nodes(&self, name: &str, level: i16) -> Result<(), String> {
        let is_known =
            |id| id == self.image.node_id() || self.image.controllers().any(|it| it.id == id);
        match self.voters.iter().find(|id| !is_known(**id)) {
            Some(id) => Err(format!(
                "Controller {id} has not registered, and may not support this feature"
            )),
            None => self.check_registered_nodes(name, level),
        }
    }

    pub(crate) fn check_registered_nodes(&self, name: &str, level: i16) -> Result<(), String> {
        let brokers = self
            .image
            .brokers()
            .map(|it| ("Broker", it.id, &it.features));
        // A controller stays registered after its removal, so only voters count.
        let controllers = (self.image.controllers())
            .filter(|it| it.id != self.image.node_id() && self.voters.contains(&it.id))
            .map(|it| ("Controller", it.id, &it.features));
        for (role, id, features) in brokers.chain(controllers) {
            let found = features.iter().find(|it| *it.name == *name);
            let (min, max) = found.map_or((0, 0), |it| it.levels.clone().into_inner());
            if !(min..=max).contains(&level) {
                return Err(format!("{role} {id} only supports versions {min}-{max}"));
            }
        }
        Ok(())
    }
}
