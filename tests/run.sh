#!/usr/bin/env bash
# Tests the built program: Kafka's recorded answers, kill -9, other clients, Kafka's tools, clusters.
# Needs Python 3.15 and target/release/ottla, or the program that OTTLA_BIN names.
# Installs missing clients if possible. Otherwise it skips them and says so; with NO_SKIPS=1 they fail.
#   tests/run.sh [PART]...      without arguments: all parts but ecosystem; `sample`: the parts that CI runs
set -uo pipefail
cd "$(dirname "$0")/.."
export OTTLA_BIN=${OTTLA_BIN:-${CARGO_TARGET_DIR:-$PWD/target}/release/ottla}
if [ ! -x "$OTTLA_BIN" ]; then
    echo "$OTTLA_BIN is missing: cargo build --release -p ottla-server" >&2
    exit 1
fi
OTTLA_BIN=$(realpath "$OTTLA_BIN")
mkdir -p tests/.work
lines=()
failed=0

part() {
    local name=$1 start=$SECONDS log=tests/.work/$1.log
    shift
    echo "== $name"
    "$@" 2>&1 | tee "$log"
    local code=${PIPESTATUS[0]}
    [ "$code" -eq 0 ] || failed=1
    local closing
    closing=$(grep -E "^$name: ([0-9]+ passed|skipped:|failed:)" "$log" || true)
    lines+=("${closing:-$name: 0 passed, 1 failed, 0 skipped (ended with code $code before it printed a result)} ($((SECONDS - start)) s)")
}

python_part() {
    if ! command -v python3 >/dev/null; then
        echo "$1: skipped: all (python3 is not installed)"
        echo "$1: 0 passed, 0 failed, 1 skipped"
        return
    fi
    python3 -B "${@:2}"
}

# Compares the answers of the program with Kafka's.
conformance() {
    local out code
    out=$(cargo test --quiet --workspace --test conformance 2>&1)
    code=$?
    if [ "$code" -ne 0 ]; then
        printf '%s\n' "$out"
        echo "conformance: 0 passed, 1 failed, 0 skipped"
        return "$code"
    fi
    echo "conformance: $(find tests/conformance -name '*.session' | wc -l) passed, 0 failed, 0 skipped"
}

parts="conformance kill log-dirs clients groups transactions queues streams tools scripts cluster security monitoring console schemas schemas-clients packages backup moving links objects azure tiers connect connect-converters connect-sinks postgres postgres-lives quick-start launchers telemetry viewer"
[ "$*" != sample ] || set -- kill transactions-sample cluster-sample security-sample console-sample schemas-sample backup moving-sample links-sample objects tiers-sample streams-sample connect postgres-sample postgres-lives-sample connect-sinks-sample
for name in ${*:-$parts}; do
    case $name in
        conformance) part conformance conformance ;;
        kill) part kill python_part kill tests/kill/kill.py ;;
        log-dirs) part log-dirs python_part log-dirs tests/kill/log_dirs.py ;;
        clients) part clients python_part clients tests/clients/run.py ;;
        groups) part groups python_part groups tests/clients/groups.py ;;
        transactions) part transactions python_part transactions tests/clients/transactions.py ;;
        transactions-sample) part transactions python_part transactions tests/clients/transactions.py python-commit python-operator java-coordinator ;;
        queues) part queues python_part queues tests/queues/queues.py ;;
        streams) part streams python_part streams tests/streams/streams.py ;;
        streams-sample) part streams-sample python_part streams-sample tests/streams/streams.py --sample ;;
        tools) part tools python_part tools tests/tools/tools.py ;;
        scripts) part scripts python_part scripts tests/scripts/scripts.py ;;
        cluster) part cluster python_part cluster tests/cluster/cluster.py ;;
        cluster-sample) part cluster-sample python_part cluster-sample tests/cluster/cluster.py --sample ;;
        security) part security python_part security tests/security/security.py ;;
        security-sample) part security python_part security tests/security/security.py settings production access limits certificates tokens ;;
        monitoring) part monitoring python_part monitoring tests/monitoring/monitoring.py ;;
        console) part console python_part console tests/console/console.py ;;
        console-sample) part console python_part console tests/console/console.py screens rights ;;
        schemas) part schemas python_part schemas tests/schemas/schemas.py ;;
        schemas-sample) part schemas python_part schemas tests/schemas/schemas.py commands moving backup ;;
        schemas-clients) part schemas-clients python_part schemas-clients tests/schemas/all_clients.py ;;
        packages) part packages python_part packages tests/packages/packages.py ;;
        packages-sample) part packages python_part packages tests/packages/packages.py --sample ;;
        viewer) part viewer python_part viewer tests/viewer/viewer.py ;;
        backup) part backup python_part backup tests/backup/backup.py ;;
        moving) part moving python_part moving tests/backup/moving.py ;;
        moving-sample) part moving-sample python_part moving-sample tests/backup/moving.py --sample ;;
        links) part links python_part links tests/links/links.py ;;
        links-sample) part links-sample python_part links-sample tests/links/links.py --sample ;;
        objects) part objects python_part objects tests/backup/contract.py ;;
        azure) part azure python_part azure tests/backup/contract.py --azure ;;
        tiers) part tiers python_part tiers tests/tiers/tiers.py ;;
        tiers-sample) part tiers-sample python_part tiers-sample tests/tiers/tiers.py --sample ;;
        connect) part connect python_part connect tests/connect/worker.py ;;
        connect-converters) part connect-converters python_part connect-converters tests/connect/converters.py ;;
        connect-sinks) part connect-sinks python_part connect-sinks tests/connect/sinks.py ;;
        connect-sinks-sample) part connect-sinks-sample python_part connect-sinks-sample tests/connect/sinks.py --sample ;;
        postgres) part postgres python_part postgres tests/connect/postgres.py ;;
        postgres-lives) part postgres-lives python_part postgres-lives tests/connect/lives.py --version 15 --version 18 0..20 ;;
        postgres-lives-sample) part postgres-lives-sample python_part postgres-lives-sample tests/connect/lives.py --sample ;;
        postgres-sample) part postgres-sample python_part postgres-sample tests/connect/postgres.py --sample ;;
        quick-start) part quick-start python_part quick-start tests/clients/quick_start.py ;;
        launchers) part launchers python_part launchers tests/launchers/launchers.py ;;
        telemetry) part telemetry python_part telemetry tests/clients/telemetry.py ;;
        ecosystem) part ecosystem python_part ecosystem tests/ecosystem/ecosystem.py ;;
        *)
            sed -n '2,5s/^# *//p' "$0" >&2
            echo "The parts: $parts ecosystem" >&2
            exit 2
            ;;
    esac
done

echo "== tests of the built program, $SECONDS s"
printf '%s\n' "${lines[@]}"
exit "$failed"
