#!/usr/bin/env bash
# `Cluster/run test [--full | --release | --changed [COMMIT] | AREA... | FILE::TEST...]`: builds and runs the areas of areas.py. The last line is the tally.
set -uo pipefail

ROOT="${ROOT:-$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)}"
# Each area is a process of its own, which would otherwise compile the shared modules again.
export ROOT PYTHONPYCACHEPREFIX="$ROOT/.build/pycache"
unset PYTHONDONTWRITEBYTECODE
cd "$ROOT" || exit 1
# One configuration for unit tests and servers alike, so that each file is compiled once.
CONFIGURATION="${SPINE_CONFIGURATION:-quick}"

# For one area, in seconds, on a machine that is three times slower than two ordinary cores.
SCRIPT_LIMIT=2400
# Areas at a time.
LANES="${SPINE_TEST_LANES:-$(($(nproc) + 2))}"
# These unit tests keep every core busy, with --full for minutes, so they run apart from the rest of their target.
ATTACK_TESTS='^RecoveryTests\.AttackTests/'
CONSENSUS_TESTS='ConsensusTests|MultiRaftTests|SimulationTests'

. Cluster/install.sh
. Cluster/build.sh
. Cluster/steps.sh

configure "$CONFIGURATION" || exit
# The unit tests and the simulator stay those of this build when --full chooses the release build's servers.
TESTED="$PRODUCTS"

is_release=
[ "${1:-}" != --release ] || { is_release=1; shift; }
# An area that is named runs whole, unless --changed has named it.
whole=(--full)
[ "${1:-}" != --short ] || { whole=(); shift; }
selected="$("$PYTHON" Cluster/areas.py "$@")" || exit
# The unit test targets that are named, as a pattern.
unit_targets="$(printf '%s\n' "$@" | grep -xE '[A-Za-z]+Tests' | paste -sd '|')"
[[ -n "$unit_targets" && ! " $* " =~ \ (unit|--full)\  ]] || unit_targets='.*'
# Whether one of these areas, or an area of one of these stages, is selected.
wanted() {
    local IFS='|'
    awk -v pattern=",($*)," '("," $1 "," $3 ",") ~ pattern { found = 1 } END { exit !found }' <<<"$selected"
}

if [ $# -eq 0 ]; then
    whole=()
    "$PYTHON" Cluster/areas.py --full | awk '$2 != "-" { sub(/,.*/, "", $1); print "skipped the area " $1 ": it needs " ($2 == "root" ? "root" : \
        $2 == "build" ? "another build" : $2 == "full" ? "minutes" : "a " $2) ", and runs with --full" }' >>"$SPINE_SKIPS"
fi

# build TITLE CONFIGURATION "PROGRAM..." OPTION...: one check. It prints the time of each module that it compiles.
build() {
    local title="$1" configuration="$2" programs="$3"
    shift 3
    configure "$configuration"
    stamped "$programs" with_compilers "$configuration" single "build ($title)" "$PRODUCT_BUILD_SECONDS" \
        "${SWIFT[@]}" build "${BUILD_OPTIONS[@]}" --quiet "$@" || finish
    module_times | awk 'NR == 1 || $1 >= 1'
}

# stages LANES STAGE...: runs the selected areas of these stages, that many at a time.
stages() {
    local count="$1" IFS='|'
    shift
    awk -v pattern="^($*)\$" 'NF > 3 && $3 ~ pattern' <<<"$selected" >"$scratch/queue"
    [ -s "$scratch/queue" ] || return 0
    "$PYTHON" -P Tests/Process/lanes.py "$count" "$SCRIPT_LIMIT" --quiet --bin="$BIN" --simulator="$TESTED/simulate" \
        --planted="$PLANTED/simulate" "${whole[@]}" <"$scratch/queue" &
    child=$!
    wait "$child" || tally 0 1 0
    child=
}

# unit_group TITLE TARGETS PREFIX...: runs those of the unit test targets that are selected, behind the prefix command.
unit_group() {
    local title="$1" pattern
    pattern="$(grep -xE "$unit_targets" <<<"$2" | paste -sd '|')"
    shift 2
    # All at once, a client or a node waits for a thread longer than its own time limits.
    [ -z "$pattern" ] || unit_tests "$title" env SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH="$((3 * $(nproc)))" \
        "$@" "$TESTED"/*.xctest --testing-library swift-testing --filter "^($pattern)\\." --skip "$ATTACK_TESTS"
}

# These have no timeouts, so they use the processor time that is left while other tests wait for their servers.
consensus() {
    local idle=(chrt --idle 0) unit_targets='.*' UNIT_LIMIT=14400
    "${idle[@]}" true 2>/dev/null || idle=(nice -n 19)
    unit_group "consensus and simulator" "$(tr '|' '\n' <<<"$CONSENSUS_TESTS")" "${idle[@]}"
}

# Without these, the tests that need them are skipped and say why.
tools() {
    # In CI nobody would notice that.
    install_packages "${TEST_PACKAGES[@]}" || [ -z "${SPINE_CI:-}" ] || tally 0 1 0
    ! wanted lab || install_packages "${LAB_PACKAGES[@]}"
    ! wanted NHS || install_packages "${NHS_PACKAGES[@]}"
    ! wanted package debian || install_packages "${PACKAGE_TEST_PACKAGES[@]}"
    ! wanted Deployment || install_packages python3-yaml shellcheck
    if [ "${#whole[@]}" -eq 0 ]; then
        install_conda helm "${KUBERNETES_TOOLS[0]}"
    else
        ! wanted balancer || { install_haproxy && install_conda traefik traefik=3.7.1; }
        ! wanted charts rehearsal Deployment/upgrades || install_conda kubernetes "${KUBERNETES_TOOLS[@]}"
        ! wanted terraform || { install_packages awscli e2fsprogs && install_conda terraform "${TERRAFORM_TOOLS[@]}"; }
    fi
    ! wanted Recovery Soak Compatibility demo documents rehearsal charts || install_minio
    ! wanted browser || install_packages "${CONSOLE_PACKAGES[@]}"
    ! wanted Monitoring || install_prometheus
    ! wanted languages || install_conda grpcurl grpcurl=1.9.3
    ! wanted requests || install_conda otel-tui otel-tui=0.7.1
    ! wanted lint || single "lint" 600 bash Cluster/lint.sh
}

install_packages "${BUILD_PACKAGES[@]}" || exit 1
beside tools
if wanted unit apart online last alone; then
    build "$CONFIGURATION, warnings are errors" "$CONFIGURATION" "spined spinectl simulate" --build-tests
    # That built the programs too, so this only sets BIN.
    build_binaries "$CONFIGURATION" || { tally 0 1 0; finish; }
fi
if [[ " $* " == *" --full "* && -z "${SPINE_CONFIGURATION:-}" ]] || [ -n "$is_release" ]; then
    # These tests run the programs that ship, which the optimiser might have miscompiled.
    # A build of everything would also compile the dependencies' programs, of which `protoc` alone takes many minutes.
    build release release "spined spinectl" --target Programs
    for tool in clientguide clientload loadgenerator microbench; do build "release, $tool" release "" --product "$tool"; done
    build_binaries release || { tally 0 1 0; finish; }
fi
! wanted planted || build "simulator with planted bugs" planted simulate --product simulate
configure planted
PLANTED="$PRODUCTS"
# Some tests call Cluster/run. After an edit or a commit, that must not replace the programs that others are starting.
export SPINE_BIN_IN_USE="${BIN:-}"
joined tools
! wanted consensus || beside consensus

if wanted unit; then
    # Targets that use event loops or clients have timeouts, so they run apart from the others: a few CPU-bound tests can hold
    # every thread of the task pool for longer than that.
    talking="$(grep -rlE '^(@testable )?import (NIO|SpineFHIR|SpineTesting)' Tests/Unit/*Tests | cut -d / -f 3 | sort -u)"
    unit_group "formats, logs and stores" "$(basename -a Tests/Unit/*Tests | grep -vxF "$talking" | grep -vxE "$CONSENSUS_TESTS")"
    unit_group "clients and nodes" "$talking"
    [[ ! RecoveryTests =~ ^($unit_targets)$ ]] ||
        unit_tests "generated attacks" "$TESTED"/*.xctest --testing-library swift-testing --filter "$ATTACK_TESTS"
fi

stages "$LANES" apart online
stages "$(((LANES + 1) / 2))" last
[ -z "${lanes[consensus]:-}" ] || joined consensus
stages 1 alone
if wanted plain; then
    # As a newcomer or an editor runs them: with none of our wrappers, options or variables.
    plain=(env -i "PATH=$PATH" "HOME=$HOME" swift)
    single "plain swift build" "$PRODUCT_BUILD_SECONDS" "${plain[@]}" build --scratch-path .build/plain --quiet &&
        UNIT_LIMIT=14400 unit_tests "plain swift test" "${plain[@]}" test --scratch-path .build/plain
fi
finish
