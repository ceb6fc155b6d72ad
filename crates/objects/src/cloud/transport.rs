//! Sends the library's requests with Ottla's own TLS and proxies, and turns failed ones into a [`Failure`].

use std::fmt;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use env::Mutex;
use env::objects::{ErrorKind, ObjectError, Refusal};
use futures_util::StreamExt;
use md5::{Digest, Md5};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use percent_encoding::percent_decode_str;
use reqwest::header::{CONTENT_LENGTH, ETAG, HeaderMap, HeaderValue, RANGE};
use reqwest::{Method, StatusCode, Url};

use super::azure::SharedKey;
use super::listing::Listing;
use super::proof::Head;
use super::providers::{Provider, Settings};
use super::responses::{self, Failure};
use super::roles::Source;
use crate::{Credentials, misconfigured};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Amazon closes a connection after 20 idle seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Azure's service for managed identities is back within this time after it has answered with 410.
const UPDATE_TIME: Duration = Duration::from_secs(70);
const UPDATE_PAUSE: Duration = Duration::from_secs(1);
const ERROR_BYTES_MAX: usize = 64 << 10;
const LISTING_BYTES_MAX: usize = 64 << 20;
const OBJECT_BYTES_MAX: u64 = 2 << 30;

/// Lets the service reject an upload that was damaged on its way. A bucket with Object Lock refuses an upload without a checksum.
/// More services know this one than the `x-amz-checksum` headers.
#[derive(Clone)]
pub(super) struct ContentMd5(HeaderValue);

impl ContentMd5 {
    pub async fn of(bytes: Bytes) -> Result<ContentMd5, ObjectError> {
        let digest = tokio::task::spawn_blocking(move || Md5::digest(&bytes)).await;
        let digest =
            digest.map_err(|it| ObjectError::new(ErrorKind::OutcomeUnknown, it.to_string()))?;
        let value = BASE64_STANDARD.encode(digest).try_into();
        Ok(ContentMd5(value.expect("base64 is valid in a header")))
    }
}

#[derive(Clone)]
pub(super) struct Transport {
    client: reqwest::Client,
    /// Asks for a role's credentials without TLS. A proxy would see them, and would get those of its own machine.
    direct_client: Option<reqwest::Client>,
    provider: &'static Provider,
    /// `https://host:port` of the bucket.
    origin: String,
    /// The path of the bucket, with a `/` at its end. Requests to other places are for credentials.
    path: String,
    source: Source,
    /// Since when the source of the credentials has answered with 410.
    updating_since: Arc<Mutex<Option<Instant>>>,
    trust_store: String,
    secrets: Arc<[String]>,
    shared_key: Option<Arc<SharedKey>>,
}

impl Transport {
    pub fn new(
        settings: &Settings<'_>,
        endpoint: &Url,
        source: Source,
    ) -> Result<Transport, ObjectError> {
        let provider = settings.provider;
        let variable = provider.authorities_variable;
        let authorities = variable.and_then(|name| settings.get(name));
        let variable = variable
            .filter(|_| authorities.is_some())
            .unwrap_or("SSL_CERT_FILE");
        let unusable = |why| misconfigured(why, format!("check {variable}"));
        let client = |is_direct: bool| {
            let builder = pki::web::client(authorities.as_deref().map(Path::new))
                .map_err(|error| unusable(format!("{error:#}")))?
                .connect_timeout(CONNECT_TIMEOUT)
                .pool_idle_timeout(IDLE_TIMEOUT);
            let builder = if is_direct {
                builder.no_proxy()
            } else {
                builder
            };
            builder.build().map_err(|error| unusable(error.to_string()))
        };
        let has_role = settings.credentials == Credentials::Role;
        let secrets = provider.secret_variables.iter();
        Ok(Transport {
            client: client(false)?,
            direct_client: has_role.then(|| client(true)).transpose()?,
            provider,
            origin: endpoint.origin().ascii_serialization(),
            path: folder(endpoint),
            source,
            updating_since: Arc::default(),
            trust_store: format!("the file that {variable} names"),
            secrets: secrets.filter_map(|name| settings.get(name)).collect(),
            shared_key: None,
        })
    }

    pub fn with_shared_key(self, key: Option<SharedKey>) -> Transport {
        Transport {
            shared_key: key.map(Arc::new),
            ..self
        }
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let url = self.url(&request)?;
        // One server can have both the bucket and the service for credentials.
        if url.origin().ascii_serialization() == self.origin && folder(&url).starts_with(&self.path)
        {
            self.ask_bucket(&url, request).await
        } else {
            Ok(self.ask_for_credentials(request).await?)
        }
    }

    fn url(&self, request: &HttpRequest) -> Result<Url, ObjectError> {
        Url::parse(&request.uri().to_string()).map_err(|error| {
            let remedy = format!("check {}", self.provider.address);
            misconfigured(format!("an endpoint is not a URL: {error}"), remedy)
        })
    }

    async fn ask_for_credentials(
        &self,
        mut request: HttpRequest,
    ) -> Result<HttpResponse, ObjectError> {
        self.source.prepare(&mut request).await?;
        let url = self.url(&request)?;
        let origin = url.origin().ascii_serialization();
        let direct = (self.direct_client.as_ref()).filter(|_| url.scheme() == "http");
        loop {
            let response = direct.unwrap_or(&self.client).call(request.clone()).await;
            let response = response.map_err(|error| self.broken(&origin, &error))?;
            let status = response.status();
            if self.is_updating(status) {
                tokio::time::sleep(UPDATE_PAUSE).await;
            } else if status.is_success() {
                return Ok(response);
            } else {
                let body = read(response.into_body(), ERROR_BYTES_MAX).await;
                let body = body.unwrap_or_default();
                let body = String::from_utf8_lossy(&body);
                return Err(responses::of_credentials(
                    &self.source,
                    &origin,
                    status,
                    &body,
                ));
            }
        }
    }

    /// An update can take longer than all retries of a command, so a request waits for it.
    fn is_updating(&self, status: StatusCode) -> bool {
        let mut since = self.updating_since.lock();
        let is_gone = matches!(self.source, Source::ManagedIdentity) && status == StatusCode::GONE;
        *since = is_gone.then(|| since.unwrap_or_else(Instant::now));
        since.is_some_and(|it| it.elapsed() < UPDATE_TIME)
    }

    async fn ask_bucket(
        &self,
        url: &Url,
        mut request: HttpRequest,
    ) -> Result<HttpResponse, Failure> {
        if let Some(ContentMd5(value)) = request.extensions_mut().remove() {
            request.headers_mut().insert("content-md5", value);
            if let Some(key) = &self.shared_key {
                key.sign_again(&mut request);
            }
        }
        let (method, listing) = (request.method().clone(), Listing::of(url));
        let has_range = request.headers().contains_key(RANGE);
        let broken = |error| Failure::from(self.broken(&self.origin, &error));
        let response = self.client.call(request).await.map_err(broken)?;
        let (mut head, mut body) = response.into_parts();
        let seen = self.head(head.status, &head.headers);
        if !head.status.is_success() {
            let body = match read(body, ERROR_BYTES_MAX).await {
                // Only the body tells a missing object from a missing bucket. Any other status decides without it.
                Err(error) if head.status == StatusCode::NOT_FOUND => return Err(broken(error)),
                body => body.unwrap_or_default(),
            };
            let body = String::from_utf8_lossy(&body).into_owned();
            let body = (self.secrets.iter()).fold(body, |body, it| body.replace(it, "(secret)"));
            return Err(responses::of_bucket(
                seen,
                &method,
                listing.is_some(),
                &body,
            ));
        }
        if method != Method::GET || listing.is_some() {
            let bytes = read(body, LISTING_BYTES_MAX).await.map_err(broken)?;
            let bytes = match listing {
                Some(listing) => listed(seen, &listing, &bytes)?,
                None if method == Method::PUT && seen.proves_put(&bytes) => bytes,
                None if method == Method::DELETE && seen.proves_delete(&bytes) => bytes,
                None => return Err(responses::unproven(seen)),
            };
            head.headers.insert(CONTENT_LENGTH, bytes.len().into());
            body = bytes.into();
        } else if !seen.proves_get(has_range) {
            return Err(responses::unproven(seen));
        }
        // The library demands these two headers, which some proxies and services leave out. Ottla uses no ETag.
        (head.headers.entry(ETAG)).or_insert(HeaderValue::from_static("\"\""));
        if !head.headers.contains_key(CONTENT_LENGTH) {
            let bytes = read(body, OBJECT_BYTES_MAX as usize + 1).await;
            let bytes = bytes.map_err(broken)?;
            head.headers.insert(CONTENT_LENGTH, bytes.len().into());
            body = bytes.into();
        }
        // Azurite answers so if a range starts at the end of its object.
        if head.status == StatusCode::PARTIAL_CONTENT && head.headers[CONTENT_LENGTH] == "0" {
            return Err(responses::beyond_end());
        }
        // The library reserves memory for the announced length.
        let length = head.headers.get(CONTENT_LENGTH);
        if length.and_then(|it| it.to_str().ok()?.parse().ok()) > Some(OBJECT_BYTES_MAX) {
            let what = format!("the object has more than {OBJECT_BYTES_MAX} bytes");
            return Err(misconfigured(what, "check that Ottla has written it").into());
        }
        Ok(HttpResponse::from_parts(head, body))
    }

    fn head<'a>(&self, status: StatusCode, headers: &'a HeaderMap) -> Head<'a> {
        Head {
            provider: self.provider,
            status,
            headers,
        }
    }

    fn broken(&self, origin: &str, error: &HttpError) -> ObjectError {
        let cause = std::error::Error::source(error).and_then(|it| it.downcast_ref());
        let cause = cause.filter(|_| error.kind() == HttpErrorKind::Connect);
        if let Some(why) = cause.and_then(|it| pki::web::explain_tls(it, &self.trust_store)) {
            let kind = ErrorKind::Refused(Refusal::Tls);
            return ObjectError::new(kind, format!("{origin}: {why}"));
        }
        let message = format!("{origin}: {}", pki::web::root_cause(error));
        if error.kind() == HttpErrorKind::InvalidRequest {
            return misconfigured(message, format!("check {}", self.provider.address));
        }
        let what = match self.provider.endpoint_variables {
            [.., variable] if origin == self.origin => variable,
            _ => "the source of the credentials",
        };
        ObjectError::new(ErrorKind::OutcomeUnknown, message)
            .with_remedy(format!("check {what} and the network"))
    }
}

/// An endpoint that cannot list is most likely the wrong one, so this failure is a refusal.
fn listed(head: Head<'_>, listing: &Listing, body: &[u8]) -> Result<Vec<u8>, ObjectError> {
    let body = String::from_utf8_lossy(body);
    listing.check(&body).map_err(|why| {
        let mut error = responses::foreign(head, why);
        error.kind = ErrorKind::Refused(Refusal::Request);
        error
    })?;
    Ok(listing.without_odd_keys(&body).into())
}

/// The decoded path, with a `/` at its end.
fn folder(url: &Url) -> String {
    let path = percent_decode_str(url.path()).decode_utf8_lossy();
    format!("{}/", path.trim_end_matches('/'))
}

/// Stops soon after `bytes_max`.
async fn read(body: HttpResponseBody, bytes_max: usize) -> Result<Vec<u8>, HttpError> {
    let (mut bytes, mut chunks) = (Vec::new(), body.bytes_stream());
    while bytes.len() < bytes_max
        && let Some(chunk) = chunks.next().await
    {
        bytes.extend_from_slice(&chunk?);
    }
    Ok(bytes)
}

impl HttpService for Transport {
    fn call<'own, 'call>(
        &'own self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'call>>
    where
        'own: 'call,
    {
        Box::pin(async move {
            let sent = self.send(request).await;
            sent.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
        })
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.origin)
    }
}
