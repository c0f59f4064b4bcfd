# shellcheck shell=bash disable=SC2034
# Builds the two programs once per change. Sourced by run and test.sh; sets BIN.

# shellcheck source=Cluster/progress.sh
. "$(dirname "${BASH_SOURCE[0]}")/progress.sh"

# The first release build of the two programs takes 20 to 39 minutes on two cores.
PRODUCT_BUILD_SECONDS=4500
# Symbols remain, for backtraces and profiles. Every release build in .build needs the same options, or each
# recompiles the other's work.
RELEASE_OPTIONS=(-c release -debug-info-format none)

# What makes the simulator the one with the planted bugs, apart from everything else.
PLANTED_PLACE="$ROOT/.build/planted"
PLANTED_OPTIONS=(--traits PlantedBugs --scratch-path "$PLANTED_PLACE")
# What computes for minutes is optimised, with all that debug builds check (SPINE_PART in Package.swift).
COMPUTING_PLACE="$ROOT/.build/computing"
COMPUTING_OPTIONS=(--scratch-path "$COMPUTING_PLACE"
    -Xswiftc -enable-testing -Xswiftc -DDEBUG -Xswiftc -assert-config -Xswiftc Debug)

# with_frontend CONFIGURATION COMMAND...: a debug build in the command compiles with frontend.sh. SwiftPM does not see
# that, so a plain `swift build` shares its objects.
with_frontend() {
    local configuration="$1" place="$ROOT/.build/frontend" toolchain
    shift
    # With random hashing, a new build plan can recompile unchanged dependencies.
    local -x SWIFT_DETERMINISTIC_HASHING=1
    [ "$configuration" = debug ] || { "$@"; return; }
    toolchain="$(swiftc -print-target-info | sed -n 's|.*"runtimeResourcePath": "\(.*\)/lib/swift".*|\1|p')"
    # The driver looks for the toolchain's libraries beside the frontend.
    install -D "$(dirname "${BASH_SOURCE[0]}")/frontend.sh" "$place/bin/swift-frontend" || return
    [ "$place/lib" -ef "$toolchain/lib" ] || ln -sfn "$toolchain/lib" "$place/lib" || return
    SPINE_SWIFT_FRONTEND="$toolchain/bin/swift-frontend" SWIFT_DRIVER_SWIFT_FRONTEND_EXEC="$place/bin/swift-frontend" "$@"
}

# build_product LOG TITLE OPTION...: runs `swift build`, showing progress, and the end of LOG if it fails.
build_product() {
    local log="$1" product="$2" code=0 outcome=failed
    shift 2
    (cd "$ROOT" && with_progress "$log" timeout --kill-after=10 "$PRODUCT_BUILD_SECONDS" \
        swift build "$@") || code=$?
    [ "$code" -ne 0 ] || return 0
    [ "$code" -ne 124 ] || outcome="did not finish within $PRODUCT_BUILD_SECONDS s"
    tail -n 40 "$log" >&2
    echo "The build of $product $outcome; the whole output is in $log" >&2
    return 1
}

# A build that changed nothing still costs SwiftPM seconds, so a stamp remembers when the last
# one began: whatever is newer (files, and directories that gained or lost one) asks for another. So does a new commit.
build_binaries() {
    local configuration="$1" stamp log options=("${RELEASE_OPTIONS[@]}")
    case "$configuration" in
    debug) options=(-c debug) ;;
    release) ;;
    *)
        echo "SPINE_CONFIGURATION is '$configuration': use debug or release" >&2
        return 2
        ;;
    esac
    command -v swift >/dev/null ||
        { echo "swift is not in PATH: install Swift 6.3 (https://www.swift.org/install)" >&2; return 1; }
    BIN="$ROOT/.build/$configuration"
    [ "$BIN" != "${SPINE_BIN_IN_USE:-}" ] || return 0
    stamp="$ROOT/.build/built-$configuration"
    if [ -x "$BIN/spined" ] && [ -x "$BIN/spinectl" ] && [ -e "$stamp" ] &&
        [ -z "$(find "$ROOT/Sources" "$ROOT/Package.swift" -newer "$stamp" -print -quit)" ] &&
        [[ "$("$BIN/spinectl" --version)" == *"(commit $(sh "$ROOT/Plugins/StampCommit/stamp.sh"))"* ]]; then
        return 0
    fi
    echo "Building spined and spinectl ($configuration); the first time takes minutes"
    mkdir -p "$ROOT/.build"
    touch "$stamp.begun"
    log="$ROOT/.build/build-$configuration.log"
    SPINE_PART=programs BUILD_PRODUCTS="$BIN" with_frontend "$configuration" \
        build_product "$log" "spined and spinectl" "${options[@]}" || return 1
    mv "$stamp.begun" "$stamp"
}

# Whether a program is there, and nothing that it is made of is newer.
is_built() {
    [ -x "$1" ] && [ -z "$(find "$ROOT/Sources" "$ROOT/Package.swift" -newer "$1" -print -quit)" ]
}

# Builds the simulator, optimised, if anything is newer; sets SIMULATOR. It links the pure ring
# alone, so none of the C libraries is needed to build it.
#
# `build_simulator planted`: the one with the planted bugs. With SPINE_CONFIGURATION=debug: the one of the
# test run, which checks more; what only that finds, only that repeats.
build_simulator() {
    local log="$ROOT/.build/build-simulate.log" place="$ROOT/.build" options=() part=
    if [ "${1:-}" = planted ]; then
        log="$ROOT/.build/build-simulate-planted.log"
        place="$PLANTED_PLACE"
        options=("${PLANTED_OPTIONS[@]}")
    elif [ "${SPINE_CONFIGURATION:-release}" = debug ]; then
        log="$ROOT/.build/build-simulate-debug.log"
        place="$COMPUTING_PLACE"
        options=("${COMPUTING_OPTIONS[@]}")
        part=computing
    fi
    SIMULATOR="$place/release/simulate"
    command -v swift >/dev/null ||
        { echo "swift is not in PATH: install Swift 6.3 (https://www.swift.org/install)" >&2; return 1; }
    if is_built "$SIMULATOR"; then return 0; fi
    echo "Building simulate (release); the first time takes minutes" >&2
    mkdir -p "$ROOT/.build"
    SPINE_PART="$part" build_product "$log" simulate --product simulate "${RELEASE_OPTIONS[@]}" "${options[@]}" || return 1
    touch "$SIMULATOR"
}

# Builds what the benchmarks are measured with, always optimised, if anything is newer; sets TOOLS.
build_benchmarks() {
    local log="$ROOT/.build/build-benchmarks.log" stamp="$ROOT/.build/built-benchmarks" product
    TOOLS="$ROOT/.build/release"
    if [ -e "$stamp" ] && [ -z "$(find "$ROOT/Sources" "$ROOT/Benchmarks" "$ROOT/Package.swift" \
        -newer "$stamp" -print -quit)" ]; then
        return 0
    fi
    echo "Building the benchmarks (release)"
    mkdir -p "$ROOT/.build"
    touch "$stamp.begun"
    for product in loadgenerator microbench; do
        build_product "$log" "$product" --product "$product" "${RELEASE_OPTIONS[@]}" || return 1
    done
    mv "$stamp.begun" "$stamp"
}
