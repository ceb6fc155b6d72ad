#!/usr/bin/env python3
"""Times scrapes of a node that leads 10,000 partitions, with a group that lags on each. CI does not run it."""

import re
import shutil
import statistics
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "clients"))
from prometheus import get  # noqa: E402
from support.broker import Broker, free_port  # noqa: E402
from support.wire import Connection, batch  # noqa: E402

http = f"127.0.0.1:{free_port()}"
node = Broker("scrape-time", settings=[f"ottla.http.listener={http}", "log.retention.ms=-1"]).start()
try:
    client = Connection(node.address, limit=120)
    while client.find_coordinator("billing")[0]:
        time.sleep(0.1)
    for topic in (f"orders-{number}" for number in range(100)):
        client.create_topic(topic, 100)
        client.produce(topic, dict.fromkeys(range(100), batch([b"x"])))
        assert not any(error for error, _ in client.produced()[1].values())
        assert not any(client.offset_commit("billing", topic, dict.fromkeys(range(100), 0)).values())
    times, cpu = [], []
    for _ in range(15):
        time.sleep(1.1)  # The node keeps a scrape for a second.
        began = time.monotonic()
        body = get(http, "/metrics")[1]
        times.append((time.monotonic() - began) * 1000)
        print(f"{times[-1]:.0f} ms, {len(body) / 1e6:.1f} MB, {body.count('lag_seconds{')} lags in seconds")
        cpu.append(float(re.search(r"\nprocess_cpu_seconds_total (.*)", body)[1]))
        assert body.count("kafka_consumergroup_lag{") == 10_000
    print(f"median {statistics.median(times):.0f} ms, slowest {max(times):.0f} ms")
    print(f"{(cpu[-1] - cpu[0]) * 1000 / (len(cpu) - 1):.0f} ms of CPU time from one scrape to the next")
finally:
    node.kill()
    shutil.rmtree(node.data)
