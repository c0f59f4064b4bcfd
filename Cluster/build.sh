# shellcheck shell=bash disable=SC2034
# The builds of Cluster/run (docs/decisions/0049-test-build.md). Sourced by run and test.sh.

# shellcheck source=Cluster/progress.sh
. "$(dirname "${BASH_SOURCE[0]}")/progress.sh"

SPINE_COMPILERS="$(cd "$(dirname "${BASH_SOURCE[0]}")/compilers" && pwd)"
# For the release build on a machine that is three times slower than two ordinary cores.
PRODUCT_BUILD_SECONDS=4500
# SwiftPM compiles the manifests of all dependencies again, for most of a minute, when any variable of its environment
# changes. These are the ones that differ between the verbs.
SWIFT=(env --unset={_,SHLVL,OLDPWD,PACKAGE_LISTS_UPDATED,BUILD_PRODUCTS,PYTHONDONTWRITEBYTECODE,PYTHONPYCACHEPREFIX}
    --unset=SPINE_{CI,CONFIGURATION,TALLY,STEPS,FAILURES,SKIPS,TEST_LARGE,TEST_LANES,BIN_IN_USE} swift)

# configure CONFIGURATION [DIRECTORY]: sets BUILD_OPTIONS for `swift build`, and PRODUCTS to the directory that it writes.
# DIRECTORY replaces .build/quick. Every build of a configuration needs the same options, or each recompiles the
# other's work.
configure() {
    local triple quick="${2:-$ROOT/.build/quick}"
    triple="$(uname -m)-unknown-linux-gnu"
    # Symbols remain, for backtraces and profiles.
    BUILD_OPTIONS=(-c release -debug-info-format none)
    case "$1" in
    quick)
        PRODUCTS="$quick/$triple/release"
        BUILD_OPTIONS+=(--scratch-path "$quick" -Xswiftc -Onone -Xswiftc -enable-testing -Xcc -O1)
        ;;
    release) PRODUCTS="$ROOT/.build/$triple/release" ;;
    debug)
        PRODUCTS="$ROOT/.build/$triple/debug"
        BUILD_OPTIONS=(-c debug)
        ;;
    planted)
        PRODUCTS="$ROOT/.build/planted/$triple/release"
        BUILD_OPTIONS+=(--traits PlantedBugs --scratch-path "$ROOT/.build/planted")
        ;;
    *)
        echo "SPINE_CONFIGURATION is '$1': use quick, release or debug" >&2
        return 2
        ;;
    esac
}

# Writes the modules that levels.txt names for a configuration to PRODUCTS/levels, each with its level. SwiftPM does not
# see these levels, so this deletes the objects of a module whose level has changed.
write_levels() {
    local module
    mkdir -p "$PRODUCTS"
    touch "$PRODUCTS/levels"
    awk -v name="$1" '!/^#/ && index("," $1 ",", "," name ",") { for (i = 3; i <= NF; i++) print $i, $2 }' \
        "$SPINE_COMPILERS/levels.txt" >"$PRODUCTS/levels.new"
    while read -r module _; do
        rm -f "$PRODUCTS/$module.build"/*.o
    done < <(sort "$PRODUCTS/levels" "$PRODUCTS/levels.new" | uniq -u)
    mv "$PRODUCTS/levels.new" "$PRODUCTS/levels"
}

# with_compilers CONFIGURATION COMMAND...: a `swift build` in the command uses the wrappers in Cluster/compilers.
with_compilers() {
    local place="$ROOT/.build/compilers"
    # With random hashing, a new build plan can recompile unchanged dependencies.
    local -x SWIFT_DETERMINISTIC_HASHING=1 SPINE_BUILD="$1" SPINE_PRODUCTS="$PRODUCTS" SPINE_TOOLCHAIN
    shift
    command -v swift >/dev/null ||
        { echo "swift is not in PATH: install Swift 6.3 (https://www.swift.org/install)" >&2; return 1; }
    SPINE_TOOLCHAIN="$(swiftc -print-target-info | sed -n 's|.*"runtimeResourcePath": "\(.*\)/lib/swift".*|\1|p')"
    write_levels "$SPINE_BUILD" || return
    : >"$PRODUCTS/times"
    mkdir -p "$PRODUCTS/precompiled"
    rm -f "$PRODUCTS/precompiled"/*.pch
    # The driver looks for the toolchain's libraries beside the frontend.
    install -C -D -t "$place/bin" "$SPINE_COMPILERS"/{swift-frontend,clang,timed.sh,hot-functions.txt} || return
    ln -sfn "$SPINE_TOOLCHAIN/lib" "$place/lib" || return
    local -x SWIFT_DRIVER_SWIFT_FRONTEND_EXEC="$place/bin/swift-frontend" SWIFT_DRIVER_CLANG_EXEC="$place/bin/clang"
    # The driver would otherwise parse each module a second time for its interface, which no other job waits for.
    [ "$SPINE_BUILD" = debug ] || local -x ADDITIONAL_SWIFT_DRIVER_FLAGS=-no-emit-module-separately-wmo
    # SwiftPM does see another C compiler. Without it, a plain `swift build` shares the debug build's objects.
    [ "$SPINE_BUILD" = debug ] || local -x CC="$place/bin/clang"
    "$@"
}

# Prints the CPU time of each module that the last build compiled, the longest first.
module_times() {
    LC_ALL=C awk '{ seconds[$1] += $2 + $3; total += $2 + $3 }
        END { if (NR) printf "%7.1f s  of CPU in the compilers, by module:\n", total
              for (module in seconds) printf "%7.1f s  %s\n", seconds[module], module }' "$PRODUCTS/times" |
        LC_ALL=C sort -rns -k 1,1
}

# build_product LOG TITLE OPTION...: runs `swift build`, showing progress, and the end of LOG if it fails.
build_product() {
    local log="$1" product="$2" code=0 outcome=failed
    shift 2
    (cd "$ROOT" && with_progress "$log" timeout --kill-after=10 "$PRODUCT_BUILD_SECONDS" \
        "${SWIFT[@]}" build "$@") || code=$?
    [ "$code" -ne 0 ] || { module_times >>"$log"; return 0; }
    [ "$code" -ne 124 ] || outcome="did not finish within $PRODUCT_BUILD_SECONDS s"
    tail -n 40 "$log" >&2
    echo "The build of $product $outcome; the whole output is in $log" >&2
    return 1
}

# is_current PROGRAM: whether PRODUCTS has it, built from today's sources. A build that changes nothing still costs
# SwiftPM seconds, so a stamp records when the last one began.
is_current() {
    local stamp="$PRODUCTS/$1.built" sources=("$ROOT/Sources" "$ROOT/Package.swift" "$SPINE_COMPILERS")
    [[ -x "$PRODUCTS/$1" && -e "$stamp" ]] || return 1
    case "$1" in
    spined | spinectl)
        [[ "$("$PRODUCTS/$1" --version)" == *"(commit $(sh "$ROOT/Plugins/StampCommit/stamp.sh"))"* ]] || return 1
        ;;
    loadgenerator | microbench) sources+=("$ROOT/Benchmarks/LoadGenerator" "$ROOT/Benchmarks/Micro") ;;
    esac
    # This also finds a directory that has gained or lost a file.
    [ -z "$(find "${sources[@]}" -newer "$stamp" -print -quit)" ]
}

# stamped "PROGRAM..." COMMAND...: runs a command that builds these programs into PRODUCTS.
stamped() {
    local programs="$1" program
    shift
    mkdir -p "$PRODUCTS"
    touch "$PRODUCTS/begun"
    "$@" || return
    for program in $programs; do touch -r "$PRODUCTS/begun" "$PRODUCTS/$program.built"; done
}

# build_program CONFIGURATION PROGRAM: builds it unless it is current, and sets PRODUCTS.
build_program() {
    local log="$ROOT/.build/build-$1-$2.log"
    configure "$1" || return
    ! is_current "$2" || return 0
    echo "Building $2 ($1); the first time takes minutes" >&2
    stamped "$2" with_compilers "$1" build_product "$log" "$2" --product "$2" "${BUILD_OPTIONS[@]}"
}

# build_binaries CONFIGURATION: builds spined and spinectl unless they are current, and sets BIN. During a test run,
# SPINE_BIN_IN_USE names the programs instead: a build would replace those that other tests are starting.
build_binaries() {
    local log="$ROOT/.build/build-$1.log"
    configure "$1" || return
    BIN="${SPINE_BIN_IN_USE:-$PRODUCTS}"
    [ -z "${SPINE_BIN_IN_USE:-}" ] || return 0
    if ! is_current spined || ! is_current spinectl; then
        echo "Building spined and spinectl ($1); the first time takes minutes. The log is $log"
        BUILD_PRODUCTS="$PRODUCTS" stamped "spined spinectl" with_compilers "$1" \
            build_product "$log" "spined and spinectl" --target Programs "${BUILD_OPTIONS[@]}" || return 1
    fi
    ln -sfn "${BIN#"$ROOT/.build/"}" "$ROOT/.build/bin"
}

# build_to_try VERB: the same for a verb that uses the quick build by default.
build_to_try() {
    build_binaries "${SPINE_CONFIGURATION:-quick}" || return
    [[ "${SPINE_CONFIGURATION:-quick}" == quick && -z "${SPINE_BIN_IN_USE:-}" ]] || return 0
    echo "This is the quick build. It is mostly unoptimised, so its timings are not the product's."
    echo "For the release build, run: SPINE_CONFIGURATION=release Cluster/run $1"
}
