#!/usr/bin/env bash
# `Cluster/run test [--full | --changed [COMMIT] | AREA... | FILE::TEST...]`: builds and runs the areas of areas.sh. The last line is the tally.
set -uo pipefail

ROOT="${ROOT:-$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)}"
# Each area is a pytest process, which would otherwise compile the shared modules again.
export ROOT PYTHONPYCACHEPREFIX="$ROOT/.build/pycache"
unset PYTHONDONTWRITEBYTECODE
cd "$ROOT" || exit 1
# One configuration for unit tests and servers alike, so that each file is compiled once.
CONFIGURATION="${SPINE_CONFIGURATION:-debug}"
# Unit tests at a time. All at once, a client or a node waits for a thread longer than its own time limits.
export SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH="$((3 * $(nproc)))"

# Areas at a time.
LANES="${SPINE_TEST_LANES:-$(($(nproc) + 2))}"

# In seconds. A build that runs beside tests gets only the processor time that they leave.
BUILD_LIMIT=3300
BESIDE_LIMIT=4500
[ $# -eq 0 ] || BESIDE_LIMIT=14400

. Cluster/install.sh
. Cluster/build.sh
. Cluster/steps.sh
. Cluster/areas.sh

configured=(-c "$CONFIGURATION")
[ "$CONFIGURATION" != release ] || configured=("${RELEASE_OPTIONS[@]}")

# An area that is named runs whole, unless --changed has named it.
whole=(--full)
[ "${1:-}" != --short ] || { whole=(); shift; }
selected="$(select_areas "$@")"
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
    select_areas --full | awk '$2 != "-" { print "skipped the area " $1 ": it needs " ($2 == "root" ? "root" : \
        $2 == "build" ? "another build" : "a " $2) ", and runs with --full" }' >>"$SPINE_SKIPS"
fi

# Fetched while packages are installed.
dependencies() {
    local title="dependencies"
    bounded "$BUILD_LIMIT" swift package resolve
}

# The optimised builds and their unit tests have no timeouts, so they run while other tests wait for their servers.
idle=(chrt --idle 0)
"${idle[@]}" true 2>/dev/null || idle=(nice -n 19)

optimised_builds() {
    single "build (what computes, optimised)" "$BESIDE_LIMIT" "${idle[@]}" \
        env SPINE_PART=computing swift build "${RELEASE_OPTIONS[@]}" "${COMPUTING_OPTIONS[@]}" --build-tests --quiet || return
    ! wanted consensus || UNIT_LIMIT="$BESIDE_LIMIT" unit_tests "consensus and simulator (optimised)" "${idle[@]}" \
        env SPINE_PART=computing swift test "${RELEASE_OPTIONS[@]}" "${COMPUTING_OPTIONS[@]}" --skip-build
    ! wanted planted-bugs || single "build (simulator with planted bugs)" "$BESIDE_LIMIT" "${idle[@]}" \
        swift build "${RELEASE_OPTIONS[@]}" --product simulate "${PLANTED_OPTIONS[@]}" --quiet
}

# area NAME FILE PREFIX...: runs the tests of a file behind the prefix command.
area() {
    local name="$1" file="$2"
    shift 2
    script "$name" "$@" "$PYTHON" -m pytest --quiet --bin="$BIN" --simulator="$COMPUTING_PLACE/release/simulate" \
        --planted="$PLANTED_PLACE/release/simulate" "${whole[@]}" "$file"
}

# Takes areas from the queue until it is empty, and prints the output of each in one piece.
lane() {
    local name stage file prefix log="$scratch/area.$BASHPID"
    while read -r name _ stage file < <(flock "$scratch" sed -i -e '1{w /dev/stdout' -e 'd}' "$scratch/queue"); do
        prefix=()
        [ "$stage" = online ] || prefix=("${apart[@]}")
        area "$name" "$file" "${prefix[@]}" >"$log" 2>&1
        flock "$scratch" cat "$log"
    done
}

# stage STAGE: runs its areas one at a time.
stage() {
    local name file
    while read -r name _ _ file; do
        [ -z "$file" ] || area "$name" "$file"
    done < <(awk -v stage="$1" '$3 == stage' <<<"$selected")
}

# unit_group TITLE TARGETS: runs those of the unit test targets that are selected.
unit_group() {
    local pattern
    pattern="$(grep -xE "$unit_targets" <<<"$2" | grep -vxE "$CONSENSUS_TESTS" | paste -sd '|')"
    [ -z "$pattern" ] || unit_tests "$1 ($CONFIGURATION)" \
        env SPINE_PART=rest swift test "${configured[@]}" --skip-build --filter "^($pattern)\\."
}

# Without these, the tests that need them are skipped and say why.
tools() {
    # In CI nobody would notice that.
    install_packages "${TEST_PACKAGES[@]}" || [ -z "${SPINE_CI:-}" ] || tally 0 1 0
    ! wanted lab || install_packages "${LAB_PACKAGES[@]}"
    ! wanted openapi pds pds-events nrl scr eps eps-access eps-failover eps-safety eps-published eps-supplier eps-signatures \
        nhs-retention ods nhs-access nhs-failover || install_packages "${NHS_PACKAGES[@]}"
    ! wanted package || install_packages "${PACKAGE_TEST_PACKAGES[@]}"
    ! wanted charts kubernetes helm-upgrades terraform || install_packages python3-yaml shellcheck
    ! wanted load-balancer || install_haproxy
    if [ "${#whole[@]}" -eq 0 ]; then
        install_conda helm "${KUBERNETES_TOOLS[0]}"
    else
        ! wanted charts kubernetes helm-upgrades || install_conda kubernetes "${KUBERNETES_TOOLS[@]}"
        ! wanted terraform || { install_packages awscli e2fsprogs && install_conda terraform "${TERRAFORM_TOOLS[@]}"; }
    fi
    ! wanted s3 s3-faults differential-points drill kubernetes soak || install_minio
    ! wanted console || install_packages "${CONSOLE_PACKAGES[@]}"
    ! wanted alert-rules monitoring alert-runbook || install_prometheus
    ! wanted requests || install_conda otel-tui otel-tui=0.7.1
    ! wanted lint || single "lint" 600 bash Cluster/lint.sh
}

beside dependencies
install_packages "${BUILD_PACKAGES[@]}" || exit 1
beside tools
joined dependencies
if wanted unit apart online last simulator idle-groups planted-bugs; then
    mkdir -p .build
    touch ".build/built-$CONFIGURATION.begun"
    with_frontend "$CONFIGURATION" single "build ($CONFIGURATION, warnings are errors)" "$BUILD_LIMIT" \
        env SPINE_PART=rest swift build "${configured[@]}" --build-tests --quiet || finish
    # That built the programs too, so `build_binaries` only sets BIN.
    mv ".build/built-$CONFIGURATION.begun" ".build/built-$CONFIGURATION"
    build_binaries "$CONFIGURATION" || { tally 0 1 0; finish; }
fi
if [[ " $* " == *" --full "* && -z "${SPINE_CONFIGURATION:-}" ]]; then
    # The long tests run the programs that ship. They need far less CPU, and `demo` shares their build.
    touch .build/built-release.begun
    single "build (release)" "$PRODUCT_BUILD_SECONDS" env SPINE_PART=rest swift build "${RELEASE_OPTIONS[@]}" --quiet || finish
    mv .build/built-release.begun .build/built-release
    build_binaries release || { tally 0 1 0; finish; }
fi
# Some tests call Cluster/run. After an edit or a commit, that must not replace the programs that others are starting.
export SPINE_BIN_IN_USE="${BIN:-}"
joined tools
! wanted consensus simulator planted-bugs || beside optimised_builds

if wanted unit; then
    # Targets that use event loops or clients have timeouts, so they run apart from the others: a few CPU-bound tests can hold
    # every thread of the task pool for longer than that.
    talking="$(grep -rlE '^(@testable )?import (NIO|SpineFHIR|SpineTesting)' Tests/*Tests | cut -d / -f 2 | sort -u)"
    unit_group "formats, logs and stores" "$(basename -a Tests/*Tests | grep -vxF "$talking")"
    unit_group "clients and nodes" "$talking"
fi

# Some tests use fixed ports, so without networks of their own they run one at a time.
apart=(unshare --net sh -c 'ip link set lo up && exec "$@"' lane)
"${apart[@]}" true 2>/dev/null || { apart=(); LANES=1; }
awk '$3 == "apart" || $3 == "online"' <<<"$selected" >"$scratch/queue"
together "$LANES" lane
stage last

if [ -z "${lanes[optimised_builds]:-}" ] || joined optimised_builds; then
    stage alone
fi
finish
