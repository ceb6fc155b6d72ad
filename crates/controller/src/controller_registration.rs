//! ControllerRegistration (key 70): a controller tells its addresses and the features it supports.

use metadata::{BrokerEndpoint, ControllerRegistration};
use protocol::{ControllerRegistrationRequest, ControllerRegistrationResponse};
use types::{BrokerId, ErrorCode};

use crate::Controller;
use crate::decided::is_small;
use crate::draft::Draft;
use crate::error::{Refused, fields};

/// Kafka 4.3 has no record that ends such a registration, so their number is limited.
const CONTROLLERS_MAX: usize = 256;

impl Controller {
    pub(crate) fn register_controller(
        &self,
        request: &ControllerRegistrationRequest,
        draft: &mut Draft,
    ) -> ControllerRegistrationResponse {
        let registered = registration_of(request).and_then(|new| {
            if self.image.controllers().any(|old| **old == new) {
                return Ok(());
            }
            let others = self.image.controllers().filter(|old| old.id != new.id);
            let record = new.to_record().into();
            if others.count() >= CONTROLLERS_MAX || !is_small(&record) {
                let why = "The registration is too large, or too many controllers have registered.";
                return Err(Refused::new(ErrorCode::INVALID_REGISTRATION, why));
            }
            draft.push(record);
            Ok(())
        });
        let (error_code, error_message) = fields(registered);
        ControllerRegistrationResponse {
            throttle_time_ms: 0,
            error_code,
            error_message,
        }
    }
}

fn registration_of(
    request: &ControllerRegistrationRequest,
) -> Result<ControllerRegistration, Refused> {
    let invalid = |why: String| Refused::new(ErrorCode::INVALID_REGISTRATION, why);
    if request.controller_id < 0 {
        return Err(invalid("A node id cannot be negative.".into()));
    }
    Ok(ControllerRegistration {
        id: BrokerId(request.controller_id),
        incarnation_id: request.incarnation_id,
        endpoints: (request.listeners.iter())
            .map(BrokerEndpoint::try_from)
            .collect::<Result<_, _>>()
            .map_err(invalid)?,
        features: request.features.iter().map(Into::into).collect(),
    })
}
