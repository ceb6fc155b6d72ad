//! PLAIN (RFC 4616): the client sends its password.

use super::{ACTS_FOR_OTHER, Accounts, Failure, Grant, MALFORMED};
use crate::Secret;

/// The only message of the client.
#[must_use]
pub fn message(user: &str, password: &Secret) -> Vec<u8> {
    [b"\0", user.as_bytes(), b"\0", password.expose()].concat()
}

pub(super) fn verify(message: &str, accounts: &dyn Accounts) -> Result<Grant, Failure> {
    let parts: Vec<&str> = message.splitn(4, '\0').collect();
    let [acts_for, user, password] = parts[..] else {
        return Err(MALFORMED.into());
    };
    if user.is_empty() || password.is_empty() {
        return Err(MALFORMED.into());
    }
    if !acts_for.is_empty() && acts_for != user {
        return Err(ACTS_FOR_OTHER.into());
    }
    // An unknown user takes the same time.
    let known = accounts.password(user);
    match *known.unwrap_or(&Secret::new("")) == Secret::new(password) {
        true => Ok(Grant::user(user)),
        false => Err(Failure::wrong_password(user, known.is_some())),
    }
}
