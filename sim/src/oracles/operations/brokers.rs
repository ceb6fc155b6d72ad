//! The life of a broker: its registration, its session and its shutdown.

use std::collections::BTreeMap;

use controller::{Request, Response};
use types::{BrokerId, Mono};

use super::Decision;
use crate::oracles::{Judge, about};

pub(super) fn judge(it: &Decision<'_>, judge: &mut Judge) {
    match (it.request, it.response) {
        (Some(Request::RegisterBroker(request)), Some(Response::RegisterBroker(answer)))
            if answer.error_code == 0 =>
        {
            let (id, epoch) = (BrokerId(request.broker_id), answer.broker_epoch);
            let _about = about::node(id);
            let old = it.before.broker(id);
            let is_right = match old.filter(|old| old.incarnation_id == request.incarnation_id) {
                Some(same) => epoch == same.epoch,
                None => it.before.brokers().all(|other| other.epoch < epoch),
            };
            let is_stored = it.after.broker(id).is_some_and(|new| new.epoch == epoch);
            judge.check("C2", is_right && is_stored, || {
                format!("broker {} gets epoch {epoch} after {old:?}", id.0)
            });
        }
        (Some(Request::BrokerHeartbeat(request)), Some(Response::BrokerHeartbeat(answer)))
            if answer.should_shut_down =>
        {
            let id = BrokerId(request.broker_id);
            let _about = about::node(id);
            // A single node has nobody to hand over to.
            let mut partitions = it.partitions().filter(|_| it.after.has_several_brokers());
            let kept = partitions.find(|it| it.new.isr.contains(&id) && it.old.is_some());
            let was_active = it.before.is_active(id);
            judge.check(
                "C18",
                !it.after.is_active(id) && (kept.is_none() || !was_active),
                || {
                    let kept = kept.map(|it| format!("{}-{}", it.topic.name, it.index));
                    format!(
                        "broker {} may shut down, but is still active, or in the ISR of {kept:?}",
                        id.0
                    )
                },
            );
        }
        _ => {}
    }
    for old in it.before.brokers().filter(|_| it.has_effect) {
        let Some(new) = it.after.broker(old.id).filter(|new| new.epoch == old.epoch) else {
            continue;
        };
        let _about = about::node(old.id);
        judge.check(
            "C18",
            !old.in_controlled_shutdown || !new.is_active(),
            || {
                format!(
                    "broker {} has shut down, and is active again without a new registration",
                    old.id.0
                )
            },
        );
        let is_own = match it.request {
            Some(Request::BrokerHeartbeat(request)) => request.broker_id == old.id.0,
            Some(Request::BrokerGone(request)) => request.broker == old.id && new.fenced,
            Some(_) => false,
            // The sessions judge this.
            None => new.fenced,
        };
        judge.check("C17", old.fenced == new.fenced || is_own, || {
            format!(
                "broker {} is fenced or unfenced because of {}",
                old.id.0,
                it.cause()
            )
        });
    }
}

/// When the session of each broker ends.
#[derive(Debug, Default)]
pub(super) struct Sessions(BTreeMap<BrokerId, Mono>);

impl Sessions {
    /// A new controller gives each broker a whole session.
    pub fn begin(&mut self, it: &Decision<'_>, now: Mono) {
        for broker in it.before.brokers() {
            self.renew(broker.id.0, it, now);
        }
    }

    fn renew(&mut self, id: i32, it: &Decision<'_>, now: Mono) {
        let session_ms = it.before.broker_config().broker_session_timeout_ms;
        self.0.insert(BrokerId(id), now.after_ms(session_ms));
    }

    /// `timer` is the first one that the controller has after the decision.
    pub fn judge(&mut self, it: &Decision<'_>, now: Mono, timer: Option<Mono>, judge: &mut Judge) {
        match (it.request, it.response) {
            (Some(Request::BrokerHeartbeat(request)), Some(Response::BrokerHeartbeat(answer)))
                if answer.error_code == 0 =>
            {
                self.renew(request.broker_id, it, now)
            }
            (Some(Request::RegisterBroker(request)), Some(Response::RegisterBroker(answer)))
                if answer.error_code == 0 =>
            {
                self.renew(request.broker_id, it, now)
            }
            // A single node does not fence itself.
            (None, _) if !it.after.has_several_brokers() && !it.has_effect => {
                self.0.retain(|_, end| *end > now)
            }
            _ => {}
        }
        for (id, end) in &self.0 {
            let _about = about::node(*id);
            if it.after.is_active(*id) {
                let is_timed =
                    timer.is_some_and(|at| at <= *end) || !it.after.has_several_brokers();
                judge.check("C14", is_timed, || {
                    format!("the session of broker {} ends at {end:?}, and the controller's next timer is {timer:?}", id.0)
                });
            } else if it.request.is_none() && it.before.is_active(*id) {
                judge.check("C14", now >= *end, || {
                    format!(
                        "broker {} is fenced {:?} before the end of its session",
                        id.0,
                        end.since(now)
                    )
                });
            }
        }
    }
}
