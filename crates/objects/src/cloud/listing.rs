//! Checks a listing, and takes out the keys that Ottla cannot have written.

use env::objects::check_key;
use reqwest::Url;

use super::responses::element;

/// The XML elements of a listing.
pub(super) struct Listing {
    root: &'static str,
    entry: &'static str,
    key: &'static str,
    /// It names the next page.
    next: &'static str,
    /// What the request has got from that element of the page before.
    token: Option<String>,
}

impl Listing {
    /// `None` if `url` asks for no listing.
    pub fn of(url: &Url) -> Option<Listing> {
        url.query_pairs().find_map(|(name, value)| {
            let ((root, entry, key), (next, parameter)) = match (&*name, &*value) {
                ("list-type", "2") => (
                    ("ListBucketResult", "Contents", "Key"),
                    ("NextContinuationToken", "continuation-token"),
                ),
                ("comp", "list") => (
                    ("EnumerationResults", "Blob", "Name"),
                    ("NextMarker", "marker"),
                ),
                _ => return None,
            };
            let token = url.query_pairs().find(|it| it.0 == parameter);
            let token = token.map(|it| it.1.into_owned());
            Some(Listing {
                root,
                entry,
                key,
                next,
                token,
            })
        })
    }

    /// The library takes any XML for an empty listing, and a truncated listing without a token for the last page. Callers
    /// delete what a listing does not explain, so a part of one must never count as the whole.
    pub fn check(&self, body: &str) -> Result<(), &'static str> {
        if !body.contains(&format!("</{}>", self.root)) {
            return Err("it is not a whole listing");
        }
        let next = element(body, self.next).filter(|it| !it.is_empty());
        // A cache that ignores the query sends the first page for ever.
        if let Some(Ok(next)) = next.map(quick_xml::escape::unescape)
            && self.token.as_deref() == Some(&*next)
        {
            return Err("a page of the listing names itself as the next one");
        }
        match next.is_some() || element(body, "IsTruncated").is_none_or(|it| it == "false") {
            true => Ok(()),
            false => Err(
                "the listing is truncated and has no continuation token; the service must support ListObjectsV2",
            ),
        }
    }

    /// The library refuses a whole page for one key such as `a//b`, and reports the folder marker `a/` as the object `a`.
    pub fn without_odd_keys(&self, body: &str) -> String {
        let (start, end) = (format!("<{}>", self.entry), format!("</{}>", self.entry));
        let mut kept = String::with_capacity(body.len());
        for part in body.split_inclusive(&end) {
            kept.push_str(match part.split_once(&start) {
                Some((before, entry)) if self.has_odd_key(entry) => before,
                _ => part,
            });
        }
        kept
    }

    fn has_odd_key(&self, entry: &str) -> bool {
        match element(entry, self.key).filter(|it| !it.is_empty()) {
            Some(key) => !quick_xml::escape::unescape(key).is_ok_and(|it| check_key(&it).is_ok()),
            // Azure encodes a name that XML cannot express. Any other entry is left to the library.
            None => entry.contains("<Name Encoded=\"true\">"),
        }
    }
}
