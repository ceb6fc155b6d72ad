"""The story of launchers.py, with confluent-kafka."""

import os

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from ottla_cluster import OttlaCluster


def look(states):
    input(f"nodes: {states}\n")


def write(cluster, value):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    producer.produce("orders", value, partition=1)
    producer.flush()


try:
    OttlaCluster(settings={"num.partitions": "few"})
except RuntimeError as error:
    print(f"a wrong setting is named: {'num.partitions' in str(error)}".lower())

with OttlaCluster(nodes=3, topics={"orders": 2}) as cluster:
    write(cluster, "before")
    cluster.kill(1)
    look("running running")
    write(cluster, "without 1")
    cluster.restart(1)
    cluster.pause(2)
    look("T running running")
    cluster.resume(2)
    look("running running running")
    write(cluster, "after")
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition("orders", 1, OFFSET_BEGINNING)])
    print("read:", ", ".join(it.value().decode() for it in consumer.consume(3)))
    consumer.close()
print(f"closed, and the directory exists: {cluster.directory.exists()}".lower())

abandoned = OttlaCluster()
abandoned.pause(1)
if os.fork() == 0:  # This child outlives its parent, until the test closes the input.
    os.read(0, 1)
    os._exit(0)
look("T")
