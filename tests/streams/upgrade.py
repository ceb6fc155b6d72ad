"""The input, the right results and the archive of the story `upgrade`."""

import tarfile
from collections import Counter
from pathlib import Path

DATA = Path(__file__).resolve().parents[1] / "compat" / "data"
OLDEST_ARCHIVE = DATA / "9d595287" / "streams.tar.gz"
ARCHIVE = DATA / "streams-86663287" / "streams.tar.gz"
APPLICATIONS = "q5", "q8"
TOPICS = "bids", "persons", "auctions"
# The archive grows older, and nothing in it may expire.
SETTINGS = [
    f"log.retention.check.interval.ms={10**12}",
    f"log.cleaner.delete.retention.ms={10**13}",
    f"offsets.retention.minutes={10**8}",
]
RECORDS = 60  # of each topic in each part

Record = tuple[int, str, str]


def records(topic: str, parts: range) -> list[Record]:
    """The timestamp, key and value of each record. Windows and joins span the borders of the parts."""
    numbers = range(parts.start * RECORDS, parts.stop * RECORDS)
    return [(1_700_000_000_000 + n * 700 + TOPICS.index(topic), str(n * n % 7), f"{n},0,0") for n in numbers]


def results(application: str, parts: int) -> list[str]:
    """The lines that the application has written after so many parts."""
    bids, persons, auctions = (records(topic, range(parts)) for topic in TOPICS)
    if application == "q8":
        pairs = [(one, two) for one in persons for two in auctions if one[1] == two[1] and abs(one[0] - two[0]) <= 10_000]
        return sorted(f"{one[1]} {one[2].split(',')[0]},{two[2].split(',')[0]}" for one, two in pairs)
    counts = Counter((time // 2_000 * 2_000 - back, key) for time, key, _ in bids for back in range(0, 10_000, 2_000))
    lines: list[str] = []
    hottest: dict[int, tuple[int, str]] = {}
    for (start, key), count in sorted(counts.items()):
        if start + 10_000 <= bids[-1][0]:
            hottest[start] = max(hottest.get(start, (0, "")), (count, key))
            lines.append(f"{start} {hottest[start][0]},{hottest[start][1]}")
    return lines


def final(application: str, lines: list[str]) -> tuple[int, list[str]]:
    """How many results there are, and the final ones. Those of `q5` are the updates of a table."""
    last = {line.split()[0]: line for line in lines}
    return len(lines), sorted(last.values() if application == "q5" else lines)


def pack(folders: dict[str, Path]) -> None:
    def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
        return entry

    ARCHIVE.parent.mkdir(exist_ok=True)
    with tarfile.open(ARCHIVE, "w:gz", format=tarfile.GNU_FORMAT) as archive:
        for name, folder in folders.items():
            archive.add(folder, name, filter=without_owner)


def unpack(path: Path, folder: Path) -> None:
    with tarfile.open(path) as archive:
        archive.extractall(folder)
