//! OAUTHBEARER (RFC 7628, KIP-255): the client sends a token of an identity provider. Extensions
//! (KIP-342) are ignored.

use types::Wall;

use super::{ACTS_FOR_OTHER, Accounts, Failure, Grant, MALFORMED, split_gs2_header};
use crate::Secret;

/// Checks the signature and the claims of tokens.
pub trait BearerVerifier: std::fmt::Debug + Send + Sync {
    /// # Errors
    /// What is wrong with the token.
    fn verify(&self, token: &str, now: Wall) -> Result<Grant, &'static str>;
}

/// The only message of the client.
#[must_use]
pub fn message(token: &Secret) -> Vec<u8> {
    [b"n,,\x01auth=Bearer ", token.expose(), b"\x01\x01"].concat()
}

pub(super) fn verify(message: &str, accounts: &dyn Accounts) -> Result<Grant, Failure> {
    let (acts_for, pairs) = split_gs2_header(message).ok_or(MALFORMED)?;
    let grant = accounts.bearer(token(pairs).ok_or(MALFORMED)?)?;
    match acts_for.is_none_or(|name| name == grant.principal.name()) {
        true => Ok(grant),
        false => Err(ACTS_FOR_OTHER.into()),
    }
}

fn token(pairs: &str) -> Option<&str> {
    let mut pairs = pairs
        .strip_prefix('\x01')?
        .strip_suffix("\x01\x01")?
        .split('\x01');
    let (scheme, token) = pairs
        .find_map(|it| it.strip_prefix("auth="))?
        .split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then_some(token.trim_start())
}
