"""A member of a group, with librdkafka. It prints each offset that it reads or commits, until its stdin closes."""

import select
import sys

from confluent_kafka import Consumer, KafkaException

bootstrap, topic, group = sys.argv[1:]
settings = {"enable.auto.commit": False, "auto.offset.reset": "earliest", "session.timeout.ms": 10000}
consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, **settings})
consumer.subscribe([topic])
while not select.select([sys.stdin], [], [], 0)[0]:
    records = [it for it in consumer.consume(500, 0.2) if not it.error()]
    for record in records:
        print("read", record.partition(), record.offset(), flush=True)
    try:
        for it in consumer.commit(asynchronous=False) if records else []:
            if not it.error and it.offset >= 0:
                print("committed", it.partition, it.offset, flush=True)
    except KafkaException as error:
        print(error, file=sys.stderr)
consumer.close()
