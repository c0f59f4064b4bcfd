#!/usr/bin/env bash
# Runs beside spined. Hands it its own peer certificate, and root's password while it founds the cluster. Removes the
# members that scaling down has made surplus.
set -uo pipefail
# shellcheck source=Cluster/kubernetes/spine/scripts/common.sh
. "${0%/*}/common.sh"

ORDINAL=${POD_NAME##*-}
installed=""
declare -A settled

# Pods share one template, so the volume has every member's key. Only this container, which opens no port, mounts it.
# The files are swapped together, through a symbolic link.
install_peer_certificate() {
    local source digest copy previous
    source=$(readlink -f "/etc/spine/peers/$ORDINAL")
    if [ ! -e "$source/tls.crt" ]; then
        log "waiting for Secret $PEER_SECRET_PREFIX-$ORDINAL"
        return 1
    fi
    digest=$(cat "$source"/{tls.crt,tls.key,ca.crt} | sha256sum) || return 1
    [ "$digest" != "$installed" ] || return 0
    previous=$(readlink /run/spine/peer)
    copy=$(mktemp --directory /run/spine/peer.XXXXXX) || return 1
    if ! cp --dereference "$source"/{tls.crt,tls.key,ca.crt} "$copy"; then
        rm -r "$copy"
        return 1
    fi
    ln --symbolic --force --no-dereference "$copy" /run/spine/peer.next &&
        mv --no-target-directory /run/spine/peer.next /run/spine/peer || return 1
    [ -z "$previous" ] || rm -r "$previous"
    installed=$digest
    log "installed the peer certificate"
}

lend_root_password() {
    if [ ! -e "$ROOT_REQUEST" ]; then
        rm -f "$ROOT_PASSWORD"
    elif [ ! -e /etc/spine/founding/root-password ]; then
        log "waiting for root-password in the Secret of auth.secret"
    else
        (umask 077 && password root /etc/spine/founding >"$ROOT_PASSWORD.next") && mv "$ROOT_PASSWORD.next" "$ROOT_PASSWORD"
    fi
}

# remove_surplus STATEFULSET PODS-MAX: removes at most one member, the highest surplus ordinal. The cluster refuses a
# removal that would cost its quorum, and moves a storage member's replicas away first.
remove_surplus() {
    local name=$1 limit=$2 kept list id status url ordinal wanted
    kept=$(members_kept "$name") || return 1
    [ "$kept" != "${settled[$name]:-}" ] || return 0
    settled[$name]=""
    if ((kept < limit)); then
        list=$(members) || return 1
        # Read again after the list, so that a member which a later scale-up added is not taken for surplus.
        kept=$(members_kept "$name") || return 1
    fi
    for ((ordinal = limit - 1; ordinal >= kept; ordinal--)); do
        wanted=$(peer_url "$name-$ordinal")
        while read -r id status url; do
            [ "$url" = "$wanted" ] || continue
            [ "$status" != leaving ] || return 0
            log "removing member $id ($name-$ordinal): $name is to have $kept members"
            ctl_as operator member remove "$id" >&2
            return
        done <<<"$list"
    done
    # A pod that was joining during the change may still add itself, so look again while any surplus pod exists.
    for ((ordinal = kept; ordinal < limit; ordinal++)); do
        ! pod_exists "$name-$ordinal" || return 0
    done
    settled[$name]=$kept
}

while true; do
    [ "$SCHEME" = http ] || install_peer_certificate
    if is_founder "$POD_NAME"; then
        lend_root_password
        remove_surplus "$CLUSTER" "$PODS_MAX"
        remove_surplus "$CLUSTER-storage" "$STORAGE_PODS_MAX"
    fi
    pause 5
done
