#!/usr/bin/env bash
# The verbs that turn the Debian package in a directory into a release (docs/internals/releasing.md). None builds Swift.
set -euo pipefail
umask 022

ROOT="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
NAME=spine-record-store
. "$ROOT/Cluster/install.sh"

verb="$1"
shift

fail() {
    echo "Cluster/run $verb: $1" >&2
    exit "${2:-1}"
}

dir="" base="" tag="" image="" dry_run=()
while [ $# -gt 0 ]; do
    case "$verb $1" in
    *" --dir") dir="${2:-}" ;;
    "image --base") base="${2:-}" ;;
    "publish --tag") tag="${2:-}" ;;
    "publish --image") image="${2:-}" ;;
    "publish --dry-run") dry_run=(echo "Would run:"); shift; continue ;;
    *) fail "unknown option '$1'" 2 ;;
    esac
    [ -n "${2:-}" ] || fail "$1 needs a value" 2
    shift 2
done
[ -n "$dir" ] || fail "--dir DIR is required" 2
dir="$(realpath -m -- "$dir")"
packages=("$dir/$NAME"_*.deb)
package="${packages[0]}"
[[ "${#packages[@]}" = 1 && -f "$package" ]] ||
    fail "$dir must hold exactly one package; run Cluster/run package --output with an empty directory"
version="$(dpkg-deb --field "$package" Version)"
stem="$(basename "$package" .deb)"
# The files of a release, by the verb that makes each.
declare -A files=([package]="$stem.deb" [tarball]="$stem.tar.gz" [image]="$stem.image.tar.gz" [sbom]="$stem.spdx.json"
    [checksums]=SHA256SUMS)

# A verb writes $work/result, so that an interrupted run leaves no file that looks complete.
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

needs() {
    local each
    for each in "$@"; do
        [ -f "$dir/${files[$each]}" ] || fail "$dir has no ${files[$each]}; run Cluster/run $each --dir $dir"
    done
}

run_tarball() {
    dpkg-deb --extract "$package" "$work/unpacked"
    mv "$work/unpacked/usr" "$work/$stem"
    rm -r "$work/$stem/share/lintian"
    install -m 644 -D -t "$work/$stem/share/doc/$NAME/examples" "$ROOT"/Cluster/package/spined.{yaml,service}
    dpkg-deb --field "$package" Depends | sed 's/^adduser, //' >"$work/$stem/DEPENDS"
    tar --create --directory "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="$work/$stem/bin/spined" "$stem" |
        gzip -n >"$work/result"
}

# Buildah needs no daemon, and with these options it also runs inside a container.
run_image() {
    [ "$(id -u)" -eq 0 ] || fail "needs root. With Docker, run instead: docker build --file Dockerfile $dir"
    install_packages buildah ca-certificates >&2
    local buildah=(buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs)
    mkdir "$work/context"
    cp "$package" "$work/context"
    "${buildah[@]}" build --isolation chroot --format docker ${base:+--from "$base"} --tag "$NAME" \
        --label "org.opencontainers.image.version=$version" --file "$ROOT/Dockerfile" "$work/context" >&2
    "${buildah[@]}" run --isolation chroot "$("${buildah[@]}" from --pull-never "localhost/$NAME")" spined --version >&2
    "${buildah[@]}" push --quiet "localhost/$NAME" "docker-archive:$work/image.tar:$NAME:${version//[~+:]/-}"
    gzip -n <"$work/image.tar" >"$work/result"
}

# The image has the package, its list of Swift packages, and the system libraries that it needs.
run_sbom() {
    needs image
    PATH="$PATH:$ROOT/.build/syft/bin"
    command -v syft >/dev/null || install_conda syft "${SBOM_TOOLS[@]}" >&2 ||
        fail "needs syft in PATH, or micromamba to install it (see .build/syft.log if that failed)"
    gzip -d <"$dir/${files[image]}" >"$work/image.tar"
    SYFT_CHECK_FOR_APP_UPDATE=false syft scan "docker-archive:$work/image.tar" --source-name "$NAME" --source-version "$version" \
        --select-catalogers +swift-package-manager-cataloger --output "spdx-json=$work/result"
    grep -q 'pkg:swift/' "$work/result" || fail "syft found no Swift package in ${files[image]}; check its version"
}

run_checksums() {
    local each present=()
    for each in package tarball image sbom; do
        [ ! -f "$dir/${files[$each]}" ] || present+=("${files[$each]}")
    done
    (cd "$dir" && sha256sum -- "${present[@]}") >"$work/result"
}

run_publish() {
    [[ -n "$tag" && -n "$image" ]] || fail "--tag TAG and --image REGISTRY/NAME are required" 2
    [ "$tag" = "v$version" ] ||
        fail "the tag is $tag, but the package has version $version; set ProductVersion.number before tagging"
    needs tarball image sbom checksums
    run_checksums
    cmp -s "$work/result" "$dir/SHA256SUMS" || fail "SHA256SUMS does not match the files; run Cluster/run checksums --dir $dir"
    awk -v heading="## $version" '/^## / { inside = $0 == heading; next } inside' "$ROOT/CHANGELOG.md" >"$work/notes.md"
    [ -s "$work/notes.md" ] || fail "CHANGELOG.md has no section '## $version'"
    if [ "${#dry_run[@]}" -eq 0 ]; then
        [[ -n "${GH_TOKEN:-}" && -n "${GITHUB_ACTOR:-}" ]] || fail "set GH_TOKEN, and GITHUB_ACTOR to its user"
        install_packages gh skopeo ca-certificates
        skopeo login --authfile "$work/auth.json" --username "$GITHUB_ACTOR" --password-stdin "${image%%/*}" <<<"$GH_TOKEN"
    fi
    # The image goes first: that step can be repeated, and the release announces it. Registries refuse capitals.
    "${dry_run[@]}" skopeo copy --authfile "$work/auth.json" "docker-archive:$dir/${files[image]}" "docker://${image,,}:$version"
    cd "$ROOT"
    "${dry_run[@]}" gh release create "$tag" --verify-tag --title "$version" --notes-file "$work/notes.md" "${files[@]/#/"$dir"/}"
}

"run_$verb"
if [ "$verb" != publish ]; then
    mv "$work/result" "$dir/.partial"
    mv "$dir/.partial" "$dir/${files[$verb]}"
    echo "$dir/${files[$verb]}"
fi
