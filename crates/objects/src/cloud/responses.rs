//! Judges a service's responses. The status alone is not enough: Amazon answers a timeout and an expired token with 400.

use std::error::Error;

use env::objects::{ErrorKind, ObjectError, Refusal};
use reqwest::{Method, StatusCode};

use super::proof::Head;
use super::refusals;
use super::roles::Source;

const CREATE_BUCKET: &str = "check the name of the bucket, or create it";
const MESSAGE_CHARS_MAX: usize = 400;

/// The codes after which another try can succeed, whatever their status. The last four report damage on the way.
const TRANSIENT: &[&str] = &[
    "RequestTimeout",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
    "KMS.ThrottlingException",
    "RequestLimitExceeded",
    "OperationAborted",
    "InternalError",
    "IDPCommunicationError",
    "BadDigest",
    "Md5Mismatch",
    "IncompleteBody",
    "XAmzContentSHA256Mismatch",
];
const EXPIRED: &[&str] = &["ExpiredToken", "TokenRefreshRequired", "InvalidToken"];
const NO_BUCKET: &[&str] = &["NoSuchBucket", "ContainerNotFound"];
/// With these codes, Google names the missing permission or the end of the retention in the element `Details`.
const DETAILED: &[&str] = &[
    "AccessDenied",
    "RetentionPolicyNotMet",
    "ObjectUnderActiveHold",
];

/// An error on its way through the library.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub(super) struct Failure {
    pub error: ObjectError,
    pub finding: Finding,
}

/// What a response shows besides its error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Nothing,
    /// The range starts behind the last byte of its object.
    BeyondEnd,
    /// The status reports success, but the response need not be the store's.
    Unproven,
}

impl Failure {
    pub fn of(error: &object_store::Error) -> Option<&Failure> {
        std::iter::successors(error.source(), |&it| it.source()).find_map(|it| it.downcast_ref())
    }
}

impl From<ObjectError> for Failure {
    fn from(error: ObjectError) -> Failure {
        Failure {
            error,
            finding: Finding::Nothing,
        }
    }
}

/// A response that anything at the store's address could have sent. A proxy can get its route back, so another try can succeed.
pub(super) fn foreign(head: Head<'_>, why: &str) -> ObjectError {
    let message = format!("the endpoint does not answer as a bucket does: {why}");
    let remedy = format!(
        "check {}, and each proxy on the way to the bucket",
        head.provider.address
    );
    ObjectError::new(ErrorKind::OutcomeUnknown, message).with_remedy(remedy)
}

pub(super) fn unproven(head: Head<'_>) -> Failure {
    let why = format!(
        "{} lacks the headers or the body of such a response",
        head.status
    );
    Failure {
        error: foreign(head, &why),
        finding: Finding::Unproven,
    }
}

/// Most elements of `body` are not shown, because they can repeat a token.
pub(super) fn of_bucket(head: Head<'_>, method: &Method, is_listing: bool, body: &str) -> Failure {
    let (provider, status) = (head.provider, head.status);
    let code = element(body, "Code").or_else(|| head.text("x-ms-error-code"));
    let is_in = |codes: &[&str]| code.is_some_and(|code| codes.contains(&code));
    let details = element(body, "Details").filter(|_| is_in(DETAILED));
    let parts = [code, element(body, "Message"), details]
        .into_iter()
        .flatten();
    let why = parts.fold(status.to_string(), |all, part| format!("{all}: {part}"));
    let recognised = refusals::recognise(code.unwrap_or_default(), &why);
    let why = shortened(&why);
    let refused = |why_not, remedy: &str| {
        ObjectError::new(ErrorKind::Refused(why_not), why.clone()).with_remedy(remedy)
    };
    let error = match (status.as_u16(), recognised) {
        _ if is_in(TRANSIENT) || is_transient(status) => {
            ObjectError::new(ErrorKind::OutcomeUnknown, why.clone())
                .with_remedy("try again later, and check the state of the service")
        }
        (_, Some((why_not, remedy))) => refused(why_not, remedy),
        _ if is_in(EXPIRED) => refused(
            Refusal::Credentials,
            "renew the credentials, or choose the credentials `role`, which renew themselves",
        ),
        _ if is_in(NO_BUCKET) => refused(Refusal::NoBucket, CREATE_BUCKET),
        (401 | 403, _) => {
            let other_cause = match (provider.scheme, code, method) {
                ("s3", Some("AccessDenied"), &Method::GET) => {
                    "; without the permission s3:ListBucket, a missing object gets this answer too"
                }
                ("s3", Some("AccessDenied"), &Method::DELETE) => {
                    "; SeaweedFS and some other services also give this answer for a locked object"
                }
                _ => "",
            };
            let keys = provider.credentials;
            let remedy = format!("check {keys}, their rights, and the clock{other_cause}");
            refused(Refusal::Credentials, &remedy)
        }
        // These requests need no existing object.
        (404, _) if is_listing || (code.is_some() && method == Method::PUT) => refused(
            Refusal::NoBucket,
            // Cloudflare's dashboard shows an endpoint that ends with the name of the bucket.
            &format!(
                "{CREATE_BUCKET}; check {}, since an endpoint must not include that name",
                provider.address
            ),
        ),
        (404, _) if code == Some(provider.missing_object_code) => {
            ObjectError::new(ErrorKind::NotFound, why.clone())
        }
        (416, _) if code == Some("InvalidRange") || head.has_request_id() => return beyond_end(),
        // A proxy without a route to the bucket must not make its objects look lost or short.
        (404 | 416, _) => foreign(head, &why),
        _ => refused(Refusal::Request, &format!("check {}", provider.address)),
    };
    error.into()
}

pub(super) fn beyond_end() -> Failure {
    let kind = ErrorKind::Refused(Refusal::Request);
    Failure {
        error: ObjectError::new(kind, "the range starts behind the end of the object"),
        finding: Finding::BeyondEnd,
    }
}

/// A failed request for credentials. Its 404 says nothing about an object, and its body can have a token.
pub(super) fn of_credentials(
    source: &Source,
    origin: &str,
    status: StatusCode,
    body: &str,
) -> ObjectError {
    let code = element(body, "Code").filter(|it| it.bytes().all(|it| it.is_ascii_alphabetic()));
    let is_updating =
        matches!(source, Source::ManagedIdentity) && matches!(status.as_u16(), 404 | 410);
    let may_pass = is_transient(status) || code.is_some_and(|it| TRANSIENT.contains(&it));
    let kind = match is_updating || may_pass {
        true => ErrorKind::OutcomeUnknown,
        false => ErrorKind::Refused(Refusal::Credentials),
    };
    let why = code.map_or(status.to_string(), |it| {
        shortened(&format!("{status}: {it}"))
    });
    ObjectError::new(kind, format!("{origin} gives no credentials: {why}"))
        .with_remedy("check the role or the service account, and that this machine may use it")
}

fn is_transient(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..)
}

/// The text of the first XML element with this name. Those that are read here have no attributes and no children.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    (xml.split('<')).find_map(|it| it.strip_prefix(name)?.strip_prefix('>'))
}

/// The start of a service's text.
pub(super) fn shortened(text: &str) -> String {
    text.chars().take(MESSAGE_CHARS_MAX).collect()
}
