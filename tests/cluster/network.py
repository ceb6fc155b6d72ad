"""Gives each node a network namespace. The test itself runs in one, so the network of the machine is never changed."""

import subprocess

ENTER = ["unshare", "--net", "--map-root-user"]


def ip(line, inside=()):
    subprocess.run([*inside, "ip", *line.split()], check=True)


def is_possible():
    probe = "ip link add name hub type bridge && ip link add name one type veth peer name two && command -v nsenter"
    try:
        return subprocess.run([*ENTER, "sh", "-c", probe], capture_output=True, check=False).returncode == 0
    except OSError:
        return False


def host(number):
    return f"10.0.0.{number}"


class Network:
    """A bridge with the clients on it, and a link to each of three new nodes."""

    def __init__(self, cluster):
        for line in ("link set lo up", "link add name hub up type bridge", f"address add {host(254)}/24 dev hub"):
            ip(line)
        self.nodes = [cluster.add(host=host(number)) for number in (1, 2, 3)]
        # A namespace lives as long as its holder, and that as long as this process.
        self.holders = []
        for node in self.nodes:
            holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read _"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            holder.stdout.readline()
            self.holders.append(holder)
            node.prefix = ["nsenter", "--net", f"--target={holder.pid}"]
            ip(f"link add name node{node.id} up master hub type veth peer name eth0 netns {holder.pid}")
            for line in ("link set lo up", "link set eth0 up", f"address add {host(node.id)}/24 dev eth0"):
                ip(line, node.prefix)

    def cut(self, node):
        """Packets between `node` and the other nodes vanish without an error. Clients still reach all nodes."""
        for other in self.nodes:
            if other is not node:
                for sender, receiver in ((node, other), (other, node)):
                    ip(f"neighbour replace {host(receiver.id)} lladdr 02:00:00:00:00:ff dev eth0", sender.prefix)

    def heal(self):
        for node in self.nodes:
            ip("neighbour flush dev eth0 nud permanent", node.prefix)
