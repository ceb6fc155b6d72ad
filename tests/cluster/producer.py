"""The producer of ledger.py with librdkafka. Its settings are the defaults, plus idempotence."""

import itertools
import select
import sys
import time

from confluent_kafka import Producer

bootstrap, topic, partitions, name = sys.argv[1:]
producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})


def delivered(error, message):
    if error:
        sys.exit(f"{message.value()}: {error}")
    offset = -1 if message.offset() is None else message.offset()
    print(int(message.value().split(b":")[1]), message.partition(), offset, time.monotonic_ns(), flush=True)


for number in itertools.count():
    producer.produce(topic, f"{name}:{number}", partition=number % int(partitions), on_delivery=delivered)
    producer.poll(0)
    if select.select([sys.stdin], [], [], 0.01)[0]:
        break
producer.flush()
