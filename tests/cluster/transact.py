"""A librdkafka client that appends what it does to a history for `ottla check`.

Usage: transact.py BOOTSTRAP HISTORY NAME NUMBER. The name is `writer-...`, `copier-PROTOCOL` or `reader`. The number is
different for each process. After an error the process ends, and the story starts another.
"""

import itertools
import json
import os
import random
import signal
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

PARTITIONS = range(3)
bootstrap, history, name, number = sys.argv[1:]
history = os.open(history, os.O_WRONLY | os.O_APPEND)
values = itertools.count(int(number) * 1_000_000)
COMMON = {"bootstrap.servers": bootstrap, "client.id": name, "reconnect.backoff.max.ms": 500}
READING = {"isolation.level": "read_committed", "enable.auto.commit": False, "auto.offset.reset": "earliest"}


def note(kind, *steps):
    os.write(history, json.dumps({"process": name, "type": kind, "steps": steps}).encode() + b"\n")


def key_of(record):
    return f"{record.topic()}-{record.partition()}"


def polled(record):
    return {"f": "poll", "key": key_of(record), "records": [[record.offset(), int(record.value())]]}


def send(topic, partition, **more):
    return {"f": "send", "key": f"{topic}-{partition}", "value": next(values), **more}


def new_producer():
    producer = Producer(COMMON | {"transactional.id": name, "transaction.timeout.ms": 10_000})
    producer.init_transactions()
    return producer


def transact(producer, steps, offsets=None):
    """Returns whether the transaction has committed. Every fifth is aborted."""
    note("invoke", *steps)
    result = "fail"
    try:
        producer.begin_transaction()
        for step in (step for step in steps if step["f"] == "send"):
            topic, partition = step["key"].split("-")

            def delivered(error, record, step=step):
                step["offset"] = None if error else record.offset()

            producer.produce(topic, str(step["value"]), partition=int(partition), on_delivery=delivered)
        producer.flush()
        if offsets:
            # The call can hang after the group's coordinator has died (librdkafka issues 5456 and 5511).
            signal.alarm(5)
            producer.send_offsets_to_transaction(*offsets)
            signal.alarm(0)
        if random.random() < 0.2:
            producer.abort_transaction()
        else:
            result = "info"
            producer.commit_transaction()
            result = "ok"
    finally:
        note(result, *steps)
    return result == "ok"


def write():
    producer = new_producer()
    while True:
        transact(producer, [send("input", random.choice(PARTITIONS)) for _ in range(random.randint(1, 4))])
        time.sleep(0.05)


def copy(protocol):
    timeouts = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500} if protocol == "classic" else {}
    consumer = Consumer(COMMON | READING | timeouts | {"group.id": "copiers", "group.protocol": protocol})
    producer, records = new_producer(), []

    def changed(how, partitions):
        keys = [f"input-{it.partition}" for it in partitions]
        records[:] = [record for record in records if key_of(record) not in keys]
        note("ok", {"f": how, "keys": keys})

    note("ok", {"f": "subscribe", "keys": [f"input-{it}" for it in PARTITIONS]})
    consumer.subscribe(["input"], lambda _, it: changed("assigned", it), lambda _, it: changed("revoked", it))
    while True:
        while len(records) < 20 and (record := consumer.poll(0.01 if records else 1)) is not None:
            if not record.error():
                records.append(record)
            elif record.error().fatal():
                raise KafkaException(record.error())
        ends = {record.partition(): record.offset() + 1 for record in records}
        steps = [polled(record) for record in records]
        steps += [send("output", it.partition(), source=[key_of(it), int(it.value())]) for it in records]
        steps += [{"f": "commit", "group": "copiers", "key": f"input-{it}", "offset": end} for it, end in ends.items()]
        offsets = [TopicPartition("input", *end) for end in ends.items()]
        if records and transact(producer, steps, (offsets, consumer.consumer_group_metadata())):
            records.clear()


def read():
    """Reads each partition until its last stable offset is at its end."""
    consumer = Consumer(COMMON | READING | {"group.id": "reader", "enable.partition.eof": True})
    uncommitted = Consumer(COMMON | {"group.id": "reader", "isolation.level": "read_uncommitted"})
    places = [TopicPartition(topic, it, 0) for topic in ("input", "output") for it in PARTITIONS]
    ends = {f"{it.topic}-{it.partition}": uncommitted.get_watermark_offsets(it)[1] for it in places}
    consumer.assign(places)
    while ends:
        record = consumer.poll()
        if not record.error():
            note("ok", polled(record))
        elif record.error().code() == KafkaError._PARTITION_EOF and record.offset() >= ends.get(key_of(record), 0):
            ends.pop(key_of(record), None)


role, _, argument = name.partition("-")
note("invoke", {"f": "crash"})
note("ok")
{"writer": write, "copier": lambda: copy(argument), "reader": read}[role]()
