# shellcheck shell=bash
# Builds the first release from this repository's history, once. Sourced by run; sets RELEASED_BIN.

RELEASED_COMMIT=998d1de

# SPINE_RELEASED_BIN names a directory with binaries of that commit that are built already.
build_released() {
    local place="$ROOT/.build/released"
    RELEASED_BIN="${SPINE_RELEASED_BIN:-$place/.build/debug}"
    [ ! -x "$RELEASED_BIN/spined" ] || return 0
    if [ -n "${SPINE_RELEASED_BIN:-}" ]; then
        echo "SPINE_RELEASED_BIN: $RELEASED_BIN has no spined" >&2
        return 1
    fi
    if ! git -C "$ROOT" cat-file -e "$RELEASED_COMMIT^{commit}" 2>/dev/null; then
        echo "Commit $RELEASED_COMMIT is not in this clone: run git fetch --unshallow" >&2
        return 1
    fi
    echo "Building spined of commit $RELEASED_COMMIT (debug); the first time takes minutes"
    mkdir -p "$place"
    git -C "$ROOT" archive "$RELEASED_COMMIT" | tar -x -C "$place"
    timeout --kill-after=10 2400 swift build --package-path "$place" --product spined </dev/null
}
