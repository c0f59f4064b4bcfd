#!/usr/bin/env bash
# For `kubectl exec`: runs spinectl with the cluster's endpoints and TLS options, and the role `operator`.
# shellcheck source=Cluster/kubernetes/spine/scripts/common.sh
. "${0%/*}/common.sh"
ctl_as operator "$@"
