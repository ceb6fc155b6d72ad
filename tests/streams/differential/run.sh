#!/bin/bash
# Compares Ottla's operators with those of Kafka Streams, on random topologies.
#   run.sh [COUNT [FIRST_SEED]]   run COUNT cases (default: 2000, from seed 0) in Java's test driver and in Ottla's
#   run.sh record                 write the 200 cases that `cargo test -p ottla-topology` replays
# Needs Java 25, Maven and Python. Variable: STREAMS_LIBS (folder for the jars; default: target/peers/streams).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
libs=${STREAMS_LIBS:-$root/target/peers/streams}

case ${1:-} in
  record) count=200 first=0 cases=$root/crates/topology/tests/it/differential/recorded.jsonl.gz ;;
  *[!0-9]*) sed -n '2,5s/^# *//p' "$0" >&2; exit 2 ;;
  *) count=${1:-2000} first=${2:-0} cases=$root/target/streams-differential.jsonl.gz ;;
esac

bash "$root/tests/peers/jars.sh" "$here/pom.xml" "$libs"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
python3 "$here/generate.py" "$first" "$count" |
  java -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$libs/*" "$here/Differential.java" "$scratch/state" |
  gzip -9n >"$scratch/cases"
mkdir -p "$(dirname "$cases")"
mv "$scratch/cases" "$cases"

cd "$root"
STREAMS_CASES=$cases cargo test -p ottla-topology --test it differential -- --nocapture
