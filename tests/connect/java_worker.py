"""Runs the worker of Apache Kafka, exactly-once and with Debezium's connector. It needs Java, and Maven for the first download."""

import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from support import ROOT, Broker, Worker

POM = Path(__file__).resolve().parent / "debezium" / "pom.xml"
JARS = ROOT / "tests" / ".work" / "java-connect"
QUICK_START = "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"


def download() -> None:
    for profile, folder in ("worker", "worker"), ("debezium", "plugins/debezium"):
        subprocess.run(["bash", ROOT / "tests/peers/jars.sh", POM, JARS / folder, profile], check=True)


class JavaWorker(Worker):
    def __init__(self, broker: Broker, flags: Sequence[str] = QUICK_START, settings: Mapping[str, object] | None = None) -> None:
        super().__init__(broker)
        self.flags, self.settings = flags, dict(settings or {})
        download()

    def command(self) -> list[object]:
        settings = {
            "bootstrap.servers": self.broker.bootstrap,
            "listeners": f"http://{self.address}",
            "group.id": "java",
            "exactly.once.source.support": "enabled",
            "plugin.discovery": "service_load",
            "plugin.path": JARS / "plugins",
            **{f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter" for part in ("key", "value")},
            **{f"{part}.storage.topic": f"java-{part}" for part in ("config", "offset", "status")},
            **{f"{part}.storage.replication.factor": 1 for part in ("config", "offset", "status")},
            **{f"{part}.storage.partitions": 1 for part in ("offset", "status")},
            **self.settings,
        }
        file = self.broker.folder / "worker.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        logging = f"-Dlog4j2.configurationFile={ROOT}/tests/peers/log4j2.xml"
        return ["java", *self.flags, logging, "-cp", f"{JARS}/worker/*", "org.apache.kafka.connect.cli.ConnectDistributed", file]
