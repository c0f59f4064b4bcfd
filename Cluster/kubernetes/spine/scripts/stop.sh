#!/usr/bin/env bash
# The preStop hook. When scaling down, keeps the member running until manage.sh in another pod has removed it, so that
# a quorum never counts a stopped pod. In every other case it returns at once. It removes nothing itself.
set -uo pipefail
# shellcheck source=Cluster/kubernetes/spine/scripts/common.sh
. "${0%/*}/common.sh"

DATA=/var/lib/spine/data
ORDINAL=${POD_NAME##*-}
! is_founder "$POD_NAME" || exit 0

surplus=false
while [ -e "$DATA/origin" ] && [ ! -e "$DATA/removed" ]; do
    # If the Kubernetes API fails, its last response stands.
    if kept=$(members_kept "${POD_NAME%-*}"); then
        if ((ORDINAL >= kept)); then surplus=true; else surplus=false; fi
    fi
    "$surplus" || break
    pause 1
done
