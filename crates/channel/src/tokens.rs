//! Where the tokens of OAUTHBEARER come from.

use std::error::Error;
use std::pin::Pin;
use std::{fmt, io};

use security::Secret;

type Fetch = Pin<Box<dyn Future<Output = io::Result<Secret>> + Send>>;

pub(crate) struct TokenSource(Box<dyn Fn() -> Fetch + Send + Sync>);

impl TokenSource {
    pub fn new<F, E>(fetch: impl Fn() -> F + Send + Sync + 'static) -> TokenSource
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        TokenSource(Box::new(move || {
            let fetched = fetch();
            Box::pin(async {
                let token = fetched.await.map_err(|error| failed(&error.into()))?;
                match token.trim_ascii() {
                    "" => Err(failed(&"it is empty")),
                    token => Ok(Secret::new(token)),
                }
            })
        }))
    }

    pub fn fetch(&self) -> Fetch {
        (self.0)()
    }
}

/// The kind is never `PermissionDenied`, so clients try again.
fn failed(why: &dyn fmt::Display) -> io::Error {
    io::Error::other(format!("cannot get an OAuth token: {why:#}"))
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSource")
    }
}
