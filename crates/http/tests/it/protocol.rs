//! What every router gets: keep-alive, gzip, all methods and forms of targets, and the security headers.

use flate2::read::GzDecoder;
use tokio::io::AsyncWriteExt as _;

use crate::site::{Site, large_text, patient, request, request_with};

const GZIP: &str = "Accept-Encoding: gzip\r\n";

#[tokio::test]
async fn one_connection_carries_many_requests_of_all_methods() {
    let site = Site::start(patient()).await;
    let mut client = site.send("").await;
    let chunked = "Transfer-Encoding: chunked\r\n";
    for (request, expected) in [
        (request("GET /probe"), (200, "ok")),
        (request("GET /nothing"), (404, "")),
        (request("POST /probe"), (405, "")),
        (request("DELETE /item"), (200, "deleted")),
        (
            request_with("PUT /item", "Content-Length: 1\r\n", "a"),
            (200, "a"),
        ),
        (
            request_with("PUT /item", chunked, "1\r\nb\r\n1\r\nc\r\n0\r\n\r\n"),
            (200, "bc"),
        ),
    ] {
        assert_eq!(client.ask(&request).await.text(), expected, "{request}");
    }
    let counts = site.counters.read();
    assert_eq!(
        (counts.connections_accepted, counts.connections_open),
        (1, 1)
    );
    assert_eq!(counts.responses, [0, 4, 0, 2, 0]);
}

#[tokio::test]
async fn a_response_that_leaves_the_body_unread_announces_the_end_of_the_connection() {
    let site = Site::start(patient()).await;
    for headers in ["Content-Length: 1\r\n", "Transfer-Encoding: chunked\r\n"] {
        let mut client = site.send(&request_with("POST /probe", headers, "")).await;
        let response = client.response().await;
        assert_eq!(
            (response.status, response.header("Connection")),
            (405, Some("close"))
        );
        assert_eq!(client.closed().await, 0);
    }
}

#[tokio::test]
async fn pipelined_requests_get_their_responses_in_order() {
    let site = Site::start(patient()).await;
    let requests = ["HEAD /large", "GET /large", "GET /probe"].map(request);
    let mut client = site.send(&requests.concat()).await;
    let length = large_text().len().to_string();
    assert_eq!(client.head().await.header("Content-Length"), Some(&*length));
    assert_eq!(client.response().await.text(), (200, &*large_text()));
    assert_eq!(client.response().await.text(), (200, "ok"));
}

#[tokio::test]
async fn the_client_can_end_the_connection_with_its_request() {
    let site = Site::start(patient()).await;
    let close = request_with("GET /probe", "Connection: close\r\n", "");
    for request in [&close, "GET /probe HTTP/1.0\r\n\r\n"] {
        let mut client = site.send(request).await;
        assert_eq!(client.response().await.text(), (200, "ok"));
        assert_eq!(client.closed().await, 0);
    }
    let mut client = site.waiting().await;
    client.0.shutdown().await.unwrap();
    // The server sees the end of the first connection before it responds on a later one.
    site.ask(&request("GET /probe")).await;
    site.released.add_permits(1);
    assert_eq!(client.response().await.text(), (200, "released"));
    assert_eq!(client.closed().await, 0);
}

#[tokio::test]
async fn a_large_response_is_compressed_if_the_client_asks() {
    let site = Site::start(patient()).await;
    let mut client = site.send("").await;
    let packed = client.ask(&request_with("GET /large", GZIP, "")).await;
    assert_eq!(packed.header("Content-Encoding"), Some("gzip"));
    assert_eq!(packed.header("Vary"), Some("accept-encoding"));
    assert!(packed.body.len() < large_text().len() / 2);
    let unpacked = std::io::read_to_string(GzDecoder::new(&packed.body[..]));
    assert_eq!(unpacked.unwrap(), large_text());
    for (line, headers) in [
        ("GET /large", ""),
        ("GET /large", "Accept-Encoding: gzip;q=0, br\r\n"),
        ("GET /probe", GZIP),
    ] {
        let plain = client.ask(&request_with(line, headers, "")).await;
        assert_eq!(
            (plain.status, plain.header("Content-Encoding")),
            (200, None)
        );
    }
}

#[tokio::test]
async fn a_stream_arrives_uncompressed_and_ends_when_the_client_hangs_up() {
    let site = Site::start(patient()).await;
    let mut client = site.send(&request_with("GET /endless", GZIP, "")).await;
    assert_eq!(client.head().await.header("Content-Encoding"), None);
    assert_eq!(client.chunk().await, large_text().as_bytes());
    client.0.shutdown().await.unwrap();
    assert_eq!(client.closed().await, 0);
}

#[tokio::test]
async fn a_target_in_absolute_form_is_routed_and_names_the_host() {
    let site = Site::start(patient()).await;
    let mut client = site.send("").await;
    let own = client.0.get_ref().local_addr().unwrap();
    for (line, host) in [
        ("GET /who", "localhost"),
        ("GET http://Example.org:9404/who?a=b", "example.org"),
        ("GET http://localhost@example.org/who", "example.org"),
    ] {
        let expected = format!("{own} false User:ANONYMOUS {host}");
        assert_eq!(client.ask(&request(line)).await.text(), (200, &*expected));
    }
    let foreign = request("GET http://example.com/who");
    assert_eq!(client.ask(&foreign).await.status, 403);
}

#[tokio::test]
async fn options_lists_the_methods_and_lets_no_foreign_page_in() {
    let site = Site::start(patient()).await;
    for (line, expected) in [
        ("OPTIONS /probe", (204, Some("GET, HEAD, OPTIONS"))),
        ("OPTIONS /item", (204, Some("PUT, DELETE, OPTIONS"))),
        ("OPTIONS *", (204, None)),
        ("OPTIONS /nothing", (404, None)),
    ] {
        let preflight = "Origin: http://example.org\r\nAccess-Control-Request-Method: PUT\r\n";
        let response = site.ask(&request_with(line, preflight, "")).await;
        assert_eq!((response.status, response.header("Allow")), expected);
        assert!(!response.head.contains("Access-Control"));
    }
}

#[tokio::test]
async fn responses_have_the_security_headers_unless_their_handler_sets_them() {
    let site = Site::start(patient()).await;
    for (line, cache) in [
        ("GET /probe", "no-store"),
        ("GET /nothing", "no-store"),
        ("GET /cached", "max-age=1"),
    ] {
        let response = site.ask(&request(line)).await;
        for (name, value) in [
            ("Cache-Control", cache),
            ("X-Content-Type-Options", "nosniff"),
            ("Referrer-Policy", "same-origin"),
            ("Cross-Origin-Resource-Policy", "same-origin"),
        ] {
            assert_eq!(response.header(name), Some(value), "{line}");
        }
        let policy = response.header("Content-Security-Policy").unwrap();
        assert!(policy.starts_with("default-src 'self'; "), "{policy}");
    }
}
