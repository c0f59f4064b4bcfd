#!/usr/bin/env bash
# `Cluster/run test [--full | AREA...]`: builds and runs the areas of areas.sh. The last line is the tally.
set -uo pipefail

ROOT="${ROOT:-$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)}"
export ROOT PYTHONDONTWRITEBYTECODE=1
cd "$ROOT" || exit 1
# One configuration for unit tests and servers alike, so that each file is compiled once.
CONFIGURATION="${SPINE_CONFIGURATION:-debug}"
# Unit tests at a time. All at once, a client or a node waits for a thread longer than its own time limits.
export SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH="$((3 * $(nproc)))"

# In seconds. A build that runs beside tests gets only the processor time that they leave.
BUILD_LIMIT=2400
BESIDE_LIMIT=4500

. Cluster/install.sh
. Cluster/build.sh
. Cluster/steps.sh
. Cluster/areas.sh

configured=(-c "$CONFIGURATION")
[ "$CONFIGURATION" != release ] || configured=("${RELEASE_OPTIONS[@]}")

selected="$(select_areas "$@")"
# Whether one of these areas, or an area of one of these stages, is selected.
wanted() {
    awk -v words=" $* " 'index(words, " " $1 " ") || index(words, " " $3 " ") { found = 1 } END { exit !found }' \
        <<<"$selected"
}

# Fetched while packages are installed.
dependencies() {
    local title="dependencies"
    bounded "$BUILD_LIMIT" swift package resolve
}

# The optimised builds are needed last. They run while tests wait for their servers.
idle=(chrt --idle 0)
"${idle[@]}" true 2>/dev/null || idle=(nice -n 19)

computing_build() {
    single "build (what computes, optimised)" "$BESIDE_LIMIT" "${idle[@]}" \
        env SPINE_PART=computing swift build "${RELEASE_OPTIONS[@]}" "${COMPUTING_OPTIONS[@]}" --build-tests --quiet
}

planted_build() {
    single "build (simulator with planted bugs)" "$BESIDE_LIMIT" "${idle[@]}" \
        swift build "${RELEASE_OPTIONS[@]}" --product simulate "${PLANTED_OPTIONS[@]}" --quiet
}

# lane STAGE PREFIX...: runs the selected scripts of a stage, each behind the prefix command.
lane() {
    local wanted_stage="$1" name stage file options arguments
    shift
    while read -r name _ stage file options; do
        [ "$stage" = "$wanted_stage" ] || continue
        read -r -a arguments <<<"$options"
        arguments=(--bin "$BIN" "${arguments[@]}")
        case "$name" in
        scripts | lossyfs) arguments=() ;;
        demo | drill)
            single "$name" "$SCRIPT_LIMIT" "$@" "$PYTHON" "$file" "${arguments[@]}"
            continue
            ;;
        esac
        script "$name" "$@" "$PYTHON" "$file" "${arguments[@]}"
    done <<<"$selected"
}

# Ports are drawn at random, so the second lane has a network of its own. Without one it follows the first.
apart=(unshare --net sh -c 'ip link set lo up && exec "$@"' lane)
second_lane() { lane second "${apart[@]}"; }

beside dependencies
install_packages "${BUILD_PACKAGES[@]}" || exit 1
# Without these the tests that need them say that they are skipped. In CI nobody would notice.
install_packages "${TEST_PACKAGES[@]}" || [ -z "${SPINE_CI:-}" ] || tally 0 1 0

! wanted lab || install_packages "${LAB_PACKAGES[@]}" || echo "The lab's tools could not be installed; its test is skipped"
! wanted pds nrl nhs-access nhs-failover || install_packages "${NHS_PACKAGES[@]}" ||
    echo "The schema validator could not be installed; PDS and NRL responses are not validated"
! wanted package || install_packages "${PACKAGE_TEST_PACKAGES[@]}" || true
! wanted charts kubernetes helm-upgrades terraform || install_packages python3-yaml shellcheck || true
! wanted load-balancer || install_haproxy || echo "HAProxy could not be installed; its test is skipped"
! wanted charts kubernetes helm-upgrades || install_conda kubernetes "${KUBERNETES_TOOLS[@]}" || true
! wanted terraform || { install_packages awscli e2fsprogs && install_conda terraform "${TERRAFORM_TOOLS[@]}"; } || true
! wanted s3 s3-faults drill kubernetes || install_minio || echo "No S3 server could be installed; its tests are skipped"
! wanted console || install_packages "${CONSOLE_PACKAGES[@]}" || echo "Chromium could not be installed; the console's test fails"
! wanted alert-rules monitoring alert-runbook || install_prometheus ||
    echo "Prometheus could not be installed; its tests are skipped"

! wanted lint || single "lint" 600 bash Cluster/lint.sh
joined dependencies
if wanted unit first second last idle-groups planted-bugs; then
    mkdir -p .build
    touch ".build/built-$CONFIGURATION.begun"
    single "build ($CONFIGURATION, warnings are errors)" "$BUILD_LIMIT" \
        env SPINE_PART=rest swift build "${configured[@]}" --build-tests --quiet || finish
    # That built the programs too, so `build_binaries` only sets BIN.
    mv ".build/built-$CONFIGURATION.begun" ".build/built-$CONFIGURATION"
    build_binaries "$CONFIGURATION" || { tally 0 1 0; finish; }
fi
! wanted consensus seeds simulator planted-bugs || beside computing_build
! wanted planted-bugs || beside planted_build

if wanted unit; then
    # These run apart from the CPU-bound tests, beside which a node could wait for a thread until a lease expires.
    TALKING='^(NodeRuntimeTests|RPCTests|SpineClientTests|FHIRServerTests)\.'
    rest=(env SPINE_PART=rest swift test "${configured[@]}" --skip-build)
    unit_tests "formats, logs and stores ($CONFIGURATION)" "${rest[@]}" --skip "$TALKING"
    unit_tests "clients and nodes ($CONFIGURATION)" "${rest[@]}" --filter "$TALKING"
fi

if "${apart[@]}" true 2>/dev/null; then beside second_lane; else apart=(); fi
lane first
if [ -n "${lanes[second_lane]:-}" ]; then joined second_lane; else second_lane; fi
lane last

shipped="$COMPUTING_PLACE/release/simulate"
if [ -n "${lanes[computing_build]:-}" ] && joined computing_build; then
    ! wanted consensus || unit_tests "consensus and simulator (optimised)" \
        env SPINE_PART=computing swift test "${RELEASE_OPTIONS[@]}" "${COMPUTING_OPTIONS[@]}" --skip-build
    # `simulator` includes the committed seeds.
    if wanted simulator; then
        script "simulator" "$PYTHON" Tests/Simulation/simulate_test.py --program "$shipped"
    elif wanted seeds; then
        script "seeds" "$PYTHON" Tests/Simulation/simulate_test.py --program "$shipped" --committed-only
    fi
fi
planted="$PLANTED_PLACE/release/simulate"
if wanted planted-bugs && joined planted_build; then
    single "planted bugs are found (docs/internals/planted-bugs.md)" "$SCRIPT_LIMIT" \
        "$planted" --planted --table docs/internals/planted-bugs.md
    script "planted bugs do not ship" "$PYTHON" Tests/Simulation/planted_test.py --bin "$BIN" \
        --simulate "$shipped" --planted "$planted"
fi
if wanted idle-groups; then
    build=()
    [ "$CONFIGURATION" != debug ] || build=(--debug-build)
    single "300 idle groups elect leaders" "$SCRIPT_LIMIT" \
        "$PYTHON" Benchmarks/idle-groups.py --bin "$BIN" --groups 300 --seconds 20 "${build[@]}"
    single "10,000 idle groups sleep and wake" "$SCRIPT_LIMIT" \
        "$PYTHON" Benchmarks/idle-groups.py --bin "$BIN" --slow-elections "${build[@]}"
fi
finish
