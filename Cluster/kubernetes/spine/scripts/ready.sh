#!/usr/bin/env bash
# The readiness probe with auth.enabled: the client Service gets no endpoint while the cluster admits everybody.
set -euo pipefail

get() { curl --silent --show-error --fail --max-time 4 --noproxy '*' "http://localhost:2381/$1"; }

get readyz
if [[ $(get metrics) != *$'\nspine_auth_enabled 1\n'* ]]; then
    echo "authentication is off; see the log of the setup Job"
    exit 1
fi
