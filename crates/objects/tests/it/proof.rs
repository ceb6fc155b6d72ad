//! Proxies and web servers that answer in place of a bucket, and foreign keys in a listing.

use env::objects::ErrorKind::{NotFound, OutcomeUnknown, Refused};
use env::objects::WHOLE;

use crate::mock::{self, PAGE_OBJECTS, Response, Server, bare, error, respond};

const URLS: [&str; 3] = ["s3://b", "gs://b", "az://b"];
const PAGE: &str = "<!DOCTYPE html><HTML>Welcome</HTML>";

#[tokio::test]
async fn a_foreign_response_decides_nothing() {
    let static_file = "ETag: \"1\"\r\nContent-Type: text/html\r\nContent-Range: bytes 0-0/1\r\n";
    for (status, headers, body) in [
        (200, "", ""),
        (200, "", "OK"),
        (200, "", PAGE),
        (200, "ETag: W/\"2\"\r\n", "{}"),
        (200, static_file, PAGE),
        (206, static_file, "<"),
        (201, "", ""),
        (202, "", ""),
        (204, "", ""),
        (206, "", ""),
        (404, "", ""),
        (404, "", "404 page not found\n"),
        (404, "", PAGE),
        (404, "", r#"{"message":"no route"}"#),
        (404, "Transfer-Encoding: chunked\r\n", "7\r\n<Error>\r\n"),
        (416, "", ""),
    ] {
        let server = Server::start(move |_| Response {
            headers: headers.to_owned(),
            ..bare(status, body)
        });
        for url in URLS {
            let store = server.store(url, &[]);
            let kinds = [
                store.put("k", "x".into()).await.err(),
                store.get("k", WHOLE).await.err(),
                store.get("k", 0..1).await.err(),
                store.delete(&["k".to_owned()]).await.err(),
            ];
            let kinds = kinds.map(|it| it.map(|it| it.kind));
            assert_eq!(kinds, [Some(OutcomeUnknown); 4], "{url}: {status} {body}");
            let kind = store.list("", None).await.unwrap_err().kind;
            assert!(matches!(kind, Refused(_) | OutcomeUnknown), "{url}");
        }
    }
}

#[tokio::test]
async fn only_the_code_of_its_service_reports_a_missing_object() {
    for (url, code, kind) in [
        ("s3://b", "NoSuchKey", NotFound),
        ("gs://b", "NoSuchKey", NotFound),
        ("az://b", "BlobNotFound", NotFound),
        ("s3://b", "BlobNotFound", OutcomeUnknown),
        ("s3://b", "NoSuchAccessPoint", OutcomeUnknown),
        ("az://b", "ResourceNotFound", OutcomeUnknown),
    ] {
        let store = Server::start(move |_| error(404, code)).store(url, &[]);
        assert_eq!(store.get("k", WHOLE).await.unwrap_err().kind, kind);
        let deleted = store.delete(&["k".to_owned()]).await;
        assert_eq!(deleted.is_ok(), kind == NotFound, "{url}: {code}");
    }
}

#[tokio::test]
async fn a_bucket_behind_a_gateway_that_drops_its_headers_keeps_the_contract() {
    let mut bucket = mock::bucket();
    let server = Server::start(move |request| {
        let mut response = bucket(request);
        let lines = response.headers.split_inclusive('\n');
        response.headers = lines.filter(|it| it.starts_with("Content-Range")).collect();
        response
    });
    env::contract::objects::all(&*server.store("s3://b", &[]), PAGE_OBJECTS).await;
}

#[tokio::test]
async fn a_write_that_only_the_gateway_acknowledges_fails() {
    let (mut bucket, mut is_first) = (mock::bucket(), true);
    let server = Server::start(move |request| match &*request.method {
        "PUT" if !std::mem::take(&mut is_first) => bare(200, ""),
        "DELETE" => bare(204, ""),
        _ => bucket(request),
    });
    let store = server.store("s3://b", &[]);
    store.put("kept", "x".into()).await.unwrap();
    for error in [
        store.put("dropped", "x".into()).await.unwrap_err(),
        store.delete(&["kept".to_owned()]).await.unwrap_err(),
    ] {
        assert_eq!(error.kind, OutcomeUnknown);
        assert!(error.to_string().contains("proxy"), "{error}");
    }
}

#[tokio::test]
async fn a_response_of_the_store_needs_no_second_request() {
    let server = Server::start(mock::bucket());
    let store = server.store("s3://b", &[]);
    store.put("k", "x".into()).await.unwrap();
    store.get("k", WHOLE).await.unwrap();
    store.delete(&["k".to_owned()]).await.unwrap();
    assert_eq!(server.requests().len(), 3);
}

#[tokio::test]
async fn odd_keys_are_left_out_of_a_listing() {
    const KEYS: [&str; 14] = [
        "p//note",
        "p/a&amp;b",
        "p/",
        "p/folder/",
        "/p/rooted",
        "p/./dot",
        "p/../up",
        "p/bell\u{7}",
        "p/line&#10;break",
        "p/one&#x1;",
        "p/zero&#0;",
        "p/z",
        "p/next&#x85;line",
        "p/z/",
    ];
    let server = Server::start(|request| {
        let is_azure = request.url.query().unwrap().contains("comp=list");
        let entries = String::from_iter(KEYS.map(|key| match is_azure {
            true => format!(
                "<Blob><Name>{key}</Name><Properties><Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified>\
                 <Content-Length>1</Content-Length><Content-Type/></Properties></Blob>"
            ),
            false => format!(
                "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            ),
        }));
        let encoded = "<Blob><Name Encoded=\"true\">p%2F%EF%BF%BF</Name></Blob>";
        let body = match is_azure {
            true => format!(
                "<EnumerationResults><Blobs>{entries}{encoded}</Blobs><NextMarker>more</NextMarker></EnumerationResults>"
            ),
            false => format!(
                "<ListBucketResult><NextContinuationToken>more</NextContinuationToken>{entries}</ListBucketResult>"
            ),
        };
        respond(200, body)
    });
    for url in URLS {
        let page = server.store(url, &[]).list("p/", None).await.unwrap();
        let keys = Vec::from_iter(page.objects.iter().map(|it| &it.key));
        assert_eq!(keys, ["p/a&b", "p/z"], "{url}");
        assert_eq!(page.next.as_deref(), Some("more"));
    }
}

#[tokio::test]
async fn a_listing_that_repeats_its_page_is_refused() {
    let amazon = "<ListBucketResult><IsTruncated>true</IsTruncated>\
                  <NextContinuationToken>a&amp;b=</NextContinuationToken></ListBucketResult>";
    let azure =
        "<EnumerationResults><Blobs></Blobs><NextMarker>a&amp;b=</NextMarker></EnumerationResults>";
    for (url, body) in URLS.into_iter().zip([amazon, amazon, azure]) {
        let server = Server::start(move |_| bare(200, body));
        let store = server.store(url, &[]);
        let next = store.list("", None).await.unwrap().next;
        let error = store.list("", next.as_deref()).await.unwrap_err();
        assert!(error.message.contains("names itself"), "{url}: {error}");
    }
}
