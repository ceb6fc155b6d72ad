//! The program `ottla-connect` as a library, so that you can build it with your own connectors.
//!
//! **The API of this crate** is [`Worker`], and the traits and data types of [`connect`]. Later releases keep it.
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     // Add `.source::<Mine>()` or `.sink::<Mine>()` before `run`.
//!     ottla_connect_server::Worker::standard().run()
//! }
//! ```

#![warn(missing_docs)]
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

mod api;
mod arguments;
mod connector_file;
mod http_sink;
mod keys;
mod logging;
mod machine;
mod postgres_tls;
mod serve;
mod standard;
mod trial;
mod verify;

use std::any::Any;
use std::process::ExitCode;

use admin::exit::{self, Exit};
use admin::output::tell;
use clap::Parser;
pub use connect;
use connect::data::{Converter, Part, Plugin, Predicate, Transform};
use connect::{Sink, Source};
pub use env_tokio::TokioEnv;

use self::arguments::{Arguments, Command};

/// The plugins of a program. See [`connect::Worker`] for the methods.
#[must_use]
pub struct Worker(connect::Worker<TokioEnv>);

impl Worker {
    /// All plugins of `ottla-connect`.
    pub fn standard() -> Worker {
        Worker(standard::standard())
    }

    /// Adds a kind of source.
    pub fn source<S: Source<TokioEnv>>(self) -> Worker {
        Worker(self.0.source::<S>())
    }

    /// Adds a kind of sink.
    pub fn sink<S: Sink<TokioEnv>>(self) -> Worker {
        Worker(self.0.sink::<S>())
    }

    /// Adds a converter.
    pub fn converter(self, plugin: Plugin<dyn Converter, Part>) -> Worker {
        Worker(self.0.converter(plugin))
    }

    /// Adds a transform.
    pub fn transform(self, plugin: Plugin<dyn Transform>) -> Worker {
        Worker(self.0.transform(plugin))
    }

    /// Adds a predicate.
    pub fn predicate(self, plugin: Plugin<dyn Predicate>) -> Worker {
        Worker(self.0.predicate(plugin))
    }

    /// Gives connectors a value: see [`connect::Context::resource`].
    pub fn provide<T: Any + Clone + Send + Sync>(self, value: T) -> Worker {
        Worker(self.0.provide(value))
    }

    /// Runs the command line of `ottla-connect`, with the arguments of this process.
    pub fn run(self) -> ExitCode {
        let result = match Arguments::parse().command {
            Command::Run(arguments) => serve::run(self.0, &arguments),
            Command::Try(arguments) => trial::run(self.0, &arguments),
            Command::Verify(arguments) => verify::run(self.0, &arguments),
        };
        let exit = result.map_or_else(|error| report(&error), |()| Exit::Ok);
        admin::stderr::finish();
        exit.code().into()
    }
}

fn report(error: &anyhow::Error) -> Exit {
    let Some(exit) = exit::of(error) else {
        return Exit::Ok;
    };
    tell!("ottla-connect: {error:#}");
    exit
}
