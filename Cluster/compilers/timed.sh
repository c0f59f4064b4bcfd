# shellcheck shell=bash
# Sourced by the compiler wrappers in this folder.

# timed MODULE COMMAND...: runs a compiler, and adds the module and the user and system seconds to the file `times`.
timed() {
    local LC_NUMERIC=C TIMEFORMAT="$1 %U %S" allocator
    shift
    # The compilers need about 6% less CPU with this allocator.
    for allocator in /usr/lib/*/libjemalloc.so.2; do
        [ ! -e "$allocator" ] || local -x LD_PRELOAD="$allocator" MALLOC_CONF=thp:always
    done
    { time "$@" 2>&3 3>&-; } 3>&2 2>>"$SPINE_PRODUCTS/times"
}
