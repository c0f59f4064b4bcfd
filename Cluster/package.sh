#!/usr/bin/env bash
# Builds the Debian package from spined and spinectl as they were built, and prints its path last.
# The programs also run from the directory that `dpkg-deb -x` makes.
set -euo pipefail
umask 022

ROOT="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)"
FILES="$ROOT/Cluster/package"
NAME=spine-record-store
MAINTAINER="${SPINE_PACKAGE_MAINTAINER:-Spine record store maintainers <maintainers@spine-record-store.invalid>}"
PROGRAMS=(spined spinectl)
. "$ROOT/Cluster/install.sh"

fail() {
    echo "Cluster/package.sh: $1" >&2
    exit "${2:-1}"
}

bin="" output="" version="" debian=""
while [ $# -gt 0 ]; do
    [ -n "${2:-}" ] || fail "$1 needs a value" 2
    case "$1" in
    --bin) bin="$2" ;;
    --output) output="$2" ;;
    --version) version="$2" ;;
    --debian) debian="$2" ;;
    *) fail "unknown option '$1'" 2 ;;
    esac
    shift 2
done
[[ -n "$bin" && -n "$output" ]] || fail "usage: Cluster/package.sh --bin DIR --output DIR [--version VERSION] [--debian 13]" 2
bin="$(realpath -m -- "$bin")"
for program in "${PROGRAMS[@]}"; do
    [ -x "$bin/$program" ] || fail "--bin: $bin has no $program"
done
! grep -qF SwiftOnoneSupport "$bin/spined" ||
    echo "Cluster/package.sh: warning: $bin is not a release build, so this package is not for production" >&2
install_packages "${PACKAGING_PACKAGES[@]}" >&2
mkdir -p -- "$output"
output="$(realpath -- "$output")"

# Every timestamp in the package is that of the commit, so that the same binaries give the same package.
SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(git -C "$ROOT" log -1 --format=%ct 2>/dev/null || date +%s)}"
export SOURCE_DATE_EPOCH
# shellcheck source=/dev/null
system="$(. /etc/os-release && [ "$ID" = debian ] && echo "${VERSION_ID:-}")" || true
if [ "${debian:-$system}" != "$system" ]; then
    work="$(realpath "$(mktemp -d)")"
    trap 'rm -rf "$work"' EXIT
    echo "Linking the programs for Debian $debian" >&2
    "$ROOT/Cluster/in-debian.sh" "$debian" "$work" "$ROOT/Cluster/relink.sh" "$bin" "$work/bin" "${PROGRAMS[@]}"
    target="$("$ROOT/Cluster/in-debian.sh" "$debian" "$work" \
        "$ROOT/Cluster/package.sh" --bin "$work/bin" --output "$work" ${version:+--version "$version"})"
    mv "$target" "$output/.partial"
    mv "$output/.partial" "$output/${target##*/}"
    echo "$output/${target##*/}"
    exit
fi
if [ -z "$version" ]; then
    # 0.6.0-dev becomes 0.6.0~dev.TIME, which sorts before 0.6.0 and after earlier commits.
    version="$("$bin/spinectl" --version | awk '{ print $2 }')"
    [[ "$version" != *-* ]] || version="${version//-/\~}.$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S)"
fi
# apt then replaces the package for Debian 12 with that for Debian 13.
version+="${system:++deb$system}"
dpkg --validate-version "$version" || fail "--version: '$version' is not a Debian version" 2
architecture="$(dpkg --print-architecture)"

work="$(mktemp -d)"
target="$output/${NAME}_${version}_$architecture.deb"
trap 'rm -rf "$work" "$target.partial"' EXIT
# dpkg-shlibdeps expects the layout of a source package.
tree="$work/debian/$NAME"
private="$tree/usr/lib/$NAME"
doc="$tree/usr/share/doc/$NAME"
mkdir -p "$tree/DEBIAN" "$tree/usr/bin" "$doc"

# copy_stripped FROM TO RUNPATH. Stripping comes first: strip can damage a file that patchelf has rewritten.
copy_stripped() {
    strip --strip-unneeded --remove-section=.comment -o "$2" "$1"
    if [ -n "$3" ]; then patchelf --set-rpath "$3" "$2"; else patchelf --remove-rpath "$2"; fi
}

# Cluster/run links the Swift runtime into the programs. Those of a plain `swift build` load it, and the package then has
# every library that they load from the directory of libswiftCore.
add_programs() {
    local program library libraries search_path=
    libraries_of_package=()
    libraries="$(ldd "${PROGRAMS[@]/#/$bin/}" | sed -n 's/^.* => \(.*\) (0x.*$/\1/p' | sort -u)"
    if runtime="$(grep -m1 '/libswiftCore\.so$' <<<"$libraries")"; then
        runtime="${runtime%/*}" search_path="\$ORIGIN/../lib/$NAME"
    else
        ! ldd "${PROGRAMS[@]/#/$bin/}" | grep -F 'not found' >&2 || fail "the programs in $bin need libraries that are missing"
        command -v swiftc >/dev/null || fail "swiftc is not in PATH, and the package needs its toolchain's licence and version"
        runtime="$(swiftc -print-target-info | sed -n 's|.*"runtimeResourcePath": "\(.*\)".*|\1|p')/linux"
    fi
    for program in "${PROGRAMS[@]}"; do
        copy_stripped "$bin/$program" "$tree/usr/bin/$program" "$search_path"
    done
    while read -r library; do
        [ "$(dirname "$library")" = "$runtime" ] || continue
        mkdir -p "$private"
        copy_stripped "$library" "$private/${library##*/}" "\$ORIGIN"
        libraries_of_package+=("$private/${library##*/}")
        chmod 644 "$private/${library##*/}"
    done <<<"$libraries"
    chmod 755 "$tree"/usr/bin/*
}

add_documentation() {
    local program share="$tree/usr/share"
    mkdir -p "$share"/{man/man1,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
    for program in "${PROGRAMS[@]}"; do
        "$PYTHON" "$FILES/manual_pages.py" "$tree/usr/bin/$program" --version "$version" --output "$share/man/man1"
        "$tree/usr/bin/$program" --generate-completion-script bash | sed '1{/^#!/d}' \
            >"$share/bash-completion/completions/$program"
        "$tree/usr/bin/$program" --generate-completion-script zsh >"$share/zsh/vendor-completions/_$program"
        "$tree/usr/bin/$program" --generate-completion-script fish >"$share/fish/vendor_completions.d/$program.fish"
    done
    # Each build directory has its own copy of the dependencies.
    local checkouts="$ROOT/.build/checkouts"
    [ -d "$checkouts" ] || [ ! -d "$ROOT/.build/quick/checkouts" ] || checkouts="$ROOT/.build/quick/checkouts"
    "$PYTHON" "$FILES/notices.py" "$checkouts" "$runtime/../../../share/swift/LICENSE.txt" \
        >"$doc/THIRD-PARTY-NOTICES"
    mkdir "$share/$NAME"
    "$PYTHON" "$FILES/components.py" "$ROOT/Package.resolved" "$runtime/../../../bin/swiftc" >"$share/$NAME/Package.resolved"
    install -m 644 "$FILES/debian/copyright" "$doc/copyright"
    install -m 644 "$ROOT/CHANGELOG.md" "$doc/NEWS"
    install -m 644 "$ROOT"/docs/operations/*.md -D -t "$doc/operations"
    install -m 644 "$ROOT"/docs/reference/*.md -D -t "$doc/reference"
    printf '%s (%s) unstable; urgency=medium\n\n  * See NEWS.gz.\n\n -- %s  %s\n' \
        "$NAME" "$version" "$MAINTAINER" "$(date -u -R -d "@$SOURCE_DATE_EPOCH")" >"$doc/changelog"
    gzip -9n "$share"/man/man1/* "$doc"/{changelog,NEWS,THIRD-PARTY-NOTICES}
}

add_service() {
    install -D -m 644 "$FILES/spined.service" "$tree/lib/systemd/system/spined.service"
    install -D -m 644 "$FILES/spined.yaml" "$tree/etc/spine/spined.yaml"
    install -D -m 644 "$FILES/debian/lintian-overrides" "$tree/usr/share/lintian/overrides/$NAME"
    install -m 755 "$FILES"/debian/{postinst,prerm,postrm} "$tree/DEBIAN"
    echo /etc/spine/spined.yaml >"$tree/DEBIAN/conffiles"
}

add_protos() {
    (cd "$ROOT/Sources/Platform/WireProtocol/Protos" &&
        find . -name '*.proto' -print0 | xargs -0 -I{} install -D -m 644 {} "$tree/usr/share/$NAME/proto/{}")
}

add_control() {
    local depends
    printf 'Source: %s\n\nPackage: %s\nArchitecture: any\n' "$NAME" "$NAME" >"$work/debian/control"
    # It warns of each private library, because their names have no version.
    depends="$(cd "$work" && dpkg-shlibdeps -O -l"$private" "$tree"/usr/bin/* "${libraries_of_package[@]}" 2>"$work/shlibdeps.log")" ||
        fail "dpkg-shlibdeps failed: $(tail -n 5 "$work/shlibdeps.log")"
    cat - "$FILES/debian/control" >"$tree/DEBIAN/control" <<CONTROL
Package: $NAME
Version: $version
Architecture: $architecture
Maintainer: $MAINTAINER
Installed-Size: $(du -sk --apparent-size "$tree" | cut -f1)
Depends: adduser, ${depends#shlibs:Depends=}
CONTROL
    (cd "$tree" && find lib usr -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum >DEBIAN/md5sums)
}

add_programs
add_documentation
add_service
add_protos
add_control
dpkg-deb --root-owner-group -Zgzip -z6 --build "$tree" "$target.partial" >/dev/null
mv "$target.partial" "$target"
echo "$target"
