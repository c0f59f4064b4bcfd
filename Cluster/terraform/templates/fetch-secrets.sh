#!/bin/bash
# Puts the member's certificates, its key for encryption at rest and a founder's first password of root into
# /run/spine-secrets, which is in memory.
#
# This runs as root, but from spined's unit, whose HOME and working directory are on the volume that spined writes. The
# AWS CLI would load its configuration, aliases and Python modules from there. So the environment is dropped, and only
# the service user touches that volume.
set -euo pipefail
cd /
[ "${1:-}" = --clean ] || exec /usr/bin/env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$0" --clean
umask 027
set -a
# shellcheck source=/dev/null
. /etc/spine/aws.env
set +a
SECRETS=/run/spine-secrets
WRAPPED=/var/lib/spine/encryption-key.kms

# The time limit ends a read from something that is not a file.
as_spine() { timeout 60 setpriv --reuid spine --regid spine --clear-groups --no-new-privs "$@" 9<&-; }

install -d -m 750 -g spine "$SECRETS"
exec 9<"$SECRETS"
flock 9
new=$(mktemp --directory "$SECRETS/.new.XXXXXX")
trap 'rm -r "$new"' EXIT

# The secret is a gzipped tar file. Only these names are taken from it.
aws secretsmanager get-secret-value --secret-id "$TLS_SECRET" --query SecretBinary --output text |
    base64 --decode >"$new/.archive"
for file in ca.pem server.pem server-key.pem peer-ca.pem peer.pem peer-key.pem; do
    tar --extract --gzip --to-stdout --file "$new/.archive" "$file" >"$new/$file"
done

# Renewed certificates come without the password, which only the first start needs.
if grep --quiet '^"initial-root-password-file":' /etc/spine/spined.yaml; then
    if tar --list --gzip --file "$new/.archive" root-password >/dev/null 2>&1; then
        tar --extract --gzip --to-stdout --file "$new/.archive" root-password >"$new/root-password"
    elif as_spine test -e /var/lib/spine/data/origin; then
        sed --in-place '/^"initial-root-password-file":/d' /etc/spine/spined.yaml
        rm --force "$SECRETS/root-password"
    else
        echo "$TLS_SECRET has no file root-password, which a new cluster needs; store the secret again with it" >&2
        exit 1
    fi
fi

# The key is kept on the data volume, wrapped by KMS, so that it moves to the next instance.
if ! as_spine test -e "$WRAPPED"; then
    if as_spine test -e /var/lib/spine/data/keys; then
        echo "$WRAPPED is missing, so the data cannot be decrypted; replace the member" >&2
        exit 1
    fi
    aws kms generate-data-key-without-plaintext --key-id "$KMS_KEY" --key-spec AES_256 \
        --encryption-context "member=$MEMBER" --query CiphertextBlob --output text | base64 --decode >"$new/.wrapped"
    as_spine rm --force "$WRAPPED.new"
    as_spine dd of="$WRAPPED.new" conv=fsync status=none <"$new/.wrapped"
    # Never replaces a key, even if the test above failed for another reason.
    as_spine ln --no-target-directory "$WRAPPED.new" "$WRAPPED"
    as_spine rm "$WRAPPED.new"
    as_spine sync /var/lib/spine
fi
# KMS takes at most 6144 bytes.
as_spine head --bytes 6144 "$WRAPPED" >"$new/.wrapped"
aws kms decrypt --key-id "$KMS_KEY" --ciphertext-blob "fileb://$new/.wrapped" --encryption-context "member=$MEMBER" \
    --query Plaintext --output text >"$new/encryption-key"

chgrp spine "$new"/*
for file in "$new"/*; do
    cmp --silent "$file" "$SECRETS/${file##*/}" || mv "$file" "$SECRETS"
done
