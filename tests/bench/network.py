"""The way from clients to brokers, and between brokers: loopback, or a model of a network, with or without TLS.

The model is a TUN device that sends each packet back after a delay, with its two addresses swapped. So a connection
to FAR reaches a listener on NEAR, through the kernel's own TCP. It loses no packets, and has no limit of bandwidth.
"""

import ctypes
import fcntl
import multiprocessing
import os
import select
import struct
import subprocess
import time
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

# These addresses are reserved for benchmarks (RFC 2544).
NEAR, FAR = "198.18.0.1", "198.18.0.2"
DEVICE = "ottla-bench"
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x2
PR_SET_PDEATHSIG, SIGKILL = 1, 9
# Where a packet has its addresses, after the device's own header. Swapping them changes no checksum.
SOURCE, DESTINATION = slice(22, 26), slice(26, 30)
PACKET_BYTES_MAX = 66_000


class Network(NamedTuple):
    listen: str = "127.0.0.1"
    advertise: str = "127.0.0.1"
    # The folder with the files for TLS.
    tls: Path | None = None

    @property
    def protocol(self):
        return "SSL" if self.tls else "PLAINTEXT"

    def trust(self):
        return ["ssl.truststore.type=PEM", f"ssl.truststore.location={self.tls}/trusted.pem"]

    def broker_settings(self):
        return [*self.trust(), "ssl.keystore.type=PEM", f"ssl.keystore.location={self.tls}/node.pem"] if self.tls else []

    def client_options(self):
        return ["--command-config", f"{self.tls}/client.properties"] if self.tls else []


def add_options(parser):
    parser.add_argument("--rtt", type=float, metavar="MS", help="add so much to each round trip, also between nodes (needs root)")
    parser.add_argument("--tls", action="store_true", help="encrypt the connections of clients and followers")


def set_up(stack, folder, args):
    network = Network()
    if args.rtt is not None:
        start_model(stack, args.rtt)
        network = Network(NEAR, FAR)
    return with_tls(network, folder) if args.tls else network


def run(words, **options):
    done = subprocess.run(words.split(), capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise SystemExit(f"{words}: {done.stderr}")


def with_tls(network, folder):
    key = "-newkey rsa:2048 -nodes -keyout node.pem"
    names = f"-subj /CN=node -addext subjectAltName=IP:{network.advertise} -addext basicConstraints=CA:FALSE"
    run(f"openssl req -x509 {key} {names} -out trusted.pem", cwd=folder)
    with open(folder / "node.pem", "a") as keystore:
        keystore.write((folder / "trusted.pem").read_text())
    network = network._replace(tls=folder)
    (folder / "client.properties").write_text("\n".join(["security.protocol=SSL", *network.trust()]))
    return network


def start_model(stack, rtt_ms):
    try:
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    except OSError as error:
        raise SystemExit(f"cannot create the device {DEVICE}: {error}. --rtt needs root, and one run at a time") from None
    # As with a network card, one packet stands for up to 64 KiB of frames.
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    run(f"ip link set {DEVICE} mtu 9001 txqueuelen 10000 up")
    run(f"ip address add {NEAR} dev {DEVICE}")
    run(f"ip route add {FAR} dev {DEVICE} congctl cubic")
    mirror = multiprocessing.get_context("fork").Process(target=reflect, args=(device, rtt_ms / 2e3))
    mirror.start()
    stack.callback(mirror.kill)
    os.close(device)


def reflect(device, delay):
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, SIGKILL)
    # A real network does not wait for a busy core.
    os.nice(-20)
    under_way, buffer = deque(), memoryview(bytearray(PACKET_BYTES_MAX))
    while True:
        wait = max(0, under_way[0][0] - time.monotonic()) if under_way else None
        if select.select([device], [], [], wait)[0]:
            size = os.readv(device, [buffer])
            buffer[SOURCE], buffer[DESTINATION] = bytes(buffer[DESTINATION]), bytes(buffer[SOURCE])
            under_way.append((time.monotonic() + delay, bytes(buffer[:size])))
        while under_way and under_way[0][0] <= time.monotonic():
            # The kernel also sends a few packets that are not IPv4.
            with suppress(OSError):
                os.write(device, under_way.popleft()[1])
