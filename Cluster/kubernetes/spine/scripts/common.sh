# shellcheck shell=bash disable=SC2034
# Shared by the chart's scripts. The image has no jq, so JSON is read with regular expressions; every value that they
# extract is a name, a URL or a number.

# The first three pods found the cluster, and scaling never removes them.
FOUNDERS=3
PODS_MAX=9
STORAGE_PODS_MAX=55
# While the first file exists, manage.sh keeps root's password in the second.
ROOT_REQUEST=/run/spine/needs-root-password
ROOT_PASSWORD=/run/spine/root-password
ACCOUNT=/var/run/secrets/kubernetes.io/serviceaccount

log() { echo "${0##*/}: $*" >&2; }

# As process 1, bash ignores SIGTERM without a trap, and runs a trap only between commands or in `wait`.
trap 'exit 143' TERM
pause() {
    sleep "$1" &
    wait $!
}

# These take a pod's name.
is_storage() { [ "${1%-*}" = "$CLUSTER-storage" ]; }
is_founder() { ! is_storage "$1" && ((${1##*-} < FOUNDERS)); }
host() { if is_storage "$1"; then echo "$1.$CLUSTER-storage.${PEER_DOMAIN#*.}"; else echo "$1.$PEER_DOMAIN"; fi; }
peer_url() { echo "$SCHEME://$(host "$1"):2380"; }
pod_exists() { getent hosts "$(host "$1")" >/dev/null; }

# field NAME JSON: prints the first string or number with that key, or the first string of an array.
field() {
    local pattern="\"${1//./\\.}\": *\\[?\"?([^\",}[:space:]]+)"
    [[ $2 =~ $pattern ]] && echo "${BASH_REMATCH[1]}"
}

# kubernetes PATH [CURL-OPTION...]: calls the Kubernetes API as the pod's service account.
kubernetes() {
    local host=$KUBERNETES_SERVICE_HOST
    [[ $host != *:* ]] || host="[$host]"
    curl --silent --show-error --fail --max-time 10 --noproxy '*' --cacert "$ACCOUNT/ca.crt" \
        --header @<(echo "Authorization: Bearer $(<"$ACCOUNT/token")") \
        "${@:2}" "https://$host:$KUBERNETES_SERVICE_PORT$1"
}

# Prints the number of pods that the StatefulSet should have.
desired_replicas() {
    local scale pattern='"spec":\{"replicas":([0-9]+)'
    scale=$(kubernetes "/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$CLUSTER/scale") || return 1
    # Kubernetes omits a zero.
    if [[ ${scale//[[:space:]]/} =~ $pattern ]]; then echo "${BASH_REMATCH[1]}"; else echo 0; fi
}

# members_kept STATEFULSET: prints the lowest ordinal whose member is surplus, and is to be removed.
members_kept() {
    local count
    if is_storage "$1-0"; then
        count=$(kubernetes "/api/v1/namespaces/$NAMESPACE/configmaps/$1") && count=$(field members "$count") || return 1
        [ "$count" != unmanaged ] || count=$STORAGE_PODS_MAX
    else
        count=$(desired_replicas) || return 1
        # Fewer than three replicas only stops pods.
        ((count >= FOUNDERS)) || count=$PODS_MAX
    fi
    echo "$count"
}

# password root|operator [DIRECTORY]: prints it without the byte order mark and spaces that an editor may add.
password() {
    local text
    text=$(<"${2:-/etc/spine/auth}/$1-password")
    read -r text <<<"${text#$'\xef\xbb\xbf'}"
    echo "${text%$'\r'}"
}

# ctl_as root|operator ARGUMENT...: runs spinectl. The first endpoint varies, so that a retry can avoid a member that
# is cut off.
ctl_as() {
    local role=$1 user=root first=$RANDOM endpoints="" options=() ordinal i
    shift
    for ((i = 0; i < PODS_MAX; i++)); do
        ordinal=$(((first + i) % PODS_MAX))
        if ((ordinal < FOUNDERS)) || pod_exists "$CLUSTER-$ordinal"; then
            endpoints+=",$SCHEME://$CLUSTER-$ordinal.$PEER_DOMAIN:2379"
        fi
    done
    options=(--endpoints "${endpoints#,}")
    [ "$SCHEME" = http ] || options+=(--cacert /etc/spine/ca/ca.crt)
    [ ! -d /etc/spine/admin ] || options+=(--cert /etc/spine/admin/tls.crt --key /etc/spine/admin/tls.key)
    if [ -d /etc/spine/auth ]; then
        [ "$role" = root ] || user=kubernetes-operator
        spinectl "$@" "${options[@]}" --credentials <(echo "$user:$(password "$role")")
    else
        spinectl "$@" "${options[@]}"
    fi
}

# Prints "ID STATUS PEER-URL" for each member.
members() {
    local json row
    json=$(ctl_as operator member list --output json) || return 1
    json=${json//[[:space:]\\]/}
    while read -r row; do
        echo "$(field id "$row") $(field status "$row") $(field peers "$row")"
    done <<<"${json//\},\{/$'\n'}"
}
