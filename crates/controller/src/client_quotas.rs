//! AlterClientQuotas (key 49, KIP-546).

use std::collections::BTreeSet;

use metadata::quota_record;
use protocol::alter_client_quotas_request::{EntryData, OpData};
use protocol::alter_client_quotas_response as response;
use protocol::{AlterClientQuotasRequest, AlterClientQuotasResponse, MetadataRecord};
use security::quota::{Entity, Kind, Rate};

use crate::Controller;
use crate::decided::Decided;
use crate::draft::Draft;
use crate::error::{Refused, fields};

impl Controller {
    pub(crate) fn alter_client_quotas(
        &self,
        request: &AlterClientQuotasRequest,
        draft: &mut Draft,
    ) -> AlterClientQuotasResponse {
        let mut decided = Decided::default();
        let entries = request.entries.iter().map(|entry| {
            let records = records(entry).map_err(Refused::request);
            let records = self.check_security_level().and(records);
            let (error_code, error_message) = fields(records.and_then(|it| decided.take(it)));
            let entity = entry.entity.iter().map(|it| response::EntityData {
                entity_type: it.entity_type.clone(),
                entity_name: it.entity_name.clone(),
            });
            response::EntryData {
                error_code,
                error_message,
                entity: entity.collect(),
            }
        });
        let entries = entries.collect();
        if !request.validate_only {
            draft.extend(decided.into_records());
        }
        AlterClientQuotasResponse {
            throttle_time_ms: 0,
            entries,
        }
    }
}

fn records(entry: &EntryData) -> Result<Vec<MetadataRecord>, String> {
    let entity = Entity::from_parts(
        entry
            .entity
            .iter()
            .map(|it| (&it.entity_type, &it.entity_name)),
    )?;
    let mut named = BTreeSet::new();
    let record = |op: &OpData| {
        let (kind, key) = (Kind::of(&entity, &op.key)?, &op.key);
        if !named.insert(kind) {
            return Err(format!("Duplicate quota key {key}"));
        }
        if op.remove {
            return Ok(quota_record(&entity, kind, None));
        }
        let rate =
            Rate::new(op.value).ok_or_else(|| format!("Quota {key} must be greater than 0"))?;
        if op.value.fract() != 0.0 && !matches!(kind, Kind::RequestTime | Kind::Mutations) {
            return Err(format!("Quota {key} must be a whole number"));
        }
        Ok(quota_record(&entity, kind, Some(rate)))
    };
    entry.ops.iter().map(record).collect()
}
