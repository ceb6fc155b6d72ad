#!/usr/bin/env python3
"""Records the offsets of a PostgreSQL source: `record_source.py WORKER NAME [CASE...]`. README.md describes it.

The cases are `copying` and `streaming`, and `deferred` for a worker that defers the changes of a table with a key during its snapshot.
The worker that is beside OTTLA_BIN then takes over from each of them, and must write each row and each change once.
"""

import json
import os
import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "connect"))
from database import Gate, Postgres
from source_changes import QUICK, await_changes, await_stream, changes
from stories import Json, offset, source, troubles, values, wait
from support import Broker, Worker

ROWS = 1500
OUT = Path(__file__).resolve().parent / "data" / sys.argv[2] / "postgres-offsets.json"


def take_over(server: Postgres, name: str) -> Json:
    """Returns the offsets that the recorded worker has left."""
    publication = f"CREATE PUBLICATION ottla_{name}" + ("" if name == "deferred" else " FOR TABLE t")
    server.create(name, f"CREATE TABLE t (id int PRIMARY KEY, filler text); INSERT INTO t SELECT generate_series(1, {ROWS}), repeat('x', 500); {publication}")
    gate, topic, rows = Gate(server.port), f"{name}.public.t", " ".join(f"r{n}" for n in range(1, ROWS + 1))
    with Broker(f"record-{name}", ["group.min.session.timeout.ms=1000"]) as broker:
        os.environ["OTTLA_CONNECT_BIN"] = sys.argv[1]
        worker = Worker(broker, "--session-timeout", "3s").start()
        if name != "streaming":
            gate.allow(400_000)
        worker.put(name, source(server, name, gate.port, **QUICK))
        if name == "deferred":
            await_stream(worker, name)
            server.sql(name, f"ALTER PUBLICATION ottla_{name} ADD TABLE t")
        wait(worker, "the first rows", lambda: values(broker, topic))
        if name == "deferred":
            server.sql(name, "DELETE FROM t WHERE id = 2")
            wait(worker, "the deferral", lambda: json.loads(offset(worker, name)["repeat"])[1])
            rows += " d2"
        if name == "streaming":
            await_changes(worker, topic, rows)
            server.sql(name, "ALTER TABLE t DROP filler; DELETE FROM t WHERE id = 2")
            await_changes(worker, topic, rows := f"{rows} d2")
        offsets = worker.call("GET", f"/connectors/{name}/offsets")[1]["offsets"]
        worker.kill()
        server.sql(name, "DELETE FROM t WHERE id = 1")
        gate.allow()
        del os.environ["OTTLA_CONNECT_BIN"]
        expected = f"{rows} d1".split()
        found = wait(worker.start(), "all events", lambda: len(it := changes(broker, topic)) >= len(expected) and it)
        # The changes can come before the remaining rows.
        assert sorted(found, key=lambda it: it[0] != "r") == expected, found
        assert not troubles(worker, name), troubles(worker, name)
    return offsets


with Postgres() as postgres:
    recorded = {it: take_over(postgres, it) for it in sys.argv[3:] or ("copying", "streaming")}
OUT.parent.mkdir(exist_ok=True)
OUT.write_text(json.dumps(recorded, indent=1) + "\n")
