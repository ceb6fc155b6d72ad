//! Runs every example of every help text, of README.md and of the manual, with bash at a terminal.
//!
//! A new example is tested as soon as it is written. What an example needs beyond the cluster stands in [`NEEDS`].

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes, files and pipes of the operating system"
)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use crate::common::{AtTerminal, Node, TempDir, leaves, run, shell, watchdog};

/// Creates the cluster that the examples find.
const CLUSTER: &str = "
ottla topic create orders payments copy greetings -p 4
echo hello | ottla produce greetings
echo paid | ottla produce copy --txn billing-1
ottla user create alice > password.txt
ottla acl create alice read topic:orders
ottla quota set --user alice producer_byte_rate=1000
for partition in 0 1 2 3; do
    seq 300 | sed 's/.*/{\"amount\": &}/' | ottla produce orders -p $partition
done
seq 300 | ottla produce payments -k customer-7
for group in billing shipping; do
    ottla group seek $group --to +10 --topic orders --topic payments --yes
done
ottla group share seek workers --to start --topic orders --yes
ottla topic create dlq.orders
ottla produce dlq.orders -H __dlq.errors.topic:orders -H __dlq.errors.partition:0 <<< failed
ottla backup create backups --topic orders
for run in before after; do
    ottla bench produce --duration 100ms --rate 100 --output json > $run.json
done";

/// Three versions of `orders-value`, and the files of the examples with schemas.
const SCHEMAS: &str = r#"
order() { echo '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}'"$1]}"; }
optional() { echo ', {"name": "'$1'", "type": "int", "default": 0}'; }
order > order.avsc
until ottla schema register orders-value order.avsc; do :; done
for field in a b; do
    order "$(optional $field)" > new.avsc
    ottla schema register orders-value new.avsc
done
order "$(optional c)" > new.avsc
echo 'syntax = "proto3"; message Money {}' > money.proto
ottla schema register money money.proto
echo 'syntax = "proto3"; import "money.proto"; message Order { Money sum = 1; }' > order.proto
echo '{"id": 1}' > orders.jsonl"#;

/// Files in the directory in which the examples run. The data directory `data` is there, too.
const FILES: &str = "
printf 'num.partitions=3\\n' > server.properties
printf 'bootstrap.servers=127.0.0.1:1\\n' > client.properties
ottla profile create dev --from client.properties
printf 'k\\tv\\n' > orders.tsv
printf 'an order\\n' > order.txt
echo '{\"process\": \"a\", \"type\": \"ok\"}' > history.jsonl
echo '{\"topic\": \"orders\", \"partition\": 0, \"value\": \"a\"}' > data/unproven-writes.jsonl
mkdir -p target failures
ottla sim draw --seed 16 > failures/0x1eb.toml";

/// Runs against another cluster, whose bucket becomes the folder `bucket` of the examples.
const BUCKET: &str = "
ottla topic create events -c remote.storage.enable=true
until ottla objects verify file://$PWD/bucket; do sleep 0.2; done";

/// Fills the source of a link. Unless the example creates the link `$LINK`, this does.
const LINKED: &str = r#"
ottla topic create orders payments -b $SOURCE
ottla group seek flink-billing --to 0 --topic orders --yes -b $SOURCE
mkdir links
case $EXAMPLE in
    *create*--source*) ;;
    *create*) echo "bootstrap.servers=$SOURCE" > links/$LINK.properties ;;
    *) ottla link create $LINK --source $SOURCE --topics '.*'; ottla link status $LINK --wait ;;
esac"#;

enum Need {
    /// Another text in the place of a part of the example: a path or port that a test cannot use.
    Instead(&'static str, &'static str),
    /// The exit code, if it is not 0.
    Code(i32),
    /// The example runs until Ctrl-C, which is pressed when the terminal shows this text.
    CtrlCAfter(&'static str),
}
use Need::{Code, CtrlCAfter, Instead};

/// What the examples need that contain a text. An example ends with a line end.
const NEEDS: &[(&str, Need)] = &[
    ("ottla serve", CtrlCAfter("ready")),
    ("ottla serve", Instead("0.0.0.0:9092", "127.0.0.1:0")),
    ("--output json", Instead("localhost:0", "127.0.0.1:0")),
    ("/var/lib/ottla", Instead("/var/lib/ottla", "new-data")),
    // The cluster has no other node.
    ("--survivor", Instead(" --survivor copy-of-node-4", "")),
    // The directory `data` is formatted.
    (
        "ottla format --config server.properties",
        Instead("--config", "--data new-data --config"),
    ),
    ("s3://", Instead("s3://acme-backups/events", "backups")),
    (
        "s3://",
        Instead("s3://acme-events/production", "file://$PWD/bucket"),
    ),
    (
        "ottla objects",
        Instead("--config server.properties", "file://$PWD/bucket"),
    ),
    ("objects restore", Instead("--data data", "--data new-data")),
    ("objects restore", Instead("--at -10m", "--at -0s")),
    ("ottla topic create", Instead("orders", "new-orders")),
    ("ottla topic create", Instead("payments", "new-payments")),
    ("ottla topic create", Instead("greetings", "new-greetings")),
    (
        "broker-1:9092",
        Instead("broker-1:9092", "$OTTLA_BOOTSTRAP"),
    ),
    (
        "ottla consume orders\n",
        CtrlCAfter("waiting for new records"),
    ),
    ("ottla consume orders\n", Code(130)),
    ("orders --from-beginning", CtrlCAfter("{\"amount\": 300}")),
    ("orders --from-beginning", Code(130)),
    (
        "--nodes 3",
        Instead("--nodes 3", "--nodes 3 --listen 127.0.0.1:0"),
    ),
    ("--join", Instead("broker-4:9092", "127.0.0.1:0")),
    ("health --watch", CtrlCAfter("restarted")),
    ("health --watch", Code(130)),
    ("ottla top\n", CtrlCAfter("billing")),
    ("ottla top\n", Code(130)),
    (
        "quorum add",
        Instead(
            "ottla",
            "ottla cluster quorum remove 3 --yes; until ottla cluster quorum status | grep observer; do :; done; ottla",
        ),
    ),
    (
        "quorum add",
        Instead("broker-3:9092", "${OTTLA_BOOTSTRAP##*,}"),
    ),
    // One seed, and with so few some faults never occur. Seed 16 has a short run.
    ("ottla sim run", Instead("sim run", "sim run --seeds 1")),
    ("--seeds 2000", Instead("--seeds 2000", "--start 16")),
    (
        "sim run --seed ",
        Instead("--seeds 1 --seed 0x1eb", "--seed 16"),
    ),
    ("sim meta --seed", Instead("7", "16")),
    ("--no-holes", Code(1)),
    (
        "ottla sim hunt",
        Instead("--for 60m", "--runs 2 --start 16"),
    ),
    ("--start today", Instead("today", "16")),
    // This scenario passes.
    ("ottla sim shrink", Code(1)),
    // The bugs are not in this program.
    ("ottla sim scoreboard", Code(7)),
    // Short runs with few records.
    ("bench produce", Instead("h produce", "h produce -d 200ms")),
    (
        "bench consume\n",
        Instead("consume", "consume -d 200ms --fill 1MB"),
    ),
    (
        "bench consume --c",
        Instead("consume", "consume -d 200ms --fill 1MB"),
    ),
    ("bench e2e --", Instead("h e2e", "h e2e -d 200ms")),
    ("bench e2e\n", Instead("h e2e", "h e2e -d 200ms")),
    ("-d 1h -p 64", Instead("-d 1h -p 64", "-d 200ms -p 4")),
    (
        "bench mixed",
        Instead("h mixed", "h mixed -d 200ms --fill 1MB"),
    ),
    ("bench txn", Instead("txn", "txn -d 200ms")),
    (
        "bench connections",
        Instead("connections", "connections -d 200ms"),
    ),
    (
        "bench rebalance",
        Instead("rebalance", "rebalance -d 200ms"),
    ),
    ("serve --schemas", Instead("localhost:8081", "127.0.0.1:0")),
    (
        "consume orders --schemas",
        Instead("localhost:8081", "$OTTLA_SCHEMAS --until-end"),
    ),
    ("schema show --id", Instead("17", "1")),
    ("order.proto", Instead("orders-value", "protos-value")),
    (
        "old-registry",
        Instead("http://old-registry:8081", "$OTTLA_SCHEMAS"),
    ),
    (
        "other-registry",
        Instead("http://other-registry:8081", "$EMPTY_REGISTRY"),
    ),
    ("schema import", Instead(" --schemas http://ottla:8081", "")),
    (
        "schema import",
        Instead(
            "import",
            "export schemas.json; ottla schema import --schemas $EMPTY_REGISTRY",
        ),
    ),
    ("kafka-1:9092", Instead("kafka-1:9092", "$SOURCE")),
    ("link failover", Instead("--all", "--all --force")),
    (
        "link reverse",
        Instead("ottla", "ottla link promote primary --all && ottla"),
    ),
    (
        "east-1:9092",
        Instead("east-1:9092 --primary-config east.properties", "$SOURCE"),
    ),
    (
        "link delete old",
        Instead("ottla", "ottla link promote old --all && ottla"),
    ),
    // These scripts are for other shells.
    ("completions zsh", Instead("source <", "cat <")),
    ("completions fish", Instead("| source", "| cat")),
    ("ottla man", Instead("/usr/local/share/man/man1", "man1")),
    ("&& man -l", Instead("man -l", "test -s")),
];

/// Lines of documents that begin with these words are for people: they install something or need another program.
const NOT_RUN: &[&str] = &[
    "cargo ", "kcat ", "python3 ", "git ", "tests/", "sudo ", "docker ", "kubectl ", "helm ",
];

/// The examples on these pages need a worker of Connect or a database. tests/connect has them.
fn is_about_connect(page: &Path) -> bool {
    let name = page.file_name().unwrap().to_string_lossy();
    name.starts_with("connect") || name.starts_with("postgres")
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

struct Example {
    text: String,
    /// Where it stands.
    source: String,
    needs_node: bool,
}

fn examples_of_help(leaf: &str) -> Vec<Example> {
    let args: Vec<&str> = leaf.split(' ').chain(["--help"]).collect();
    let help = run(&args).expect(0);
    let (_, examples) = help.split_once("Examples:\n").unwrap();
    let lines = examples.lines().map_while(|line| line.strip_prefix("  "));
    lines
        .map(|line| Example {
            // A remark stands behind some blanks.
            text: line.split("   ").next().unwrap().to_owned(),
            source: format!("ottla {leaf} --help"),
            needs_node: help.contains("--bootstrap") || leaf.starts_with("schema "),
        })
        .collect()
}

/// The lines of the shell in a document.
fn examples_of_document(path: &Path) -> Vec<Example> {
    let text = std::fs::read_to_string(path).unwrap().replace("\\\n  ", "");
    let blocks = text.split("```sh\n").skip(1);
    let lines = blocks.flat_map(|block| block.split("```").next().unwrap().lines());
    let example = |line: &str| {
        let line = line.strip_prefix("target/release/").unwrap_or(line);
        let text = line.split("   ").next().unwrap().to_owned();
        Example {
            needs_node: !(text.starts_with("ottla serve") || text.starts_with("ottla log ")),
            source: path.display().to_string(),
            text,
        }
    };
    lines
        .filter(|line| !NOT_RUN.iter().any(|start| line.starts_with(start)))
        .map(example)
        .collect()
}

/// Keeps the data directory small, because it is copied for each example.
fn small(command: &mut Command) {
    command.env("OTTLA_OTTLA_DISK_RESERVE_BYTES", "0");
    command.env("OTTLA_OFFSETS_TOPIC_NUM_PARTITIONS", "1");
    command.env("OTTLA_TRANSACTION_STATE_LOG_NUM_PARTITIONS", "1");
    command.env("OTTLA_SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS", "1");
    // For the examples of `ottla acl`.
    command.env(
        "OTTLA_AUTHORIZER_CLASS_NAME",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    );
    command.env("OTTLA_SUPER_USERS", "User:ANONYMOUS");
}

fn with_registry(command: &mut Command) {
    small(command);
    command.arg("--schemas=127.0.0.1:0");
}

fn start_with_bucket(dir: TempDir, bucket: &Path) -> Node {
    Node::start_in(dir, |command| {
        small(command);
        command.arg(format!("-Xottla.objects.url=file://{}", bucket.display()));
    })
}

fn succeed(mut command: Command) {
    let mut child = command.spawn().unwrap();
    let _watchdog = watchdog(&child);
    assert!(child.wait().unwrap().success(), "{command:?}");
}

/// With two replicas, the topic can do without any one node.
fn three_nodes() -> Node {
    let nodes = Node::start_three();
    nodes
        .ask(&["topic", "create", "orders", "-p", "3", "-r", "2"])
        .expect(0);
    nodes
}

/// An empty node with a bucket, and the source for its link.
fn linked_nodes(example: &str) -> (Node, Node) {
    let (source, dir) = (Node::start_with(small), TempDir::new());
    let (bucket, links) = (dir.join("bucket"), dir.join("links"));
    let node = Node::start_in(dir, |command| {
        small(command);
        command.arg(format!("-Xottla.objects.url=file://{}", bucket.display()));
        command.arg(format!("-Xottla.links.dir={}", links.display()));
    });
    let mut prepare = shell(LINKED, node.dir.path());
    prepare.env("OTTLA_BOOTSTRAP", &node.bootstrap);
    prepare.env("SOURCE", &source.bootstrap);
    prepare.env("LINK", example.split(' ').nth(3).unwrap_or("old"));
    prepare.env("EXAMPLE", example);
    succeed(prepare);
    (node, source)
}

/// What is wrong with an example.
fn try_example(example: &Example, template: &Path) -> Result<(), String> {
    let mut text = example.text.clone();
    let (mut code, mut until) = (0, None);
    for (part, need) in NEEDS {
        if !format!("{}\n", example.text).contains(part) {
            continue;
        }
        match need {
            Instead(old, new) => text = text.replace(old, new),
            Code(other) => code = *other,
            CtrlCAfter(shown) => until = Some(*shown),
        }
    }
    let dir = TempDir::new();
    let copy = shell(&format!("cp -r {}/. .", template.display()), dir.path());
    succeed(copy);
    let mut command = shell(&text, dir.path());
    let (linked, source) = (example.text.starts_with("ottla link "))
        .then(|| linked_nodes(&example.text))
        .unzip();
    command.envs(source.iter().map(|it| ("SOURCE", &it.bootstrap)));
    let (node, _dir) = match example.needs_node || text.contains("--join") {
        true if linked.is_some() => (linked, Some(dir)),
        true if text.starts_with("ottla cluster") => (Some(three_nodes()), Some(dir)),
        true if text.contains("schema") => (Some(Node::start_in(dir, with_registry)), None),
        true if ["objects flush", "objects skip", "objects claim"]
            .iter()
            .any(|it| text.contains(it)) =>
        {
            let bucket = dir.join("own-bucket");
            let node = start_with_bucket(dir, &bucket);
            node.ask(&[
                "topic",
                "create",
                "events",
                "-c",
                "remote.storage.enable=true",
            ])
            .expect(0);
            node.ask(&["objects", "flush"]).expect(0);
            (Some(node), None)
        }
        true if text.contains("remote.storage") || text.contains("diskless") => {
            let bucket = dir.join("bucket");
            (Some(start_with_bucket(dir, &bucket)), None)
        }
        true => (Some(Node::start_in(dir, small)), None),
        false => (None, Some(dir)),
    };
    if let Some(node) = &node {
        command.env("OTTLA_BOOTSTRAP", &node.bootstrap);
        command.envs(
            node.ready["schemas"]
                .as_str()
                .map(|it| ("OTTLA_SCHEMAS", it)),
        );
    }
    let empty = (text.contains("$EMPTY_REGISTRY")).then(|| Node::start_with(with_registry));
    if let Some(node) = &empty {
        command.env("EMPTY_REGISTRY", node.ready["schemas"].as_str().unwrap());
    }
    let mut terminal = AtTerminal::of(command);
    match until {
        Some(shown) => {
            if terminal.shows(shown) {
                terminal.interrupt();
            }
        }
        // For commands that ask. Others do not read it.
        None => terminal.press("y\n"),
    }
    let ran = terminal.end();
    node.map(Node::stop);
    if ran.code == code && !ran.stderr.contains("panicked") {
        return Ok(());
    }
    Err(format!(
        "{}\n  {text}\nends with {} instead of {code}:\n{}",
        example.source, ran.code, ran.stderr
    ))
}

#[test]
fn every_example_works() {
    let template = Node::start_with(with_registry);
    let mut create = shell(&[CLUSTER, SCHEMAS].concat(), template.dir.path());
    create.env("OTTLA_BOOTSTRAP", &template.bootstrap);
    create.env("OTTLA_SCHEMAS", template.ready["schemas"].as_str().unwrap());
    succeed(create);
    let (code, template) = template.stop();
    assert_eq!(code, 0);
    succeed(shell(FILES, template.path()));
    let other = start_with_bucket(TempDir::new(), &template.join("bucket"));
    let mut create = shell(BUCKET, template.path());
    create.env("OTTLA_BOOTSTRAP", &other.bootstrap);
    succeed(create);
    other.stop();

    let mut examples: Vec<Example> = leaves()
        .iter()
        .flat_map(|leaf| examples_of_help(leaf))
        .collect();
    assert!(examples.len() > 90, "{} examples", examples.len());
    let pages = ["docs/using", "docs/operating", "docs/reference"]
        .into_iter()
        .flat_map(|folder| std::fs::read_dir(repository().join(folder)).unwrap())
        .map(|page| page.unwrap().path())
        .filter(|page| !is_about_connect(page));
    let others = ["README.md", "docs/install.md"].map(|page| repository().join(page));
    for page in pages.chain(others) {
        examples.extend(examples_of_document(&page));
    }
    // The manual repeats some examples of the help texts.
    let mut seen = BTreeSet::new();
    examples.retain(|it| seen.insert((it.text.clone(), it.needs_node)));
    let examples = Mutex::new(examples.into_iter());
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        let cores = std::thread::available_parallelism().unwrap().get();
        for _ in 0..cores {
            scope.spawn(|| {
                while let Some(example) = { examples.lock().unwrap().next() } {
                    if let Err(failure) = try_example(&example, template.path()) {
                        failures.lock().unwrap().push(failure);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
