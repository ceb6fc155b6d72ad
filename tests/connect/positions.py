"""Tests where a sink starts and stops, and what its status keeps, with the file sink and the object sink."""

import json
from pathlib import Path

from support import Broker, Worker, until

TEXT = {"key.converter": "StringConverter", "value.converter": "StringConverter"}


def lines(file: Path) -> list[str]:
    return file.read_text().splitlines() if file.exists() else []


def trace(worker: Worker, name: str) -> str:
    return "".join(it.get("trace", "") for it in worker.tasks(name))


def stop_at(broker: Broker, worker: Worker, name: str, offset: int) -> None:
    """Stops the connector when it has committed this offset."""
    until("the offset", lambda: f'"kafka_offset": {offset}' in json.dumps(worker.call("GET", f"/connectors/{name}/offsets")[1]))
    worker.call("PUT", f"/connectors/{name}/stop")
    until("the group to be empty", lambda: "empty" in broker.run("group", "describe", f"connect-{name}").lower())


def continue_at(worker: Worker, name: str, offset: int) -> None:
    """Follows the advice of a sink that has stopped. Its topic has its name."""
    worker.call("PUT", f"/connectors/{name}/stop")
    change = {"offsets": [{"partition": {"kafka_topic": name, "kafka_partition": 0}, "offset": {"kafka_offset": offset}}]}
    assert worker.call("PATCH", f"/connectors/{name}/offsets", change)[0] == 200
    worker.call("PUT", f"/connectors/{name}/resume")


def a_sink_starts_late_and_stops_at_a_later_gap(broker: Broker, worker: Worker) -> None:
    file = broker.folder / "gaps.txt"
    broker.run("topic", "create", "gaps", "--partitions", 1)
    broker.run("produce", "gaps", "--txn", "gaps", text="a\nb\n")
    broker.run("topic", "trim", "gaps", "--before", 1, "--yes")
    worker.put("gaps", {"connector.class": "FileStreamSink", "topics": "gaps", "file": str(file), **TEXT})
    stop_at(broker, worker, "gaps", 2)
    # The marker of the transaction is no loss, and neither is the group's offset.
    broker.run("topic", "trim", "gaps", "--before", 3, "--yes")
    broker.run("produce", "gaps", text="c\n")
    worker.call("PUT", "/connectors/gaps/resume")
    stop_at(broker, worker, "gaps", 4)
    broker.run("group", "delete", "connect-gaps", "--yes")
    broker.run("produce", "gaps", text="d\ne\n")
    broker.run("topic", "trim", "gaps", "--before", 5, "--yes")
    worker.call("PUT", "/connectors/gaps/resume")
    assert "from 4 to 4 were deleted" in worker.wait("gaps", "FAILED")[0]["trace"]
    continue_at(worker, "gaps", 5)
    until("the last record", lambda: lines(file) == ["b", "c", "e"])


def a_skipped_record_stays_in_the_status(broker: Broker, worker: Worker) -> None:
    file = broker.folder / "skips.txt"
    broker.run("topic", "create", "skips", "--partitions", 1)
    broker.run("produce", "skips", text='{\n"good"\n')
    worker.put("skips", {"connector.class": "FileStreamSink", "topics": "skips", "file": str(file), "value.converter.schemas.enable": "false", "errors.tolerance": "all"})
    stop_at(broker, worker, "skips", 2)
    worker.call("PUT", "/connectors/skips/resume")
    until("the warning", lambda: "offset 0 of topic skips" in trace(worker, "skips"))
    assert "DELETE /connectors/skips/skipped" in trace(worker, "skips")
    assert worker.call("DELETE", "/connectors/skips/skipped")[0] == 204
    assert not trace(worker, "skips")


def files_have_each_delete_once_and_stop_at_another_topic(broker: Broker, worker: Worker) -> None:
    """The sink is stopped between a delete event and its tombstone."""
    folder = broker.folder / "deletes"

    def send(text: str) -> None:
        broker.run("produce", "deletes", "-f", r"%k %v\n", "--tombstone", text=text)

    def stored(path: Path) -> list[tuple[str, str]]:
        found = [json.loads(line) for file in path.glob("*/*.jsonl") for line in lines(file)]
        return sorted((it["kafka_key"], it.get("op") or it["__deleted"]) for it in found)

    broker.run("topic", "create", "deletes", "--partitions", 1)
    send('a {"op":"d","before":{},"after":null,"source":{}}\n')
    config = {"connector.class": "ObjectSink", "topics": "deletes", "store.location": str(folder), "format": "jsonl", "flush.size": "1"}
    config |= {"key.converter": "StringConverter", "value.converter.schemas.enable": "false"}
    worker.put("deletes", config)
    stop_at(broker, worker, "deletes", 1)
    send("a \nb \n")
    worker.call("PUT", "/connectors/deletes/resume")
    stop_at(broker, worker, "deletes", 3)
    assert stored(folder) == [("a", "d"), ("b", "true")], stored(folder)
    broker.run("topic", "delete", "deletes", "--yes")
    broker.run("topic", "create", "deletes", "--partitions", 1)
    send("c \n")
    worker.call("PUT", "/connectors/deletes/resume")
    assert "a new location" in worker.wait("deletes", "FAILED")[0]["trace"]
    worker.put("deletes", config | {"store.location": str(folder / "new")})
    continue_at(worker, "deletes", 0)
    until("the new file", lambda: stored(folder / "new") == [("c", "true")])


STORIES = [a_sink_starts_late_and_stops_at_a_later_gap, a_skipped_record_stays_in_the_status]
SLOW_STORIES = [files_have_each_delete_once_and_stop_at_another_topic]
