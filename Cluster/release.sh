#!/usr/bin/env bash
# The verbs that turn the Debian packages in a directory into a release (docs/internals/releasing.md). None builds Swift.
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
[ -f "${packages[0]}" ] || fail "$dir has no package; run Cluster/run package --output $dir"
# The files that belong to a package, by the verb that makes each.
declare -A suffixes=([package]=deb [tarball]=tar.gz [image]=image.tar.gz [sbom]=spdx.json)
# The registry gets the images of this Debian release.
IMAGE_DEBIAN=13

# The version without the Debian release, such as 1.0.0 for 1.0.0+deb13.
release="$(for each in "${packages[@]}"; do dpkg-deb --field "$each" Version; done | sed 's/+deb[0-9]*$//' | sort -u)"
[[ "$release" != *$'\n'* ]] || fail "$dir has packages of several versions; run Cluster/run package --output with an empty directory"

# A verb writes $work/result, so that an interrupted run leaves no file that looks complete.
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
# Buildah needs no daemon, and with these options it also runs inside a container.
buildah=(buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs)

# needs VERB...: the files of $package.
needs() {
    local each file
    for each in "$@"; do
        file="${package%.deb}.${suffixes[$each]}"
        [ -f "$file" ] || fail "$dir has no ${file##*/}; run Cluster/run $each --dir $dir"
    done
}

keep_result() {
    mv "$work/result" "$dir/.partial"
    mv "$dir/.partial" "$dir/$1"
    echo "$dir/$1"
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

run_image() {
    [ "$(id -u)" -eq 0 ] || fail "needs root. With Docker, run instead: docker build --file Dockerfile $dir"
    install_packages buildah ca-certificates >&2
    [[ "$version" = *+deb* ]] || fail "$stem.deb is not for a Debian release; run Cluster/run package --debian $IMAGE_DEBIAN"
    mkdir "$work/context"
    cp "$package" "$work/context"
    "${buildah[@]}" build --isolation chroot --format docker ${base:+--from "$base"} --tag "$NAME" \
        --build-arg "DEBIAN=${version##*+deb}" \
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
    gzip -d <"$dir/$stem.${suffixes[image]}" >"$work/image.tar"
    SYFT_CHECK_FOR_APP_UPDATE=false syft scan "docker-archive:$work/image.tar" --source-name "$NAME" --source-version "$version" \
        --select-catalogers +swift-package-manager-cataloger --output "spdx-json=$work/result"
    grep -q 'pkg:swift/' "$work/result" || fail "syft found no Swift package in the image of $stem.deb; check its version"
}

# Prints SHA256SUMS, and sets `files` to the paths that it lists.
list_checksums() {
    local each
    files=()
    for package in "${packages[@]}"; do
        for each in package tarball image sbom; do
            [ ! -f "${package%.deb}.${suffixes[$each]}" ] || files+=("${package%.deb}.${suffixes[$each]}")
        done
    done
    (cd "$dir" && sha256sum -- "${files[@]##*/}")
}

run_publish() {
    local archive unpacked images=()
    [[ -n "$tag" && -n "$image" ]] || fail "--tag TAG and --image REGISTRY/NAME are required" 2
    [ "$tag" = "v$release" ] ||
        fail "the tag is $tag, but the package has version $release; set ProductVersion.number before tagging"
    for package in "${packages[@]}"; do
        needs tarball image sbom
        [[ "$package" != *"+deb${IMAGE_DEBIAN}_"*.deb ]] || images+=("${package%.deb}.${suffixes[image]}")
    done
    [ "${#images[@]}" -gt 0 ] || fail "$dir has no package for Debian $IMAGE_DEBIAN; run Cluster/run package --debian $IMAGE_DEBIAN"
    list_checksums >"$work/result"
    cmp -s "$work/result" "$dir/SHA256SUMS" || fail "SHA256SUMS does not match the files; run Cluster/run checksums --dir $dir"
    awk -v heading="## $release" '/^## / { inside = $0 == heading; next } inside' "$ROOT/CHANGELOG.md" >"$work/notes.md"
    [ -s "$work/notes.md" ] || fail "CHANGELOG.md has no section '## $release'"
    if [ "${#dry_run[@]}" -eq 0 ]; then
        [[ -n "${GH_TOKEN:-}" && -n "${GITHUB_ACTOR:-}" ]] || fail "set GH_TOKEN, and GITHUB_ACTOR to its user"
        install_packages gh buildah ca-certificates
        "${buildah[@]}" login --authfile "$work/auth.json" --username "$GITHUB_ACTOR" --password-stdin "${image%%/*}" <<<"$GH_TOKEN"
    fi
    # The images go first: that step can be repeated, and the release announces them. One tag lists every architecture.
    "${dry_run[@]}" "${buildah[@]}" manifest create release
    for archive in "${images[@]}"; do
        # Buildah fails on a compressed archive.
        unpacked="$work/$(basename "$archive" .gz)"
        gzip -d <"$archive" >"$unpacked"
        "${dry_run[@]}" "${buildah[@]}" manifest add release "docker-archive:$unpacked"
    done
    # Registries refuse capitals.
    "${dry_run[@]}" "${buildah[@]}" manifest push --all --authfile "$work/auth.json" release "docker://${image,,}:$release"
    cd "$ROOT"
    "${dry_run[@]}" gh release create "$tag" --verify-tag --title "$release" --notes-file "$work/notes.md" "${files[@]}" "$dir/SHA256SUMS"
}

case "$verb" in
publish) run_publish ;;
checksums)
    list_checksums >"$work/result"
    keep_result SHA256SUMS
    ;;
*)
    for package in "${packages[@]}"; do
        version="$(dpkg-deb --field "$package" Version)" stem="$(basename "$package" .deb)"
        "run_$verb"
        keep_result "$stem.${suffixes[$verb]}"
        rm -rf "${work:?}"/*
    done
    ;;
esac
