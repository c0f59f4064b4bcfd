#!/usr/bin/env bash
# in-debian.sh VERSION DIRECTORY COMMAND...: runs a command in a chroot of that Debian release, which has the packages
# for building. It has the Swift toolchain, sees the checkout at its usual path, and can write to DIRECTORY.
set -euo pipefail

ROOT="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)"
. "$ROOT/Cluster/install.sh"

fail() {
    echo "Cluster/in-debian.sh: $1" >&2
    exit 1
}

[ "$1" = 13 ] || fail "there is a chroot only for Debian 13, not for '$1'; build on that system instead"
[ "$(id -u)" -eq 0 ] || fail "a chroot of Debian $1 needs root; without it, build on that system"
command -v swiftc >/dev/null || fail "swiftc is not in PATH"
toolchain="$(swiftc -print-target-info | sed -n 's|.*"runtimeResourcePath": "\(.*\)/lib/swift".*|\1|p')"
place="$ROOT/.build/debian-$1" directory="$(realpath -- "$2")"
shift 2
# The last five are for the toolchain.
packages="${BUILD_PACKAGES[*]} ${PACKAGING_PACKAGES[*]} libcurl4t64 libedit2 libncurses6 libsqlite3-0 libxml2"

mkdir -p "$ROOT/.build"
{
    flock 9
    if [ "$(cat "$place/installed" 2>/dev/null)" != "$packages" ]; then
        install_packages mmdebstrap debian-archive-keyring
        echo "Creating $place"
        rm -rf --one-file-system "$place"
        with_progress "$place.log" timeout 1800 unshare --mount \
            mmdebstrap --variant=apt --include="$packages" trixie "$place" http://deb.debian.org/debian ||
            fail "mmdebstrap failed: $(tail -n 5 "$place.log")"
        echo "$packages" >"$place/installed"
    fi
} >&2 9>"$place.lock"

# bind MODE FROM TO. The mounts exist only in the command's namespace.
bind() { mkdir -p "$place$3" && mount --bind -o "$1" "$2" "$place$3"; }

enter() {
    local part
    # The toolchain may be in /usr, whose other libraries and headers must stay out.
    for part in bin lib/{clang,swift,swift_static} {libexec,share}/swift; do
        bind ro "$toolchain/$part" "/opt/toolchain/$part"
    done
    bind ro "$ROOT" "$ROOT"
    bind rw "$directory" "$directory"
    mount -t proc proc "$place/proc"
    mount -t tmpfs tmpfs "$place/dev/shm"
    exec chroot "$place" env -C "$directory" -u TMPDIR HOME=/root LC_ALL=C.UTF-8 PATH=/usr/sbin:/usr/bin:/opt/toolchain/bin "$@"
}

exec unshare --mount --pid --fork --kill-child bash -euc \
    "$(declare -p ROOT place directory toolchain; declare -f bind enter); enter \"\$@\"" bash "$@"
