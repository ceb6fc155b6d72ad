"""Tests HttpSink with a server in this process."""

import base64
import json
import threading
import time
import uuid

from support import Broker, Worker, free_port, until
from web_server import CERTIFICATES, Request, Server

TOKEN = "only-for-this-test"


def sink(topic: str, url: str, **more: str) -> dict[str, str]:
    plain = {"key.converter": "StringConverter", "value.converter.schemas.enable": "false"}
    tolerant = {"errors.tolerance": "all", "errors.retry.delay.max.ms": "200"}
    return {"connector.class": "HttpSink", "topics": topic, "http.api.url": url, **plain, **tolerant, **more}


def fill(broker: Broker, topic: str, lines: list[str], *options: str, partitions: int = 1) -> None:
    broker.run("topic", "create", topic, "--partitions", partitions)
    broker.run("produce", topic, *options, text="".join(f"{it}\n" for it in lines))


def a_target_that_is_down_gets_each_record_later(broker: Broker, worker: Worker) -> None:
    port, failures = free_port(), {"3": [429, None], "7": [500, 503, 408, 409, 502]}
    fill(broker, "down", [str(it) for it in range(10)])
    worker.put("down", sink("down", f"http://127.0.0.1:{port}/"))
    until("a restart", lambda: any(it["restarts"] for it in worker.tasks("down")))
    with Server(lambda it: failures[it.body].pop(0) if failures.get(it.body) else 204, port) as server:
        until("all records", lambda: len(server.stored()) == 10)
    assert [int(it.body) for it in server.requests] == [0, 1, 2, 3, 3, 3, 4, 5, 6, *[7] * 6, 8, 9]
    keys = {(it.body, uuid.UUID(it.headers["Idempotency-Key"])) for it in server.requests}
    assert len(keys) == len({key for _, key in keys}) == 10, keys
    assert server.requests[4].time - server.requests[3].time >= 1
    assert not broker.lines("connect-down-dead-letters")


def values_stay_data_in_urls_and_headers(broker: Broker, worker: Worker) -> None:
    note = json.dumps({"note": "x\r\nHost: other&b=é"})
    fill(broker, "data", [f"../a?b#c {note}", f".. {note}", "gone ", "last {}"], "-f", r"%k %v\n", "--tombstone")
    settings = {"request.method": "PUT", "behavior.on.null.values": "delete", "headers.X-Note": "${value.note}"}
    login = {"connection.user": "ada", "connection.password": TOKEN}
    with Server(lambda it: 404 if it.method == "DELETE" else 204) as server:
        worker.put("data", sink("data", server.url + "/items/${key}?of=${key}", **settings, **login))
        until("the last record", lambda: len(server.stored()) == 2)
    assert [(it.method, it.path, it.headers["X-Note"], it.headers["Content-Type"]) for it in server.requests] == [
        ("PUT", "/items/..%2Fa%3Fb%23c?of=..%2Fa%3Fb%23c", "x%0D%0AHost: other&b=%C3%A9", "application/json"),
        ("DELETE", "/items/gone?of=gone", None, None),
        ("PUT", "/items/last?of=last", None, "application/json"),
    ], server.requests
    assert json.loads(server.requests[0].body) == json.loads(note)
    assert server.requests[0].headers["Authorization"] == "Basic " + base64.b64encode(f"ada:{TOKEN}".encode()).decode()
    assert broker.lines("connect-data-dead-letters", r"%k\n") == [".."]


def a_tombstone_needs_a_decision(broker: Broker, worker: Worker) -> None:
    """The one behind a delete event says nothing new."""
    fill(broker, "undecided", ['a {"op":"d","before":{},"after":null,"source":{}}', "a ", "b "], "-f", r"%k %v\n", "--tombstone")
    with Server() as server:
        config = sink("undecided", server.url + "/${key}", **{"errors.tolerance": "none"})
        worker.put("undecided", config)
        trace = worker.wait("undecided", "FAILED")[0]["trace"]
        assert "offset 2" in trace and "behavior.on.null.values" in trace, trace
        worker.put("undecided", config | {"behavior.on.null.values": "delete"})
        until("the delete", lambda: [(it.method, it.path) for it in server.requests] == [("POST", "/a"), ("DELETE", "/b")])


def only_the_bad_records_of_a_batch_become_dead_letters(broker: Broker, worker: Worker) -> None:
    fill(broker, "batch", [f"{it % 7} {it}" for it in range(300)], "-f", r"%k %v\n", partitions=3)
    with Server(lambda it: 422 if {13, 200} & set(json.loads(it.body)) else 204) as server:
        shown = worker.put("batch", sink("batch", server.url, **{"batch.max.size": "20", "headers.Authorization": f"Bearer {TOKEN}"}))
        until("all good records", lambda: sum(len(json.loads(it.body)) for it in server.stored()) == 298)
    batches = [json.loads(it.body) for it in server.stored()]
    for key in range(7):
        assert [it for batch in batches for it in batch if it % 7 == key] == [it for it in range(key, 300, 7) if it not in (13, 200)]
    assert max(map(len, batches)) == 20
    assert sorted(broker.lines("connect-batch-dead-letters")) == ["13", "200"]
    letters = broker.run("consume", "connect-batch-dead-letters", "--until-end", "--output", "json")
    assert "422 Unprocessable Entity" in letters and "not for" in letters, letters
    assert TOKEN not in letters + json.dumps(shown) + worker.log.read_text()


def a_redirect_or_a_refused_login_fails_the_task(broker: Broker, worker: Worker) -> None:
    fill(broker, "moved", ["1"])
    for status, words in (307, "redirects are not followed"), (401, "check the login"):
        with Server(lambda _, status=status: status) as server:
            worker.put(f"moved-{status}", sink("moved", f"{server.url}/{TOKEN}"))
            trace = worker.wait(f"moved-{status}", "FAILED")[0]["trace"]
            worker.call("DELETE", f"/connectors/moved-{status}")
        assert words in trace and TOKEN not in trace and {it.path for it in server.requests} == {f"/{TOKEN}"}, trace
        assert not broker.lines(f"connect-moved-{status}-dead-letters")


def an_http_sink_reaches_only_what_is_allowed(broker: Broker, worker: Worker) -> None:
    """The worker allows the host 127.0.0.1."""
    with Server() as server:
        for config, words in [
            (sink("a", server.url.replace("127.0.0.1", "localhost")), "--allow-host localhost"),
            (sink("a", server.url + "${key}"), "http.api.url"),
            (sink("a", server.url.replace("//", f"//ada:{TOKEN}@")), "connection.password"),
            (sink("a", server.url, **{"headers.Host": "a", "headers.a b": "c", "batch.format": "lines"}), "3 error(s)"),
            (sink("a", server.url, **{"headers.A": f"{TOKEN}\nB: c", "bad.record.status.codes": "503"}), "2 error(s)"),
        ]:
            status, body = worker.call("PUT", "/connectors/refused/config", config)
            assert status == 400 and words in body["message"] and TOKEN not in body["message"], body
    assert not server.requests


def a_killed_worker_repeats_requests_with_their_keys(broker: Broker) -> None:
    """The target has TLS. It is slow for record 20, which makes the sink commit. It takes record 50, and responds only when the worker is dead."""
    worker, authority = Worker(broker, "--group", "http", "--session-timeout", "6s").start(), broker.folder / "ca.crt"
    authority.write_bytes((CERTIFICATES / "ca.crt").read_bytes())
    fill(broker, "killed", [str(it) for it in range(100)])
    has_arrived, is_dead = threading.Event(), threading.Event()

    def respond(request: Request) -> int:
        if request.body == "20":
            time.sleep(1.1)
        if request.body == "50":
            has_arrived.set()
            is_dead.wait()
        return 204

    with Server(respond, has_tls=True) as server:
        worker.put("killed", sink("killed", server.url))
        assert "https.ssl.truststore.location" in worker.wait("killed", "FAILED")[0]["trace"]
        worker.put("killed", sink("killed", server.url, **{"https.ssl.truststore.location": str(authority)}))
        until("record 50", has_arrived.is_set)
        worker.kill()
        is_dead.set()
        worker.start()
        until("the last record", lambda: server.requests[-1].body == "99")
    keys = {(it.body, it.headers["Idempotency-Key"]) for it in server.requests}
    assert len(keys) == len({key for _, key in keys}) == len({body for body, _ in keys}) == 100 < len(server.requests)
    assert [it.body for it in server.requests].count("20") == 1
