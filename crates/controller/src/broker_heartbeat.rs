//! BrokerHeartbeat (key 63): a broker reports that it is alive, which of its directories have
//! failed, which brokers it misses, and whether it wants to be fenced or to stop.
//!
//! Difference from Kafka 4.3.1: a controlled shutdown takes one heartbeat. Its answer comes when the
//! new leaders are committed. Kafka also waits for the next heartbeat of every other broker.

use metadata::BrokerRegistration;
use protocol::{BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationChangeRecord};
use types::{BrokerId, ErrorCode, Mono, sometimes};

use crate::Controller;
use crate::draft::Draft;
use crate::sessions::{Sessions, change_of};

/// With this broker epoch, a heartbeat only asks whether the broker is registered. If it is, the
/// answer is `STALE_BROKER_EPOCH`. Kafka and earlier versions always answer that.
pub const NO_SESSION: i64 = -2;

impl Controller {
    pub(crate) fn broker_heartbeat(
        &self,
        request: &BrokerHeartbeatRequest,
        draft: &mut Draft,
        sessions: &mut Sessions,
        now: Mono,
    ) -> BrokerHeartbeatResponse {
        let id = BrokerId(request.broker_id);
        let broker = match self.check_broker_epoch(id, request.broker_epoch) {
            Ok(broker) => broker,
            Err(code) => {
                sometimes!(Common: "a heartbeat comes from an old broker epoch");
                return BrokerHeartbeatResponse {
                    error_code: code.0,
                    ..Default::default()
                };
            }
        };
        let mut log_dirs = broker.log_dirs.clone();
        log_dirs.retain(|dir| !request.offline_log_dirs.contains(dir));
        // A shutdown is final: a late heartbeat from before it must not bring the broker back.
        let should_shut_down =
            request.want_shut_down || broker.in_controlled_shutdown || log_dirs.is_empty();
        if !log_dirs.is_empty() && log_dirs != broker.log_dirs {
            sometimes!(Uncommon: "a broker reports a failed log directory");
            tracing::warn!(
                event = "log_dir_failed",
                broker = id.0,
                "a log directory has failed: its replicas are offline"
            );
            draft.push(
                BrokerRegistrationChangeRecord {
                    log_dirs,
                    ..change_of(broker)
                }
                .into(),
            );
            draft.change_replicas_of(id, |change| change.lost_a_directory(id));
        }
        let is_caught_up = sessions.is_caught_up(broker, request.current_metadata_offset);
        self.renew_session(sessions, id, now);
        (sessions.stalls).note_progress(id, request.current_metadata_offset);
        sometimes!(Uncommon: "all log directories of a broker have failed"
            if request.offline_log_dirs.len() >= broker.log_dirs.len());
        if should_shut_down {
            self.shut_down(broker, draft, sessions);
        } else if request.want_fence {
            sometimes!(Uncommon: "a serving broker asks to be fenced" if !broker.fenced);
            if sessions.stalls.ask(draft, self.next_offset(), broker, now) {
                self.fence(draft, sessions, &[id], "it has asked for it");
            }
        } else if broker.fenced && is_caught_up {
            self.unfence(draft, sessions, broker, now);
        }
        let reachability = &mut sessions.reachability;
        reachability.note(&self.image, id, &request.ottla_silent_leaders, now);
        reachability.check(broker, draft, now);
        sessions.roll_call.note(id);
        if self.follow_files(draft, &mut sessions.roll_call) {
            self.follow_settings(draft);
        }
        BrokerHeartbeatResponse {
            throttle_time_ms: 0,
            error_code: 0,
            is_caught_up,
            is_fenced: !draft.image().is_active(id),
            should_shut_down,
        }
    }

    fn shut_down(&self, broker: &BrokerRegistration, draft: &mut Draft, sessions: &mut Sessions) {
        if !broker.in_controlled_shutdown {
            sometimes!(Common: "a broker shuts down in a controlled way");
            draft.push(
                BrokerRegistrationChangeRecord {
                    in_controlled_shutdown: 1,
                    ..change_of(broker)
                }
                .into(),
            );
        }
        self.fence(draft, sessions, &[broker.id], "it shuts down");
        sessions.end(broker.id);
    }

    /// Refuses requests of an earlier process of the broker.
    pub(crate) fn check_broker_epoch(
        &self,
        id: BrokerId,
        epoch: i64,
    ) -> Result<&BrokerRegistration, ErrorCode> {
        match self.image.broker(id) {
            Some(broker) if broker.epoch == epoch => Ok(broker),
            None if epoch == NO_SESSION => Err(ErrorCode::BROKER_ID_NOT_REGISTERED),
            _ => Err(ErrorCode::STALE_BROKER_EPOCH),
        }
    }
}
