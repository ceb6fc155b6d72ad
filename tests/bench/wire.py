"""The few requests that `neighbours.py` needs and no command sends. They have old, simple versions."""

import socket
import time
from struct import pack, unpack
from threading import Thread


def text(value):
    return pack(">h", len(value)) + value.encode()


def array(items):
    items = list(items)
    return pack(">i", len(items)) + b"".join(items)


def request(key, version, body):
    message = pack(">hhi", key, version, 0) + text("neighbour") + body
    return pack(">i", len(message)) + message


def exchange(port, requests):
    """Sends the requests without waiting. Returns the answers."""
    with socket.create_connection(("127.0.0.1", port)) as connection, connection.makefile("rb") as answers:
        Thread(target=connection.sendall, args=[b"".join(requests)]).start()
        return [answers.read(*unpack(">i", answers.read(4))) for _ in requests]


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def produce_tiny(topic, partitions):
    """One record of 10 bytes for each partition, with acks=1. Its batch has 78 bytes."""
    now, record = int(time.time() * 1e3), b"\x20\0\0\0\x01\x14" + b"x" * 10 + b"\0"
    checked = pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + record
    batch = pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked
    batches = array(pack(">ii", index, len(batch)) + batch for index in range(partitions))
    return request(0, 7, pack(">hhi", -1, 1, 30_000) + array([text(topic) + batches]))


def last_offset(answer):
    """The offset that the last batch of a produce request has got."""
    return unpack(">q", answer[-28:-20])[0]


def all_topics():
    return request(3, 1, pack(">i", -1))


def commit(group, topic, partitions):
    """The last two bytes of its answer are an error code."""
    offsets = array(pack(">iq", index, 0) + text("") for index in range(partitions))
    return request(8, 3, text(group) + pack(">i", -1) + text("") + pack(">q", -1) + array([text(topic) + offsets]))


def find_coordinator(group):
    return request(10, 0, text(group))
