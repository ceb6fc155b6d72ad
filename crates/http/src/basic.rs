//! HTTP Basic authentication (RFC 7617) and bearer tokens (RFC 6750). The caller checks the secret.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use security::Secret;

#[derive(Debug)]
pub struct Basic {
    pub user: String,
    pub password: Secret,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the header Authorization is invalid: send `Basic`, and USER:PASSWORD in base64")]
pub struct InvalidBasic;

impl Basic {
    /// `None` if the request has no header `Authorization`.
    ///
    /// # Errors
    /// The header has another scheme, is malformed, or appears twice.
    pub fn of(headers: &HeaderMap) -> Result<Option<Basic>, InvalidBasic> {
        let mut values = headers.get_all(AUTHORIZATION).iter();
        match (values.next(), values.next()) {
            (None, _) => Ok(None),
            (Some(value), None) => (value.to_str().ok().and_then(parse))
                .map(Some)
                .ok_or(InvalidBasic),
            (Some(_), Some(_)) => Err(InvalidBasic),
        }
    }
}

pub fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

fn parse(value: &str) -> Option<Basic> {
    let (scheme, encoded) = value.split_once(' ')?;
    let text = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    // The RFC forbids control characters. With a NUL, SASL PLAIN would read another name.
    let is_valid =
        scheme.eq_ignore_ascii_case("basic") && !text.contains(|it: char| it.is_ascii_control());
    is_valid.then(|| Basic {
        user: user.to_owned(),
        password: Secret::new(password),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(values: &[&str]) -> Result<Option<Basic>, InvalidBasic> {
        let values = values.iter().map(|it| (AUTHORIZATION, it.parse().unwrap()));
        Basic::of(&values.collect())
    }

    #[test]
    fn the_password_begins_after_the_first_colon() {
        let value = format!("bASIC  {}", STANDARD.encode("zoë:open:sesame"));
        let login = read(&[&value]).unwrap().unwrap();
        assert_eq!(login.user, "zoë");
        assert!(login.password == Secret::new("open:sesame"));
        assert!(!format!("{login:?}").contains("sesame"));
        assert!(read(&[]).unwrap().is_none());
    }

    #[test]
    fn anything_else_is_an_error() {
        let basic = |bytes: &[u8]| format!("Basic {}", STANDARD.encode(bytes));
        let (no_colon, nul, binary) = (basic(b"a"), basic(b"a\0b:c"), basic(b"\xff:a"));
        for value in ["Basic", "Basic !", "Bearer YTpi", &no_colon, &nul, &binary] {
            assert_eq!(read(&[value]).err(), Some(InvalidBasic), "{value}");
        }
        assert_eq!(read(&["Basic YTpi"; 2]).err(), Some(InvalidBasic));
    }
}
