"""Strangers who send garbage, half a TLS handshake, or a login with changed bytes."""

import base64
import contextlib
import random
import socket
import ssl
import struct
import time
from concurrent.futures import ThreadPoolExecutor

STRANGERS = 16
PROBE = 0x51E6E  # the correlation id of a request that only users get an answer to
MESSAGES = {
    b"PLAIN": [b"\0bob\0guess"],
    b"SCRAM-SHA-512": [b"n,,n=admin,r=abc", b"c=biws,r=NONCE,p=" + base64.b64encode(bytes(64))],
    b"OAUTHBEARER": [b"n,,\1auth=Bearer eyJhbGciOiJub25lIn0.eyJzdWIiOiJhZG1pbiJ9.\1\1"],
}


def sized(data, width=4):
    return len(data).to_bytes(width, "big") + data


def changed(chance, data):
    while chance.random() < 0.2:
        at = chance.randrange(len(data) + 1)
        data = data[:at] + chance.randbytes(chance.choice([0, 1, 1, 4, 600_000])) + data[at + chance.randrange(3) :]
    return data


def gets_in(chance, port, context):
    client = sized(chance.choice([b"stranger", b"ottla-node"]), 2)

    def request(key, version, body, correlation=1):
        return sized(struct.pack(">hhi", key, version, correlation) + client + body)

    # Many addresses, because one would be slowed down.
    source = (f"127.1.{chance.randrange(256)}.{chance.randrange(1, 255)}", 0)
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1, source) as plain:
        if chance.random() < 0.2:
            plain.sendall(changed(chance, b"\x16\3\1" + sized(b"\1" + sized(chance.randbytes(200), 3), 2)))
            return False
        with context.wrap_socket(plain, server_hostname="localhost") as wire:
            mechanism, version, nonce = chance.choice(list(MESSAGES)), chance.randrange(2), b""
            for message in [None, *MESSAGES[mechanism]][: chance.randrange(5)]:
                if message is None:
                    frame = request(17, version, sized(mechanism, 2))
                else:
                    frame = sized(changed(chance, message.replace(b"NONCE", nonce)))
                    frame = request(36, 1, frame) if version else frame
                wire.sendall(changed(chance, frame))
                nonce = wire.recv(65536).partition(b"r=")[2].partition(b",")[0]
            wire.sendall(request(3, 0, bytes(4), PROBE))
            return wire.recv(65536)[4:8] == struct.pack(">i", PROBE)
    return False


def besiege(port, authority, seconds):
    """Returns the number of attacks."""
    context, end = ssl.create_default_context(cafile=authority), time.monotonic() + seconds
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def stranger(seed):
        chance, count = random.Random(seed), 0
        while time.monotonic() < end:
            count += 1
            assert not gets_in(chance, port, context), f"stranger {seed} got in with attack {count}"
        return count

    with ThreadPoolExecutor(STRANGERS) as pool:
        return sum(pool.map(stranger, range(STRANGERS)))
