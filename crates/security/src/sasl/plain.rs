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
    let unknown = Secret::new("");
    let expected = known.unwrap_or(&unknown);
    let is_misread = as_in_file(password).is_some_and(|it| it == *expected);
    match (*expected == Secret::new(password)) | is_misread {
        true => Ok(Grant::user(user)),
        false => Err(Failure::wrong_password(user, known.is_some())),
    }
}

/// Java reads the file of a client as ISO-8859-1, so it sends each byte of a password in UTF-8 as a character. Kafka's
/// broker misreads its own file in the same way, and accepts that. This returns the bytes of the client's file.
fn as_in_file(password: &str) -> Option<Secret> {
    let bytes: Option<Vec<u8>> = password.chars().map(|it| u8::try_from(it).ok()).collect();
    bytes.map(Secret::new)
}
