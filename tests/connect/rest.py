#!/usr/bin/env python3
"""Sends one script of requests to a worker, and compares the responses with those of Java's worker 4.4.0.

  rest.py             compares with rest.jsonl
  rest.py --record    writes rest.jsonl, and needs Java and Maven
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from java_worker import JavaWorker
from support import ROOT, Broker, Results, Worker, until

RECORD = Path(__file__).with_name("rest.jsonl")
PACKAGE = "org.apache.kafka.connect"
STRING = f"{PACKAGE}.storage.StringConverter"
SOURCE = {"connector.class": f"{PACKAGE}.file.FileStreamSourceConnector", "file": "DIR/in.txt", "topic": "lines", "value.converter": STRING}
SINK = {"connector.class": "FileStreamSink", "file": "DIR/out.txt", "topics": "lines", "value.converter": STRING, "key.converter": STRING}
IN_FILE = {"filename": "DIR/in.txt"}
IN_TOPIC = {"kafka_topic": "lines", "kafka_partition": 0}


def offsets(partition, offset):
    return {"offsets": [{"partition": partition, "offset": offset}]}


def states(*wanted):
    return lambda body: [it.get("state") for it in [body.get("connector", {}), *body.get("tasks", [])]] == list(wanted)


def has(text):
    return lambda body: text in json.dumps(body)


# Each step has a name, a request and a body. A function in place of the body repeats the request until it accepts the response.
SCRIPT = [
    ("root", "GET /"),
    ("health", "GET /health"),
    ("unknown path", "GET /nothing"),
    ("wrong method", "DELETE /connectors"),
    ("no connectors", "GET /connectors"),
    ("plugins", "GET /connector-plugins"),
    ("settings of a plugin", "GET /connector-plugins/FileStreamSinkConnector/config"),
    ("settings of an unknown plugin", "GET /connector-plugins/Nothing/config"),
    ("validate", "PUT /connector-plugins/FileStreamSourceConnector/config/validate", SOURCE | {"name": "in"}),
    ("validate mistakes", "PUT /connector-plugins/FileStreamSourceConnector/config/validate", SOURCE | {"name": "in", "batch.size": "x", "tasks.max": "0"}),
    ("validate another class", "PUT /connector-plugins/FileStreamSinkConnector/config/validate", SOURCE),
    *[(f"missing: {method} {path}", f"{method} /connectors/none{path}") for method, path in [
        ("GET", ""), ("GET", "/config"), ("GET", "/status"), ("GET", "/tasks"), ("GET", "/tasks/0/status"), ("GET", "/topics"),
        ("GET", "/offsets"), ("PUT", "/pause"), ("PUT", "/resume"), ("PUT", "/stop"), ("PUT", "/topics/reset"), ("POST", "/restart"),
        ("POST", "/restart?includeTasks=true"), ("POST", "/tasks/0/restart"), ("DELETE", "/offsets"), ("DELETE", ""),
    ]],
    ("missing: PATCH /config", "PATCH /connectors/none/config", {"topic": "x"}),
    ("broken JSON", "POST /connectors", b"{"),
    ("no class", "POST /connectors", {"name": "in", "config": {}}),
    ("unknown class", "POST /connectors", {"name": "in", "config": {"connector.class": "FileStreamSorce"}}),
    ("no name", "POST /connectors", {"config": SOURCE}),
    ("two names", "POST /connectors", {"name": "in", "config": SOURCE | {"name": "other"}}),
    ("invalid settings", "POST /connectors", {"name": "in", "config": SOURCE | {"batch.size": "x", "tasks.max": "0"}}),
    ("sink without topics", "PUT /connectors/out/config", {"connector.class": "FileStreamSink", "file": "DIR/out.txt"}),
    ("invalid initial state", "POST /connectors", {"name": "in", "config": SOURCE, "initial_state": "ASLEEP"}),
    ("nothing was stored", "GET /connectors"),
    ("create", "POST /connectors", {"name": "in", "config": SOURCE | {"tasks.max": 1}}),
    ("source runs", "GET /connectors/in/status", states("RUNNING", "RUNNING")),
    ("create again", "POST /connectors", {"name": "in", "config": SOURCE}),
    ("source offsets", "GET /connectors/in/offsets", has('"position": 8')),
    ("source topics", "GET /connectors/in/topics", has("lines")),
    ("connector", "GET /connectors/in"),
    ("config", "GET /connectors/in/config"),
    ("tasks", "GET /connectors/in/tasks"),
    ("task status", "GET /connectors/in/tasks/0/status"),
    ("status of a missing task", "GET /connectors/in/tasks/7/status"),
    ("create with PUT", "PUT /connectors/out/config", SINK),
    ("sink runs", "GET /connectors/out/status", states("RUNNING", "RUNNING")),
    ("sink offsets", "GET /connectors/out/offsets", has("kafka_offset")),
    ("sink topics", "GET /connectors/out/topics", has("lines")),
    ("list", "GET /connectors"),
    ("expanded list", "GET /connectors?expand=status&expand=info"),
    ("reset topics", "PUT /connectors/in/topics/reset"),
    ("topics after the reset", "GET /connectors/in/topics", has("[]")),
    ("offsets of a running source", "PATCH /connectors/in/offsets", offsets(IN_FILE, {"position": 0})),
    ("reset a running sink", "DELETE /connectors/out/offsets"),
    ("restart only failed", "POST /connectors/in/restart?includeTasks=true&onlyFailed=true"),
    ("restart", "POST /connectors/in/restart"),
    ("restart a task", "POST /connectors/in/tasks/0/restart"),
    ("restart a missing task", "POST /connectors/in/tasks/7/restart"),
    ("runs after restarts", "GET /connectors/in/status", states("RUNNING", "RUNNING")),
    ("restart with tasks", "POST /connectors/in/restart?includeTasks=true"),
    ("pause", "PUT /connectors/in/pause"),
    ("paused", "GET /connectors/in/status", states("PAUSED", "PAUSED")),
    ("resume", "PUT /connectors/in/resume"),
    ("resumed", "GET /connectors/in/status", states("RUNNING", "RUNNING")),
    ("change", "PUT /connectors/in/config", SOURCE | {"batch.size": "10"}),
    ("tasks after the change", "GET /connectors/in/tasks", has('"batch.size": "10"')),
    ("patch", "PATCH /connectors/in/config", {"batch.size": None, "errors.tolerance": "none"}),
    ("stop", "PUT /connectors/in/stop"),
    ("stopped", "GET /connectors/in/status", states("STOPPED")),
    ("stopped connector", "GET /connectors/in"),
    ("no offsets given", "PATCH /connectors/in/offsets", {"offsets": []}),
    ("invalid source offset", "PATCH /connectors/in/offsets", offsets(IN_FILE, {"position": "x"})),
    ("alter source offsets", "PATCH /connectors/in/offsets", offsets(IN_FILE, {"position": 4})),
    ("altered source offsets", "GET /connectors/in/offsets"),
    ("reset source offsets", "DELETE /connectors/in/offsets"),
    ("no source offsets", "GET /connectors/in/offsets"),
    ("stop the sink", "PUT /connectors/out/stop"),
    ("sink stopped", "GET /connectors/out/status", states("STOPPED")),
    ("invalid sink offset", "PATCH /connectors/out/offsets", offsets({"kafka_topic": "lines"}, {"kafka_offset": 1})),
    ("alter sink offsets", "PATCH /connectors/out/offsets", offsets(IN_TOPIC, {"kafka_offset": 1})),
    ("altered sink offsets", "GET /connectors/out/offsets"),
    ("reset sink offsets", "DELETE /connectors/out/offsets"),
    ("no sink offsets", "GET /connectors/out/offsets"),
    ("create stopped", "POST /connectors", {"name": "a b", "config": SINK, "initial_state": "STOPPED"}),
    ("created stopped", "GET /connectors/a%20b/status", states("STOPPED")),
    ("delete", "DELETE /connectors/in"),
    ("deleted", "GET /connectors/in"),
    ("loggers", "GET /admin/loggers/root"),
]  # fmt: skip


# Every response may have other values for these fields. Ours adds the last six to the status of a task.
OWN_FIELDS = {"version", "commit", "task.class", "restarts", "last_error", "last_error_ms", "lag", "lag_ms", "gauges"}


def other_words(status, *words):
    """Both refuse. Ours has `status`, and its message has `words`."""
    return lambda java, ours: java[0] >= 400 and ours[0] == status == ours[1]["error_code"] and all(it in ours[1]["message"] for it in words)


def same(view):
    return lambda java, ours: java[0] == ours[0] and view(java[1]) == view(ours[1])


def shared_settings(definitions):
    return {it["name"]: (it["type"], sorted(it)) for it in definitions if it["name"] in ("name", "file", "tasks.max", "topics", "errors.tolerance")}


def verdict(body):
    wrong = sorted(it["value"]["name"] for it in body["configs"] if it["value"]["errors"])
    return body["name"], body["error_count"], wrong, shared_settings(it["definition"] for it in body["configs"]), sorted(body["configs"][0]["value"])


# The intended differences: the reason for each, and what must hold instead.
WORDS = "the message names each setting, and says what to do"
FAULT = "a bad request gets 400, where Java gives 500"
SETTINGS = "the list of settings and their descriptions are our own"
TASKS = ("the new tasks are listed at once", same(lambda body: body | {"tasks": None}))
DIFFERENCES = {
    "plugins": ("there are other connectors, too", lambda java, ours: all(it in ours[1] for it in java[1] if ".file." in it["class"])),
    "settings of a plugin": (SETTINGS, same(shared_settings)),
    "validate": (SETTINGS, same(verdict)),
    "validate mistakes": (SETTINGS, same(verdict)),
    "broken JSON": (FAULT, other_words(400, "not valid JSON at line 1")),
    "no class": (WORDS, other_words(400, "connector.class: This setting is required")),
    "unknown class": (WORDS, other_words(400, "Did you mean FileStreamSource?")),
    "no name": (WORDS, other_words(400, "1 error(s)", "name: ")),
    "invalid settings": (WORDS, other_words(400, "2 error(s)", "batch.size: ", "tasks.max: ")),
    "sink without topics": (WORDS, other_words(400, "2 error(s)", "topics or topics.regex")),
    "invalid initial state": (FAULT, other_words(400, "RUNNING, PAUSED or STOPPED")),
    "invalid source offset": (FAULT, other_words(400, "position")),
    "create": TASKS,
    "create with PUT": TASKS,
    "restart with tasks": ("only tasks run, so the connector itself stays RUNNING", same(lambda body: body | {"connector": None})),
    "source offsets": ("an offset also identifies the file", same(lambda body: [(it["partition"], it["offset"]["position"]) for it in body["offsets"]])),
    "loggers": ("the default level is INFO", same(lambda body: body | {"level": None})),
}


def comparable(body):
    """Java sends some errors without the type of their content."""
    if isinstance(body, str) and body.startswith('{"error_code"'):
        return json.loads(body)
    if isinstance(body, dict):
        return {name: comparable(value) for name, value in body.items() if name not in OWN_FIELDS}
    return [comparable(it) for it in body] if isinstance(body, list) else body


def compare(name, java, ours):
    java, ours = comparable(java), comparable(ours)
    if name in DIFFERENCES and java == ours:
        return ["it is listed as a difference, but is equal"]
    agree = DIFFERENCES[name][1](java, ours) if name in DIFFERENCES else java == ours
    return [] if agree else [f"Java: {str(java)[:600]}", f"ours: {str(ours)[:600]}"]


def play(worker):
    """Yields the name, the status and the body of each step, without this run's folder, address and cluster id."""
    folder = str(worker.broker.folder)
    (worker.broker.folder / "in.txt").write_text("one\ntwo\n")
    worker.broker.run("topic", "create", "lines", "--partitions", 1)
    for name, request, *rest in SCRIPT:
        body = rest[0] if rest else None
        accepts, body = (body, None) if callable(body) else (lambda _: True, body)
        if isinstance(body, dict):
            body = json.loads(json.dumps(body).replace("DIR", folder))

        def send(request=request, body=body, accepts=accepts):
            status, response = worker.call(*request.split(), body)
            is_rebalancing = status in (409, 500) and "rebalanc" in str(response)
            return not is_rebalancing and accepts(response) and (status, response)

        status, response = until(name, send)
        text = json.dumps(response, sort_keys=True).replace(folder, "DIR").replace(str(ROOT), "ROOT").replace(worker.address, "WORKER")
        yield name, status, json.loads(re.sub(r'("kafka_cluster_id": )"[^"]+"', r'\1"CLUSTER"', text))


def drive_with_python_client(worker, results):
    """A client of Java's worker takes a connector through its whole life."""
    name, folder = "kafka-connect-py", ROOT / "tests" / ".work" / "kafka-connect-py"
    install = [sys.executable, "-m", "pip", "install", "-q", "--target", folder, f"{name}==1.0.0"]
    if not folder.exists() and subprocess.run(install, capture_output=True, check=False).returncode != 0:
        return results.skip(name, "it cannot be installed")
    sys.path.append(str(folder))
    os.environ["no_proxy"] = "127.0.0.1"
    from kafka_connect import KafkaConnect

    client = KafkaConnect(f"http://{worker.address}")
    config = {"name": "life", "connector.class": "Generator", "topic": "life"}
    assert client.validate_connector_config("Generator", config)["error_count"] == 0
    client.create_connector({"name": "life", "config": config})
    until("the topic", lambda: client.list_connector_topics("life") == {"life": {"topics": ["life"]}})
    client.update_connector("life", config | {"tasks.max": "2"})
    client.restart_connector("life", include_tasks=True)
    for change, *wanted in [(client.pause_connector, *["PAUSED"] * 3), (client.resume_connector, *["RUNNING"] * 3), (client.stop_connector, "STOPPED")]:
        change("life")
        until(wanted[0], lambda wanted=wanted: states(*wanted)(client.get_connector_status("life")))
    client.delete_connector("life")
    return results.check(name, [it for it in client.list_connectors() if it == "life"])


def check(results: Results) -> None:
    with Broker("connect-rest") as broker:
        worker = Worker(broker).start()
        recorded = [json.loads(line) for line in RECORD.read_text().splitlines()]
        for (name, *java), (our_name, *ours) in zip(recorded, play(worker), strict=True):
            if name != our_name:
                raise SystemExit("the script has changed: run rest.py --record")
            results.check(f"REST: {name}", compare(name, java, ours), DIFFERENCES.get(name, ("",))[0])
        drive_with_python_client(worker, results)


def main() -> int:
    if "--record" not in sys.argv:
        check(results := Results("connect-rest"))
        return results.close()
    with Broker("connect-rest") as broker:
        worker = JavaWorker(broker, settings={"offset.flush.interval.ms": 500, "consumer.isolation.level": "read_committed"})
        RECORD.write_text("".join(json.dumps(step) + "\n" for step in play(worker.start())))
    return 0


if __name__ == "__main__":
    sys.exit(main())
