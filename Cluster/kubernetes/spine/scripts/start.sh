#!/usr/bin/env bash
# Starts spined with the given flags, after deciding whether this pod restarts a member, founds the cluster or joins it.
#
# Silence from the other pods never leads to founding. Each of the first three pods that has an empty volume writes a
# random ticket to that volume and to the ConfigMap CLUSTER-bootstrap. Once all three tickets are there, they are fixed
# as `founders`, and only the volumes that hold them may found. A pod with data offers no ticket, and a replacement
# volume has another ticket.
set -euo pipefail
# shellcheck source=Cluster/kubernetes/spine/scripts/common.sh
. "${0%/*}/common.sh"

DATA=/var/lib/spine/data
TICKET=/var/lib/spine/ticket
# On the volume, because a founder may restart before the cluster has created root.
FOUNDING=/var/lib/spine/founding
BOOTSTRAP=/api/v1/namespaces/$NAMESPACE/configmaps/$CLUSTER-bootstrap
ORDINAL=${POD_NAME##*-}
PEER_URL=$(peer_url "$POD_NAME")
cluster_flags=()

# A pod never changes its node, so a container restart uses the saved zone and does not need the Kubernetes API.
find_zone() {
    local node
    [ -z "${ZONE:-}" ] || return 0
    if [ "$ZONE_SOURCE" = podLabel ]; then
        log "the pod has no label topology.kubernetes.io/zone; label the node, or set zones.source=node"
        exit 1
    fi
    [ ! -s /run/spine/zone ] || { ZONE=$(</run/spine/zone) && return 0; }
    until node=$(kubernetes "/api/v1/nodes/$NODE_NAME"); do
        log "cannot read node $NODE_NAME; retrying"
        pause 2
    done
    if ! ZONE=$(field topology.kubernetes.io/zone "$node"); then
        log "node $NODE_NAME has no label topology.kubernetes.io/zone"
        exit 1
    fi
    echo "$ZONE" >/run/spine/zone
}

patch_bootstrap() {
    kubernetes "$BOOTSTRAP" --request PATCH --header 'Content-Type: application/merge-patch+json' --data "$1"
}

# Succeeds, and sets cluster_flags, if this volume is one of the founders.
found() {
    local state founders ticket other version tickets="" initial="" i
    is_founder "$POD_NAME" && [ ! -e "$DATA/removed" ] || return 1
    state=$(kubernetes "$BOOTSTRAP") || return 1
    if ! founders=$(field founders "$state"); then
        if [ ! -s "$TICKET" ]; then
            # A cluster of seven survives the loss of the first three volumes, and the ConfigMap may have been lost too.
            ! members >/dev/null 2>&1 || return 1
            cat /proc/sys/kernel/random/uuid >"$TICKET" && sync "$TICKET" "${TICKET%/*}" || return 1
        fi
        state=$(patch_bootstrap "{\"data\":{\"ticket-$ORDINAL\":\"$(<"$TICKET")\"}}") || return 1
        if ! founders=$(field founders "$state"); then
            for ((i = 0; i < FOUNDERS; i++)); do
                if ! other=$(field "ticket-$i" "$state"); then
                    log "not founding a cluster: $CLUSTER-$i has not reported an empty volume"
                    return 1
                fi
                tickets+="_$other"
            done
            # The resource version makes this a compare-and-swap.
            version=$(field resourceVersion "$state") || return 1
            state="{\"metadata\":{\"resourceVersion\":\"$version\"},\"data\":{\"founders\":\"${tickets#_}\"}}"
            patch_bootstrap "$state" >/dev/null || return 1
            founders=${tickets#_}
        fi
    fi
    if [ ! -s "$TICKET" ] || ! ticket=$(<"$TICKET") || [[ _${founders}_ != *_${ticket}_* ]]; then
        log "not founding a cluster: it was founded before, with another volume"
        return 1
    fi
    touch "$FOUNDING" && sync "${FOUNDING%/*}" || return 1
    for ((i = 0; i < FOUNDERS; i++)); do initial+=",$CLUSTER-$i=$(peer_url "$CLUSTER-$i")"; done
    cluster_flags=(--initial-cluster-state new --initial-cluster "${initial#,}" --initial-cluster-token "$founders")
    log "founding the cluster"
}

# zone_has_space REPLICAS: whether this zone may have another voter. The scheduler only prefers an even spread, because
# a strict one would also keep pods from their volumes during an outage.
zone_has_space() {
    local minimum=${ZONES_MINIMUM:-1} limit json row count=0 i
    limit=$((($1 + minimum - 1) / minimum))
    ((limit >= $1 / 2)) || limit=$(($1 / 2))
    json=$(ctl_as operator zones --output json) || return 1
    json=${json//[[:space:]]/}
    # New pods join in order, so that two of them never take a zone's last place.
    if ((ORDINAL > FOUNDERS)) && [[ $json != *"\"$CLUSTER-$((ORDINAL - 1))\""* ]]; then
        log "waiting for $CLUSTER-$((ORDINAL - 1)) to join first"
        return 1
    fi
    while read -r row; do
        [[ $row == *"\"zone\":\"$ZONE\""* ]] || continue
        for ((i = 0; i < $1; i++)); do
            [[ $i == "$ORDINAL" || $row != *"\"$CLUSTER-$i\""* ]] || count=$((count + 1))
        done
    done <<<"${json//[\{\}]/$'\n'}"
    ((count >= limit)) || return 0
    log "not joining: zone $ZONE already has $count of $1 voters;" \
        "add a node in another zone, then delete the claim data-$POD_NAME and this pod"
    return 1
}

# Succeeds, and sets cluster_flags, once the cluster has added this pod. Each change needs a quorum.
join() {
    local replicas list state id status url initial="$POD_NAME=$PEER_URL" role=()
    if is_storage "$POD_NAME"; then
        role=(--storage)
        replicas=$(members_kept "$CLUSTER-storage") || return 1
    else
        replicas=$(desired_replicas) || return 1
    fi
    if ((ORDINAL >= replicas)); then
        log "not joining: ${POD_NAME%-*} is to have $replicas members"
        return 1
    fi
    list=$(members) || return 1
    # The others may have founded the cluster, with this volume, while that request waited.
    ! found || return 0
    state=$(kubernetes "$BOOTSTRAP") || return 1
    if ! field founders "$state" >/dev/null; then
        # The ConfigMap was re-created. Close it, or the tickets of three successive replacements would add up.
        patch_bootstrap '{"data":{"founders":"unknown"}}' >/dev/null || return 1
    fi
    rm -f "$TICKET"
    is_storage "$POD_NAME" || zone_has_space "$replicas" || return 1
    while read -r id status url; do
        if [ "$url" != "$PEER_URL" ]; then
            initial+=",$id=$url"
        elif [ "$status" = leaving ]; then
            log "waiting for member $id to leave"
            return 1
        else
            # Even an unstarted member is replaced: it may have voted before it published its name.
            log "removing member $id, whose data is not on this volume"
            ctl_as operator member remove "$id" >&2 || return 1
        fi
    done <<<"$list"
    ctl_as operator member add "$POD_NAME" --peer-urls "$PEER_URL" --zone "$ZONE" "${role[@]}" >/dev/null || return 1
    # A removed member's data is deleted only now that the cluster has shown that all its voters are up.
    [ ! -e "$DATA/removed" ] || mv --no-target-directory "$DATA" "$DATA.removed" || return 1
    cluster_flags=(--initial-cluster-state existing --initial-cluster "$initial")
    log "joining the cluster"
}

find_zone
until [ "$SCHEME" = http ] || [ -e /run/spine/peer/tls.crt ]; do
    log "waiting for the peer certificate from the container \"manager\""
    pause 1
done

if [ -e "$DATA/origin" ] && [ ! -e "$DATA/removed" ]; then
    log "restarting the member on this volume"
else
    until found || join; do pause 2; done
fi
rm -rf "$DATA.removed"
# A ticket is valid once: deleting the data directory must not let this volume found again.
if [ -e "$TICKET" ]; then
    (
        until [ -e "$DATA/origin" ]; do sleep 0.1; done
        rm "$TICKET"
    ) &
fi

# A new cluster serves no client before authentication is on. After that, this container has no password of root.
if [ -e "$FOUNDING" ] && [ -d /etc/spine/auth ]; then
    touch "$ROOT_REQUEST"
    until [ -e "$ROOT_PASSWORD" ]; do
        log "waiting for root's password from the container \"manager\""
        pause 1
    done
    cluster_flags+=(--initial-root-password-file "$ROOT_PASSWORD")
    (
        until bash "${0%/*}/ready.sh" >/dev/null 2>&1; do sleep 1; done
        rm "$FOUNDING" "$ROOT_REQUEST"
    ) &
else
    rm -f "$FOUNDING" "$ROOT_REQUEST"
fi

exec spined --name "$POD_NAME" --zone "$ZONE" --data-dir "$DATA" --initial-advertise-peer-urls "$PEER_URL" \
    --advertise-client-urls "$SCHEME://$(host "$POD_NAME"):2379" "${cluster_flags[@]}" \
    --shutdown-delay="$SHUTDOWN_DELAY" "$@"
