"""turns.py BOOTSTRAP NAME: writes each line of its input to the topic NAME, in a transaction that stays open until the next line."""

import sys

from confluent_kafka import Producer

_, bootstrap, name = sys.argv
producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "transaction.timeout.ms": 900_000})
producer.init_transactions()
for number, line in enumerate(sys.stdin):
    if number > 0:
        producer.commit_transaction()
    producer.begin_transaction()
    producer.produce(name, line.strip())
    producer.flush()
