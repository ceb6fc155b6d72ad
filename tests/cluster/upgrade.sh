#!/usr/bin/env bash
# Upgrades a cluster under load, node by node, from an earlier program to the one that OTTLA_BIN names.
#   tests/cluster/upgrade.sh COMMIT|PROGRAM [options of cluster.py]
set -euo pipefail
if [ $# -eq 0 ]; then
    sed -n '2,3s/^# *//p' "$0" >&2
    exit 2
fi
root=$(realpath "$(dirname "$0")/../..")
if [ -f "$1" ]; then
    old=$(realpath "$1")
else
    commit=$(git -C "$root" rev-parse --verify "$1^{commit}")
    work=$root/tests/.work/upgrade
    old=$work/ottla-$commit
    if [ ! -x "$old" ]; then
        rm -rf "$work/source"
        mkdir -p "$work/source"
        # With the times of the commit, cargo would take the files for unchanged.
        git -C "$root" archive "$commit" | tar -x --touch -C "$work/source"
        (cd "$work/source" && CARGO_TARGET_DIR=$work/target cargo build --locked -p ottla-server --no-default-features)
        cp "$work/target/debug/ottla" "$old"
    fi
fi
exec python3 -B "$root/tests/cluster/cluster.py" --upgrade-from "$old" "${@:2}"
