//! Starts servers: Apache Kafka with tests/peers/kafka.sh, or `ottla`.

use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use super::root;

const START: Duration = Duration::from_secs(120);

/// When the server is dropped, it is stopped and its directory is removed.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    dir: PathBuf,
    process: Process,
}

#[derive(Debug)]
enum Process {
    /// The script also stops it.
    Kafka,
    Ottla(Child),
}

impl Server {
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts a node of the recorded release of Apache Kafka with empty data. `libs` keeps its jars between runs.
    ///
    /// # Errors
    /// It does not start. Perhaps Java or Maven is missing.
    pub fn kafka(libs: &Path, settings: &[(String, String)]) -> Result<Server> {
        let dir = fresh_dir("kafka")?;
        let port = free_ports()?;
        let extra: Vec<String> = settings
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        let status = Command::new(script())
            .args(["start".as_ref(), dir.as_os_str(), port.to_string().as_ref()])
            .env("KAFKA_LIBS", libs)
            .env("KAFKA_PROFILE", "recorded")
            .env("EXTRA", extra.join("\n"))
            .stdout(Stdio::null())
            .status()
            .context("tests/peers/kafka.sh")?;
        let server = Server {
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            dir,
            process: Process::Kafka,
        };
        if !status.success() {
            let log = std::fs::read_to_string(server.dir.join("1.log")).unwrap_or_default();
            bail!("Apache Kafka did not start:\n{log}");
        }
        Ok(server)
    }

    /// Starts `ottla` with empty data.
    ///
    /// # Errors
    /// It does not start. The error contains its log.
    pub fn ottla(binary: &Path, settings: &[(String, String)]) -> Result<Server> {
        let dir = fresh_dir("ottla")?;
        let port = free_ports()?;
        let mut command = Command::new(binary);
        command.arg("serve");
        // The server would read these variables as settings.
        for (name, _) in std::env::vars_os() {
            let known = name.to_string_lossy();
            if known.starts_with("OTTLA_") || known.starts_with("KAFKA_") {
                command.env_remove(&name);
            }
        }
        let listener = format!("PLAINTEXT://127.0.0.1:{port}");
        let own = [
            ("node.id", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.consumer.assignment.interval.ms", "0"),
            ("listeners", listener.as_str()),
            ("log.dirs", dir.to_str().context("the path is valid UTF-8")?),
        ];
        let fixed = own.iter().map(|(key, value)| format!("{key}={value}"));
        let given = settings.iter().map(|(key, value)| format!("{key}={value}"));
        for setting in fixed.chain(given) {
            command.args(["-X", &setting]);
        }
        let log = std::fs::File::create(dir.join("stderr"))?;
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .with_context(|| binary.display().to_string())?;
        // Read the whole output, because the server blocks if the pipe is full.
        let (printed, ready) = std::sync::mpsc::channel();
        if let Some(stdout) = child.stdout.take() {
            let lines = BufReader::new(stdout).lines();
            std::thread::spawn(move || lines.for_each(|line| drop(printed.send(line))));
        }
        let server = Server {
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            dir,
            process: Process::Ottla(child),
        };
        // Its first line says that it is ready. An open port does not: a new node tries its port first.
        if ready.recv_timeout(START).is_err() {
            let log = std::fs::read_to_string(server.dir.join("stderr")).unwrap_or_default();
            bail!("ottla did not start:\n{log}");
        }
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        match &mut self.process {
            Process::Kafka => {
                let _ = Command::new(script())
                    .args(["stop".as_ref(), self.dir.as_os_str()])
                    .status();
            }
            Process::Ottla(child) => {
                let _ = child.kill();
                let _ = child.wait();
            }
        }
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// The program to test: `OTTLA_BIN`, or a new build with the same profile as this program.
///
/// # Errors
/// It does not compile.
pub fn ottla_binary() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("OTTLA_BIN") {
        return Ok(binary.into());
    }
    // A program is in target/PROFILE, and a test is deep in target/PROFILE/build.
    let me = std::env::current_exe()?;
    let profile_dir = me
        .ancestors()
        .find(|dir| dir.join("build").is_dir())
        .context("this program is in a target directory")?;
    let target = profile_dir.parent().context("a target directory")?;
    let profile = match profile_dir.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => "dev",
        Some(profile) => profile,
    };
    let status = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args([
            "build",
            "--quiet",
            "--package",
            "ottla-server",
            "--bin",
            "ottla",
        ])
        .args(["--profile", profile])
        .arg("--target-dir")
        .arg(target)
        .current_dir(root())
        .status()?;
    if !status.success() {
        bail!("ottla does not compile");
    }
    Ok(profile_dir.join("ottla"))
}

fn script() -> PathBuf {
    root().join("tests/peers/kafka.sh")
}

fn fresh_dir(name: &str) -> Result<PathBuf> {
    static NEXT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
    let number = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    let name = format!("ottla-conformance-{name}-{}-{number}", std::process::id());
    let dir = std::env::temp_dir().join(name);
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}

/// A free port whose successor is also free.
fn free_ports() -> Result<u16> {
    for _ in 0..100 {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let port = listener.local_addr()?.port();
        if port < u16::MAX && TcpListener::bind(("127.0.0.1", port + 1)).is_ok() {
            return Ok(port);
        }
    }
    bail!("found no two neighbouring free ports")
}
