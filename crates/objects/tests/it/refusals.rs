//! Archived and locked objects, encryption keys, and redirects.

use env::objects::ErrorKind::{OutcomeUnknown, Refused};
use env::objects::Refusal::{Archived, Credentials, Locked, NoBucket, Request};
use env::objects::WHOLE;

use crate::mock::{self, Response, Server, error, respond};

fn xml(code: &str, message: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>")
}

#[tokio::test]
async fn an_unreadable_object_does_not_blame_the_access_keys() {
    let no_decrypt = "User: u is not authorized to perform: kms:Decrypt on resource: k";
    for (url, status, code, message, refusal, remedy) in [
        (
            "s3://b",
            403,
            "InvalidObjectState",
            "",
            Archived,
            "restore-object",
        ),
        ("az://b", 409, "BlobArchived", "", Archived, "set-tier"),
        ("az://b", 409, "BlobBeingRehydrated", "", Archived, "wait"),
        (
            "s3://b",
            400,
            "KMS.DisabledException",
            "",
            Request,
            "enabled",
        ),
        (
            "s3://b",
            403,
            "AccessDenied",
            no_decrypt,
            Credentials,
            "key's policy",
        ),
        ("gs://b", 400, "CloudKmsDisabledKey", "", Request, "enabled"),
        (
            "az://b",
            403,
            "KeyVaultEncryptionKeyNotFound",
            "",
            Request,
            "enabled",
        ),
    ] {
        let store = Server::start(move |_| respond(status, xml(code, message))).store(url, &[]);
        let error = store.get("k", WHOLE).await.unwrap_err();
        assert_eq!(error.kind, Refused(refusal), "{code}");
        let text = error.remedy.unwrap();
        assert!(text.contains(remedy) && !text.contains("clock"), "{text}");
    }
}

#[tokio::test]
async fn a_locked_object_is_named_and_the_others_are_deleted() {
    let amazon = "Access Denied because object protected by object lock.";
    let minio = "Object is WORM protected and cannot be overwritten";
    for (url, status, code, message) in [
        ("gs://b", 403, "RetentionPolicyNotMet", ""),
        ("gs://b", 403, "ObjectUnderActiveHold", ""),
        ("s3://b", 403, "RetentionPolicyNotMet", ""),
        ("s3://b", 403, "ObjectLockedByBucketPolicy", ""),
        ("s3://b", 403, "AccessDenied", amazon),
        ("s3://b", 400, "InvalidRequest", minio),
        ("az://b", 409, "BlobImmutableDueToPolicy", ""),
        ("az://b", 409, "BlobImmutableDueToLegalHold", ""),
    ] {
        let server = Server::start(move |request| match request.url.path().contains("young") {
            true => respond(status, xml(code, message)),
            false => respond(204, ""),
        });
        let mut keys = Vec::from_iter((0..50).map(|it| format!("old/{it}")));
        (keys[1], keys[2]) = ("young/1".to_owned(), "young/2".to_owned());
        let error = server.store(url, &[]).delete(&keys).await.unwrap_err();
        assert_eq!(
            (error.kind, server.requests().len()),
            (Refused(Locked), 50),
            "{error}"
        );
        assert!(
            error.message.contains("2 of 50") && error.message.contains("young/1"),
            "{error}"
        );
        assert!(error.remedy.unwrap().contains("retention policy"));
    }
}

#[tokio::test]
async fn a_locked_object_does_not_hide_a_delete_that_must_be_repeated() {
    let server = Server::start(|request| match request.url.path() {
        "/b/young" => error(403, "RetentionPolicyNotMet"),
        _ => error(503, "SlowDown"),
    });
    let keys = ["young", "old"].map(str::to_owned);
    let error = server.store("gs://b", &[]).delete(&keys).await.unwrap_err();
    assert_eq!(error.kind, OutcomeUnknown);
}

#[tokio::test]
async fn a_delete_from_azure_keeps_its_code() {
    for (status, code, kind) in [
        (404, "BlobNotFound", None),
        (404, "ContainerNotFound", Some(Refused(NoBucket))),
        (
            403,
            "AuthorizationPermissionMismatch",
            Some(Refused(Credentials)),
        ),
        (412, "LeaseIdMissing", Some(Refused(Locked))),
        (503, "ServerBusy", Some(OutcomeUnknown)),
    ] {
        let store = Server::start(move |_| error(status, code)).store("az://b", &[]);
        let deleted = store.delete(&["k".to_owned()]).await;
        assert_eq!(deleted.err().map(|it| it.kind), kind, "{code}");
    }
}

#[tokio::test]
async fn a_put_can_be_repeated_under_a_retention_policy() {
    let (mut bucket, mut is_first) = (mock::bucket(), true);
    let server = Server::start(move |request| {
        if request.method == "GET" || std::mem::take(&mut is_first) {
            return bucket(request);
        }
        respond(
            403,
            "<Error><Code>RetentionPolicyNotMet</Code><Details>until 2030</Details></Error>",
        )
    });
    let store = server.store("gs://b", &[]);
    store.put("k", "x".into()).await.unwrap();
    store.put("k", "x".into()).await.unwrap();
    let error = store.put("k", "y".into()).await.unwrap_err();
    assert_eq!(error.kind, Refused(Locked));
    assert!(error.message.contains("until 2030"), "{error}");
}

#[tokio::test]
async fn a_denied_read_can_be_a_missing_object() {
    let store = Server::start(|_| error(403, "AccessDenied")).store("s3://b", &[]);
    let error = store.get("k", WHOLE).await.unwrap_err();
    assert_eq!(error.kind, Refused(Credentials));
    assert!(error.to_string().contains("s3:ListBucket"), "{error}");
}

/// A client that follows this redirect turns the put into a get, which succeeds.
#[tokio::test]
async fn a_redirect_acknowledges_no_write() {
    let server = Server::start(|request| match request.url.path() {
        "/login" => respond(200, ""),
        _ => Response {
            headers: "Location: /login\r\n".to_owned(),
            ..respond(303, "")
        },
    });
    let put = server.store("s3://b", &[]).put("k", "x".into()).await;
    assert_eq!(put.unwrap_err().kind, Refused(Request));
}
