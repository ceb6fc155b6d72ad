#!/usr/bin/env python3
"""Java and librdkafka push their metrics (KIP-714), and Prometheus's parser reads what the node shows."""

import subprocess
import sys
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / name) for name in ("cluster", "tools", "monitoring")]
import run as clients  # noqa: E402
from cluster import PRODUCERS  # noqa: E402
from ledger import Ledger  # noqa: E402
from nodes import Cluster, expect, free_port, until  # noqa: E402
from prometheus import get  # noqa: E402
from support.broker import Results  # noqa: E402
from tools import Wrong  # noqa: E402

SOFTWARE = {"java": "apache-kafka-java", "librdkafka": "confluent-kafka-python"}
QUEUE_TIME = "kafka_client_producer_record_queue_time_max"
CONNECTIONS = "kafka_client_producer_connection_creation_total"


def story(cluster, ledger, promtool):
    http = f"127.0.0.1:{free_port()}"
    cluster.add().settings = [f"ottla.http.listener={http}"]
    cluster.found(("broker,controller",))

    def senders(metric):
        lines = [line for line in get(http, "/metrics")[1].splitlines() if line.startswith(metric + "{")]
        return {name for name, software in SOFTWARE.items() if any(f'client_software="{software} ' in it for it in lines)}

    cluster.ask("config set --client-metrics all metrics=org.apache.kafka.producer.record.queue interval.ms=200")
    ledger.open(1)
    until("the metrics of all clients", lambda: senders(QUEUE_TIME) == set(ledger.clients))
    expect("senders of a metric that nobody has asked for", senders(CONNECTIONS), set())
    # Running clients follow a new subscription, if it matches them.
    chosen = min(ledger.clients)
    cluster.ask(f"config set --client-metrics one metrics=* match=client_software_name={SOFTWARE[chosen][:6]}.*")
    until(f"all metrics of {chosen}", lambda: senders(CONNECTIONS) == {chosen})
    text = get(http, "/metrics")[1]
    # The exit code 3 is for the style of names, which the clients choose.
    checked = subprocess.run([promtool, "check", "metrics"], input=text, capture_output=True, text=True, check=False)
    expect(f"promtool accepts the text ({checked.stderr[:300]})", checked.returncode in (0, 3), True)
    ledger.audit()
    return f"{sum(line.startswith('kafka_client_') for line in text.splitlines())} series"


def main():
    results = Results("telemetry")
    cluster = Cluster("telemetry")
    ledger = Ledger(cluster, {})
    try:
        ledger.clients = {name: install()[0] for name, install in PRODUCERS.items()}
        clients.program("prometheus", "prometheus")  # In Debian 12 it brings promtool.
        results.ok("pushes", story(cluster, ledger, clients.program("promtool", "promtool")))
    except clients.Missing as missing:
        results.skip("pushes", str(missing))
    except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
        results.fail("pushes", f"{error} (logs: tests/.work/run/telemetry)")
    finally:
        ledger.close()
        if panics := cluster.close():
            results.check("panics", panics)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
