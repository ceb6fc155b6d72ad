"""Two transactional programs with librdkafka, which run until stdin closes.

bank.py BOOTSTRAP NAME      writes transfers to `debits` and `credits`, and copies `debits` to `totals` exactly once
"""

import itertools
import select
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer

bootstrap, name = sys.argv[1:]


def runs():
    return not select.select([sys.stdin], [], [], 0)[0]


def transactional(identity):
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": identity, "linger.ms": 1})
    producer.init_transactions()
    return producer


def tell():
    producer = transactional("teller")
    for number in itertools.takewhile(lambda _: runs(), itertools.count()):
        producer.begin_transaction()
        for topic in "debits", "credits":
            producer.produce(topic, f"{name}-{number}", partition=number % 2)
        producer.commit_transaction()
        print(f"{name}-{number}", time.monotonic_ns(), flush=True)
        time.sleep(0.02)


def keep_books():
    producer = transactional("books")
    settings = {"enable.auto.commit": False, "auto.offset.reset": "earliest", "session.timeout.ms": 10000}
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "books", **settings})
    consumer.subscribe(["debits"])
    while runs():
        if records := [it for it in consumer.consume(500, 0.1) if not it.error()]:
            producer.begin_transaction()
            for record in records:
                producer.produce("totals", record.value())
            positions = [it for it in consumer.position(consumer.assignment()) if it.offset >= 0]
            producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata())
            producer.commit_transaction()
    consumer.close()


teller = threading.Thread(target=tell, daemon=True)
teller.start()
try:
    keep_books()
except KafkaException as error:
    sys.exit(str(error))
teller.join()
