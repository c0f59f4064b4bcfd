#!/usr/bin/env bash
# The Swift frontend of the debug builds of Cluster/run (docs/decisions/0049-test-build.md). It optimises the modules in
# which tests spend their time. Assertions, incremental builds and module interfaces stay those of a debug build.
set -eu

OPTIMISED=" Primitives JSON Consensus MultiRaft ReplicatedLog RecordModel RecordStore StorageEngine RocksDBEngine \
FHIRCore FHIRSchema FHIRPath FHIRSearch FHIRValidation ArgumentParser NIOCore NIOPosix "

module=
[[ ! " $* " =~ \ -module-name\ ([^ ]+) ]] || module="${BASH_REMATCH[1]}"
[ "${2:-}" = -c ] || exec "$SPINE_SWIFT_FRONTEND" "$@"
is_hot=
[[ "$OPTIMISED" != *" $module "* ]] || is_hot=1

# The compiler needs about 6% less CPU with this allocator.
for allocator in /usr/lib/*/libjemalloc.so.2; do
    [ ! -e "$allocator" ] || export LD_PRELOAD="$allocator" MALLOC_CONF=thp:always
done

words=()
while [ $# -gt 0 ]; do
    if [[ "$1" == -Onone && -n "$is_hot" ]]; then
        words+=(-O -assert-config Debug)
    elif [[ "$1" == -g && -n "$is_hot${SPINE_CI:-}" ]]; then
        words+=(-gline-tables-only)
    elif [[ "$1" == -index-store-path && -n "${SPINE_CI:-}" && "$module" != *Tests ]]; then
        # CI has no editor. SwiftPM discovers tests from their index.
        shift
    elif [[ "$1" == DEBUG && "$module" == ArgumentParser ]]; then
        # With DEBUG it validates the declarations of options many times at each start. CommandLineTests does so once.
        words+=(NDEBUG)
    else
        words+=("$1")
    fi
    shift
done
exec "$SPINE_SWIFT_FRONTEND" "${words[@]}"
