# shellcheck shell=bash
# Builds the newest release from this repository's history, once. Sourced by run; sets RELEASED_BIN.

# build_released PROGRAM...: SPINE_RELEASED_BIN names a directory in which they are built already.
build_released() {
    local version commit place program
    read -r version commit _ < <(tail -n 1 "$ROOT/Cluster/releases.txt")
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
