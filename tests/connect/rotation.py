"""Tests that the file source follows each kind of rotation, while it runs and while it is stopped."""

import gzip
import os
import shutil
from collections.abc import Callable
from pathlib import Path

from support import Broker, Worker, until


class Log:
    """A file with its connector, and the lines that its topic must get."""

    def __init__(self, worker: Worker, name: str) -> None:
        self.worker, self.name, self.wanted = worker, name, []
        self.live = worker.broker.folder / name / "app.log"
        self.live.parent.mkdir()
        self.part("-2.log").write_text("another program\n")
        self.part(".log.9").write_text("before the connector\n")
        self.write(300)
        config = {"connector.class": "FileStreamSource", "file": str(self.live), "topic": name, "value.converter": "StringConverter"}
        worker.put(name, config | {"topic.creation.default.partitions": "1"})

    def part(self, suffix: str) -> Path:
        return self.live.with_name(f"app{suffix}")

    def write(self, count: int, file: Path | None = None, end: str = "\n", is_lost: bool = False) -> None:
        lines = [f"{'lost' if is_lost else 'line'} {len(self.wanted) + it}" for it in range(count)]
        with open(file or self.live, "a") as out:
            out.write("\n".join(lines) + end)
        self.wanted += [] if is_lost else lines

    def compress(self, suffix: str) -> None:
        """As gzip does, it keeps the time of the file."""
        plain, packed = self.part(suffix), self.part(f"{suffix}.gz")
        packed.write_bytes(gzip.compress(plain.read_bytes()))
        shutil.copystat(plain, packed)
        plain.unlink()

    def check(self, *warnings: str) -> None:
        until(f"the last line of {self.name}", lambda: self.wanted[-1] in self.worker.broker.lines(self.name))
        assert self.worker.broker.lines(self.name) == self.wanted, self.name

        def causes() -> list[str]:
            return [it["cause"] for it in self.worker.wait(self.name)[0].get("troubles", [])]

        until(f"the warnings of {self.name}", lambda: len(causes()) >= len(warnings))
        assert all(word in cause for word, cause in zip(warnings, causes(), strict=True)), causes()


def renamed(log: Log) -> None:
    log.live.rename(log.part(".log.1"))
    log.write(5, log.part(".log.1"), end="")
    log.write(600)


def copied_and_truncated(log: Log) -> None:
    log.write(5)
    shutil.copy(log.live, log.part(".log.1"))
    os.truncate(log.live, 0)
    log.write(600)


def renamed_thrice(log: Log) -> None:
    for day in "07", "08", "09":
        log.write(5)
        log.live.rename(log.part(f"-2027-01-{day}.log"))
    log.write(5)


def compressed(log: Log) -> None:
    log.write(5, is_lost=True)
    log.live.rename(log.part(".log.2"))
    log.compress(".log.2")
    log.write(5, log.part(".log.1"))
    log.write(600)


def compressed_in_between(log: Log) -> None:
    log.live.rename(log.part(".log.2"))
    log.write(5, log.part(".log.1"), is_lost=True)
    log.compress(".log.1")
    log.write(5)


def the_file_source_follows_rotations(broker: Broker) -> None:
    worker = Worker(broker, "--group", "rotation").start()
    whole: dict[Callable[[Log], None], list[str]] = {renamed: [], copied_and_truncated: [], renamed_thrice: []}
    lossy = {compressed: ["was replaced or truncated"], compressed_in_between: ["app.log.1.gz is compressed"]}
    running = [(Log(worker, f"running-{it.__name__}"), it, []) for it in whole]
    stopped = [(Log(worker, f"stopped-{it.__name__}"), it, warnings) for it, warnings in (whole | lossy).items()]
    for log, rotate, _ in running:
        log.check()
        rotate(log)
    for log, *_ in running + stopped:
        log.check()
    assert worker.stop() == 0
    for log, rotate, _ in stopped:
        rotate(log)
    worker.start()
    for log, _, warnings in stopped + running:
        log.check(*warnings)


TESTS = [the_file_source_follows_rotations]
