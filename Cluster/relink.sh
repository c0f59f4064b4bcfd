#!/usr/bin/env bash
# relink.sh PRODUCTS OUTPUT PROGRAM...: links programs that another system has built against this system's RocksDB.
# Only the shim is compiled again. Every other library keeps its ABI between Debian releases, which this checks.
set -euo pipefail

# shellcheck source=Cluster/build.sh
. "$(dirname "${BASH_SOURCE[0]}")/build.sh"
built="$1" output="$2" configuration="${1##*/}"
plan="${built%/*/*}/$configuration.yaml"
shift 2

fail() {
    echo "Cluster/relink.sh: $1" >&2
    exit 1
}

# repeat FILE TOOL: runs SwiftPM's command for that file of PRODUCTS with this tool, and writes to OUTPUT.
repeat() {
    local words
    mapfile -d '' words < <(grep -m1 -F "\"-o\",\"$built/$1\"" "$plan" |
        python3 -c 'import json; print(*json.loads(input().partition("args:")[2])[1:], sep="\0", end="")' 2>/dev/null)
    [ "${#words[@]}" -gt 0 ] || fail "$plan has no command for $built/$1"
    "$2" "${words[@]//"$built"/"$output"}"
}

other_libraries() { objdump -p "$1" | awk '$1 == "NEEDED" && $2 !~ /^librocksdb\./ { print $2 }' | sort; }

relink() {
    local program list object objects shim="$built/RocksDBShim.build/" jobs=()
    mkdir -p "$output/RocksDBShim.build"
    while read -r object; do
        repeat "${object#"$built/"}" "${CC:-clang}" &
        jobs+=($!)
        [ "${#jobs[@]}" -lt "$(nproc)" ] || { wait "${jobs[0]}"; jobs=("${jobs[@]:1}"); }
    done < <(grep -F "$shim" "$built/$1.product/Objects.LinkFileList" | xargs -n1)
    for object in "${jobs[@]}"; do wait "$object"; done
    for program in "$@"; do
        list="$program.product/Objects.LinkFileList"
        grep -vF "$shim" "$built/$list" | xargs nm --quiet --undefined-only --print-file-name >"$output/symbols"
        ! grep -P ' (_Z\w*7rocksdb|rocksdb_(?!shim_))' "$output/symbols" >&2 || fail "only RocksDBShim may call RocksDB"
        mkdir -p "$output/$program.product"
        # The driver writes a file beside the first object.
        objects="$(grep -F "$shim" "$built/$list")"
        { echo "${objects//"$built"/"$output"}"; grep -vF "$shim" "$built/$list"; } >"$output/$list"
        [ -e "$built/$program" ] || program+=.xctest
        repeat "$program" swiftc
        diff <(other_libraries "$built/$program") <(other_libraries "$output/$program") >&2 ||
            fail "$program would load other libraries than those that it was compiled for; build it on this system"
    done
}

[[ -f "$plan" && -d "$built/$1.product" ]] || fail "$built is not the directory of a build in this checkout"
ROOT="$output" PRODUCTS="$output" with_compilers "$configuration" relink "$@"
