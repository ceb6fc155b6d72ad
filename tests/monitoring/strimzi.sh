#!/usr/bin/env bash
# Runs monitoring.py with Strimzi's boards for Kafka, KRaft and kafka_exporter, from a fixed commit of Strimzi.
#   tests/monitoring/strimzi.sh [CLONE]      without a clone of Strimzi's repository, it downloads that commit
set -euo pipefail
commit=8541da1e336bdcda9647aeacfbc2048e57580a52
here=$(dirname "$(realpath "$0")")
work=$here/../.work/strimzi
repository=${1:-https://github.com/strimzi/strimzi-kafka-operator}
git init --quiet --bare "$work/git"
git --git-dir "$work/git" fetch --quiet --depth 1 "$repository" $commit
for board in strimzi-{kafka,kraft,kafka-exporter}.json; do
    git --git-dir "$work/git" show "$commit:examples/metrics/grafana-dashboards/$board" > "$work/$board"
done
exec python3 -B "$here/monitoring.py" "$work"/*.json
