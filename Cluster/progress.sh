# shellcheck shell=bash
# Progress of long commands, with or without a terminal. Sourced by install.sh and build.sh.

# with_progress LOG COMMAND...: runs the command with its output in LOG and returns its exit code. Every
# SPINE_PROGRESS_SECONDS (default 10), prints the elapsed time and the last line of LOG to standard error. If
# BUILD_PRODUCTS names the directory that `swift build` writes to, it adds an estimate of the time left.
with_progress() {
    local log="$1"
    shift
    : >"$log"
    # Nothing is written to the pipe: it closes when the command ends.
    (
        "$@" </dev/null >>"$log" 2>&1
        exit
    ) | report_progress "$log" >&2
    return "${PIPESTATUS[0]}"
}

# Reports on the log until standard input is closed.
report_progress() {
    local begun="$SECONDS" since="$EPOCHSECONDS" elapsed line left=""
    # read returns more than 128 on a timeout, and 1 at the end of input.
    while read -r -t "${SPINE_PROGRESS_SECONDS:-10}" || [ $? -gt 128 ]; do
        elapsed=$((SECONDS - begun))
        line="$(tail -c 4096 "$1" | tr '\r' '\n' | awk 'NF && !/^[EW]: / { last = $0 } END { print last }')"
        [ -z "${BUILD_PRODUCTS:-}" ] ||
            left="$(python3 "$(dirname "${BASH_SOURCE[0]}")/time_left.py" "$BUILD_PRODUCTS" "$since")"
        printf '  %2d:%02d  %s%.80s\n' $((elapsed / 60)) $((elapsed % 60)) "${left:+$left  }" "$line"
    done
}
