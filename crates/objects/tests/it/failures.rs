//! What a store makes of a service's errors.

use std::sync::Arc;
use std::time::Duration;

use env::ObjectStore;
use env::objects::{ErrorKind, Refusal, RetryPolicy, Retrying, WHOLE};
use env_tokio::TokioClock;

use crate::mock::{self, CERTIFICATES, Server, error, respond};

fn retrying(store: Arc<dyn ObjectStore>) -> impl ObjectStore {
    let policy = RetryPolicy {
        timeout: Duration::from_secs(120),
        pauses: vec![Duration::ZERO; 2],
    };
    Retrying::new(store, TokioClock::new(), policy)
}

#[tokio::test]
async fn the_code_of_an_error_decides_before_its_status() {
    use ErrorKind::{NotFound, OutcomeUnknown, Refused};
    for (status, code, kind, tries, remedy) in [
        (400, "RequestTimeout", OutcomeUnknown, 3, "try again"),
        (503, "SlowDown", OutcomeUnknown, 3, "try again"),
        (400, "Md5Mismatch", OutcomeUnknown, 3, "try again"),
        (429, "Other", OutcomeUnknown, 3, "try again"),
        (
            400,
            "ExpiredToken",
            Refused(Refusal::Credentials),
            1,
            "renew",
        ),
        (
            403,
            "SignatureDoesNotMatch",
            Refused(Refusal::Credentials),
            1,
            "AWS_SECRET_ACCESS_KEY",
        ),
        (
            404,
            "NoSuchBucket",
            Refused(Refusal::NoBucket),
            1,
            "create it",
        ),
        (404, "NoSuchKey", NotFound, 1, ""),
        (
            301,
            "PermanentRedirect",
            Refused(Refusal::Request),
            1,
            "AWS_REGION",
        ),
    ] {
        let server = Server::start(move |_| error(status, code));
        let store = retrying(server.store("s3://b", &[]));
        let error = store.get("k", WHOLE).await.unwrap_err();
        assert_eq!(
            (error.kind, server.requests().len()),
            (kind, tries),
            "{code}"
        );
        let text = error.to_string();
        assert!(text.contains(code) && text.contains(remedy), "{text}");
        assert!(
            !text.contains("SECRET+") && !text.contains("Token-0"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn a_put_survives_a_request_timeout() {
    let (mut bucket, mut is_first) = (mock::bucket(), true);
    let server = Server::start(move |request| match std::mem::take(&mut is_first) {
        true => error(400, "RequestTimeout"),
        false => bucket(request),
    });
    let store = retrying(server.store("s3://b", &[]));
    store.put("k", "x".into()).await.unwrap();
    assert_eq!(store.get("k", WHOLE).await.unwrap(), "x");
}

#[tokio::test]
async fn a_delete_whose_response_was_lost_can_be_repeated() {
    let mut bucket = mock::bucket();
    let server = Server::start(move |request| match bucket(request) {
        response if response.status == 204 => error(503, "ServiceUnavailable"),
        response => response,
    });
    let store = retrying(server.store("s3://b", &[]));
    store.put("k", "x".into()).await.unwrap();
    store.delete(&["k".to_owned()]).await.unwrap();
    let methods = Vec::from_iter(server.requests().into_iter().map(|it| it.method));
    assert_eq!(methods, ["PUT", "DELETE", "DELETE"]);
}

#[tokio::test]
async fn a_missing_bucket_is_not_a_missing_object() {
    let store = Server::start(mock::bucket()).store("s3://other", &[]);
    let bare = Server::start(|_| mock::bare(404, "")).store("s3://b", &[]);
    for error in [
        store.delete(&["k".to_owned()]).await.unwrap_err(),
        store.get("k", WHOLE).await.unwrap_err(),
        store.put("k", "x".into()).await.unwrap_err(),
        bare.list("", None).await.unwrap_err(),
    ] {
        assert_eq!(error.kind, ErrorKind::Refused(Refusal::NoBucket));
    }
}

#[tokio::test]
async fn a_part_of_a_listing_is_not_the_whole() {
    for body in [
        "<html></html>",
        "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
        "<ListBucketResult><IsTruncated>false</IsTruncated><Contents>",
    ] {
        let store = Server::start(move |_| respond(200, body)).store("s3://b", &[]);
        let error = store.list("", None).await.unwrap_err();
        assert!(error.message.contains("listing"), "{error}");
    }
}

#[tokio::test]
async fn a_response_needs_no_length_but_must_be_whole() {
    let chunked = |body: &'static str| {
        let server = Server::start(move |_| mock::Response {
            headers: "Transfer-Encoding: chunked\r\nx-amz-request-id: 1\r\n".to_owned(),
            ..respond(200, body)
        });
        server.store("s3://b", &[])
    };
    chunked("0\r\n\r\n").put("k", "x".into()).await.unwrap();
    let store = chunked("1\r\nx\r\n0\r\n\r\n");
    assert_eq!(store.get("k", WHOLE).await.unwrap(), "x");
    let error = chunked("1\r\nx\r\n").get("k", WHOLE).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::OutcomeUnknown);
}

#[tokio::test]
async fn a_private_authority_comes_from_aws_ca_bundle() {
    let server = Server::start_with_tls(mock::bucket());
    let store = |name| {
        let bundle = format!("{CERTIFICATES}/{name}");
        server.store("s3://b", &[("AWS_CA_BUNDLE", &bundle)])
    };
    store("ca.crt").put("k", "x".into()).await.unwrap();
    for (store, variable) in [
        (store("ca-p521.crt"), "AWS_CA_BUNDLE"),
        (server.store("s3://b", &[]), "SSL_CERT_FILE"),
    ] {
        let error = store.get("k", WHOLE).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Refused(Refusal::Tls));
        assert!(error.message.contains(variable), "{error}");
    }
}

#[tokio::test]
async fn a_broken_connection_shows_no_signature() {
    let server = Server::start(|_| respond(0, ""));
    let variables = [
        ("AZURE_STORAGE_KEY", ""),
        ("AZURE_STORAGE_SAS_TOKEN", "sv=1&sig=SECRET"),
    ];
    let store = server.store("az://b", &variables);
    let error = store.get("k", WHOLE).await.unwrap_err();
    assert!(server.requests()[0].url.as_str().contains("sig=SECRET"));
    assert_eq!(error.kind, ErrorKind::OutcomeUnknown);
    assert!(error.message.contains(&server.url), "{error}");
    assert!(!format!("{error} {store:?}").contains("SECRET"), "{error}");
}
