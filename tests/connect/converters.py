#!/usr/bin/env python3
"""Tests the converters for Protobuf and JSON Schema against the serializers of confluent-kafka, in both directions,
and with a copy of a table.

It installs that library into tests/.work.
"""

import base64
import json
import os
import subprocess
import sys

from database import Postgres
from support import ROOT, Broker, Results, Worker, brokers, free_port, until

LIBRARIES = brokers.WORK / "connect-confluent"
if not LIBRARIES.exists():
    requirements = ROOT / "tests/schemas/python/requirements.txt"
    subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--target", LIBRARIES, "-r", requirements], check=True)
sys.path.append(str(LIBRARIES))
os.environ["no_proxy"] = "127.0.0.1"

from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import (
    Schema,
    SchemaRegistryClient,
    json_schema,
    protobuf,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
)
from google.type import date_pb2  # noqa: F401

CLASSES = {"protobuf": "io.confluent.connect.protobuf.ProtobufConverter", "json": "io.confluent.connect.json.JsonSchemaConverter"}
PROTO = """
syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
import "google/type/date.proto";
message Unused {}
message Order {
  enum State { OPEN = 0; PAID = 1; }
  message Item { string name = 1; double price = 2; }
  int64 id = 1;
  State state = 2;
  optional string note = 3;
  repeated Item items = 4;
  map<string, sint32> counts = 5;
  oneof payer { string mail = 6; uint32 account = 7; }
  google.protobuf.Timestamp placed = 8;
  google.type.Date due = 9;
  repeated int32 sizes = 10;
}
"""
JSON_SCHEMA = {
    "title": "Order",
    "type": "object",
    "required": ["id"],
    "definitions": {"item": {"type": "object", "properties": {"name": {"type": "string"}, "price": {"type": "number"}}}},
    "properties": {
        "id": {"type": "integer"},
        "state": {"enum": ["OPEN", "PAID"]},
        "note": {"type": ["string", "null"]},
        "items": {"type": "array", "items": {"$ref": "#/definitions/item"}},
        "counts": {"type": "object", "additionalProperties": {"type": "integer"}},
    },
}
ORDER = {"id": 7, "state": "PAID", "items": [{"name": "é" * 100, "price": 3.5}], "counts": {"tea": -2}}
ONLY_PROTOBUF = {"account": 4_000_000_000, "placed": "1969-12-31T23:59:59.250Z", "due": {"year": 2024, "month": 10, "day": 4}, "sizes": [0, -1]}


def message_class(client: SchemaRegistryClient, subject: str, name: str) -> type:
    """Stands in for generated code."""
    text = client.get_latest_version(subject, fmt="serialized").schema.schema_str
    file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(text))
    file.name = f"{subject}.proto"
    descriptor_pool.Default().Add(file)
    return message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName(name))


def converter(kind: str, url: str) -> dict[str, str]:
    return {"key.converter": "StringConverter", "value.converter": CLASSES[kind], "value.converter.schema.registry.url": url}


def a_sink_reads_what_the_library_writes(broker: Broker, worker: Worker, url: str, kind: str) -> None:
    client, topic = SchemaRegistryClient({"url": url}), f"{kind}-in"
    if kind == "protobuf":
        client.register_schema("order", Schema(PROTO, "PROTOBUF"))
        order = message_class(client, "order", "shop.Order")
        serializer, value = protobuf.ProtobufSerializer(order, client), json_format.ParseDict(ORDER | ONLY_PROTOBUF, order())
        wanted = ORDER | ONLY_PROTOBUF | {"note": None, "mail": None, "placed": -750, "due": 20_000}
    else:
        serializer, value, wanted = json_schema.JSONSerializer(json.dumps(JSON_SCHEMA), client), ORDER, ORDER | {"note": None}
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    producer.produce(topic, serializer(value, SerializationContext(topic, MessageField.VALUE)))
    assert producer.flush(60) == 0
    file = broker.folder / f"{topic}.json"
    file.write_text(json.dumps({"connector.class": "FileStreamSink", "topics": topic, "file": f"{file}.txt", **converter(kind, url)}))
    command = [worker.command()[0], "try", file, "-n", "1", "--wait", "30s", "-b", broker.bootstrap, "--allow-path", broker.folder]
    shown = subprocess.run(command, text=True, capture_output=True, check=False)
    [line] = [it for it in shown.stdout.splitlines() if it.strip().startswith("converters")]
    assert shown.returncode == 0 and json.loads(line.split(maxsplit=1)[1])["value"] == wanted, shown


def the_library_reads_what_a_source_writes(broker: Broker, worker: Worker, url: str, kind: str) -> None:
    client, topic = SchemaRegistryClient({"url": url}), f"{kind}-out"
    name = {"transforms": "name", "transforms.name.type": "SetSchemaMetadata$Value", "transforms.name.schema.name": "shop.Number"}
    worker.put(topic, {"connector.class": "Generator", "topic": topic, "count": "3", **name, **converter(kind, url)})
    until("three records", lambda: len(broker.lines(topic, r"%o\n")) == 3 or "FAILED" in str(worker.tasks(topic)))
    if kind == "protobuf":
        deserializer = protobuf.ProtobufDeserializer(message_class(client, f"{topic}-value", "Number"), schema_registry_client=client)
    else:
        deserializer = json_schema.JSONDeserializer(None, schema_registry_client=client)
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    values = [deserializer(it.value(), SerializationContext(topic, MessageField.VALUE)) for it in consumer.consume(3, 60)]
    consumer.close()
    assert sorted(it.number if kind == "protobuf" else it["number"] for it in values) == [0, 1, 2], values


def a_table_is_copied(broker: Broker, worker: Worker, url: str, kind: str) -> None:
    both = converter(kind, url) | {"key.converter": CLASSES[kind], "key.converter.schema.registry.url": url}
    if kind == "json":
        both["value.converter.object.additional.properties"] = "false"
    columns = "id uuid PRIMARY KEY, small int2, price numeric(9, 2), free numeric, at timestamp, zoned timestamptz, day date, data jsonb, raw bytea, tags text[], note text"
    values = r"gen_random_uuid(), 0, -1.50, 1e-9, now(), now(), now(), '[1]', '\x00ff', '{a,b}', ''"
    with Postgres() as server:
        server.create("shop", f"CREATE TABLE orders ({columns}); INSERT INTO orders VALUES ({values}), ({values})")
        server.create("copy")
        worker.put(f"{kind}-shop", {"connector.class": "PostgresSource", "topic.prefix": kind, **server.login("shop"), **both})
        worker.put(f"{kind}-copy", {"connector.class": "PostgresSink", "topics": f"{kind}.public.orders", "table.name.format": "orders", **server.login("copy"), **both})

        def is_equal() -> bool:
            failed = [it["trace"] for name in ("shop", "copy") for it in worker.tasks(f"{kind}-{name}") if it["state"] == "FAILED"]
            assert not failed, failed
            select = "SELECT to_jsonb(orders) FROM orders ORDER BY id"
            return server.sql("copy", "SELECT to_regclass('orders')") == ["orders"] and server.sql("copy", select) == server.sql("shop", select)

        until("the snapshot", is_equal)
        server.sql("shop", "DELETE FROM orders WHERE id = (SELECT id FROM orders LIMIT 1); INSERT INTO orders (id, tags) VALUES (gen_random_uuid(), '{}')")
        server.sql("shop", "ALTER TABLE orders ADD later int; UPDATE orders SET later = 0")
        until("the changes", is_equal)
        for name in "shop", "copy":
            worker.call("DELETE", f"/connectors/{kind}-{name}")


def main() -> int:
    results, registry = Results("connect-converters"), f"127.0.0.1:{free_port()}"
    with Broker("connect-converters", [f"ottla.schemas.listener={registry}"]) as broker:
        worker = Worker(broker).start()
        for kind in CLASSES:
            for test in a_sink_reads_what_the_library_writes, the_library_reads_what_a_source_writes, a_table_is_copied:
                name = f"{kind}: {test.__name__.replace('_', ' ')}"
                try:
                    test(broker, worker, f"http://{registry}", kind)
                    results.ok(name)
                except (AssertionError, ValueError, OSError, RuntimeError, subprocess.SubprocessError) as error:
                    results.fail(name, f"line {error.__traceback__.tb_next.tb_lineno}: {error!r}")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
