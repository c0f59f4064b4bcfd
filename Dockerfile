# The container image: the Debian package on its Debian release (docs/operations/install.md).
#
#   Cluster/run package --output dist --debian 13
#   docker build --tag spine-record-store --file Dockerfile dist
ARG DEBIAN=13
FROM debian:${DEBIAN}-slim

# The Helm chart's scripts need bash and curl. The user is created first, so that its ID is the same in every image.
RUN --mount=type=bind,target=/packages \
    set -eu; \
    . /etc/os-release; \
    set -- /packages/spine-record-store_*+deb"$VERSION_ID"_"$(dpkg --print-architecture)".deb; \
    [ "$#" = 1 ] && [ -f "$1" ] || { echo "the build context must hold exactly one package for Debian $VERSION_ID; the build argument DEBIAN chooses the release" >&2; exit 1; }; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends passwd; \
    groupadd --gid 10001 spine; \
    useradd --uid 10001 --gid 10001 --home-dir /var/lib/spine --no-create-home --shell /usr/sbin/nologin spine; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends bash ca-certificates curl "$1"; \
    rm -rf /var/lib/apt/lists/*

USER 10001:10001
WORKDIR /var/lib/spine
VOLUME /var/lib/spine
EXPOSE 2379 2380 8080
ENTRYPOINT ["/usr/bin/spined"]
CMD ["--config-file", "/etc/spine/spined.yaml"]
