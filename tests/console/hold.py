"""hold.py BOOTSTRAP NAME: a worker of the share group and the topic NAME.

It fetches once, accepts `good`, rejects `bad`, and keeps the rest until its input ends.
"""

import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

_, bootstrap, name = sys.argv
settings = {"bootstrap.servers": bootstrap, "group.id": name, "client.id": "sleeper", "share.acknowledgement.mode": "explicit"}
worker = ShareConsumer(settings | {"max.poll.interval.ms": 3_600_000})
worker.subscribe([name])
while not (records := worker.poll(1)):
    pass
for record in records:
    if verdict := {b"good": AcknowledgeType.ACCEPT, b"bad": AcknowledgeType.REJECT}.get(record.value()):
        worker.acknowledge(record, verdict)
worker.commit_sync()
sys.stdin.read()
worker.close()
