//! The sources of a role's credentials. Each test points the machine's own source at a server of its own, too.

use std::sync::Arc;

use env::ObjectStore;
use env::objects::ErrorKind::{OutcomeUnknown, Refused};
use env::objects::{ObjectError, Refusal};
use ottla_objects::Credentials;

use crate::mock::{self, Server, bare, error, respond};

const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
const TOKEN_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

/// A bucket, and a machine whose role nobody may ask for.
struct Site {
    bucket: Server,
    machine: Server,
}

impl Site {
    fn new(bucket: Server) -> Site {
        let machine = Server::start(|_| bare(500, ""));
        Site { bucket, machine }
    }

    fn open(&self, url: &str, more: &[(&str, &str)]) -> Result<Arc<dyn ObjectStore>, ObjectError> {
        let own = [
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &*self.machine.url),
            ("AWS_ENDPOINT_URL_STS", &self.machine.url),
            ("IDENTITY_ENDPOINT", &self.machine.url),
            ("AZURE_AUTHORITY_HOST", &self.machine.url),
        ];
        (self.bucket).open(url, Credentials::Role, &[more, &own].concat())
    }

    fn last_login(&self) -> String {
        assert!(self.machine.requests().is_empty());
        self.bucket.requests().pop().unwrap().headers["authorization"].clone()
    }
}

fn file(name: &str, text: &str) -> String {
    let folder = env!("CARGO_TARGET_TMPDIR");
    let path = format!("{folder}/{name}-{}", std::process::id());
    std::fs::write(&path, text).unwrap();
    path
}

/// Its credentials have expired, so each request asks again. Their id is the token that it got.
fn agent() -> Server {
    Server::start(|request| {
        let id = (request.headers.get("authorization")).map_or("none", |it| it);
        let rest = r#""SecretAccessKey":"s","Token":"t","Expiration":"2020-01-01T00:00:00Z""#;
        bare(200, format!(r#"{{"AccessKeyId":"{id}",{rest}}}"#))
    })
}

#[tokio::test]
async fn a_container_sends_its_token_and_prefers_the_file() {
    let (site, agent) = (Site::new(Server::start(mock::bucket())), agent());
    let path = file("container", "first\n");
    let uri = (FULL_URI, &*agent.url);
    let with_file = [uri, (TOKEN, "given"), (TOKEN_FILE, &path)];
    for (count, id) in [(1, "none"), (2, "given"), (3, "first")] {
        let store = site.open("s3://b", &with_file[..count]).unwrap();
        store.put("k", "x".into()).await.unwrap();
        assert!(site.last_login().contains(&format!("Credential={id}/")));
    }
    let store = site.open("s3://b", &with_file).unwrap();
    store.put("k", "x".into()).await.unwrap();
    file("container", "second");
    store.put("k", "x".into()).await.unwrap();
    assert!(site.last_login().contains("Credential=second/"));
    std::fs::remove_file(&path).unwrap();
    let error = store.put("k", "x".into()).await.unwrap_err();
    assert_eq!(error.kind, Refused(Refusal::Credentials));
    assert!(site.machine.requests().is_empty());
}

#[tokio::test]
async fn a_source_that_fails_is_not_replaced() {
    let site = Site::new(Server::start(mock::bucket()));
    let agent = Server::start(|_| bare(401, "HIDDEN"));
    let store = site.open("s3://b", &[(FULL_URI, &agent.url)]).unwrap();
    let error = store.put("k", "x".into()).await.unwrap_err();
    assert_eq!(error.kind, Refused(Refusal::Credentials));
    assert!(!error.to_string().contains("HIDDEN"), "{error}");
    assert!(site.machine.requests().is_empty() && site.bucket.requests().is_empty());
}

/// Opening a store sends no request.
#[test]
fn an_incomplete_or_unknown_identity_is_not_replaced() {
    let site = Site::new(Server::start(mock::bucket()));
    for (url, name, value) in [
        ("s3://b", "AWS_ROLE_ARN", "HIDDEN"),
        ("s3://b", "AWS_WEB_IDENTITY_TOKEN_FILE", "HIDDEN"),
        ("s3://b", "AWS_SESSION_TOKEN", "HIDDEN"),
        ("s3://b", "AWS_PROFILE", "HIDDEN"),
        ("s3://b", "AWS_EC2_METADATA_DISABLED", "true"),
        ("s3://b", TOKEN, "HIDDEN"),
        ("s3://b", TOKEN_FILE, "HIDDEN"),
        ("s3://b", FULL_URI, "http://elsewhere.invalid/HIDDEN"),
        ("az://b", "AZURE_FEDERATED_TOKEN_FILE", "HIDDEN"),
        ("az://b", "AZURE_CLIENT_CERTIFICATE_PATH", "HIDDEN"),
        ("az://b", "AZURE_STORAGE_CONNECTION_STRING", "HIDDEN"),
    ] {
        let error = site.open(url, &[(name, value)]).unwrap_err().to_string();
        assert!(error.contains(name) && !error.contains("HIDDEN"), "{error}");
    }
}

/// MinIO has its token service at the address of its buckets.
#[tokio::test]
async fn a_web_identity_survives_an_unreachable_provider() {
    let mut bucket = mock::bucket();
    let mut failures = vec![
        error(403, "AccessDenied"),
        error(400, "IDPCommunicationError"),
    ];
    let site = Site::new(Server::start(move |request| {
        match &*request.method {
        "POST" => failures.pop().unwrap_or_else(|| {
            respond(
                200,
                "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
                 <AccessKeyId>WEB</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
                 <Expiration>2200-01-01T00:00:00Z</Expiration>\
                 </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
            )
        }),
        _ => bucket(request),
    }
    }));
    let path = file("web", "token");
    let variables = [
        ("AWS_ROLE_ARN", "role"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", &path),
        ("AWS_ENDPOINT_URL_STS", &site.bucket.url),
    ];
    let store = site.open("s3://b", &variables).unwrap();
    for kind in [OutcomeUnknown, Refused(Refusal::Credentials)] {
        assert_eq!(store.put("k", "x".into()).await.unwrap_err().kind, kind);
    }
    store.put("k", "x".into()).await.unwrap();
    assert!(site.last_login().contains("Credential=WEB/"));
    std::fs::remove_file(path).unwrap();
}

#[tokio::test]
async fn a_managed_identity_survives_an_update_of_its_service() {
    let mut statuses = vec![410, 400, 404];
    let service = Server::start(move |_| match statuses.pop() {
        Some(status) => bare(status, ""),
        None => bare(200, r#"{"access_token":"OWN","expires_on":"7000000000"}"#),
    });
    let site = Site::new(Server::start(|_| respond(201, "")));
    let store = site.open("az://b", &[("IDENTITY_ENDPOINT", &service.url)]);
    let store = store.unwrap();
    for kind in [OutcomeUnknown, Refused(Refusal::Credentials)] {
        assert_eq!(store.put("k", "x".into()).await.unwrap_err().kind, kind);
    }
    store.put("k", "x".into()).await.unwrap();
    assert_eq!(site.last_login(), "Bearer OWN");
}
