//! The connection for requests that every broker can answer.
//!
//! A client stays with one broker while all goes well, so it sees its own changes. After an error it
//! changes to another one: a broker that is cut off from the cluster answers with old metadata for ever.

use env::entropy::ChaCha8Rng;
use env::{Clock, Either, Env, race};
use futures_util::stream::{FuturesUnordered, StreamExt};
use rand_core::Rng;
use types::Mono;

use crate::connection::{Connection, peer_name};
use crate::{ClientOptions, Error, Metadata, Result};

/// How long a silent broker delays the attempt to connect to the next one (as in RFC 8305).
const HEAD_START_MS: i64 = 250;

#[derive(Debug)]
pub(crate) struct AnyBroker<E: Env> {
    connection: Option<Connection<E>>,
    /// The broker of the last connection.
    last: String,
}

impl<E: Env> AnyBroker<E> {
    pub fn new() -> Self {
        AnyBroker {
            connection: None,
            last: String::new(),
        }
    }

    pub fn keep(&mut self, connection: Connection<E>) {
        connection.peer().clone_into(&mut self.last);
        self.connection = Some(connection);
    }

    /// The next request goes to another broker, if there is one.
    pub fn change(&mut self, options: &ClientOptions, metadata: &Metadata) {
        if options.bootstrap.len() > 1 || metadata.nodes().nth(1).is_some() {
            self.connection = None;
        }
    }

    /// The open connection, or a new one to the first broker that answers.
    pub fn connect(
        &self,
        env: &E,
        options: &ClientOptions,
        metadata: &Metadata,
        rng: &mut ChaCha8Rng,
        deadline: Mono,
    ) -> impl Future<Output = Result<Connection<E>>> + Send + use<E> {
        let open = self.connection.clone().filter(|open| !open.is_closed());
        let open = open.ok_or_else(|| {
            (
                env.clone(),
                options.clone(),
                self.addresses(options, metadata, rng),
            )
        });
        async move {
            match open {
                Ok(connection) => Ok(connection),
                Err((env, options, addresses)) => {
                    first_to_answer(&env, &options, &addresses, deadline).await
                }
            }
        }
    }

    /// Starts at a random address, so that not every client asks the first broker.
    fn addresses(
        &self,
        options: &ClientOptions,
        metadata: &Metadata,
        rng: &mut ChaCha8Rng,
    ) -> Vec<(String, u16)> {
        let known = metadata.nodes().map(|node| (node.host.clone(), node.port));
        let mut addresses: Vec<_> = known.chain(options.bootstrap.iter().cloned()).collect();
        addresses.sort();
        addresses.dedup();
        let first = rng.next_u32() as usize % addresses.len().max(1);
        addresses.rotate_left(first);
        addresses.sort_by_key(|(host, port)| peer_name(host, *port) == self.last);
        addresses
    }
}

async fn first_to_answer<E: Env>(
    env: &E,
    options: &ClientOptions,
    addresses: &[(String, u16)],
    deadline: Mono,
) -> Result<Connection<E>> {
    let mut addresses = addresses.iter();
    let mut attempts = FuturesUnordered::new();
    let mut failed = Error::Invalid("no bootstrap address".to_owned());
    loop {
        if let Some((host, port)) = addresses.next() {
            attempts.push(Connection::connect(env, options, host, *port, deadline));
        }
        let next = env.clock().mono().after_ms(HEAD_START_MS);
        match race(attempts.next(), env.clock().sleep_until(next)).await {
            Either::First(Some(Ok(connection))) => return Ok(connection),
            Either::First(Some(Err(error))) => failed = error,
            Either::First(None) => return Err(failed),
            Either::Second(()) => {}
        }
    }
}
