#!/bin/bash
# Compares Ottla's converters and transforms with those of Kafka Connect and Debezium, on random records.
#   run.sh [COUNT [FIRST_SEED]]   run COUNT cases (default: 10000, from seed 0) in Java and in Ottla
#   run.sh record                 write the 600 cases that `cargo test -p ottla-connect-data` replays
# Needs Java 25, Maven and Python. Variables: JAVA_HOME, CONNECT_LIBS (folder for the jars; default: target/peers/transforms).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
libs=${CONNECT_LIBS:-$root/target/peers/transforms}

case ${1:-} in
  record) count=600 first=0 cases=$root/crates/connect-data/tests/it/recorded.jsonl.gz ;;
  *[!0-9]*) sed -n '2,5s/^# *//p' "$0" >&2; exit 2 ;;
  *) count=${1:-10000} first=${2:-0} cases=$root/target/connect-differential.jsonl.gz ;;
esac

bash "$root/tests/peers/jars.sh" "$here/pom.xml" "$libs"

scratch=$(mktemp)
trap 'rm -f "$scratch"' EXIT
python3 "$here/generate.py" "$first" "$count" |
  "${JAVA_HOME:+$JAVA_HOME/bin/}java" -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Duser.timezone=UTC \
    -Duser.language=en -Duser.country=US -cp "$libs/*" "$here/Differential.java" |
  gzip -9n >"$scratch"
mkdir -p "$(dirname "$cases")"
cat "$scratch" >"$cases"

cd "$root"
CONNECT_CASES=$cases cargo test -p ottla-connect-data --test it differential -- --nocapture
