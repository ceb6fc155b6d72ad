#!/usr/bin/env python3
"""Tests the probes, metrics, boards and alerts of three nodes with a real Prometheus."""

import argparse
import json
import os
import re
import signal
import sys
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "clients"), str(HERE.parent / "security")]
import metrics_page  # noqa: E402
from prometheus import SHIPPED, TOKEN, Prometheus, expressions, get  # noqa: E402
from run import Missing  # noqa: E402
from sandbox import Site, until  # noqa: E402
from support.broker import Results  # noqa: E402
from support.wire import Connection, batch  # noqa: E402

NODES = 1, 2, 3
MORE_LISTENERS = {1: ",OPEN://:9094,LOGIN://localhost:9095", 2: ",SSL://localhost:9099"}
LASTING = {"ListenerOpenWithoutAuthentication", "GroupFallsBehind", "CertificateExpires"}


class Story:
    """Each step goes on from the one before."""

    def __init__(self, site):
        self.site = site
        self.http = {n: site.ports(f"127.0.0.1:909{n + 5}") for n in NODES}
        self.prometheus = Prometheus(site, self.http)
        self.pids = {}
        site.env["OTTLA_BOOTSTRAP"] = site.ports("localhost:9091")
        site.run(
            "umask 077; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3"
            " -subj /CN=node-2 -addext subjectAltName=DNS:localhost -keyout - > expiring.pem"
        )

    def start(self, n):
        self.site.write(
            f"node-{n}.properties",
            f"node.id={n}\nlog.dirs=data-{n}\ncluster.id=trio\nottla.http.listener={self.http[n]}",
            f"listeners=PLAINTEXT://localhost:909{n}" + MORE_LISTENERS.get(n, ""),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OPEN:PLAINTEXT,LOGIN:SASL_PLAINTEXT,SSL:SSL",
            "controller.quorum.voters=1@localhost:9091,2@localhost:9092,3@localhost:9093",
            f"ottla.objects.url=file://{self.site.folder}/bucket",
            f"sasl.enabled.mechanisms=SCRAM-SHA-512\nottla.metrics.token={TOKEN}" if n == 1 else "",
            "ssl.keystore.location=expiring.pem" if n == 2 else "",
            "ottla.schemas.listener=127.0.0.1:0" if n == 3 else "",
            "share.coordinator.state.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1\noffsets.topic.num.partitions=3\nottla.disk.reserve.bytes=0",
        )
        self.pids[n] = int(self.site.run(f"ottla serve --config node-{n}.properties &>> node-{n}.log & echo $!"))

    def ottla(self, words):
        return self.site.run(f"ottla {words} --timeout 60s")

    def partitions(self, topic):
        return json.loads(self.ottla(f"cluster partitions list {topic} --output json"))

    def answers(self, n, path, status, says=""):
        until(f"{path} is {status} {says}", lambda: (got := get(self.http[n], path))[0] == status and says in got[1])

    def shows(self, expression, *values):
        until(f"{expression} is {values}", lambda: self.prometheus.values(expression) == list(values))

    def has_series(self, expressions):
        for expression in expressions:
            until(f"a series of {expression}", lambda: self.prometheus.values(expression))
        return f"{len(expressions)} expressions"

    def produce(self, topic, partition, data):
        def is_acknowledged():
            leader = self.partitions(topic)[partition]["leader"]
            connection = Connection(self.site.ports(f"localhost:909{leader}"))
            connection.produce(topic, {partition: data})
            return connection.produced()[1][partition][0] == 0

        until("a batch is acknowledged", is_acknowledged)

    def commit(self, group, topic, offsets):
        def is_committed():
            error, address = Connection(self.site.env["OTTLA_BOOTSTRAP"]).find_coordinator(group)
            return not error and not any(Connection(address).offset_commit(group, topic, offsets).values())

        until("offsets are committed", is_committed)

    def a_node_waits_for_its_quorum(self):
        self.start(1)
        self.answers(1, "/livez", 200)
        self.answers(1, "/startupz", 503, "no active controller")
        self.answers(1, "/readyz", 503, "starting")
        self.start(2)
        self.start(3)
        for n in NODES:
            self.answers(n, "/readyz", 200)
        until("Prometheus starts", self.prometheus.is_ready)

    def clients_work(self):
        self.ottla("topic create orders -p 3 -r 3 -c min.insync.replicas=3")
        self.ottla("topic create archive -r 3 -c remote.storage.enable=true")
        metrics_page.add_link(self.site)
        self.ottla("topic create single -p 3 -r 1")
        self.ottla("topic create risky -r 2 -c min.insync.replicas=1 -c unclean.leader.election.enable=true")
        for partition in range(3):
            for hours in 3, 2, 1:
                self.batch = batch([b"x"] * 10, timestamp=int(time.time() - hours * 3600) * 1000)
                self.produce("orders", partition, self.batch)
        self.ottla("consume orders --from-beginning --until-end")
        self.ottla("group share seek workers --to start --topic archive --yes")
        self.ottla("topic trim orders --before 10 --yes")
        for group, offset in ("trimmed", 0), ("slow", 25), ('"done"\n\\', 30):
            self.commit(group, "orders", dict.fromkeys(range(3), offset))
        self.site.run("echo x | ottla produce risky --txn once --timeout 60s")
        password = self.ottla("user create alice 2> /dev/null").strip()
        for attempt, code in (password, 0), ("wrong", 5):
            module = "org.apache.kafka.common.security.scram.ScramLoginModule"
            login = f'sasl.jaas.config={module} required username="alice" password="{attempt}";'
            self.site.write("alice", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512", login)
            self.site.eventually("ottla topic list -b localhost:9095 --command-config alice", code=code)

    def each_fact_counts_once(self):
        traffic = 'sum(kafka_server_brokertopicmetrics_{}_total{{topic="orders"}})'.format
        self.shows(traffic("messagesin"), 90)
        self.shows(traffic("bytesin"), 9 * len(self.batch))
        self.shows(traffic("bytesout"), 9 * len(self.batch))
        self.shows('kafka_topic_partition_current_offset{topic="orders"}', 30, 30, 30)
        self.shows('kafka_topic_partitions{topic="orders"}', 3)
        self.shows("kafka_brokers", 3)

    def lag_in_records_and_hours(self):
        for group, records, hours in ("trimmed", 30, 2), ("slow", 5, 1), ('"done"\n\\', 0, 0):
            labels = f"{{consumergroup={json.dumps(group)}}}"
            self.shows(f"kafka_consumergroup_lag{labels}", *[records] * 3)
            self.shows(f"round(ottla_consumergroup_lag_seconds{labels} / 3600)", *[hours] * 3)
        self.shows('kafka_topic_partition_current_offset{topic="risky"}', 2)
        self.commit("at-the-marker", "risky", {0: 1})
        self.shows('kafka_consumergroup_lag{topic="risky"}', 1)
        self.shows('ottla_consumergroup_lag_seconds{topic="risky"}', 0)

    def logins_and_the_open_listener(self):
        logins = 'kafka_server_socket_server_metrics_{}_authentication_total{{listener="LOGIN"}} > 0'.format
        self.has_series([logins("successful"), logins("failed"), 'ottla_rejected_requests_total{reason="authentication"} > 0'])
        self.shows('kafka_server_socket_server_metrics_connection_count{listener="LOGIN"}', 0)
        self.shows("ottla_listener_open_without_authentication", 0, 0, 0, 0, 0, 1)
        self.shows("ottla_scrape_names_hidden", 0, 0, 0)
        status, text = get(self.http[1], "/metrics")
        assert status == 200 and "ottla_scrape_names_hidden 1" in text and not re.search("(topic|consumergroup|principal)=", text)
        self.answers(1, "/api/v1/session", 200, "map=PLAINTEXT:PLAINTEXT,OPEN:SASL_SSL,LOGIN:SASL_PLAINTEXT")

    def no_panel_is_empty(self):
        counts = []
        for board in *sorted(SHIPPED.glob("*.json")), *options.boards:
            queries = expressions(board)
            without_jvm = [it for it in queries if "jvm_" not in it]
            self.has_series(without_jvm)
            counts.append(f"{board.stem}: {len(without_jvm)} of {len(queries)}")
        return ", ".join(counts)

    def strimzis_names_exist(self):
        rows = [line.split() for line in (HERE / "names.txt").read_text().splitlines()[1:]]
        return self.has_series([name + "{" + ",".join(f'{it}!=""' for it in labels) + "}" for name, *labels in rows])

    def rules_replace_the_kubelet(self):
        pods = '{namespace="test",pod=~"trio-.*",container="kafka"}'
        claims = '{namespace="test",persistentvolumeclaim=~"data-trio-.*"}'
        self.shows(f"count(sum by (pod) (container_memory_usage_bytes{pods}) > 0)", 3)
        self.shows(f"count(sum by (pod) (rate(container_cpu_usage_seconds_total{pods}[5m])) > 0)", 3)
        self.shows(f"count(sum by (persistentvolumeclaim) (kubelet_volume_stats_available_bytes{claims}) > 0)", 3)

    def alerts_are_quiet(self):
        self.alerts = self.prometheus.alerts()
        for name, expression in self.alerts.items():
            self.has_series(re.findall(r"\b(?:kafka|ottla)_\w+", expression))
            values = self.prometheus.values(expression)
            if name in LASTING:
                self.has_series([expression])
            elif values and name != "DiskFillsUp":  # That depends on the machine.
                self.shows(expression)
        return f"{len(self.alerts)} alerts"

    def alerts_follow_failures(self):
        def fire(*names):
            self.has_series([self.alerts[name] for name in names])

        first, second = self.partitions("risky")[0]["replicas"]
        (last,) = set(NODES) - {first, second}
        self.commit("stranded", "single", dict.fromkeys(range(3), 0))
        os.kill(self.pids[first], signal.SIGKILL)
        fire("NodeDown", "BrokerFenced", "OfflinePartitions", "UnderMinIsrPartitionCount", "UnderReplicatedPartitions")
        self.shows('kafka_topic_partition_in_sync_replica{topic="risky"}', 1)
        fire("MetricsAreMissing")
        self.answers(last, "/healthz/cluster", 503, "without a leader")
        self.answers(last, "/readyz", 200)
        os.kill(self.pids[second], signal.SIGKILL)
        fire("AbnormalControllerState")
        self.answers(last, "/readyz", 200)
        self.answers(last, "/livez", 200)
        self.start(first)
        self.shows("sum(kafka_controller_controllerstats_uncleanleaderelections_total)", 1)


def the_page_of_metrics_is_current():
    assert metrics_page.PAGE.read_text() == metrics_page.page(), "run tests/monitoring/metrics_page.py"


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("boards", nargs="*", type=Path, help="further Grafana boards, such as Strimzi's")
options = parser.parse_args()
results, name = Results("monitoring"), "all"
try:
    with Site("monitoring") as place:
        story = Story(place)
        for step in (
            story.a_node_waits_for_its_quorum,
            story.clients_work,
            story.each_fact_counts_once,
            story.lag_in_records_and_hours,
            story.logins_and_the_open_listener,
            story.no_panel_is_empty,
            story.strimzis_names_exist,
            story.rules_replace_the_kubelet,
            story.alerts_are_quiet,
            story.alerts_follow_failures,
            the_page_of_metrics_is_current,
        ):
            name = step.__name__.replace("_", " ")
            results.ok(name, step())
except Missing as reason:
    results.skip(name, str(reason))
except AssertionError as error:
    results.fail(name, str(error))
sys.exit(results.close())
