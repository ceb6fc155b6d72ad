#!/usr/bin/env python3
"""Shows whether slow clients are served: a Java consumer that polls rarely, and a producer on a slow link. Needs Java and confluent-kafka."""

import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

sys.dont_write_bytecode = True
from brokers import KAFKA_SCRIPT, free_ports, parser_with_sides, sides_of  # noqa: E402

LIMIT_SECONDS = 280
POLL_SECONDS = 7
LINK_BYTES_PER_SECOND = 8_000
LOGIN = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def settings(side, secure, slow, relay):
    """Two more listeners: one with SASL, and one behind the relay."""
    common = f"PLAINTEXT://{side.address},SECURE://127.0.0.1:{secure},SLOW://127.0.0.1"
    controller = f",CONTROLLER://127.0.0.1:{side.port + 1}" if side.is_kafka else ""
    return [
        f"-Xlisteners={common}:{slow}{controller}",
        f"-Xadvertised.listeners={common}:{relay}",
        "-Xlistener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_PLAINTEXT,SLOW:PLAINTEXT",
        "-Xsasl.enabled.mechanisms=SCRAM-SHA-256",
        *([f"listener.name.secure.scram-sha-256.sasl.jaas.config={LOGIN};"] if side.is_kafka else []),
    ]


def create_user(address):
    admin = AdminClient({"bootstrap.servers": address})
    user = UserScramCredentialUpsertion("bench", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"bench")
    admin.alter_user_scram_credentials([user])["bench"].result()


def poll_rarely(folder, port):
    lines = [f"bootstrap.servers=127.0.0.1:{port}", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-256"]
    file = folder / "consumer.properties"
    file.write_text("\n".join([*lines, f'sasl.jaas.config={LOGIN} username="bench" password="bench";']))
    command = [KAFKA_SCRIPT, "tool", Path(__file__).with_name("SlowPoll.java"), file, str(POLL_SECONDS), str(LIMIT_SECONDS)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()[-1]


def copy_slowly(source, target):
    with suppress(OSError):
        while data := source.recv(1_000):
            time.sleep(len(data) / LINK_BYTES_PER_SECOND)
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def relay_to(listener, port):
    while True:
        ends = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
        for pair in (ends, ends[::-1]):
            threading.Thread(target=copy_slowly, args=pair, daemon=True).start()


def send_slowly(relay, port):
    threading.Thread(target=relay_to, args=(socket.create_server(("127.0.0.1", relay)), port), daemon=True).start()
    producer, errors, began = Producer({"bootstrap.servers": f"127.0.0.1:{relay}", "log_level": 0}), [], time.monotonic()
    producer.produce("load", bytes(300_000), on_delivery=lambda error, _: errors.append(error))
    producer.flush(LIMIT_SECONDS)
    return f"{'after' if errors == [None] else 'none in'} {time.monotonic() - began:.0f} s"


def measure(args, kind, name, program):
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        side = kind(name, folder, 1, args.port)
        first = free_ports(3, side.port + 2)
        secure, slow, relay = range(first, first + 3)
        side.start(stack, *program, *settings(side, secure, slow, relay))
        create_user(side.address)
        side.ask(args.ottla, "topic create load -p 1")
        side.ask(args.ottla, "produce load", input="first\n")
        polled = stack.enter_context(ThreadPoolExecutor()).submit(poll_rarely, folder, secure)
        return send_slowly(relay, slow), polled.result()


def main():
    args = parser_with_sides(__doc__).parse_args()
    print("| first record | librdkafka sends 300 KB over a slow link | Java polls rarely, with SCRAM |\n|---|--:|--:|")
    for side in sides_of(args):
        print("|", " | ".join([side[1], *measure(args, *side)]), "|", flush=True)


if __name__ == "__main__":
    main()
