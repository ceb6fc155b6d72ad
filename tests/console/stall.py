"""stall.py BOOTSTRAP GROUP TOPIC: a consumer that is stuck at its first record, and so never commits. It ends with its input."""

import sys

from confluent_kafka import Consumer

_, bootstrap, group, topic = sys.argv
settings = {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer(settings | {"max.poll.interval.ms": 3_600_000})
consumer.subscribe([topic])
while consumer.poll(1) is None:
    pass
sys.stdin.read()
consumer.close()
