"""hang.py LEADER TOPIC: leaves a transaction in partition 0 that no coordinator knows. Verification must be off."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "clients"))
from support.wire import Connection, batch

TRANSACTIONAL = 0x10
leader = Connection(sys.argv[1])
leader.produce(sys.argv[2], {0: batch([b"stray"], 999_999, 0, 0, attributes=TRANSACTIONAL)}, transactional_id="nobody")
sys.exit(leader.produced()[1][0][0])
