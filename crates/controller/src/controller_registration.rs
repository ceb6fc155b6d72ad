//! ControllerRegistration (key 70): a controller tells its addresses, the features it supports, and
//! what its file says (see `files`). UnregisterController (key 94) ends that registration (KIP-1312).

use metadata::{BrokerEndpoint, ControllerRegistration};
use protocol::{
    ControllerRegistrationRequest, ControllerRegistrationResponse, UnregisterControllerRequest,
    UnregisterControllerResponse,
};
use types::{BrokerId, ErrorCode, Mono};

use crate::Controller;
use crate::decided::is_small;
use crate::draft::Draft;
use crate::error::{Refused, fields};
use crate::sessions::Sessions;

/// A registration stays until an operator ends it, so their number is limited.
const CONTROLLERS_MAX: usize = 256;

impl Controller {
    pub(crate) fn register_controller(
        &self,
        request: &ControllerRegistrationRequest,
        draft: &mut Draft,
        sessions: &mut Sessions,
        _now: Mono,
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
        if self.follow_files(draft, &mut sessions.roll_call) {
            self.follow_settings(draft);
        }
        let (error_code, error_message) = fields(registered);
        ControllerRegistrationResponse {
            throttle_time_ms: 0,
            error_code,
            error_message,
        }
    }

    pub(crate) fn unregister_controller(
        &self,
        request: &UnregisterControllerRequest,
        draft: &mut Draft,
    ) -> UnregisterControllerResponse {
        let id = BrokerId(request.controller_id);
        let unregistered = if id == self.image.node_id() || self.voters.contains(&id) {
            let why = format!("Controller {id} is a voter. Remove it from the quorum first.");
            Err(Refused::request(why))
        } else if self.image.controllers().any(|it| it.id == id) {
            draft.push(ControllerRegistration::tombstone(id).to_record().into());
            Ok(())
        } else {
            let why = format!("Controller {id} is not registered.");
            Err(Refused::new(ErrorCode::CONTROLLER_ID_NOT_REGISTERED, why))
        };
        let (error_code, error_message) = fields(unregistered);
        UnregisterControllerResponse {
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
    let registration = ControllerRegistration {
        id: BrokerId(request.controller_id),
        incarnation_id: request.incarnation_id,
        endpoints: (request.listeners.iter())
            .map(BrokerEndpoint::try_from)
            .collect::<Result<_, _>>()
            .map_err(invalid)?,
        features: request.features.iter().map(Into::into).collect(),
    };
    if registration.is_tombstone() {
        return Err(invalid("The registration is empty.".into()));
    }
    Ok(registration)
}
