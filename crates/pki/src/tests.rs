//! Handshakes in memory, with the stores and certificates that `tests/data/make.sh` makes.

use std::time::Duration;

use anyhow::Result;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::reloading::Reloading;
use crate::stores::Stores;
use crate::trust::{ClientVerifier, Trust};
use crate::{Acceptor, Connector, Properties, connector, crypto};

type Settings = Vec<(&'static str, String)>;

const USER: &str = "User:CN=localhost";
const OF_STORE: &str = "of-the-store";
const OF_KEY: &str = "of-the-key";

pub(crate) fn path(name: &str) -> String {
    format!("{}/tests/data/{name}", env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn read(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

fn certificates(names: &str) -> String {
    names
        .split(' ')
        .map(|it| read(&format!("{it}.crt")))
        .collect()
}

fn pem(key: &str, chain: &str) -> Settings {
    vec![
        ("ssl.keystore.key", read(&format!("{key}.key"))),
        ("ssl.keystore.certificate.chain", certificates(chain)),
    ]
}

fn trusting(names: &str) -> Settings {
    vec![("ssl.truststore.certificates", certificates(names))]
}

fn key_store(name: &str, password: &str, key_password: &str) -> Settings {
    vec![
        ("ssl.keystore.location", path(name)),
        ("ssl.keystore.password", password.into()),
        ("ssl.key.password", key_password.into()),
    ]
}

fn trust_store(name: &str, password: &str) -> Settings {
    vec![
        ("ssl.truststore.location", path(name)),
        ("ssl.truststore.password", password.into()),
    ]
}

fn acceptor(settings: &[Settings]) -> Result<Acceptor> {
    let required = ("ssl.client.auth", "required".to_owned());
    Acceptor::new(
        &Properties::new(settings.concat().into_iter().chain([required])),
        false,
        None,
    )
}

/// Who the client is, or why the two do not meet.
fn meet(server: &[Settings], client: &[Settings], host: &str) -> String {
    let meet =
        || acceptor(server)?.rehearse(&Connector::new(&Properties::new(client.concat()))?, host);
    meet().map_or_else(|error| format!("{error:#}"), |it| it.to_string())
}

/// Checks `peer` as a client and as a server, against a side with a usual certificate and `trust`.
#[track_caller]
fn check(peer: Settings, trust: Settings, expected: &str) {
    let (peer, usual) = ([peer, trusting("ca")], [pem("peer", "v3"), trust]);
    for found in [
        meet(&usual, &peer, "localhost"),
        meet(&peer, &usual, "localhost"),
    ] {
        assert!(
            found.contains(expected) && !found.contains("of-the-"),
            "{found}"
        );
    }
}

#[test]
fn version_1_is_checked_as_version_3_is() {
    check(pem("peer", "v1"), trusting("ca"), USER);
    check(pem("rsa", "rsa"), trusting("ca"), USER);
    check(pem("peer", "by-middle middle"), trusting("ca"), USER);
    check(pem("peer", "by-v1-root v1-root"), trusting("v1-root"), USER);
    check(pem("peer", "v1"), trusting("own"), "no trusted authority");
    check(
        pem("peer", "by-middle"),
        trusting("ca"),
        "no trusted authority",
    );
    check(
        pem("peer", "v1-forged"),
        trusting("ca"),
        "signature is wrong",
    );
    check(
        pem("peer", "v1-expired"),
        trusting("ca"),
        "expired at 2021-01-01",
    );
    check(pem("peer", "v1-sha1"), trusting("ca"), "weak or unknown");
    check(
        pem("peer", "by-lower lower middle"),
        trusting("ca"),
        "pathlen",
    );
}

#[test]
fn a_leaf_cannot_be_an_authority() {
    for leaf in ["v1", "v3"] {
        check(
            pem("other", &format!("by-leaf {leaf}")),
            trusting("ca"),
            "invalid peer certificate",
        );
        // In the trust store, it vouches for itself alone.
        check(pem("peer", leaf), trusting(leaf), USER);
        check(
            pem("other", "by-leaf"),
            trusting(leaf),
            "no trusted authority",
        );
    }
    check(
        pem("other", "by-leaf v3"),
        trusting("ca"),
        "not an authority",
    );
}

#[test]
fn a_peer_may_have_the_mark_of_an_authority() {
    check(pem("peer", "marked"), trusting("ca"), USER);
    check(
        pem("peer", "marked-forged"),
        trusting("ca"),
        "signature is wrong",
    );
    check(pem("peer", "marked-expired"), trusting("ca"), "expired");
    check(
        pem("peer", "marked-for-mail"),
        trusting("ca"),
        "extendedKeyUsage",
    );
    check(
        pem("peer", "marked-only-issues"),
        trusting("ca"),
        "may only sign",
    );
}

#[test]
fn a_self_signed_certificate_must_be_in_the_trust_store() {
    check(pem("peer", "own"), trusting("ca own"), USER);
    check(pem("peer", "own"), trusting("ca"), "no trusted authority");
    check(
        pem("other", "own-forged"),
        trusting("own"),
        "signature is wrong",
    );
    check(
        pem("peer", "own-expired"),
        trusting("own-expired"),
        "expired",
    );
    check(
        pem("peer", "marked-for-mail"),
        trusting("marked-for-mail"),
        "extendedKeyUsage",
    );
}

#[test]
fn p521_signs_certificates_and_handshakes() {
    for hash in ["sha256", "sha384", "sha512"] {
        check(
            pem("peer", &format!("by-p521-{hash}")),
            trusting("ca-p521"),
            USER,
        );
    }
    check(
        pem("peer", "by-p521-forged"),
        trusting("ca-p521"),
        "signature is wrong",
    );
    for version in ["TLSv1.2", "TLSv1.3"] {
        let only = vec![("ssl.enabled.protocols", version.to_owned())];
        check([pem("p521", "p521"), only].concat(), trusting("ca"), USER);
    }
}

#[test]
fn the_common_name_counts_only_without_alternative_names() {
    let meet = |chain, host| {
        meet(
            &[pem("peer", chain), trusting("ca")],
            &[pem("peer", "v3"), trusting("ca")],
            host,
        )
    };
    assert!(meet("v1", "elsewhere").contains("not valid for name elsewhere, but for [localhost]"));
    assert!(meet("v1", "127.0.0.1").contains("not valid for name"));
    assert!(meet("v3-other-host", "localhost").contains("but for [elsewhere]"));
    assert!(meet("by-middle-outside middle", "elsewhere").contains("nameConstraints"));
}

/// Lets a client show `shown` while it signs with `key`, which no key store would allow.
fn enters_with(shown: CertificateDer<'static>, key: &str, own: &str, version: &str) -> bool {
    let certificate = |name| CertificateDer::from_pem_file(path(&format!("{name}.crt"))).unwrap();
    let key = PrivateKeyDer::from_pem_file(path(&format!("{key}.key"))).unwrap();
    let mut identity = crypto::certified_key(vec![certificate(own)], key).unwrap();
    identity.cert = vec![shown];
    let stores = Stores {
        identity: Some(identity),
        trust: Some(Trust::new(vec![certificate("ca")]).unwrap()),
    };
    let provider =
        crypto::provider(&Properties::new([("ssl.enabled.protocols", version)])).unwrap();
    let config = connector::config(provider, stores, true).unwrap();
    let config =
        Reloading::new("", Duration::MAX, || Ok(()), move |()| Ok(config.clone())).unwrap();
    let server = acceptor(&[pem("peer", "v3"), trusting("ca own")]).unwrap();
    server.rehearse(&Connector { config }, "localhost").is_ok()
}

#[test]
fn a_certificate_without_its_key_does_not_get_in() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        for name in ["v1", "marked", "own"] {
            let stolen = CertificateDer::from_pem_slice(certificates(name).as_bytes()).unwrap();
            assert!(enters_with(stolen.clone(), "peer", "v3", version));
            assert!(!enters_with(stolen.clone(), "other", "by-leaf", version));
            assert!(!enters_with(stolen, "p521", "p521", version));
        }
        let stolen = CertificateDer::from_pem_slice(certificates("p521").as_bytes()).unwrap();
        assert!(!enters_with(stolen, "peer", "v3", version));
    }
    for (key, chain) in [
        ("other", "v1"),
        ("rsa", "v1"),
        ("peer", "rsa"),
        ("peer", "p521"),
        ("p521", "v3"),
    ] {
        check(pem(key, chain), trusting("ca"), "does not belong");
    }
}

/// This covers the parts that the copy for webpki leaves out or adds.
#[test]
fn no_byte_of_a_certificate_can_change() {
    use rustls::server::danger::ClientCertVerifier;
    let parse = |name| CertificateDer::from_pem_slice(certificates(name).as_bytes()).unwrap();
    let verifier = ClientVerifier {
        trust: Trust::new(vec![parse("ca")]).unwrap(),
        requires_certificate: true,
    };
    let now = rustls::pki_types::UnixTime::now();
    let accepts = |bytes: &[u8]| verifier.verify_client_cert(&bytes.into(), &[], now).is_ok();
    for der in [parse("v1"), parse("marked")] {
        assert!(accepts(&der));
        for at in 0..der.len() {
            let mut changed = der.to_vec();
            changed[at] ^= 1;
            assert!(!accepts(&changed) && !accepts(&der[..at]), "byte {at}");
        }
    }
}

#[test]
fn stores_of_keytool_and_openssl_are_read() {
    // keytool's certificates are self-signed, so each store is its own trust store.
    for name in ["ec.jks", "p521.jks", "keytool.p12"] {
        let wrong_type = vec![("ssl.keystore.type", "PEM".to_owned())];
        check(
            [key_store(name, OF_STORE, OF_KEY), wrong_type].concat(),
            trust_store(name, OF_STORE),
            USER,
        );
    }
    check(
        key_store("openssl.p12", OF_STORE, ""),
        trust_store("trust.p12", OF_STORE),
        USER,
    );
    check(
        key_store("legacy.p12", OF_STORE, ""),
        trust_store("trust.jks", OF_STORE),
        USER,
    );
    check(
        key_store("plain.p12", OF_STORE, ""),
        trust_store("trust.jks", ""),
        USER,
    );
    check(
        pem("peer", "v1"),
        trust_store("openssl-trust.p12", OF_STORE),
        USER,
    );
    // The authority in a key's chain is not trusted.
    check(
        pem("peer", "v1"),
        trust_store("openssl.p12", OF_STORE),
        "no trusted authority",
    );
}

#[test]
fn encrypted_keys_are_read() {
    let with = |key, password: &str| {
        [
            pem(key, "v1"),
            vec![("ssl.key.password", password.to_owned())],
        ]
        .concat()
    };
    for key in ["aes", "des", "sha1"] {
        check(with(key, OF_KEY), trusting("ca"), USER);
        check(
            with(key, OF_STORE),
            trusting("ca"),
            "ssl.key.password does not open",
        );
        check(with(key, ""), trusting("ca"), "set ssl.key.password");
    }
    check(with("md5", OF_KEY), trusting("ca"), "openssl pkcs8 -topk8");
}

#[test]
fn a_store_that_cannot_be_used_is_explained() {
    for (name, password, key_password, why) in [
        ("ec.jks", OF_KEY, OF_KEY, "ssl.keystore.password is wrong"),
        ("ec.jks", OF_STORE, "", "set ssl.key.password"),
        ("plain.p12", OF_KEY, "", "ssl.keystore.password is wrong"),
        ("openssl.p12", "", "", "set ssl.keystore.password"),
        ("trust.jks", OF_STORE, "", "no private key"),
        ("dsa.jks", OF_STORE, OF_KEY, "-keyalg EC"),
        ("ec.jceks", OF_STORE, OF_KEY, "keytool -importkeystore"),
        ("traditional.key", "", OF_KEY, "openssl pkcs8 -topk8"),
        ("peer.key", "", "", "no certificate"),
        ("missing", "", "", "cannot read"),
    ] {
        check(key_store(name, password, key_password), trusting("ca"), why);
    }
}

#[test]
fn usual_client_files_are_taken_and_empty_promises_are_not() {
    let dial = |protocol, key, value| {
        let settings = Properties::new([("security.protocol", protocol), (key, value)]);
        crate::dialer(&settings).map(|_| settings.unread().count())
    };
    assert_eq!(dial("SSL", "ssl.protocol", "TLSv1.3").unwrap(), 0);
    assert_eq!(
        dial(
            "PLAINTEXT",
            "ssl.endpoint.identification.algorithm",
            "https"
        )
        .unwrap(),
        0
    );
    assert_eq!(
        dial("SSL", "sasl.kerberos.service.name", "kafka").unwrap(),
        0
    );
    for (protocol, key) in [
        ("PLAINTEXT", "ssl.truststore.location"),
        ("SSL", "sasl.jaas.config"),
        ("SSL", "ssl.protocols"),
        ("SSL", "ssl.engine.factory.class"),
    ] {
        assert!(dial(protocol, key, "a").is_err(), "{key}");
    }
}

#[test]
fn each_login_reads_the_file_with_the_token() {
    let file = std::env::temp_dir().join(format!("ottla-token-{}", std::process::id()));
    std::fs::write(&file, "at-the-start").unwrap();
    let settings = Properties::new([
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "OAUTHBEARER"),
        (
            "sasl.oauthbearer.token.endpoint.url",
            &format!("file:{}", file.display()),
        ),
    ]);
    let credentials = crate::dialer(&settings).unwrap().sasl.unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(async {
        let env = env_tokio::TokioEnv::current().unwrap();
        std::fs::write(&file, "renewed\n").unwrap();
        let mut login = credentials.login(&env, "test");
        login.fetch_token().await.unwrap();
        // The response to the handshake: a correlation id, no error, and no list of mechanisms.
        let Ok(channel::Progress::Send(frame)) = login.receive(vec![0; 10].into()) else {
            panic!("the login does not send its token");
        };
        assert!(frame.concat().ends_with(b"Bearer renewed\x01\x01"));
        std::fs::remove_file(&file).unwrap();
        let error = credentials
            .login(&env, "test")
            .fetch_token()
            .await
            .unwrap_err();
        assert!(error.to_string().contains("cannot read"), "{error}");
    });
}
