#!/usr/bin/env bash
# The controller. Replaces outdated pods one at a time, and grows the volume claims.
#
# The StatefulSets use OnDelete, because their own rolling update stops a healthy pod while one with a lower ordinal is
# down, ignores the disruption budget, and does not know that two StatefulSets hold replicas of the same keyspaces.
#
# Arguments: STATEFULSET=VOLUME-SIZE for each StatefulSet. The readiness probe tests for $DONE, so `helm --wait` waits.
set -uo pipefail
# shellcheck source=Cluster/kubernetes/spine/scripts/common.sh
. "${0%/*}/common.sh"

DONE=/tmp/done
APPS=/apis/apps/v1/namespaces/$NAMESPACE
CORE=/api/v1/namespaces/$NAMESPACE
declare -A sizes sets templates uids
names=()
for argument; do
    names+=("${argument%=*}")
    sizes[${argument%=*}]=${argument#*=}
done

get() { kubernetes "$1?pretty=false"; }
send() { kubernetes "$2" --request "$1" --header "Content-Type: application/$3" --data "$4" >/dev/null; }

# Logs a message unless it repeats the last one.
report() {
    [ "$*" = "${reported:-}" ] || log "$*"
    reported=$*
}

# Stores a revision's pod template in `templates`, without maxSkew: that follows the number of replicas, and concerns
# only scheduling, so scaling restarts no pod.
read_template() {
    local json pattern='"data":(.*)"maxSkew":[0-9]+(.*),"revision":[0-9]+\}$'
    [ -z "${templates[$1]:-}" ] || return 0
    json=$(get "$APPS/controllerrevisions/$1") || return 1
    if [[ $json =~ $pattern ]]; then templates[$1]=${BASH_REMATCH[1]}${BASH_REMATCH[2]}; else templates[$1]=$1; fi
}

# is_available POD-JSON: whether the pod has been ready for MIN_READY_SECONDS.
is_available() {
    local pattern='\{"type":"Ready",[^}]*"status":"True"[^}]*"lastTransitionTime":"([^"]+)"'
    [[ $1 =~ $pattern ]] && (($(date +%s) - $(date --date "${BASH_REMATCH[1]}" +%s) >= MIN_READY_SECONDS))
}

# has_started POD-JSON: whether spined has passed its startup probe. Such a member may vote even if it is not ready.
has_started() {
    local marker='"name":"spined","state":'
    [[ $1 == *"$marker"* && $(field started "${1##*"$marker"}") == true ]]
}

# Reads the StatefulSets into `sets`, and sets `versions`. Fails until they have this release's settings.
read_sets() {
    local name json
    versions=""
    for name in "${names[@]}"; do
        json=$(get "$APPS/statefulsets/$name") || return 1
        [ "$(field checksum/release "$json")" = "$RELEASE_CHECKSUM" ] || return 1
        [ "$(field generation "$json")" = "$(field observedGeneration "$json")" ] || return 1
        sets[$name]=$json
        versions+=" $(field resourceVersion "$json")"
    done
}

# Sorts the pods into `outdated` (highest ordinal first), `stopped` (outdated, and not running) and `unavailable`.
survey() {
    local name replicas wanted ordinal pod json revision
    pods=() outdated=() stopped=() unavailable=()
    for name in "${names[@]}"; do
        replicas=$(field replicas "${sets[$name]#*\"spec\":\{}") && wanted=$(field updateRevision "${sets[$name]}") &&
            read_template "$wanted" || return 1
        (($(field replicas "${sets[$name]##*\"status\":\{}") <= replicas)) || unavailable+=("the surplus pods of $name")
        for ((ordinal = replicas - 1; ordinal >= 0; ordinal--)); do
            pod=$name-$ordinal
            pods+=("$pod")
            if ! json=$(get "$CORE/pods/$pod" 2>/dev/null) || [[ $json == *'"deletionTimestamp":'* ]]; then
                unavailable+=("$pod")
                continue
            fi
            is_available "$json" || unavailable+=("$pod")
            revision=$(field controller-revision-hash "$json") && read_template "$revision" || return 1
            [ "${templates[$revision]}" != "${templates[$wanted]}" ] || continue
            uids[$pod]=$(field uid "$json")
            outdated+=("$pod")
            has_started "$json" || stopped+=("$pod")
        done
    done
}

# objection POD: prints why its member must not stop now, if so. A ready pod may have a replica that has fallen behind,
# and a member may have no pod.
objection() {
    local metrics pattern=$'\nspine_groups_blocking_restart ([1-9][0-9]*)'
    if ! metrics=$(curl --silent --fail --max-time 10 --noproxy '*' "http://$(host "$1"):2381/metrics"); then
        [ "${unavailable[*]}" = "$1" ] || echo "its metrics on port 2381 cannot be read"
    elif [[ $metrics =~ $pattern ]]; then
        echo "${BASH_REMATCH[1]} keyspaces or shards have an unhealthy replica, and would stop without it; see spinectl doctor"
    fi
}

# Replaces at most one pod. The API server also checks an eviction against the disruption budget, so a concurrent node
# drain cannot take a second member.
replace_one() {
    local pod options reason objections=""
    for pod in "${stopped[@]}"; do
        report "replacing $pod, which is outdated and not running"
        send DELETE "$CORE/pods/$pod" json "{\"preconditions\":{\"uid\":\"${uids[$pod]}\"}}"
        return
    done
    for pod in "${outdated[@]}"; do
        [[ ${#unavailable[@]} == 0 || ${unavailable[*]} == "$pod" ]] || continue
        reason=$(objection "$pod")
        if [ -n "$reason" ]; then
            objections=${objections:-"$pod: $reason"}
            continue
        fi
        report "replacing $pod, which is outdated"
        options="\"metadata\":{\"name\":\"$pod\"},\"deleteOptions\":{\"preconditions\":{\"uid\":\"${uids[$pod]}\"}}"
        send POST "$CORE/pods/$pod/eviction" json "{\"apiVersion\":\"policy/v1\",\"kind\":\"Eviction\",$options}"
        return
    done
    report "not replacing ${objections:-${outdated[*]}: waiting for ${unavailable[*]}}"
}

# Succeeds if every claim requests at least its size. A claim can grow only once it is bound, and never shrinks.
grow_claims() {
    local pod path json size current status=0
    for pod in "${pods[@]}"; do
        path=$CORE/persistentvolumeclaims/data-$pod
        size=${sizes[${pod%-*}]}
        if ! json=$(get "$path" 2>/dev/null) || [ "$(field phase "$json")" != Bound ]; then
            status=1
            continue
        fi
        current=$(field storage "${json#*\"requests\":}")
        (($(numfmt --from=auto "${current^}") < $(numfmt --from=auto "$size"))) || continue
        if send PATCH "$path" merge-patch+json "{\"spec\":{\"resources\":{\"requests\":{\"storage\":\"$size\"}}}}"; then
            log "growing data-$pod from $current to $size"
        else
            log "cannot grow data-$pod from $current to $size: check the quota, and allowVolumeExpansion in its storage class"
            status=1
        fi
    done
    return "$status"
}

rm -f "$DONE"
settled=""
while true; do
    if ! read_sets; then
        report "waiting for the StatefulSets of this release"
    elif [ "$versions" != "$settled" ] && survey; then
        grown=true
        grow_claims || grown=false
        if ((${#outdated[@]} > 0)); then
            rm -f "$DONE"
            replace_one
        elif ((${#unavailable[@]} > 0)); then
            report "waiting for ${unavailable[*]}"
        elif "$grown"; then
            report "all pods are up to date"
            touch "$DONE"
            settled=$versions
        fi
    fi
    pause 3
done
