//! Clients that request too much, by mistake or on purpose, and nodes that fail. The broker runs in
//! the simulator, so hours pass in milliseconds.
#![allow(clippy::unwrap_used, reason = "tests")]

extern crate ottla_broker as broker;

mod cluster;
mod heap;
mod long_polls;
mod machine;
mod nodes;
mod secured;
mod site;

mod acknowledged;
mod answers;
mod attacks;
mod auto_create;
mod bad_input;
mod compaction;
mod connections;
mod coordinator;
mod copies;
mod cut_links;
mod deletions;
mod edited_files;
mod failover;
mod followers;
mod founding;
mod full_disk;
mod gathering;
mod handshakes;
mod hung_disks;
mod idle_producers;
mod journals;
mod kafka_4_4;
mod large_requests;
mod log_dirs;
mod logins;
mod many_files;
mod many_producers;
mod many_rules;
mod memory;
mod monitors;
mod mutants;
mod neighbours;
mod old_disks;
mod one_node;
mod open_files;
mod opening;
mod overload;
mod patience;
mod pauses;
mod queues;
mod quorum;
mod quotas;
mod replication;
mod restarts;
mod revocations;
mod rewriting;
mod rights;
mod sequences;
mod sessions;
mod slow;
mod snapshots;
mod stream_processors;
mod unreachable;
mod upgrade;
