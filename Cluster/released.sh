# shellcheck shell=bash
# Builds a release from this repository's history, once. Sourced by run; sets RELEASED_BIN.

# Each line has a version, its commit and its highest cluster level. The newest is last.
RELEASES="$ROOT/Cluster/releases.txt"

newest_release() { awk 'END { print $1 }' "$RELEASES"; }

# Prints the commit of a version, or fails.
released_commit() {
    awk -v version="$1" '$1 == version { print $2; found = 1 } END { exit !found }' "$RELEASES"
}

# build_released VERSION PROGRAM...: SPINE_RELEASED_BIN names a directory in which they are built already.
build_released() {
    local version="$1" commit place program
    shift
    commit="$(released_commit "$version")"
    place="$ROOT/.build/released-$commit"
    RELEASED_BIN="${SPINE_RELEASED_BIN:-$place/.build/release}"
    for program in "$@"; do
        [ ! -x "$RELEASED_BIN/$program" ] || continue
        if [ -n "${SPINE_RELEASED_BIN:-}" ]; then
            echo "SPINE_RELEASED_BIN: $RELEASED_BIN has no $program" >&2
            return 1
        fi
        if [ ! -e "$place/unpacked" ]; then
            if ! git -C "$ROOT" cat-file -e "$commit^{commit}" 2>/dev/null; then
                echo "Commit $commit is not in this clone: run git fetch --unshallow, or set SPINE_RELEASED_BIN" >&2
                return 1
            fi
            mkdir -p "$place"
            git -C "$ROOT" archive "$commit" | tar -x -C "$place"
            touch "$place/unpacked"
        fi
        echo "Building $program $version (quick); the first time takes minutes"
        configure quick "$place/.build"
        with_compilers quick build_product "$place/build.log" "$program $version" --package-path "$place" \
            --product "$program" "${BUILD_OPTIONS[@]}" || return 1
    done
}
