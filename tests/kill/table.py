"""A table in a compacted topic, compacted all the time."""

import time

from actor import Actor
from support import wire

TOPIC = "table"
KEYS = 1000
BATCH = 40
DELETE_RETENTION_S = 10
CONFIGS = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "300"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", str(DELETE_RETENTION_S * 1000)),
]
# Slow enough that a pass can be seen.
BROKER_CONFIGS = ["log.cleaner.backoff.ms=100", "log.cleaner.io.max.bytes.per.second=4000000"]


class Table(Actor):
    """Updates and deletes keys, one batch after the other; looks at the whole table after every reconnect."""

    def __init__(self, world, seed):
        super().__init__(world, "table", seed)
        self.acked = {}  # key: value, None for one that was deleted
        self.pending = {}
        self.updates = self.looks = self.records = 0

    def finished(self):
        return self.world.over.is_set() and not self.pending

    def work(self, connection):
        self.look(connection)
        while not self.finished():
            if not self.pending:
                for key in self.random.sample(range(KEYS), BATCH):
                    self.updates += 1
                    is_deletion = self.random.random() < 0.1
                    value = f"{self.updates}:".encode() + b"." * self.random.randint(0, 800)
                    self.pending[f"key-{key}".encode()] = None if is_deletion else value
            # segment.ms counts by the timestamps, and only closed segments are compacted.
            data = wire.batch(list(self.pending.values()), keys=list(self.pending), timestamp=int(time.time() * 1000))
            connection.produce(TOPIC, {0: data})
            _, answer = connection.produced()
            if answer[0][0]:
                raise wire.Refused(f"Produce to {TOPIC}", answer[0][0])
            self.acked.update(self.pending)
            self.pending = {}
            # At most 1 MB/s. A faster writer outruns the compaction, whose passes then never get to write.
            time.sleep(0.016)

    def look(self, connection):
        """Reads the topic from its start: each key has the value that was acknowledged last, or the one under way."""
        begin = time.monotonic()
        found, position, last = {}, 0, -1
        end = connection.list_offset(TOPIC, 0, -1)
        while position < end:
            code, _, data = connection.fetch(TOPIC, {0: position})[0]
            if code:
                raise wire.Refused(f"Fetch of {TOPIC} at {position}", code)
            for _, position, _, _, records in wire.batches_of_records(data):
                for offset, key, value in records:
                    if offset <= last:
                        self.problems.append(f"offset {offset} follows {last}")
                    last = offset
                    found[key] = value
                    self.records += 1
        self.looks += 1
        # Who reads more slowly than this may miss deletions.
        is_fast = time.monotonic() - begin < DELETE_RETENTION_S
        for key in self.acked.keys() | found.keys():
            value = found.get(key)
            right = [books[key] for books in (self.acked, self.pending) if key in books] or [None]
            if value not in right and (is_fast or None not in right):
                self.problems.append(
                    f"{key.decode()} is {value and value[:20]}, not {[one and one[:20] for one in right]}"
                )


def passes_under_way(data):
    """How many segments of the table the broker is compacting, or was when it was killed."""
    return len(list(data.glob(f"{TOPIC}-0/*.compacted*")))


def wait_until(data, *, writing, limit=5):
    """Waits until a pass writes a new segment of the table, or until it has finished that. At most `limit` seconds."""
    end = time.monotonic() + limit
    while any(data.glob(f"{TOPIC}-0/*.compacted.tmp")) != writing and time.monotonic() < end:
        time.sleep(0.001)
