//! Writes the flight recording of a node: at SIGUSR1, and when the node ends.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use broker::BrokerConfig;
use broker::flight::FlightRecorder;
use env::{Clock as _, Env as _, Mutex, Spawner as _};
use env_tokio::TokioEnv;
use tokio::signal::unix::{SignalKind, signal};
use types::BrokerId;

const LAST: &str = "last.flight";
/// Another name, so that the next stop does not replace it.
const FAILURE: &str = "failure.flight";
/// In a crash loop, the later failures are often only consequences.
const FIRST_FAILURE: &str = "first-failure.flight";

pub(super) struct Flight {
    env: TokioEnv,
    node_id: BrokerId,
    dir: PathBuf,
    /// Known when the node has its shards.
    recorder: OnceLock<Mutex<FlightRecorder>>,
}

impl Flight {
    pub fn new(env: &TokioEnv, config: &BrokerConfig) -> Arc<Flight> {
        Arc::new(Flight {
            env: env.clone(),
            node_id: config.node_id,
            dir: config.log_dir.clone(),
            recorder: OnceLock::new(),
        })
    }

    pub fn follow(&self, recorder: Option<FlightRecorder>) {
        if let Some(recorder) = recorder {
            self.recorder.get_or_init(|| Mutex::new(recorder));
        }
    }

    /// Also listens if the recorder is off, because otherwise the signal would end the process.
    pub fn listen(self: &Arc<Flight>) -> io::Result<()> {
        let (mut signals, flight) = (signal(SignalKind::user_defined1())?, self.clone());
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                if flight.recorder.get().is_none() {
                    tracing::warn!(
                        target: "ottla::commands::serve::flight",
                        event = "flight_recording_failed",
                        "SIGUSR1 asks for a flight recording, but there is none: set ottla.flight.recorder.bytes"
                    );
                }
                let writer = flight.clone();
                let write = move || writer.write(LAST, "at SIGUSR1");
                flight.env.spawner().offload("flight", write).await;
            }
        });
        Ok(())
    }

    pub fn write_at_end(&self, has_failed: bool) {
        if !has_failed {
            return self.write(LAST, "at a stop");
        }
        self.write(FAILURE, "after a failure");
        // This fails if there is a first one already, or if the recorder is off.
        let _ = fs::hard_link(self.dir.join(FAILURE), self.dir.join(FIRST_FAILURE));
    }

    fn write(&self, name: &str, why: &str) {
        // The lock keeps two writers apart.
        let Some(recorder) = self.recorder.get().map(Mutex::lock) else {
            return;
        };
        let description = format!(
            "node {}, Ottla {}, written {why}, {}",
            self.node_id,
            env!("CARGO_PKG_VERSION"),
            jiff::Timestamp::now()
        );
        let pieces = recorder.file(&description, self.env.clock().mono());
        let path = self.dir.join(name);
        let file = path.display();
        match replace(&path, &pieces) {
            Ok(()) => {
                tracing::info!(target: "ottla::commands::serve::flight", event = "flight_recording_written",
                %file, "the flight recording is written")
            }
            Err(error) => {
                tracing::error!(target: "ottla::commands::serve::flight", event = "flight_recording_failed",
                %file, %error, "the flight recording cannot be written")
            }
        }
    }
}

fn replace(path: &Path, pieces: &[bytes::Bytes]) -> io::Result<()> {
    let unfinished = path.with_file_name("unfinished.flight");
    let write = || {
        // What has this name may be a link to another file.
        let _ = fs::remove_file(&unfinished);
        let mut file = File::create_new(&unfinished)?;
        pieces.iter().try_for_each(|piece| file.write_all(piece))?;
        file.sync_all()?;
        fs::rename(&unfinished, path)
    };
    // The logs need the space if the disk is full.
    write().inspect_err(|_| drop(fs::remove_file(&unfinished)))
}
