//! AllocateProducerIds (key 67): allocates a block of new producer ids.

use protocol::{AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerIdsRecord};
use types::{BrokerId, ErrorCode};

use crate::Controller;
use crate::draft::Draft;

/// The number of ids in a block.
pub(crate) const BLOCK_LEN: i32 = 1000;

impl Controller {
    pub(crate) fn allocate_producer_ids(
        &self,
        request: &AllocateProducerIdsRequest,
        draft: &mut Draft,
    ) -> AllocateProducerIdsResponse {
        let failed = |code: ErrorCode| AllocateProducerIdsResponse {
            error_code: code.0,
            ..Default::default()
        };
        let id = BrokerId(request.broker_id);
        if let Err(code) = self.check_broker_epoch(id, request.broker_epoch) {
            return failed(code);
        }
        let start = self.image.next_producer_id();
        let Some(next) = start.checked_add(i64::from(BLOCK_LEN)) else {
            return failed(ErrorCode::UNKNOWN_SERVER_ERROR);
        };
        let record = ProducerIdsRecord {
            broker_id: request.broker_id,
            broker_epoch: request.broker_epoch,
            next_producer_id: next,
        };
        draft.push(record.into());
        AllocateProducerIdsResponse {
            throttle_time_ms: 0,
            error_code: 0,
            producer_id_start: start,
            producer_id_len: BLOCK_LEN,
        }
    }
}
