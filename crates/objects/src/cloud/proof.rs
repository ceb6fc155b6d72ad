//! Decides whether a response is the store's own. A proxy or a web server at the same address can send any status.
//!
//! | The response says | It counts with |
//! |---|---|
//! | stored | no body, and a request id or an `ETag` |
//! | here is the object | a request id; or an `ETag` or the range that was asked for, unless it is a web page |
//! | deleted | no body, and a request id |
//! | no such object | the service's error code for that; see [`super::responses`] |
//! | here are the keys | a whole listing; see [`super::listing`] |
//!
//! Some services and gateways leave these headers out. [`super::Bucket`] then finds out with a second request.

use reqwest::StatusCode;
use reqwest::header::{CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderMap};

use super::providers::Provider;

/// The status and the headers of a response.
#[derive(Clone, Copy)]
pub(super) struct Head<'a> {
    pub provider: &'static Provider,
    pub status: StatusCode,
    pub headers: &'a HeaderMap,
}

impl<'a> Head<'a> {
    pub fn proves_put(self, body: &[u8]) -> bool {
        matches!(self.status.as_u16(), 200 | 201 | 204)
            && body.trim_ascii().is_empty()
            && (self.has_request_id() || self.has_etag())
    }

    pub fn proves_delete(self, body: &[u8]) -> bool {
        body.trim_ascii().is_empty() && self.has_request_id()
    }

    pub fn proves_get(self, has_range: bool) -> bool {
        let (status, has_header) = match has_range {
            true => (206, self.text(CONTENT_RANGE.as_str()).is_some()),
            false => (200, self.has_etag()),
        };
        // A server of static files has both headers, and can answer each path with its start page.
        let is_web_page =
            (self.text(CONTENT_TYPE.as_str())).is_some_and(|it| it.starts_with("text/html"));
        self.status == status && (self.has_request_id() || has_header && !is_web_page)
    }

    pub fn has_request_id(self) -> bool {
        let mut names = self.provider.request_id_headers.iter();
        names.any(|name| self.text(name).is_some())
    }

    /// Web frameworks add a weak one to each response.
    fn has_etag(self) -> bool {
        (self.text(ETAG.as_str())).is_some_and(|it| !it.starts_with("W/"))
    }

    pub fn text(self, name: &str) -> Option<&'a str> {
        let value = self.headers.get(name)?.to_str().ok();
        value.filter(|it| !it.is_empty())
    }
}
