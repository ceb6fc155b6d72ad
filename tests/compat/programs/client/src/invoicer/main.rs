//! A service that writes an invoice for each order, until Ctrl-C.
//!
//! ```text
//! ottla topic create orders invoices
//! cargo run -p ottla-client --example invoicer -- localhost:9092 [TRANSACTIONAL_ID]
//! ```
//!
//! With a transactional id, it writes each invoice exactly once. `sim/tests/services.rs` runs the
//! same service in the simulator.

mod at_least_once;
mod exactly_once;

use env_tokio::TokioEnv;
use ottla_client::Client;
use tokio::signal::ctrl_c;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let bootstrap = args.next().unwrap_or_else(|| "localhost:9092".to_owned());
    let client = Client::new(&TokioEnv::current()?, &bootstrap)?;
    match args.next() {
        None => Ok(at_least_once::run(client, ctrl_c()).await?),
        Some(id) => exactly_once::run(client, &id, ctrl_c()).await,
    }
}
