#!/bin/sh
# stamp.sh: prints the commit of this source tree, as `--version` shows it.
# stamp.sh OUTPUT TRIGGER: writes it to OUTPUT as Swift if it has changed, and touches TRIGGER (StampCommit.swift).
set -eu
root="$(dirname "$0")/../.."

# `git archive` replaces this with the commit (.gitattributes).
# shellcheck disable=SC2016
commit='$Format:%H$'
suffix=
# Without the first test, an archive that is unpacked inside another repository would take that one's commit.
if [ -e "$root/.git" ] && commit="$(git -C "$root" rev-parse --quiet --verify HEAD)"; then
    changes="$(git -C "$root" --no-optional-locks status --porcelain -- Package.swift Plugins Sources)"
    [ -z "$changes" ] || suffix=-modified
fi
case "$commit" in
"" | *[!0-9a-f]*) commit=unknown ;;
*) commit="$(printf %.8s "$commit")$suffix" ;;
esac

if [ $# -eq 0 ]; then
    echo "$commit"
    exit
fi
# Not inlined, so that a new commit does not recompile the targets that import this one.
code="@inline(never) func stampedCommit() -> String { \"$commit\" }"
[ "$(cat "$1" 2>/dev/null)" = "$code" ] || echo "$code" >"$1"
touch "$2"
