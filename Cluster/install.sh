# shellcheck shell=bash disable=SC2034
# Debian packages that the verbs need. Sourced by run and test.sh.

# shellcheck source=Cluster/progress.sh
. "$(dirname "${BASH_SOURCE[0]}")/progress.sh"

# The system's interpreter: Debian's python3-grpcio belongs to it and to no other.
PYTHON=/usr/bin/python3

BUILD_PACKAGES=(librocksdb-dev libjemalloc-dev libssl-dev libzstd-dev zlib1g-dev libexpat1-dev libzip-dev pkg-config g++ python3)
CLIENT_PACKAGES=(python3-grpcio)
POWER_PACKAGES=(fuse3 libfuse3-dev gcc libc6-dev)
BENCHMARK_PACKAGES=(etcd-server nghttp2-client strace valgrind)
RECOVERY_PACKAGES=(age zstd openssl etcd-client python3-boto3)
LAB_PACKAGES=(iproute2 nftables vde-switch vde-wirefilter iputils-ping strace gcc libc6-dev etcd-client)
CONSOLE_PACKAGES=(chromium chromium-driver python3-selenium)
NHS_PACKAGES=(openapi-specification python3-jsonschema python3-yaml)
PROFILE_PACKAGES=(linux-perf)
PACKAGING_PACKAGES=(binutils dpkg-dev patchelf python3)
PACKAGE_TEST_PACKAGES=("${PACKAGING_PACKAGES[@]}" fish lintian man-db mmdebstrap procps systemd-container zsh)
TEST_PACKAGES=("${POWER_PACKAGES[@]}" etcd-client etcd-server nghttp2-client strace openssl rocksdb-tools
    xz-utils curl iproute2 python3-grpcio python3-pytest python3-etcd3 python3-pip python3-jwt python3-cryptography
    protobuf-compiler-grpc python3-protobuf "${RECOVERY_PACKAGES[@]}")
# From conda-forge.
KUBERNETES_TOOLS=(kubernetes-helm=4.2.0 kubernetes-server=1.34.3 kubernetes-client=1.34.3)
SBOM_TOOLS=(syft=1.44.0)
WORKFLOW_TOOLS=(actionlint=1.7.12)
TERRAFORM_TOOLS=(opentofu=1.11.5 terraform-provider-aws=6.46.0)

# Prints those of its arguments that are not installed.
missing_packages() {
    local package
    for package in "$@"; do
        [ "$(dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null)" = installed ] ||
            echo "$package"
    done
}

# Installs what is missing, or ends with the command that would. apt-get's output is shown only if it fails.
install_packages() {
    local missing apt log code=0 become=()
    mapfile -t missing < <(missing_packages "$@")
    [ "${#missing[@]}" -gt 0 ] || return 0
    local install="apt-get install -y --no-install-recommends ${missing[*]}"
    if [ "$(id -u)" -ne 0 ]; then
        if sudo -n true 2>/dev/null </dev/null; then
            become=(sudo -n)
        else
            echo "Missing packages. Run: sudo apt-get update && sudo $install" >&2
            return 1
        fi
    fi
    apt=("${become[@]}" env DEBIAN_FRONTEND=noninteractive timeout 900 apt-get -q -o DPkg::Lock::Timeout=120)
    log="$(mktemp -d)"
    if [ -z "${PACKAGE_LISTS_UPDATED:-}" ]; then
        echo "Updating the package lists"
        # One unreachable repository fails the update, although the others may have all the packages.
        if with_progress "$log/update" "${apt[@]}" update; then
            PACKAGE_LISTS_UPDATED=1
        else
            echo "apt-get update failed; trying the existing package lists" >&2
        fi
    fi
    echo "Installing ${missing[*]}"
    if ! with_progress "$log/install" "${apt[@]}" install -y --no-install-recommends "${missing[@]}"; then
        [ -n "${PACKAGE_LISTS_UPDATED:-}" ] || tail -n 10 "$log/update" >&2
        tail -n 20 "$log/install" >&2
        echo "Could not install. Run: apt-get update && $install" >&2
        code=1
    fi
    rm -r "$log"
    return "$code"
}

# Installs PostgreSQL's programs without the system cluster that the package would create and start.
install_postgresql() {
    ! compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || return 0
    local setting=/etc/postgresql-common/createcluster.d/spine-record-store.conf code=0 become=()
    [ "$(id -u)" -eq 0 ] || become=(sudo -n)
    if ! echo 'create_main_cluster = false' | "${become[@]}" install -D -m 644 /dev/stdin "$setting"; then
        echo "Missing package. Run: sudo apt-get install postgresql (this also starts a system server)" >&2
        return 1
    fi
    install_packages postgresql || code=1
    "${become[@]}" rm "$setting"
    return "$code"
}

# Puts Debian's etcd in PATH, unless there is one. Installing its package would start a server.
unpack_etcd() {
    local place="$ROOT/.build/etcd"
    ! command -v etcd >/dev/null || return 0
    PATH="$PATH:$place/usr/bin"
    [ ! -x "$place/usr/bin/etcd" ] || return 0
    echo "Unpacking etcd-server into $place"
    rm -rf "$place"
    mkdir -p "$place"
    if ! (cd "$place" && timeout 900 apt-get -qq -o APT::Sandbox::User=root download etcd-server &&
        dpkg-deb --extract ./*.deb unpacked && mv unpacked/usr usr); then
        echo "Could not download etcd-server. Run apt-get update, or use --no-etcd" >&2
        return 1
    fi
}

# Unpacks Debian 13's etcd 3.5 into .build/etcd-3.5, for the benchmarks. It has package lists of its own, so that
# the system's sources stay as they are.
unpack_etcd_3_5() {
    local place="$ROOT/.build/etcd-3.5"
    [ ! -x "$place/usr/bin/etcd" ] || return 0
    echo "Unpacking Debian 13's etcd-server into $place"
    rm -rf "$place"
    mkdir -p "$place/apt/lists/partial"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main" \
        >"$place/apt/sources.list"
    local apt=(timeout 300 apt-get -qq -o "Dir::Etc::SourceList=$place/apt/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$place/apt/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$place/apt"
        -o Acquire::Languages=none -o APT::Sandbox::User=root)
    (cd "$place/apt" && "${apt[@]}" update && "${apt[@]}" download etcd-server &&
        dpkg-deb --extract ./*.deb unpacked && unpacked/usr/bin/etcd --version >/dev/null && mv unpacked/usr ..) &&
        rm -r "$place/apt"
}

# Puts conda-forge's S3 server into .build/minio, unless there is one. Fails without micromamba.
install_minio() {
    [ ! -x "$ROOT/.build/minio/bin/minio" ] && ! command -v minio >/dev/null || return 0
    command -v micromamba >/dev/null || return 1
    echo "Installing minio-server from conda-forge"
    mkdir -p "$ROOT/.build"
    with_progress "$ROOT/.build/install-minio.log" timeout 600 \
        micromamba create --yes --prefix "$ROOT/.build/minio" --override-channels --channel conda-forge minio-server
}

# install_conda NAME PACKAGE=VERSION...: puts them into .build/NAME, unless they are there. Fails without micromamba.
install_conda() {
    local place="$ROOT/.build/$1"
    shift
    [ "$(cat "$place/installed" 2>/dev/null)" != "$*" ] || return 0
    command -v micromamba >/dev/null || return 1
    echo "Installing $* from conda-forge"
    mkdir -p "$ROOT/.build"
    with_progress "$place.log" timeout 900 \
        micromamba create --yes --prefix "$place" --override-channels --channel conda-forge "$@" &&
        echo "$*" >"$place/installed"
}

# Unpacks a Debian package into .build/PACKAGE. Installing it would start a system service.
unpack_package() {
    local place="$ROOT/.build/$1"
    echo "Unpacking $1"
    mkdir -p "$place"
    (cd "$place" && with_progress download.log timeout 600 apt-get -q download "$1" &&
        dpkg-deb --extract "$1"_*.deb . && rm "$1"_*.deb)
}

# Unpacks Debian's Prometheus, unless there is one. conda-forge's package lacks promtool.
install_prometheus() {
    install_packages python3-yaml || return 1
    [ ! -x "$ROOT/.build/prometheus/usr/bin/promtool" ] && ! command -v promtool >/dev/null || return 0
    unpack_package prometheus
}

install_haproxy() {
    install_packages liblua5.3-0 libopentracing-c-wrapper0 || return 1
    [ -x "$ROOT/.build/haproxy/usr/sbin/haproxy" ] || unpack_package haproxy
}
