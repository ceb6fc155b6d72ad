"""A group member that uses confluent-kafka. See ../groups.py for the command line and the output."""

import os
import signal
import sys

from confluent_kafka import Consumer, KafkaException

bootstrap, group, topic, name, protocol, instance = sys.argv[1:]
settings = {"bootstrap.servers": bootstrap, "group.id": group, "client.id": name, "auto.offset.reset": "earliest"}
if protocol == "consumer":
    settings["group.protocol"] = "consumer"
else:
    settings["partition.assignment.strategy"] = "range" if protocol == "eager" else "cooperative-sticky"
    settings["heartbeat.interval.ms"] = 300
if instance:
    settings["group.instance.id"] = instance
consumer = Consumer(settings | {"auto.commit.interval.ms": 200})
signals = []
signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))


def report(event, *numbers):
    os.write(1, f"{name} {event} {' '.join(map(str, numbers))}\n".encode())


def callback(event):
    return lambda _, partitions: report(event, *(it.partition for it in partitions))


consumer.subscribe([topic], on_assign=callback("assigned"), on_revoke=callback("revoked"), on_lost=callback("lost"))
while not signals:
    record = consumer.poll(0.2)
    if record is not None:
        if record.error():
            raise KafkaException(record.error())
        report("read", record.partition(), record.offset())
consumer.close()
