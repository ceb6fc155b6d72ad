//! Helpers: a controller with one broker.
#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]
#![allow(dead_code, reason = "no test file uses all of it")]

pub mod cluster;

use std::collections::BTreeMap;

use metadata::Image;
use ottla_controller::{Controller, Record, Request, Response, Soft};
use protocol::broker_registration_request::{Feature, Listener};
use protocol::{BrokerHeartbeatRequest, BrokerRegistrationRequest, Str};
use state_machine::{Decision, LogRecord, StateMachine, Ticket};
use types::{BrokerId, Now, Uuid};

pub const CLUSTER: Uuid = Uuid([7; 16]);

pub struct Host {
    pub controller: Controller,
    pub log: Vec<Record>,
    soft: Soft,
    now: Now,
    seed: u8,
}

impl Host {
    /// A controller without brokers.
    pub fn empty(static_configs: &[(&str, &str)]) -> Host {
        let static_configs: BTreeMap<String, String> = static_configs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        let mut host = Host {
            controller: controller(&static_configs, 1),
            log: Vec::new(),
            soft: Soft::default(),
            now: Now::default(),
            seed: 1,
        };
        host.activate();
        host
    }

    /// A controller with the active broker 1.
    pub fn new(static_configs: &[(&str, &str)]) -> Host {
        let mut host = Host::empty(static_configs);
        let epoch = host.register(1, Uuid([1; 16]));
        host.unfence(1, epoch);
        host
    }

    fn activate(&mut self) {
        let mut out = Decision::default();
        self.soft = Soft::default();
        self.controller.activate(&mut self.soft, self.now, &mut out);
        self.take(out);
    }

    fn take(&mut self, out: Decision<Record, Response>) -> Vec<Record> {
        for record in &out.records {
            // Encoding and decoding a record changes nothing.
            let read = Record::decode(&record.encode()).unwrap().unwrap();
            assert_eq!(read, *record);
            self.controller.replay(&read);
        }
        assert_eq!(self.controller.failure(), None, "{:?}", out.records);
        self.log.extend(out.records.clone());
        out.records
    }

    /// Sends a request. Returns the response and the written records.
    pub fn ask(&mut self, request: Request) -> (Response, Vec<Record>) {
        let mut out = Decision::default();
        self.controller
            .handle(&mut self.soft, self.now, Ticket(9), request, &mut out);
        let [(Ticket(9), response)] = &out.replies[..] else {
            panic!("{:?}", out.replies)
        };
        let response = response.clone();
        (response, self.take(out))
    }

    pub fn register(&mut self, id: i32, incarnation_id: Uuid) -> i64 {
        match self
            .ask(Request::RegisterBroker(registration(id, incarnation_id)))
            .0
        {
            Response::RegisterBroker(response) => {
                assert_eq!(response.error_code, 0);
                response.broker_epoch
            }
            other => panic!("{other:?}"),
        }
    }

    pub fn unfence(&mut self, broker_id: i32, broker_epoch: i64) {
        let request = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch,
            current_metadata_offset: self.log.len() as i64 - 1,
            ..Default::default()
        };
        match self.ask(Request::BrokerHeartbeat(request)).0 {
            Response::BrokerHeartbeat(response) => assert_eq!(response.error_code, 0),
            other => panic!("{other:?}"),
        }
    }

    /// Replays the log with a new controller.
    pub fn restart(&mut self, static_configs: &BTreeMap<String, String>) {
        self.restart_as(static_configs, |_| ());
    }

    pub fn restart_as(
        &mut self,
        static_configs: &BTreeMap<String, String>,
        prepare: impl FnOnce(&mut Controller),
    ) {
        self.seed += 1;
        self.controller = controller(static_configs, self.seed);
        prepare(&mut self.controller);
        for record in &self.log {
            self.controller.replay(record);
        }
        assert_eq!(self.controller.failure(), None);
        self.activate();
    }
}

fn controller(static_configs: &BTreeMap<String, String>, seed: u8) -> Controller {
    let image = Image::new(CLUSTER).on_node(BrokerId(1), static_configs.clone());
    Controller::new(image, [seed; 32])
}

pub fn registration(id: i32, incarnation_id: Uuid) -> BrokerRegistrationRequest {
    let mut log_dir = [id as u8; 16];
    log_dir[0] = 200;
    BrokerRegistrationRequest {
        broker_id: id,
        cluster_id: Str::from(CLUSTER.to_string()),
        incarnation_id,
        listeners: vec![Listener {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            security_protocol: 0,
        }],
        features: (metadata::features::SUPPORTED.iter())
            .map(|feature| Feature {
                name: feature.name.into(),
                min_supported_version: feature.level_min,
                max_supported_version: feature.level_max,
            })
            .collect(),
        log_dirs: vec![Uuid(log_dir)],
        ..Default::default()
    }
}
