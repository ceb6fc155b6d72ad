//! Who a client is, what it may do, and how fast.
//!
//! | Module | Decides |
//! |---|---|
//! | [`sasl`] | whether a login succeeds, and which requests may come before it |
//! | [`acl`], [`authorizer`] | whether a principal may use a resource |
//! | [`delegation`] | who may use and renew a delegation token |
//! | [`quota`] | which quota applies to a client, and how long it has to wait |
//!
//! This crate stores nothing: users, ACLs and quotas are part of the metadata. TLS and the
//! signatures of tokens are in `pki`.

pub mod acl;
pub mod authorizer;
pub mod delegation;
pub mod quota;
pub mod sasl;

mod principal;
mod secret;

pub use principal::Principal;
pub use secret::Secret;
