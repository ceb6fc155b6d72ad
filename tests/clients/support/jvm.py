"""Starts Java programs that use Kafka's jars."""

import os
from pathlib import Path

from .broker import ROOT

PEERS = ROOT / "tests" / "peers"
KAFKA_LIBS = Path(os.environ.get("KAFKA_LIBS") or ROOT / "target" / "peers" / "kafka")
# `kafka.sh libs` makes this file last. Another JVM ignores it, and starts more slowly until you delete it.
CLASSES = KAFKA_LIBS / "classes.jsa"


def command(main, *folders):
    """The flags are for a fast start."""
    flags = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xlog:disable", f"-XX:SharedArchiveFile={CLASSES}"]
    logging = f"-Dlog4j2.configurationFile={PEERS / 'log4j2.xml'}"
    return ["java", *flags, logging, "-cp", ":".join(map(str, [KAFKA_LIBS / "*", *folders])), main]
