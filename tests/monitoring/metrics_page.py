#!/usr/bin/env python3
"""Writes docs/reference/metrics.md from the metrics of a real node and from the shipped alerts."""

import json
import re
import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[1] / folder) for folder in ("clients", "security")]
from prometheus import SHIPPED, get
from sandbox import GUIDE, Site, until
from support.broker import ROOT

PAGE = ROOT / "docs/reference/metrics.md"
HEAD = """\
# Metrics and alerts

<!-- Written by tests/monitoring/metrics_page.py; do not edit. -->

A node serves these metrics on `/metrics`. [Monitoring](../operating/monitoring.md) shows how to scrape them, and describes
the series that appear when [clients push their own metrics](../operating/monitoring.md#client-metrics).

Traffic has a series for each topic and no total. It includes retries, but not the writes of coordinators. Both `…avgidle_percent` metrics
have the same value, because the same threads serve sockets and requests. Only Produce has a latency metric.

## Metrics

| Metric | Type | Labels | Meaning |
|---|---|---|---|
"""
ALERTS = """
## Alerts

[`alerts.yaml`](../../crates/server/dist/monitoring/alerts.yaml) has the expressions.

| Alert | Severity | After | Summary |
|---|---|---|---|
"""


def families(text):
    return re.findall(r"^# HELP (\S+) (.*)\n# TYPE \S+ (\S+)", text, re.MULTILINE)


def series(text, name):
    """The labels of each series of a metric, as they are written."""
    return re.findall(rf"^{name}(?:_count)?(\{{.*\}})? ", text, re.MULTILINE)


def add_link(site):
    """Starts another cluster with a topic and a group, and links the cluster of OTTLA_BOOTSTRAP to it."""
    serve = "ottla serve --data source --listen 127.0.0.1:0 --output json -X ottla.http.listener=off -X offsets.topic.num.partitions=1"
    site.run(f"{serve} -X ottla.disk.reserve.bytes=0 > source.json 2>> source.log &")
    until("the source of a link", lambda: site.read("source.json").endswith("\n"))
    address = json.loads(site.read("source.json"))["listeners"][0]
    for command in "topic create linked", "produce linked <<< x", "consume linked --group linked --from-beginning -n 1":
        site.run(f"ottla {command} --timeout 60s -b {address}")
    site.run(f"ottla link create old --source {address} --topics linked --timeout 60s")


def scrape():
    """The metrics of a node that has a series of each, because only a series shows its labels."""
    with Site("metrics-page") as site:
        site.run(GUIDE[0])
        site.write(
            "node-1.properties",
            "listeners=PLAINTEXT://localhost:9091,SSL://localhost:9092\nssl.keystore.location=node-1.pem",
            "ottla.http.listener=127.0.0.1:9093\noffsets.topic.num.partitions=1\nottla.disk.reserve.bytes=0",
            f"ottla.schemas.listener=127.0.0.1:0\nottla.objects.url=file://{site.folder}/bucket",
        )
        site.serve(1)
        site.env["OTTLA_BOOTSTRAP"] = site.ports("localhost:9091")
        for command in "topic create orders -c remote.storage.enable=true", "produce orders <<< x", "consume orders --group billing -n 1":
            site.run(f"ottla {command} --timeout 60s")
        site.run("ottla group share seek workers --to start --topic orders --yes --timeout 60s")
        add_link(site)
        text = ""

        def is_complete():
            nonlocal text
            status, text = get(site.ports("127.0.0.1:9093"), "/metrics")
            return status == 200 and all(series(text, name) for name, _, _ in families(text))

        until(f"a series of each metric; see scrape() in {__file__}", is_complete)
        return text


def metric_rows(text):
    for name, meaning, kind in sorted(families(text)):
        labels = sorted(set(re.findall(r'[{,](\w+)="', "".join(series(text, name)))))
        yield f"| `{name}` | {kind} | {', '.join(f'`{it}`' for it in labels)} | {meaning} |\n"


def alert_rows():
    for rule in (SHIPPED / "alerts.yaml").read_text().split("- alert: ")[1:]:
        wait = re.search(r"^ +for: (\S+)", rule, re.MULTILINE)
        severity = re.search(r"severity: (\w+)", rule)[1]
        summary = re.search(r'summary: "(.*)"', rule)[1]
        summary = re.sub(r"\{\{ \$(?:labels\.)?(\w+).*?\}\}", r"*\1*", summary)
        yield f"| `{rule.split()[0]}` | {severity} | {wait[1] if wait else ''} | {summary} |\n"


def page():
    return "".join([HEAD, *metric_rows(scrape()), ALERTS, *alert_rows()])


if __name__ == "__main__":
    PAGE.write_text(page())
