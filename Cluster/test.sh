#!/usr/bin/env bash
# `Cluster/run test [--full]`: everything that can be checked on one machine. The last line is the tally.
set -uo pipefail

full() { [ "$MODE" = --full ]; }
MODE="${1:-}"

ROOT="${ROOT:-$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)}"
export ROOT PYTHONDONTWRITEBYTECODE=1
cd "$ROOT" || exit 1
# One configuration for unit tests and servers alike, so that each file is compiled once.
CONFIGURATION="${SPINE_CONFIGURATION:-debug}"
# Unit tests at a time. All at once, a client or a node waits for a thread longer than its own time limits.
export SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH="$((3 * $(nproc)))"

# Limits in seconds, for machines three times slower than two ordinary cores.
BUILD_LIMIT=2400
UNIT_LIMIT=2000
SCRIPT_LIMIT=1200
# What is built beside tests has only what they leave of the processors.
BESIDE_LIMIT=4500

. Cluster/install.sh
. Cluster/build.sh

scratch="$(mktemp -d)"
export SPINE_TALLY="$scratch/tally"
: >"$SPINE_TALLY"
# Seconds and title of each step.
steps="$scratch/steps"
: >"$steps"
# The titles of the steps that failed, and the failed checks of scripts, for the summary at the end.
export SPINE_FAILURES="$scratch/failures"
: >"$SPINE_FAILURES"
child=
# Processes of the functions that run beside this one, by name.
declare -A lanes=()

cleanup() {
    trap - EXIT
    # timeout(1) passes it on; the scripts then end the servers they started.
    kill -TERM "${lanes[@]}" ${child:+"$child"} 2>/dev/null
    wait
    rm -rf "$scratch"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

failures() { awk '{ failed += $2 } END { print failed + 0 }' "$SPINE_TALLY"; }
tally() {
    echo "$1 $2 $3" >>"$SPINE_TALLY"
    [ "$2" -eq 0 ] || echo "FAILED  ${title:-preparation}" >>"$SPINE_FAILURES"
}

# Runs the command of the step `title` in the background and waits, so that a signal is handled at once. Says how
# long it took.
bounded() {
    local limit="$1" code begun="$SECONDS" seconds
    shift
    timeout --kill-after=30 "$limit" "$@" </dev/null &
    child=$!
    wait "$child"
    code=$?
    child=
    seconds=$((SECONDS - begun))
    printf '%6d  %s\n' "$seconds" "$title" >>"$steps"
    echo "        $seconds s"
    [ "$code" -ne 124 ] || echo "FAILED  not finished within $limit s: $*"
    return "$code"
}

# A script that keeps its own tally; ending badly without having counted a failure is one.
script() {
    local title="$1" before code
    shift
    echo
    echo "== $title"
    before="$(failures)"
    bounded "$SCRIPT_LIMIT" "$@"
    code=$?
    if [ "$code" -ne 0 ] && [ "$(failures)" -eq "$before" ]; then
        echo "FAILED  $title ended with $code"
        tally 0 1 0
    fi
}

# A command that is one check by its exit code.
single() {
    local title="$1" limit="$2"
    shift 2
    echo
    echo "== $title"
    if bounded "$limit" "$@"; then
        echo "ok      $title"
        tally 1 0 0
    else
        echo "FAILED  $title"
        tally 0 1 0
        return 1
    fi
}

# Runs a function beside what follows; `joined` waits for its end, and shows what it printed.
beside() {
    (
        trap '[ -z "$child" ] || { kill -TERM "$child"; wait "$child"; }; exit 143' TERM
        "$1"
    ) >"$scratch/$1.log" 2>&1 &
    lanes[$1]=$!
}

joined() {
    local code
    wait "${lanes[$1]}"
    code=$?
    unset "lanes[$1]"
    cat "$scratch/$1.log"
    return "$code"
}

finish() {
    echo
    echo "== the longest steps, in seconds (some went beside others)"
    sort -rn "$steps" | head -n 20
    if [ -s "$SPINE_FAILURES" ]; then
        echo
        echo "== failures"
        cat "$SPINE_FAILURES"
    fi
    echo
    awk '{ p += $1; f += $2; s += $3 }
        END { printf "%d passed, %d failed, %d skipped\n", p, f, s; exit f > 0 }' "$SPINE_TALLY"
    exit
}

lint() {
    find Package.swift Sources Tests Benchmarks -name '*.swift' ! -name '*.pb.swift' ! -path '*/Generated/*' \
        -print0 | xargs -0 swift format lint --strict --parallel --configuration .swift-format
}
export -f lint

# Title, and the command that runs them.
unit_tests() {
    local title="unit tests: $1" log="$scratch/unit.log" code passed failed skipped
    shift
    echo
    echo "== $title"
    bounded "$UNIT_LIMIT" "$@" >"$log" 2>&1
    code=$?
    passed=$(grep -E '^[^ ]+ Test .* passed after ' "$log" | grep -vc ' Test run with ')
    failed=$(grep -E '^[^ ]+ Test .* failed after ' "$log" | grep -vc ' Test run with ')
    skipped=$(grep -cE '^[^ ]+ Test .* skipped' "$log")
    grep -E '^[^ ]+ Test .* skipped|recorded an issue|^[^ ]+ Test .* failed after |^[^ ]+ Test run with ' \
        "$log"
    if [ "$code" -ne 0 ] && [ "$failed" -eq 0 ] || [ "$((passed + failed))" -eq 0 ]; then
        echo "FAILED  the unit test run ended with $code; what stopped it, and its last lines:"
        # A crash prints its reason first, then hundreds of lines of registers and images.
        grep -nE -A 1 'Fatal error|Precondition failed|Assertion failed|error: Exited with' "$log" |
            head -n 20
        grep -E -A 60 '^Thread [0-9]+ .*crashed' "$log" | grep -E '^Thread |^[0-9]+ .* in ' |
            head -n 20
        tail -n 30 "$log"
        failed=$((failed + 1))
    fi
    grep -E 'recorded an issue|Fatal error' "$log" | head -n 10 | cut -c 1-400 >>"$SPINE_FAILURES"
    tally "$passed" "$failed" "$skipped"
}

# Fetched while packages are installed.
dependencies() {
    local title="dependencies"
    bounded "$BUILD_LIMIT" swift package resolve
}

# What is needed last is compiled while tests wait for their servers, and takes nothing from them: some measure time.
idle=(chrt --idle 0)
"${idle[@]}" true 2>/dev/null || idle=(nice -n 19)

computing_build() {
    single "build (what computes, optimised)" "$BESIDE_LIMIT" "${idle[@]}" \
        env SPINE_PART=computing swift build -c release "${COMPUTING_OPTIONS[@]}" --build-tests --quiet
}

planted_build() {
    single "build (simulator with planted bugs)" "$BESIDE_LIMIT" "${idle[@]}" \
        swift build -c release --product simulate "${PLANTED_OPTIONS[@]}" --quiet
}

beside dependencies
install_packages "${BUILD_PACKAGES[@]}" || exit 1
# Without these the tests that need them say that they are skipped. In CI nobody would notice.
install_packages "${TEST_PACKAGES[@]}" || [ -z "${SPINE_CI:-}" ] || tally 0 1 0

single "swift format lint" 300 bash -c lint
joined dependencies
mkdir -p .build
touch ".build/built-$CONFIGURATION.begun"
single "build ($CONFIGURATION, warnings are errors)" "$BUILD_LIMIT" \
    env SPINE_PART=rest swift build -c "$CONFIGURATION" --build-tests --quiet || finish
# The programs are among it: `build_binaries` finds nothing left to do.
mv ".build/built-$CONFIGURATION.begun" ".build/built-$CONFIGURATION"
beside computing_build
! full || beside planted_build

# Apart from what computes in the same process, beside which a client or a node would wait for a thread longer than a
# lease lasts.
TALKING='^(NodeRuntimeTests|RPCTests|SpineClientTests|FHIRServerTests)\.'
rest=(env SPINE_PART=rest swift test -c "$CONFIGURATION" --skip-build)
unit_tests "formats, logs and stores ($CONFIGURATION)" "${rest[@]}" --skip "$TALKING"
unit_tests "clients and nodes ($CONFIGURATION)" "${rest[@]}" --filter "$TALKING"
build_binaries "$CONFIGURATION" || { tally 0 1 0; finish; }

# Scripts mostly wait for their servers, so two go side by side. Ports are drawn at random: the second lane
# has a network of its own, and where there can be none it comes after the first. Those that hold elections and
# leases to seconds are all in the second.
second_lane() {
    script "members" "${apart[@]}" "$PYTHON" Tests/Clients/member_test.py --bin "$BIN"
    script "replaced members" "${apart[@]}" "$PYTHON" Tests/Durability/replacement_test.py --bin "$BIN"
    script "failures of members" "${apart[@]}" "$PYTHON" Tests/Durability/failures_test.py --bin "$BIN"
    script "integrity" "${apart[@]}" "$PYTHON" Tests/Durability/integrity_test.py --bin "$BIN"
    script "leases under failures" "${apart[@]}" "$PYTHON" Tests/Durability/lease_test.py --bin "$BIN"
    script "stalled members" "${apart[@]}" "$PYTHON" Tests/Durability/stall_test.py --bin "$BIN"
    script "no space" "${apart[@]}" "$PYTHON" Tests/Durability/space_test.py --bin "$BIN"
    script "group snapshots" "${apart[@]}" "$PYTHON" Tests/Durability/snapshot_test.py --bin "$BIN"
    script "power-loss layer" "${apart[@]}" "$PYTHON" Tests/Durability/lossyfs_test.py
    script "power loss" "${apart[@]}" "$PYTHON" Tests/Durability/power_loss.py --bin "$BIN"
    script "torture" "${apart[@]}" "$PYTHON" Tests/Durability/torture_test.py --bin "$BIN"
    script "sync before acknowledgement" "${apart[@]}" "$PYTHON" Tests/Durability/sync_order.py --bin "$BIN"
}

apart=(unshare --net sh -c 'ip link set lo up && exec "$@"' lane)
if "${apart[@]}" true 2>/dev/null; then beside second_lane; else apart=(); fi
script "local cluster commands" "$PYTHON" Tests/Clients/up_test.py --bin "$BIN"
script "flags and variables" "$PYTHON" Tests/Clients/flags_test.py --bin "$BIN"
script "etcdctl beside etcd" "$PYTHON" Tests/Clients/etcdctl_test.py --bin "$BIN"
script "gRPC clients" "$PYTHON" Tests/Clients/grpc_test.py --bin "$BIN"
script "records and sessions" "$PYTHON" Tests/Clients/records_test.py --bin "$BIN"
script "queries, histories and feeds" "$PYTHON" Tests/Clients/queries_test.py --bin "$BIN"
script "SpineClient" "$PYTHON" Tests/Clients/client_test.py --bin "$BIN"
script "python3-etcd3" "$PYTHON" Tests/Clients/python_etcd3_test.py --bin "$BIN"
script "differential test" "$PYTHON" Tests/Differential/differential_test.py --bin "$BIN"
script "JSON gateway, locks and elections" "$PYTHON" Tests/Clients/gateway_test.py --bin "$BIN"
script "snapshots for etcd" "$PYTHON" Tests/Clients/etcd_snapshot_test.py --bin "$BIN"
script "TLS" "$PYTHON" Tests/Clients/tls_test.py --bin "$BIN"
script "key-value writes to FHIR keys" "$PYTHON" Tests/Clients/fhir_keys_test.py --bin "$BIN"
script "restores and backups" "$PYTHON" Tests/Clients/restore_test.py --bin "$BIN"
script "damaged scans" "$PYTHON" Tests/Durability/damaged_scan_test.py --bin "$BIN"
script "data directory" "$PYTHON" Tests/Durability/data_directory_test.py --bin "$BIN"
script "memory and connection limits" "$PYTHON" Tests/Clients/limits_test.py --bin "$BIN"
script "upgrades" "$PYTHON" Tests/Durability/upgrade_test.py --bin "$BIN"
script "clocks" "$PYTHON" Tests/Durability/clock_test.py --bin "$BIN"
script "shutdown" "$PYTHON" Tests/Clients/shutdown_test.py --bin "$BIN"
script "slow DNS" "$PYTHON" Tests/Clients/dns_test.py --bin "$BIN"
script "messages" "$PYTHON" Tests/Clients/messages_test.py --bin "$BIN"
script "scripts" "$PYTHON" Tests/Clients/scripts_test.py
! full || script "benchmarks" "$PYTHON" Tests/Clients/bench_test.py --bin "$BIN"
script "watches" "$PYTHON" Tests/Clients/watch_test.py --bin "$BIN"
script "spinectl" "$PYTHON" Tests/Clients/spinectl_test.py --bin "$BIN"
single "demo on generated patients" "$SCRIPT_LIMIT" \
    "$PYTHON" Cluster/demo.py --bin "$BIN" --generated-only
if [ -n "${lanes[second_lane]:-}" ]; then joined second_lane; else second_lane; fi

# Alone: they take all processors, go on for a time instead of a number of runs, or measure what a processor does.
shipped="$COMPUTING_PLACE/release/simulate"
if joined computing_build; then
    unit_tests "consensus and simulator (optimised)" \
        env SPINE_PART=computing swift test -c release "${COMPUTING_OPTIONS[@]}" --skip-build
    script "simulator" "$PYTHON" Tests/Simulation/simulate_test.py --program "$shipped"
fi
planted="$PLANTED_PLACE/release/simulate"
if full && joined planted_build; then
    single "planted bugs are found (docs/internals/planted-bugs.md)" "$SCRIPT_LIMIT" \
        "$planted" --planted --table docs/internals/planted-bugs.md
    script "planted bugs do not ship" "$PYTHON" Tests/Simulation/planted_test.py --bin "$BIN" \
        --simulate "$shipped" --planted "$planted"
fi
build=()
[ "$CONFIGURATION" != debug ] || build=(--debug-build)
single "idle groups have a leader as soon as they are asked" "$SCRIPT_LIMIT" \
    "$PYTHON" Cluster/idle-groups.py --bin "$BIN" --groups 300 --seconds 20 "${build[@]}"
! full || single "10,000 idle groups cost hardly anything" "$SCRIPT_LIMIT" \
    "$PYTHON" Cluster/idle-groups.py --bin "$BIN" --slow-elections "${build[@]}"
finish
