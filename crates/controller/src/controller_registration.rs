//! ControllerRegistration (key 70): a controller tells its addresses and the features it supports.

use metadata::{BrokerEndpoint, ControllerRegistration};
use protocol::{ControllerRegistrationRequest, ControllerRegistrationResponse};
use types::{BrokerId, ErrorCode};

use crate::Controller;
use crate::decided::Decided;
use crate::draft::Draft;
use crate::error::{Refused, fields};

impl Controller {
    pub(crate) fn register_controller(
        &self,
        request: &ControllerRegistrationRequest,
        draft: &mut Draft,
    ) -> ControllerRegistrationResponse {
        let mut decided = Decided::default();
        let registered = registration_of(request).and_then(|new| {
            if self.image.controllers().any(|old| **old == new) {
                return Ok(());
            }
            decided.take(vec![new.to_record().into()])
        });
        draft.extend(decided.into_records());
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
            .map(|it| BrokerEndpoint::new(&it.name, &it.host, it.port, it.security_protocol))
            .collect::<Result<_, _>>()
            .map_err(invalid)?,
        features: (request.features.iter())
            .map(|it| {
                (
                    it.name.detached(),
                    it.min_supported_version,
                    it.max_supported_version,
                )
            })
            .collect(),
    })
}
