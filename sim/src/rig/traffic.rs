//! Reads what the services and the brokers send to each other. It tells the [`Outage`] which
//! timeouts a service has, and when the service has records in hand.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{
    ApiKey, FetchRequest, Reader, ShareFetchRequest, decode_request_header, decode_response,
};
use world::World;
use world::client_tap::ClientEvent;
use world::tap::{ConnectionId, Route};

use super::outage::Outage;
use crate::faults::supervisor::Site;
use crate::watch::frames::Frames;

/// Watches the machines that are added from now on.
pub(super) fn watch(world: &mut World, site: Site, outage: Outage) {
    let mut traffic = Traffic {
        site,
        outage,
        connections: BTreeMap::new(),
    };
    world.tap_clients(move |world, task, event| match event {
        ClientEvent::Sent(route, bytes) => traffic.sent(world, route, bytes),
        ClientEvent::Sleeps { node, until_ns } => {
            let now_ns = world.now_ns();
            (traffic.outage).learn(node, |it| it.note_timer(task, now_ns, until_ns));
        }
    });
}

struct Traffic {
    site: Site,
    outage: Outage,
    connections: BTreeMap<ConnectionId, Frames<Fetch>>,
}

/// A request for records.
struct Fetch {
    correlation_id: i32,
    api: ApiKey,
    version: i16,
}

impl Traffic {
    fn sent(&mut self, world: &mut World, route: Route, bytes: Bytes) {
        let (service, server) = match route.is_from_server {
            true => (route.to, route.from),
            false => (route.from, route.to),
        };
        // Services can also talk to each other, in any protocol.
        if server.index() >= self.site.servers.len() {
            return;
        }
        let frames = self.connections.entry(route.connection).or_default();
        frames.push(route.is_from_server, bytes);
        while let Some(frame) = frames.pop(route.is_from_server) {
            let has_records = if route.is_from_server {
                let is_answered =
                    |it: &mut Fetch| frame.starts_with(&it.correlation_id.to_be_bytes());
                let fetch = frames.unanswered.pop_front_if(is_answered);
                fetch.is_some_and(|it| self.outage.is_waiting() && it.gets_records(frame))
            } else {
                let mut body = Reader::new(frame);
                let Ok(header) = decode_request_header(&mut body) else {
                    continue;
                };
                let (api, version) = (header.api_key, header.api_version);
                if matches!(api, ApiKey::FETCH | ApiKey::SHARE_FETCH) {
                    frames.unanswered.push_back(Fetch {
                        correlation_id: header.correlation_id,
                        api,
                        version,
                    });
                }
                self.outage.learn(service, |timeouts| {
                    timeouts.note_request(api, &mut body, version, &self.site.history);
                });
                api == ApiKey::PRODUCE
            };
            if has_records {
                self.outage.offer(world, &self.site, service);
            }
        }
    }
}

impl Fetch {
    fn gets_records(&self, response: Bytes) -> bool {
        if self.api == ApiKey::FETCH {
            decode_response::<FetchRequest>(response, self.version).is_ok_and(|(_, it)| {
                let mut partitions = it.responses.iter().flat_map(|it| &it.partitions);
                partitions.any(|it| it.records.as_ref().is_some_and(|it| !it.is_empty()))
            })
        } else {
            decode_response::<ShareFetchRequest>(response, self.version).is_ok_and(|(_, it)| {
                let mut partitions = it.responses.iter().flat_map(|it| &it.partitions);
                partitions.any(|it| !it.acquired_records.is_empty())
            })
        }
    }
}
