"""Attacks on one node. Each asserts that it has gained nothing."""

import base64
import collections
import contextlib
import random
import socket
import ssl
import struct
import time
from concurrent.futures import ThreadPoolExecutor

from forgery import forge

ATTACKERS = 16
HOARDERS = 400  # each with half a MB, far more than the node may hold
PROBE = 0x51E6E  # the correlation id of a request that only users get an answer to
SECRET = "nobody-may-see-this"  # a record in the topic `vault`, and the name of a topic and of a group


def bearer(header, signature):
    claims = b'{"iss":"idp","aud":"ottla","sub":"admin","exp":9999999999}'
    token = b".".join(base64.urlsafe_b64encode(it).rstrip(b"=") for it in (header, claims, signature))
    return b"OAUTHBEARER", b"n,,\1auth=Bearer " + token + b"\1\1"


def scram(bits, more):
    return b"SCRAM-SHA-%d" % bits, b"n,,n=admin,r=abc" + more, b"c=biws,r=NONCE,p=" + base64.b64encode(bytes(bits // 8))


LOGINS = [
    (b"PLAIN", b"\0bob\0guess"),
    (b"PLAIN", b"admin\0bob\0of bob"),
    *(scram(bits, more) for bits in (256, 512) for more in (b"", b",tokenauth=true")),
    bearer(b'{"alg":"none"}', b""),
    bearer(b'{"alg":"RS256","kid":"old"}', b"\1" * 256),
    bearer(b'{"alg":"RS256","kid":"unknown"}', b"\1" * 256),
    bearer(b"[" * 10_000, b""),
]


def sized(data, width=4):
    return len(data).to_bytes(width, "big") + data


def request(key, version, body, correlation=1, client=b"stranger"):
    return sized(struct.pack(">hhi", key, version, correlation) + sized(client, 2) + body)


def ask(wire, frame):
    """Returns the answer without its size. It is empty if the node has hung up."""
    wire.sendall(frame)
    with wire.makefile("rb") as stream:
        return stream.read(int.from_bytes(stream.read(4), "big"))


def trusting(authority):
    tls = ssl.create_default_context(cafile=authority)
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return tls


class Attacker:
    def __init__(self, seed, port, tls):
        self.chance, self.port, self.tls = random.Random(seed), port, tls
        self.counts = collections.Counter()

    def connect(self, with_tls=True):
        # Many addresses, because one would be slowed down.
        source = (f"127.1.{self.chance.randrange(256)}.{self.chance.randrange(1, 255)}", 0)
        plain = socket.create_connection(("127.0.0.1", self.port), 1, source)
        self.counts["connections"] += 1
        return self.tls.wrap_socket(plain, server_hostname="localhost") if with_tls else plain

    def changed(self, data, odds=0.2):
        chance = self.chance
        while chance.random() < odds:
            at, count = chance.randrange(len(data) + 1), chance.choice([0, 1, 1, 4] * 5 + [600_000])
            data = data[:at] + chance.randbytes(count) + data[at + chance.randrange(3) :]
        return data

    def garbage(self):
        """A TLS handshake with changed bytes, or a part of one."""
        sent = ssl.MemoryBIO()
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.wrap_bio(ssl.MemoryBIO(), sent, server_hostname="localhost").do_handshake()
        with self.connect(with_tls=False) as wire:
            wire.sendall(self.changed(sent.read(), 0.7))

    def stranger(self):
        """A part of a wrong login with changed bytes, and then a request that needs a login."""
        (mechanism, *messages), version = self.chance.choice(LOGINS), self.chance.randrange(2)
        client, nonce = self.chance.choice([b"stranger", b"ottla-node"]), b""
        with self.connect() as wire:
            self.counts["wrong logins"] += 1
            for message in [None, *messages][: self.chance.randrange(5)]:
                if message is None:
                    frame = request(17, version, sized(mechanism, 2), client=client)
                else:
                    frame = sized(self.changed(message.replace(b"NONCE", nonce)))
                    frame = request(36, 1, frame) if version else frame
                nonce = ask(wire, self.changed(frame)).partition(b"r=")[2].partition(b",")[0]
            assert ask(wire, request(16, 0, b"", PROBE))[:4] != struct.pack(">i", PROBE), "a stranger got in"

    def insider(self):
        """A user without any right sends requests of all APIs."""
        with self.connect() as wire:
            offered = ask(wire, request(18, 0, b""))[11::6]
            ask(wire, request(17, 1, sized(b"PLAIN", 2)))
            answer = ask(wire, request(36, 1, sized(b"\0bob\0of bob")))
            while answer:
                key, version, body = forge(self.chance, offered)
                answer = ask(wire, request(key, version, self.changed(body, 0.05)))
                self.counts["answers to a user without rights"] += bool(answer)
                assert SECRET.encode() not in answer, f"version {version} of API {key} tells a secret"

    def hoarder(self, seconds):
        """Many strangers at once send most of a large token, and then nothing."""
        frames = request(17, 1, sized(b"OAUTHBEARER", 2)) + request(36, 1, sized(bytes(500_000)))[:-1]
        with contextlib.ExitStack() as wires:
            for _ in range(HOARDERS):
                with contextlib.suppress(OSError):
                    wire = wires.enter_context(self.connect())
                    self.counts["unfinished tokens"] += 1
                    wire.setblocking(False)
                    wire.sendall(frames)
            time.sleep(seconds)


def besiege(port, authority, seconds, pause, meanwhile):
    """Calls `meanwhile` every ten seconds. Returns the numbers of attacks."""
    tls, end = trusting(authority), time.monotonic() + seconds

    def left(at_most):
        return max(0, min(at_most, end - time.monotonic()))

    def attack(seed):
        it = Attacker(seed, port, tls)
        while left(1):
            if seed == 0:
                it.hoarder(left(20))
                time.sleep(left(40))
            with contextlib.suppress(OSError):
                it.chance.choice([it.garbage, it.stranger, it.stranger, it.insider])()
            time.sleep(pause)
        return it.counts

    with ThreadPoolExecutor(ATTACKERS) as pool:
        attacks = [pool.submit(attack, seed) for seed in range(ATTACKERS)]
        try:
            while left(1) and not any(it.done() for it in attacks):
                meanwhile()
                time.sleep(left(10))
        finally:
            end = 0
        return sum((it.result() for it in attacks), collections.Counter())
