//! What the tasks of a node record about their work.

use std::sync::{Arc, OnceLock};

use env::watch;
use shard::flight::FlightRecorder;

use super::counters::Counters;
use super::pushes::Pushes;
use super::spans::Tracer;
use crate::guard::rejections::Rejections;
use crate::net::surplus::SurplusReports;

/// Handlers write this, and the [`Monitor`](super::Monitor) reads it.
pub(crate) struct Telemetry {
    /// What was refused, by reason.
    pub rejections: Arc<Rejections>,
    pub counters: Counters,
    pub pushes: Pushes,
    pub tracer: OnceLock<Arc<dyn Tracer>>,
    pub flight_recorder: Option<FlightRecorder>,
    pub surplus_reports: SurplusReports,
    /// Whether the node has tried to open each log that it had at its start.
    pub are_logs_open: watch::Receiver<bool>,
    pub logs_opened: watch::Sender<bool>,
}

impl Telemetry {
    pub fn new(flight_recorder: Option<FlightRecorder>, is_broker: bool) -> Telemetry {
        let (logs_opened, are_logs_open) = watch::channel(!is_broker);
        Telemetry {
            are_logs_open,
            logs_opened,
            rejections: Arc::new(Rejections::new()),
            counters: Counters::default(),
            pushes: Pushes::default(),
            tracer: OnceLock::new(),
            flight_recorder,
            surplus_reports: SurplusReports::default(),
        }
    }
}
