#!/usr/bin/env bash
# The Swift frontend of the debug builds of Cluster/run (docs/decisions/0049-test-build.md). It optimises the modules in
# which tests spend their time. Assertions, incremental builds and module interfaces stay those of a debug build.
set -eu

OPTIMISED=" Primitives JSON Consensus MultiRaft ReplicatedLog RecordModel RecordStore StorageEngine RocksDBEngine \
FHIRCore FHIRSchema FHIRPath FHIRSearch FHIRValidation FHIRServer ArgumentParser NIOCore NIOPosix "

module=
[[ ! " $* " =~ \ -module-name\ ([^ ]+) ]] || module="${BASH_REMATCH[1]}"
[[ "${2:-}" == -c && "$OPTIMISED" == *" $module "* ]] || exec "$SPINE_SWIFT_FRONTEND" "$@"

words=()
for word in "$@"; do
    case "$module $word" in
    *" -Onone") words+=(-O -assert-config Debug) ;;
    *" -g") words+=(-gline-tables-only) ;;
    # With DEBUG it validates the declarations of options many times at each start. CommandLineTests does so once.
    "ArgumentParser DEBUG") words+=(NDEBUG) ;;
    *) words+=("$word") ;;
    esac
done
exec "$SPINE_SWIFT_FRONTEND" "${words[@]}"
