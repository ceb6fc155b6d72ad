//! The monitor of a node on tokio.

use std::net::IpAddr;
use std::sync::Arc;

use broker::BrokerConfig;
use broker::flight::FlightRecorder;
use broker::monitor::{DirSample, Monitor as Generic, Replicas, Sample, Survey, Tracer};
use env::watch;
use env_tokio::TokioEnv;
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::findings::{DirTrouble, DiskReport};
use protocol::Str;
use protocol::describe_quorum_response::PartitionData;
use types::BrokerId;

/// Looks at a node, from the time when it listens. [`broker::monitor::Monitor`] describes the methods.
pub trait Monitor: Send + Sync {
    fn trace(&self, tracer: Arc<dyn Tracer>);
    fn flight_recorder(&self) -> Option<FlightRecorder>;
    fn config(&self) -> &BrokerConfig;
    fn image(&self) -> Arc<Image>;
    fn images(&self) -> watch::Receiver<Arc<Image>>;
    fn ports(&self) -> &[u16];
    fn controller(&self) -> Option<BrokerId>;
    fn knows_controller(&self) -> bool;
    fn has_started(&self) -> bool;
    fn has_lost_session(&self) -> bool;
    fn is_isolated(&self) -> bool;
    fn is_withdrawn(&self) -> bool;
    fn are_logs_open(&self) -> watch::Receiver<bool>;
    fn disk_troubles(&self) -> Vec<DirTrouble>;
    fn disk_report(&self) -> BoxFuture<'_, DiskReport>;
    fn is_visible_to(&self, address: IpAddr, groups: &[Str]) -> bool;
    fn is_alive(&self) -> BoxFuture<'_, bool>;
    fn sample(&self) -> BoxFuture<'_, Sample>;
    fn survey(&self) -> BoxFuture<'_, Survey>;
    fn replicas(&self) -> BoxFuture<'_, Option<Replicas>>;
    fn dirs(&self) -> BoxFuture<'_, Vec<DirSample>>;
    fn quorum(&self) -> BoxFuture<'_, Option<PartitionData>>;
}

impl Monitor for Generic<TokioEnv> {
    fn trace(&self, tracer: Arc<dyn Tracer>) {
        Generic::trace(self, tracer);
    }

    fn flight_recorder(&self) -> Option<FlightRecorder> {
        Generic::flight_recorder(self)
    }

    fn config(&self) -> &BrokerConfig {
        Generic::config(self)
    }

    fn image(&self) -> Arc<Image> {
        Generic::image(self)
    }

    fn images(&self) -> watch::Receiver<Arc<Image>> {
        Generic::images(self)
    }

    fn ports(&self) -> &[u16] {
        Generic::ports(self)
    }

    fn controller(&self) -> Option<BrokerId> {
        Generic::controller(self)
    }

    fn knows_controller(&self) -> bool {
        Generic::knows_controller(self)
    }

    fn has_started(&self) -> bool {
        Generic::has_started(self)
    }

    fn has_lost_session(&self) -> bool {
        Generic::has_lost_session(self)
    }

    fn is_isolated(&self) -> bool {
        Generic::is_isolated(self)
    }

    fn is_withdrawn(&self) -> bool {
        Generic::is_withdrawn(self)
    }

    fn are_logs_open(&self) -> watch::Receiver<bool> {
        Generic::are_logs_open(self)
    }

    fn disk_troubles(&self) -> Vec<DirTrouble> {
        Generic::disk_troubles(self)
    }

    fn disk_report(&self) -> BoxFuture<'_, DiskReport> {
        Box::pin(Generic::disk_report(self))
    }

    fn is_visible_to(&self, address: IpAddr, groups: &[Str]) -> bool {
        Generic::is_visible_to(self, address, groups)
    }

    fn is_alive(&self) -> BoxFuture<'_, bool> {
        Box::pin(Generic::is_alive(self))
    }

    fn sample(&self) -> BoxFuture<'_, Sample> {
        Box::pin(Generic::sample(self))
    }

    fn survey(&self) -> BoxFuture<'_, Survey> {
        Box::pin(Generic::survey(self))
    }

    fn replicas(&self) -> BoxFuture<'_, Option<Replicas>> {
        Box::pin(Generic::replicas(self))
    }

    fn dirs(&self) -> BoxFuture<'_, Vec<DirSample>> {
        Box::pin(Generic::dirs(self))
    }

    fn quorum(&self) -> BoxFuture<'_, Option<PartitionData>> {
        Box::pin(Generic::quorum(self))
    }
}
