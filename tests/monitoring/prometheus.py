"""A real Prometheus, and the expressions of Grafana boards."""

import json
import re
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

from run import program
from support.broker import ROOT

SHIPPED = ROOT / "crates/server/dist/monitoring"
# The other variables of boards are set to "all".
VARIABLES = {"job": "ottla", "__rate_interval": "5m", "kubernetes_namespace": "test", "strimzi_cluster_name": "trio"}
TOKEN = "the-token-of-prometheus"
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def get(address, path):
    """The status and the body. The status is 0 if nobody answers."""
    try:
        with DIRECT.open(f"http://{address}{path}", timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def expressions(board):
    """The queries of all panels and variables."""
    found = []

    def note(item):
        if item.get("expr"):
            found.append(item["expr"])
        elif query := re.fullmatch(r"query_result\((.*)\)", str(item.get("query"))):
            found.append(query[1])
        elif query := re.fullmatch(r"label_values\((.*), (\w+)\)", str(item.get("query"))):
            found.append(query[1])

    json.loads(board.read_text(), object_hook=note)
    assert found, f"{board} has no queries"
    return [re.sub(r"\$(\w+)", lambda name: VARIABLES.get(name[1], ".*"), text) for text in found]


class Prometheus:
    """Scrapes nodes with the labels that they would have under Strimzi."""

    def __init__(self, site, nodes):
        self.address = site.ports("127.0.0.1:9090")
        labels = {"namespace": "test", "container": "kafka", "strimzi_io_cluster": "trio", "strimzi_io_name": "trio-kafka"}
        targets = [{"targets": [at], "labels": labels | {"kubernetes_pod_name": f"trio-{n}"}} for n, at in nodes.items()]
        job = {"job_name": "ottla", "scrape_interval": "1s", "static_configs": targets, "authorization": {"credentials": TOKEN}}
        config = {"global": {"evaluation_interval": "1s"}, "rule_files": [str(SHIPPED / "*.yaml")], "scrape_configs": [job]}
        site.write("prometheus.yaml", json.dumps(config))
        server = program("prometheus", "prometheus")
        site.run(f"{program('promtool', 'promtool')} check config prometheus.yaml")
        site.run(f"{program('promtool', 'promtool')} test rules {Path(__file__).resolve().parent}/*.yaml")
        options = f"--config.file=prometheus.yaml --storage.tsdb.path=tsdb --web.listen-address={self.address}"
        site.run(f"{server} {options} &> prometheus.log &")

    def is_ready(self):
        return get(self.address, "/-/ready")[0] == 200

    def ask(self, path):
        status, body = get(self.address, f"/api/v1/{path}")
        assert status == 200, f"{urllib.parse.unquote(path)}: {body}"
        return json.loads(body)["data"]

    def values(self, expression):
        result = self.ask(f"query?query={urllib.parse.quote(expression)}")["result"]
        return sorted(float(series["value"][1]) for series in result)

    def alerts(self):
        """The expression of each alert."""
        return {rule["name"]: rule["query"] for group in self.ask("rules?type=alert")["groups"] for rule in group["rules"]}
