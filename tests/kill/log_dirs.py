"""A node with several log.dirs: placement, moves with kill -9, and a disk that fails, is missing, and returns."""

import random
import struct
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "clients"))
from support import wire  # noqa: E402
from support.broker import Broker, Results  # noqa: E402

TOPIC = "spread"
PARTITIONS = range(6)
ALTER_REPLICA_LOG_DIRS, DESCRIBE_LOG_DIRS = 34, 35
REPLICA_NOT_AVAILABLE, KAFKA_STORAGE_ERROR, LOG_DIR_NOT_FOUND = 9, 56, 57


def until(what, holds):
    end = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < end, f"not within a minute: {what}"
        time.sleep(0.02)


class Node:
    def __init__(self):
        self.broker = Broker("log-dirs")
        self.dirs = [self.broker.folder / name for name in "abc"]
        self.broker.data = ",".join(map(str, self.dirs))
        self.acked = {partition: {} for partition in PARTITIONS}
        self.connection = None

    def start(self):
        self.connection = wire.Connection(self.broker.start().address)

    def write(self, partition):
        """Returns whether the record was acknowledged."""
        value = random.randbytes(20)
        self.connection.produce(TOPIC, {partition: wire.batch([value], timestamp=int(time.time() * 1000))})
        code, offset = self.connection.produced()[1][partition]
        if not code:
            assert self.acked[partition].setdefault(offset, value) == value, f"offset {offset} was used twice"
        return not code

    def check(self, partitions=PARTITIONS):
        """Each partition takes a record, and has all that were acknowledged."""
        for partition in partitions:
            until(f"partition {partition} takes a record", lambda: self.write(partition))
            found = []
            while len(found) <= max(self.acked[partition]):
                code, _, data = self.connection.fetch(TOPIC, {partition: len(found)})[partition]
                assert not code and data, f"fetch of partition {partition}: error {code}"
                found += [values[0] for *_, values in wire.batches(data)]
            assert all(found[offset] == value for offset, value in self.acked[partition].items()), "records are lost"

    def describe(self):
        """For each directory: its error code, or else its partitions, future ones included."""
        answer = self.connection.call(DESCRIBE_LOG_DIRS, 1, struct.pack(">i", -1))
        answer.num("i")

        def topic():
            answer.string()
            return answer.array(lambda: (answer.num("i"), answer.take(17))[0])

        dirs = answer.array(lambda: (answer.num("h"), answer.string(), answer.array(topic)))
        return [code or sum(topics, []) for code, _, topics in dirs]

    def move(self, partition, to):
        """Returns the error code."""
        one = struct.pack(">i", 1)
        body = one + wire.string(str(to)) + one + wire.string(TOPIC) + one + struct.pack(">i", partition)
        return int.from_bytes(self.connection.call(ALTER_REPLICA_LOG_DIRS, 1, body).data[-2:], "big")

    def copies(self, partition):
        return [path for path in self.dirs if (path / f"{TOPIC}-{partition}").exists()]


def new_logs_are_spread_evenly(node):
    node.connection.create_topic(TOPIC, len(PARTITIONS), [("segment.ms", "200")])
    node.check()
    assert [len(partitions) for partitions in node.describe()] == [2, 2, 2], node.describe()


def wrong_moves_are_refused(node):
    assert node.move(0, "/elsewhere") == LOG_DIR_NOT_FOUND
    assert node.move(99, node.dirs[0]) == REPLICA_NOT_AVAILABLE


def a_log_moves_while_it_is_written(node):
    for to in node.dirs:
        assert node.move(0, to) == 0
        until("the log has moved", lambda: node.write(0) and node.copies(0) == [to])
        node.check()


def a_kill_during_a_move_leaves_one_complete_log(node):
    for copies in [1, 2] * 4:
        to = random.choice([path for path in node.dirs if path not in node.copies(0)])
        assert node.move(0, to) == 0
        until("the copy is complete", lambda: copies == 1 or to in node.copies(0))
        time.sleep(random.uniform(0, 0.03))
        node.broker.kill()
        node.start()
        node.check()
        assert len(node.copies(0)) == 1, node.copies(0)


def a_failed_directory_takes_only_its_own_logs_offline(node):
    path, away = node.dirs[1], node.broker.folder / "away"
    lost = node.describe()[1]

    def check():
        until("its logs are offline", lambda: not any(node.write(partition) for partition in lost))
        node.check(set(PARTITIONS) - set(lost))

    path.rename(away)
    path.touch()
    until("the directory is offline", lambda: node.describe()[1] == KAFKA_STORAGE_ERROR)
    check()
    node.broker.stop()
    node.start()
    assert node.describe()[1] == KAFKA_STORAGE_ERROR
    check()

    # The disk is not mounted, so the directory is missing. Empty logs must not replace the real ones.
    node.broker.stop()
    path.unlink()
    node.start()
    time.sleep(1.5)  # Time for a wrong report to the controller.
    check()

    node.broker.stop()
    assert not path.exists(), "the node has written below the mount point of an absent disk"
    away.rename(path)
    node.start()
    node.check()


def main():
    results, node = Results("log-dirs"), Node()
    node.start()
    try:
        for test in [
            new_logs_are_spread_evenly,
            wrong_moves_are_refused,
            a_log_moves_while_it_is_written,
            a_kill_during_a_move_leaves_one_complete_log,
            a_failed_directory_takes_only_its_own_logs_offline,
        ]:
            name = test.__name__.replace("_", " ")
            test(node)
            results.ok(name)
    except (AssertionError, OSError, RuntimeError) as error:
        results.fail(name, f"{error!r}\n{node.broker.tail()}")
    finally:
        node.broker.kill()
    results.check("no panic in the broker's log", node.broker.panics())
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
