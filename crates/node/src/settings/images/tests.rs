//! Settings from the variables and mounts of container images.

use std::sync::atomic::{AtomicU32, Ordering};

use broker::BrokerConfig;
use env::OpenMode;

use super::*;
use crate::settings::machine::Machine;
use crate::settings::zookeeper;

const PROVIDERS: &str = "org.apache.kafka.common.config.provider";

/// The file system of a container. In variables and files, `~` stands for its root.
struct Container(PathBuf);

impl Container {
    fn with(files: &[(&str, &str)]) -> Container {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("ottla-image-{}-{number}", std::process::id());
        let container = Container(std::env::temp_dir().join(name));
        std::fs::create_dir_all(&container.0).unwrap();
        for (name, text) in files {
            let path = container.0.join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, container.local(text)).unwrap();
        }
        container
    }

    fn local(&self, text: &str) -> String {
        text.replace('~', self.0.to_str().unwrap())
    }

    /// Each word is `NAME=VALUE`.
    fn settings(&self, words: &str) -> Result<Settings> {
        let words = self.local(&format!("{ROOT}=~ {words}"));
        let pairs = words.split_whitespace().filter_map(|it| it.split_once('='));
        let variables = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Settings::gather(None, variables, &[])?.completed()
    }

    #[track_caller]
    fn assert_has(&self, words: &str, expected: &[(&str, &str)]) -> Settings {
        let settings = self.settings(words).unwrap();
        for (key, value) in expected {
            assert_eq!(settings.get(key), Some(&*self.local(value)), "{key}");
        }
        settings
    }

    #[track_caller]
    fn assert_refuses(&self, words: &str, text: &str) {
        let error = format!("{:#}", self.settings(words).unwrap_err());
        assert!(error.contains(text) && !error.contains("SECRET"), "{error}");
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn config(settings: &Settings) -> BrokerConfig {
    node_config::broker_config(settings, 1, Machine::this()).unwrap()
}

fn warnings(settings: &Settings) -> String {
    settings.check(false).unwrap().join("\n")
}

#[test]
fn only_the_image_would_listen_on_the_network_without_settings() {
    let container = Container::with(&[]);
    let expected = [
        ("listeners", "PLAINTEXT://0.0.0.0:9092"),
        ("advertised.listeners", "PLAINTEXT://localhost:9092"),
    ];
    container.assert_has("CLUSTER_ID= KAFKA_ADVERTISED_LISTENERS=", &expected);
    let with_one = container.settings("KAFKA_NUM_PARTITIONS=2").unwrap();
    let outside = Settings::gather(None, [], &[])
        .unwrap()
        .completed()
        .unwrap();
    for settings in [with_one, outside] {
        assert_eq!(config(&settings).listeners[0].host, "localhost");
    }
}

#[test]
fn an_open_listener_must_be_asked_for() {
    let container = Container::with(&[]);
    let refusal = |words: &str| {
        let settings = container.settings(words).unwrap();
        let configured = security::configure(&settings, &mut config(&settings));
        configured.err().map(|it| it.to_string())
    };
    let advertised = "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092";
    assert!(refusal("").unwrap().contains(advertised));
    let voter = "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9092";
    let said = refusal(voter).unwrap();
    assert!(said.contains("-X listeners=PLAINTEXT://a:9092"), "{said}");
    for words in [
        advertised,
        "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092",
        "KAFKA_CONTROLLER_QUORUM_VOTERS=1@127.0.0.2:9092",
        &format!("{voter} OTTLA_LISTENERS=PLAINTEXT://a:9092"),
        &format!("{voter} KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:9092"),
    ] {
        assert_eq!(refusal(words), None, "{words}");
    }
}

#[test]
fn listeners_follow_the_advertised_ones() {
    let container = Container::with(&[]);
    let advertised = "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1,OUT://[::1]:2 \
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,OUT:PLAINTEXT";
    let both = "PLAINTEXT://0.0.0.0:1,OUT://0.0.0.0:2";
    container.assert_has(advertised, &[("listeners", both)]);
    container.assert_has(
        &format!("{advertised} KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:3"),
        &[("listeners", &format!("{both},CONTROLLER://0.0.0.0:3"))],
    );
    let one = container.settings(&format!("{advertised} KAFKA_LISTENERS=PLAINTEXT://:1"));
    assert!(warnings(&one.unwrap()).contains("add OUT to listeners"));
}

#[test]
fn brokers_use_the_listener_plaintext_as_in_kafka() {
    let words = "KAFKA_LISTENERS=OUT://:1,PLAINTEXT://:2,CONTROLLER://:3 KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER \
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT";
    for (protocol, expected) in [("PLAINTEXT", "PLAINTEXT"), ("SSL", "OUT")] {
        let settings = Container::with(&[]).settings(&format!("{words}:{protocol}"));
        assert_eq!(config(&settings.unwrap()).inter_broker_listener(), expected);
    }
}

#[test]
fn the_listener_plaintext_replaces_none_that_the_nodes_need() {
    let common = "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER \
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NODES:PLAINTEXT";
    for listeners in [
        "NODES://a:1,PLAINTEXT://localhost:2,CONTROLLER://a:3",
        "NODES://a:1,PLAINTEXT://a:2",
    ] {
        let words = format!("{common} KAFKA_LISTENERS={listeners}");
        let settings = Container::with(&[]).settings(&words).unwrap();
        assert_eq!(config(&settings).inter_broker_listener(), "NODES");
    }
}

#[test]
fn a_mounted_folder_that_cannot_be_opened_is_an_error() {
    let container = Container::with(&[]);
    // Unlike missing permissions, a loop of links also stops root.
    std::os::unix::fs::symlink("mnt", container.0.join("mnt")).unwrap();
    container.assert_refuses("", "cannot read the configuration file");
}

#[test]
fn new_voters_without_a_cluster_id_share_one() {
    let container = Container::with(&[("old/meta.properties", "node.id=1")]);
    let words = "KAFKA_PROCESS_ROLES=controller KAFKA_INITIAL_CONTROLLERS=1@a:1:x,2@[::1]:2:y";
    let expected = [("cluster.id", CLUSTER_ID), (VOTERS, "1@a:1,2@[::1]:2")];
    container.assert_has(words, &expected);
    for other in ["KAFKA_LOG_DIRS=~/old", "KAFKA_NODE_ID=3"] {
        let settings = container.settings(&format!("{words} {other}")).unwrap();
        assert_eq!(settings.get("cluster.id"), None);
    }
    container.assert_refuses(
        "KAFKA_NODE_ID_COMMAND=hostname",
        "set KAFKA_NODE_ID instead",
    );
}

#[test]
fn variables_take_precedence_over_a_mounted_file() {
    let text =
        "num.partitions=2\nbroker.rack=east \nottla.disk.direct=FALSE\nlog.retention.hours=1";
    for file in MOUNTED_FILES {
        let settings = Container::with(&[(file, text)]).assert_has(
            "KAFKA_CFG_NUM_PARTITIONS=3 KAFKA_CFG_LOG_RETENTION_HOURS=2 KAFKA_LOG_RETENTION_HOURS=3",
            &[("num.partitions", "3"), ("log.retention.hours", "3")],
        );
        let config = config(&settings);
        assert_eq!(config.rack.as_deref(), Some("east"));
        assert_eq!(config.open_mode, OpenMode::Buffered);
    }
}

#[test]
fn the_data_go_to_a_mounted_volume() {
    let container = Container::with(&[("var/lib/kafka/data/.keep", "")]);
    assert_eq!(container.settings("").unwrap().get("log.dirs"), None);
    // It is on another device. Nothing is written there.
    std::os::unix::fs::symlink("/dev", container.0.join("bitnami")).unwrap();
    container.assert_has("", &[("log.dirs", "~/bitnami/kafka/data")]);
    container.assert_has("KAFKA_LOG_DIRS=/x", &[("log.dirs", "/x")]);
}

#[test]
fn only_kafkas_variables_have_escapes() {
    let value = |name: &str, value: &str| {
        let settings = Settings::gather(None, [(name.to_owned(), value.to_owned())], &[]);
        settings.unwrap().get("broker.rack").unwrap().to_owned()
    };
    for (given, read) in [
        (r"a\nb\\w\u00e9", "a\nb\\w\u{e9}"),
        ("a \\\n  b\nc=d\n", "a b\nc=d"),
        (r"C:\users", r"C:\users"),
    ] {
        assert_eq!(value("KAFKA_BROKER_RACK", given), read);
        assert_eq!(value("OTTLA_BROKER_RACK", given), given.trim());
    }
}

#[test]
fn stores_and_passwords_come_from_the_folder_of_secrets() {
    let container = Container::with(&[("etc/kafka/secrets/pw", "SECRET\n")]);
    let files = "KAFKA_SSL_KEYSTORE_FILENAME=k.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=pw KAFKA_SSL_TRUSTSTORE_FILENAME=t.jks";
    let tls = format!("{files} KAFKA_ADVERTISED_LISTENERS=SSL://a:1");
    let settings = container.assert_has(
        &format!("{tls} KAFKA_SSL_CLIENT_AUTH=required"),
        &[
            ("ssl.keystore.location", "~/etc/kafka/secrets/k.jks"),
            ("ssl.keystore.password", "SECRET"),
            ("ssl.truststore.location", "~/etc/kafka/secrets/t.jks"),
        ],
    );
    assert_eq!(settings.get("ssl.keystore.filename"), None);
    container.assert_refuses(
        &format!("{tls} KAFKA_SSL_KEY_CREDENTIALS=no"),
        "KAFKA_SSL_KEY_CREDENTIALS",
    );
    let without_tls = warnings(&container.settings(files).unwrap());
    assert_eq!(without_tls.matches("ignored: ").count(), 3, "{without_tls}");
}

#[test]
fn bitnamis_tls_requires_certificates_by_default() {
    let container = Container::with(&[
        ("opt/bitnami/kafka/config/certs/kafka.keystore.jks", ""),
        ("bitnami/kafka/config/certs/kafka.keystore.key", "KEY\n"),
        ("bitnami/kafka/config/certs/kafka.keystore.pem", "CHAIN\n"),
        ("password", "SECRET\n"),
    ]);
    let words = "KAFKA_CFG_LISTENERS=A://:1,B://:2 KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=A:SSL,B:SSL \
        KAFKA_TLS_B_CLIENT_AUTH=none KAFKA_CERTIFICATE_PASSWORD_FILE=~/password";
    container.assert_has(
        words,
        &[
            (
                "ssl.keystore.location",
                "~/opt/bitnami/kafka/config/certs/kafka.keystore.jks",
            ),
            ("ssl.truststore.password", "SECRET"),
            ("listener.name.a.ssl.client.auth", "required"),
            ("listener.name.b.ssl.client.auth", "none"),
        ],
    );
    container.assert_has(
        &format!("{words} KAFKA_TLS_TYPE=PEM"),
        &[
            ("ssl.keystore.key", "KEY"),
            ("ssl.keystore.certificate.chain", "CHAIN"),
            (
                "ssl.truststore.location",
                "~/bitnami/kafka/config/certs/kafka.truststore.pem",
            ),
        ],
    );
}

#[test]
fn bitnamis_users_get_in_only_where_they_belong() {
    let container = Container::with(&[]);
    let words = "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1,INTERNAL://:2,CONTROLLER://:3 \
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT \
        KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512 \
        KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN KAFKA_CONTROLLER_PASSWORD=SECRET";
    container.assert_refuses(words, "set KAFKA_INTER_BROKER_PASSWORD");
    let words = format!("{words} KAFKA_INTER_BROKER_USER=node KAFKA_INTER_BROKER_PASSWORD=SECRET");
    container.assert_refuses(&words, "set KAFKA_CLIENT_USERS");
    let words = format!("{words} KAFKA_CLIENT_USERS=a,b@c");
    container.assert_refuses(&format!("{words} KAFKA_CLIENT_PASSWORDS=SECRET"), "2 and 1");
    let settings = container
        .settings(&format!(r#"{words} KAFKA_CLIENT_PASSWORDS=x;"\t"#))
        .unwrap();
    assert_eq!(warnings(&settings), "");
    let mut config = config(&settings);
    security::configure(&settings, &mut config).unwrap();
    let passwords = |listener| {
        &config
            .security
            .listener(listener)
            .sasl
            .as_ref()
            .unwrap()
            .passwords
    };
    assert!(passwords("SASL_PLAINTEXT").keys().eq(["a", "b@c"]));
    assert_eq!(passwords("SASL_PLAINTEXT")["b@c"].expose(), br#""\t"#);
    assert!(passwords("INTERNAL").keys().eq(["a", "b@c", "node"]));
    assert!(passwords("CONTROLLER").keys().eq(["controller_user"]));
    assert!(
        settings
            .first_users
            .iter()
            .map(|it| &it.0)
            .eq(["a", "b@c", "node"])
    );
}

#[test]
fn a_new_broker_of_several_refuses_zookeeper() {
    let container = Container::with(&[("old/meta.properties", "")]);
    for (words, starts) in [
        ("KAFKA_BROKER_ID=1", true),
        ("KAFKA_BROKER_ID=2", false),
        ("KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR=3", false),
        ("KAFKA_BROKER_ID=2 KAFKA_LOG_DIRS=~/old", true),
        (
            "KAFKA_BROKER_ID=2 KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1",
            true,
        ),
    ] {
        let settings = container
            .settings(&format!("KAFKA_ZOOKEEPER_CONNECT=z:1 {words}"))
            .unwrap();
        assert_eq!(
            zookeeper::check(&settings, &config(&settings)).is_ok(),
            starts,
            "{words}"
        );
    }
}

#[test]
fn the_directory_for_metadata_counts_where_there_are_no_partitions() {
    let container = Container::with(&[]);
    for (words, dir) in [
        ("", "/meta"),
        (
            "KAFKA_LOG_DIRS=/logs KAFKA_PROCESS_ROLES=controller",
            "/meta",
        ),
        ("KAFKA_LOG_DIRS=/logs", "/logs"),
    ] {
        let settings = container
            .settings(&format!("KAFKA_METADATA_LOG_DIR=/meta {words}"))
            .unwrap();
        assert_eq!(config(&settings).log_dir, Path::new(dir));
        assert_eq!(warnings(&settings).contains("no effect"), dir == "/logs");
    }
}

#[test]
fn providers_replace_placeholders_within_their_limits() {
    let container = Container::with(&[
        ("open/a", "x=1\nx=2"),
        ("open/b", "3"),
        ("closed", "SECRET"),
    ]);
    let words = format!(
        "KAFKA_CONFIG_PROVIDERS=e,f,d ZONE=4 OTHER=SECRET \
         KAFKA_CONFIG_PROVIDERS_E_CLASS={PROVIDERS}.EnvVarConfigProvider KAFKA_CONFIG_PROVIDERS_E_PARAM_ALLOWLIST_PATTERN=Z.* \
         KAFKA_CONFIG_PROVIDERS_F_CLASS={PROVIDERS}.FileConfigProvider \
         KAFKA_CONFIG_PROVIDERS_D_CLASS={PROVIDERS}.DirectoryConfigProvider KAFKA_CONFIG_PROVIDERS_D_PARAM_ALLOWED_PATHS=~/open \
         KAFKA_BROKER_RACK="
    );
    let all = words.clone() + "${f:~/open/a:x}-${d:~/open:b}-${e:ZONE}-${no:ZONE}";
    let settings = container.assert_has(&all, &[("broker.rack", "2-3-4-${no:ZONE}")]);
    assert_eq!(warnings(&settings), "");
    for (value, error) in [
        ("${e:OTHER}", "allowlist.pattern"),
        ("${e:ZERO}", "ZERO is not set"),
        ("${f:~/open/a:y}", "has no key y"),
        ("${d:~/open:../closed}", "allowed.paths"),
        (
            "x KAFKA_CONFIG_PROVIDERS_F_CLASS=com.example.Vault",
            "no Java classes",
        ),
    ] {
        container.assert_refuses(&format!("{words}{value}"), error);
    }
}
