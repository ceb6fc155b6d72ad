//! An HTTP server that records its requests, and a bucket with S3's API for it to serve.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine};
use env::ObjectStore;
use env::objects::ObjectError;
use md5::{Digest, Md5};
use ottla_objects::Credentials;
use reqwest::Url;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub const SECRET: &str = "SECRET+of/the=test";
pub const PAGE_OBJECTS: usize = 3;
pub const CERTIFICATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../pki/tests/data");

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    pub url: Url,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

pub struct Response {
    pub status: u16,
    pub headers: String,
    pub body: Vec<u8>,
}

/// A store's response. It has the request ids of all three clouds.
pub fn respond(status: u16, body: impl Into<Vec<u8>>) -> Response {
    let headers = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
                   x-amz-request-id: 1\r\nx-guploader-uploadid: 1\r\nx-ms-request-id: 1\r\n";
    Response {
        headers: headers.to_owned(),
        ..bare(status, body)
    }
}

/// The response of a proxy or a web server.
pub fn bare(status: u16, body: impl Into<Vec<u8>>) -> Response {
    Response {
        status,
        headers: String::new(),
        body: body.into(),
    }
}

pub fn error(status: u16, code: &str) -> Response {
    let body = format!(
        "<Error><Code>{code}</Code><Message>Not\n{SECRET}.</Message><Token-0>SECRET</Token-0></Error>"
    );
    respond(status, body)
}

pub struct Server {
    pub url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    pub fn start(handle: impl FnMut(&Request) -> Response + Send + 'static) -> Server {
        Server::listen(None, handle)
    }

    /// Its certificate is for `localhost`, and is signed by `ca.crt`.
    pub fn start_with_tls(handle: impl FnMut(&Request) -> Response + Send + 'static) -> Server {
        #[allow(deprecated, reason = "Ottla uses ring")]
        let ring = Arc::new(rustls::crypto::ring::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(ring)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![CertificateDer::from_pem_file(format!("{CERTIFICATES}/v3.crt")).unwrap()],
                PrivateKeyDer::from_pem_file(format!("{CERTIFICATES}/peer.key")).unwrap(),
            );
        Server::listen(Some(Arc::new(config.unwrap())), handle)
    }

    fn listen(
        tls: Option<Arc<rustls::ServerConfig>>,
        mut handle: impl FnMut(&Request) -> Response + Send + 'static,
    ) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let url = match tls {
            Some(_) => format!("https://localhost:{port}"),
            None => format!("http://127.0.0.1:{port}"),
        };
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        let mut handle = move |request: Request| {
            seen.lock().unwrap().push(request.clone());
            handle(&request)
        };
        std::thread::spawn(move || {
            for socket in listener.incoming().map_while(Result::ok) {
                // A client that refuses the certificate leaves without a request.
                let _ = match tls.clone().map(rustls::ServerConnection::new) {
                    Some(tls) => serve(rustls::StreamOwned::new(tls.unwrap(), socket), &mut handle),
                    None => serve(socket, &mut handle),
                };
            }
        });
        Server { url, requests }
    }

    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    /// A store with keys for this server. `more` overrides variables.
    pub fn store(&self, url: &str, more: &[(&str, &str)]) -> Arc<dyn ObjectStore> {
        let keys = [
            ("AWS_ACCESS_KEY_ID", "tester"),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("GOOGLE_BEARER_TOKEN", SECRET),
            ("AZURE_STORAGE_KEY", "a2V5"),
        ];
        (self.open(url, Credentials::Keys, &[more, &keys].concat())).unwrap()
    }

    /// Opens a store whose endpoint is this server.
    pub fn open(
        &self,
        url: &str,
        credentials: Credentials,
        variables: &[(&str, &str)],
    ) -> Result<Arc<dyn ObjectStore>, ObjectError> {
        let endpoints = [
            ("AWS_ENDPOINT_URL", &*self.url),
            ("GOOGLE_BASE_URL", &self.url),
            ("AZURE_STORAGE_ENDPOINT", &self.url),
            ("AZURE_STORAGE_ACCOUNT", "account"),
        ];
        let all = [variables, &endpoints].concat();
        let variable = |name: &str| Some(all.iter().find(|it| it.0 == name)?.1.to_owned());
        ottla_objects::open_with(url, credentials, &variable)
    }
}

fn serve(
    socket: impl Read + Write,
    handle: &mut impl FnMut(Request) -> Response,
) -> io::Result<()> {
    let mut reader = BufReader::new(socket);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let lines = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
    let (first, headers) = lines.split_first().ok_or(io::ErrorKind::UnexpectedEof)?;
    let first = Vec::from_iter(first.split(' '));
    let headers = headers.iter().filter_map(|it| it.split_once(": "));
    let headers = BTreeMap::from_iter(headers.map(|it| (it.0.to_lowercase(), it.1.to_owned())));
    let mut body = vec![0; (headers.get("content-length")).map_or(0, |it| it.parse().unwrap())];
    reader.read_exact(&mut body)?;
    let response = handle(Request {
        method: first[0].to_owned(),
        url: format!("http://mock{}", first[1]).parse().unwrap(),
        headers,
        body,
    });
    let (status, length) = (response.status, response.body.len());
    let length = match response.headers.contains("Transfer-Encoding") {
        true => String::new(),
        false => format!("Content-Length: {length}\r\n"),
    };
    let head = format!(
        "HTTP/1.1 {status} X\r\nConnection: close\r\n{length}{}\r\n",
        response.headers
    );
    let mut socket = reader.into_inner();
    socket.write_all(&[head.as_bytes(), &response.body].concat())?;
    socket.flush()
}

/// The bucket `b`. It demands a checksum as a bucket with Object Lock does, and answers the delete of a missing object as Google does.
pub fn bucket() -> impl FnMut(&Request) -> Response + Send {
    let mut objects = BTreeMap::<String, Vec<u8>>::new();
    move |request| {
        let path = percent_encoding::percent_decode_str(request.url.path()).decode_utf8_lossy();
        let Some(key) = path.strip_prefix("/b/") else {
            return match &*path {
                "/b" => list(&objects, &request.url),
                _ => error(404, "NoSuchBucket"),
            };
        };
        match (&*request.method, objects.get(key)) {
            ("PUT", _) => {
                let digest = BASE64_STANDARD.encode(Md5::digest(&request.body));
                if request.headers.get("content-md5") != Some(&digest) {
                    return error(400, "InvalidRequest");
                }
                objects.insert(key.to_owned(), request.body.clone());
                respond(200, "")
            }
            (_, None) => error(404, "NoSuchKey"),
            ("GET", Some(object)) => read(object, request.headers.get("range")),
            ("DELETE", Some(_)) => {
                objects.remove(key);
                respond(204, "")
            }
            _ => error(501, "NotImplemented"),
        }
    }
}

fn read(object: &[u8], range: Option<&String>) -> Response {
    let Some((first, last)) = range.and_then(|it| it.strip_prefix("bytes=")?.split_once('-'))
    else {
        return respond(200, object);
    };
    let (first, size) = (first.parse().unwrap(), object.len());
    if first >= size {
        return error(416, "InvalidRange");
    }
    let last = last.parse().unwrap_or(size).min(size - 1);
    let mut response = respond(206, &object[first..=last]);
    response.headers += &format!("Content-Range: bytes {first}-{last}/{size}\r\n");
    response
}

fn list(objects: &BTreeMap<String, Vec<u8>>, url: &Url) -> Response {
    let query = BTreeMap::from_iter(url.query_pairs());
    let prefix = query.get("prefix").map_or("", |it| it);
    let start = (query.get("continuation-token")).map_or(0, |it| it.parse().unwrap());
    let mut rest = (objects.iter().filter(|it| it.0.starts_with(prefix))).skip(start);
    let mut xml = String::new();
    for (key, object) in rest.by_ref().take(PAGE_OBJECTS) {
        let (key, size) = (key.replace('&', "&amp;").replace('<', "&lt;"), object.len());
        xml += &format!(
            "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        );
    }
    if rest.next().is_some() {
        let next = start + PAGE_OBJECTS;
        xml += &format!(
            "<IsTruncated>true</IsTruncated><NextContinuationToken>{next}</NextContinuationToken>"
        );
    }
    respond(200, format!("<ListBucketResult>{xml}</ListBucketResult>"))
}
