//! `ottla-connect run`: a worker with its REST API, until a signal stops it.

use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use admin::exit::{Exit, Failure};
use admin::output::{Lines, lines};
use anyhow::{Context as _, Result, anyhow};
use client::table::TableError;
use connect::{Access, Body, Json, Response, Running, Worker, json};
use env::{Clock, Either, Env, Listener, Network, race};
use env_tokio::{Runtime, RuntimeOptions, Signals, TokioEnv};
use http::Tls;
use tracing::Level;

use crate::api::{self, Guard};
use crate::arguments::{Run, with_key_store};
use crate::connector_file::ConnectorFile;
use crate::machine;

const REQUEST_GRACE: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) fn run(worker: Worker<TokioEnv>, arguments: &Run) -> Result<()> {
    admin::stderr::use_a_queue()?;
    let worker = worker.loggers(arguments.common.start_logging(Level::INFO));
    let worker = match arguments.allow_cloud_role {
        true => worker.provide(connect_objects::CloudRole),
        false => worker,
    };
    let runtime = Runtime::new(&RuntimeOptions::default()).context("cannot start the runtime")?;
    let result = runtime.block_on(serve(runtime.env(), worker, arguments));
    runtime.shutdown(Duration::from_secs(1));
    result
}

async fn serve(env: &TokioEnv, worker: Worker<TokioEnv>, arguments: &Run) -> Result<()> {
    let mut signals = Signals::listen().context("cannot listen for signals")?;
    let guard = Guard::new(arguments)?;
    let http_options = api::options(arguments, &guard)?;
    arguments.common.keys().check()?;
    let (host, port) = &arguments.listen;
    let listener = env.network().listen(host, *port).await;
    let listener = listener.with_context(|| format!("cannot listen on {host}:{port}"))?;
    let address = listener.local_addr();
    let has_tls = !matches!(http_options.tls, Tls::Off);
    check_exposure(address, &guard, has_tls)?;
    let worker_id = arguments
        .worker_id
        .clone()
        .unwrap_or_else(|| default_id(address));
    let mut options = arguments.common.options(&worker_id)?;
    options.replication_factor = arguments.replication_factor;
    options.session_timeout = arguments.session_timeout;
    let files = (arguments.files.iter()).map(|path| Ok((path, ConnectorFile::read(path)?)));
    let files = files.collect::<Result<Vec<_>>>()?;
    let worker = worker.access(access(arguments, files.iter().map(|it| &it.1)));
    for (path, file) in &files {
        let checked = worker.check(env, &options, &file.config).await;
        checked.map_err(|it| {
            Failure::lines(
                Exit::Usage,
                lines!("{} is invalid:\n{}", path.display(), Lines(it.to_string())),
            )
        })?;
    }
    let group = options.group.clone();
    let worker = worker
        .start(env, options)
        .map_err(|it| Failure::usage(it.to_string()))?;
    let server = http::serve(
        env.spawner(),
        listener,
        api::router(worker.clone(), guard),
        http_options,
    );
    let work = async {
        wait_for_brokers(env, &worker, &group).await?;
        for (path, file) in &files {
            store(&worker, path, file).await?;
        }
        (worker.seal_all().await).context("cannot encrypt the stored connectors")?;
        let scheme = if has_tls { "https" } else { "http" };
        // The worker is of use even if nobody reads its output.
        let _ = writeln!(
            std::io::stdout(),
            "ottla-connect is ready on {scheme}://{address}"
        );
        worker.ended().await;
        Err(anyhow!("the worker has ended because of a bug"))
    };
    let result = match race(signals.next(), work).await {
        Either::First(_) => Ok(()),
        Either::Second(result) => result,
    };
    let stop = async {
        server.stop(REQUEST_GRACE).await;
        worker.stop().await;
    };
    race(stop, signals.next()).await;
    result
}

/// The files on the command line can have secrets, so no connector may copy them.
fn access<'a>(arguments: &Run, files: impl Iterator<Item = &'a ConnectorFile>) -> Access {
    let own = (arguments
        .files
        .iter()
        .chain(&arguments.password_file)
        .cloned())
    .chain(
        arguments
            .tls_config
            .iter()
            .flat_map(|it| with_key_store(it)),
    );
    let access = own.fold(arguments.common.access(), Access::forbid_path);
    let access = files.fold(access, |access, it| access.trust(it.config.clone()));
    match arguments.signed_only {
        true => access.need_signatures(),
        false => access,
    }
}

fn check_exposure(address: SocketAddr, guard: &Guard, has_tls: bool) -> Result<(), Failure> {
    match guard {
        _ if address.ip().is_loopback() => {}
        Guard::Local => {
            let message = format!("everybody who reaches {address} could control the connectors");
            return Err(Failure::usage(message)
                .next("add --password-file FILE, set OTTLA_CONNECT_PASSWORD, or accept that with --allow-anonymous"));
        }
        Guard::Users(_) if !has_tls => {
            tracing::warn!("passwords reach {address} unencrypted; add --tls-config")
        }
        Guard::Users(_) | Guard::Everybody => {}
    }
    Ok(())
}

/// Many workers can listen on 0.0.0.0 with the same port.
fn default_id(address: SocketAddr) -> String {
    match machine::host_name().filter(|_| address.ip().is_unspecified()) {
        Some(host) => format!("{host}:{}", address.port()),
        None => address.to_string(),
    }
}

async fn wait_for_brokers(env: &TokioEnv, worker: &Running<TokioEnv>, group: &str) -> Result<()> {
    while let Err(error) = worker.ready().await {
        match &error {
            TableError::NotDone(cause)
                if Failure::client("", cause).exit == Exit::NotAuthorised =>
            {
                let what = format!("using the topics that start with {group}-");
                return Err(Failure::client(&what, cause).into());
            }
            TableError::Unfit(why) => {
                let failure = Failure::usage(why.as_str());
                return Err(failure
                    .next("correct the topic, or choose another --group")
                    .into());
            }
            _ => tracing::warn!(%error, "waiting for the brokers"),
        }
        env.clock()
            .sleep_until(env.clock().mono().after(RETRY_PAUSE))
            .await;
    }
    Ok(())
}

/// Creates a connector, or updates its settings. A paused or stopped one stays so.
async fn store(
    worker: &Running<TokioEnv>,
    path: &Path,
    file: &ConnectorFile,
) -> Result<(), Failure> {
    let name = file.config["name"].trim();
    let send = async |method, target: &str, body: Json| {
        worker
            .handle(method, target, body.to_string().as_bytes())
            .await
    };
    let request = json!({"name": name, "config": file.config, "initial_state": file.initial_state});
    let mut response = send("POST", "/connectors", request).await;
    if response.status == 409 {
        let escaped =
            percent_encoding::utf8_percent_encode(name, percent_encoding::NON_ALPHANUMERIC);
        response = send(
            "PUT",
            &format!("/connectors/{escaped}/config"),
            json!(file.config),
        )
        .await;
    }
    match response {
        Response {
            status: status @ 400..,
            body: Body::Json(body),
            ..
        } => {
            let exit = if status < 500 {
                Exit::Usage
            } else {
                Exit::Failed
            };
            Err(Failure::new(
                exit,
                format!(
                    "{}: {}",
                    path.display(),
                    body["message"].as_str().unwrap_or_default()
                ),
            ))
        }
        _ => Ok(()),
    }
}
