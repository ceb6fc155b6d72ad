//! TLS with rustls, and the signatures of OAUTHBEARER tokens, configured by Kafka's settings.
//!
//! **The API of this crate** is [`dialer`] and [`Properties`]. Later releases keep it.
//!
//! A client gets its `ClientOptions::security` from [`dialer`]:
//!
//! ```
//! let settings = [
//!     ("security.protocol", "SASL_PLAINTEXT"),
//!     ("sasl.mechanism", "SCRAM-SHA-512"),
//!     ("sasl.username", "alice"),
//!     ("sasl.password", "a long password"),
//! ];
//! let security = ottla_pki::dialer(&ottla_pki::Properties::new(settings))?;
//! # anyhow::Ok(())
//! ```
//!
//! Stores are PEM, JKS or PKCS12. Their files are read again while the program runs. No error
//! contains a secret.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

mod acceptor;
mod certificate;
mod connector;
mod crypto;
mod expiry;
mod failure;
mod jaas;
mod jwks;
mod jwt;
mod login;
mod names;
mod pem_client;
mod properties;
mod reloading;
mod rules;
mod signatures;
mod stores;
mod trust;
#[doc(hidden)]
pub mod web;

#[doc(hidden)]
pub use acceptor::Acceptor;
#[doc(hidden)]
pub use connector::Connector;
#[doc(hidden)]
pub use jaas::Jaas;
#[doc(hidden)]
pub use jwt::JwtVerifier;
pub use login::dialer;
#[doc(hidden)]
pub use login::{Protocol, credentials, node_credentials};
#[doc(hidden)]
pub use pem_client::PemClient;
pub use properties::Properties;
#[doc(hidden)]
pub use stores::reload_store;

#[cfg(test)]
mod tests;
