#!/usr/bin/env bash
# The setup Job: creates the chart's user, stores DOCUMENT_BUCKET, and runs `backup enable` with any given options. It
# also turns authentication on in a release that was installed without it. Every step can be repeated.
set -uo pipefail
# shellcheck source=Cluster/kubernetes/spine/scripts/common.sh
. "${0%/*}/common.sh"

# ensure_user NAME root|operator. If the user exists, the Secret's password replaces whatever was set.
ensure_user() {
    ctl_as root user add "$1" --password-file <(password "$2") 2>/dev/null ||
        ctl_as root user passwd "$1" --password-file <(password "$2") || return 1
    ctl_as root user grant-role "$1" "$2"
}

enable_authentication() {
    local status
    status=$(ctl_as root auth status --output json) || return 1
    if [ "$(field enabled "$status")" = true ]; then
        # The operator may be missing, locked by a restore, or have a new password in the Secret.
        members >/dev/null 2>&1 || ensure_user kubernetes-operator operator
        return
    fi
    ensure_user root root && ensure_user kubernetes-operator operator && ctl_as root auth enable || return 1
    log "authentication is on; these users exist:"
    ctl_as root user list
}

# The Job's deadline ends these loops.
if [ -d /etc/spine/auth ]; then
    for role in root operator; do
        [ -n "$(password "$role")" ] || { log "$role-password in the Secret is empty" && exit 1; }
    done
    until enable_authentication; do pause 3; done
fi
if [ -n "${DOCUMENT_BUCKET:-}" ]; then
    until ctl_as root settings set document-bucket "$DOCUMENT_BUCKET"; do pause 10; done
fi
if (($# > 0)); then
    until ctl_as root backup enable "$@"; do pause 10; done
fi
