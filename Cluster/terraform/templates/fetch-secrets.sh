#!/bin/bash
# Puts the member's certificates and its key for encryption at rest into /run/spine-secrets, which is in memory.
set -euo pipefail
umask 027
set -a
# shellcheck source=/dev/null
. /etc/spine/aws.env
set +a
SECRETS=/run/spine-secrets
WRAPPED=/var/lib/spine/encryption-key.kms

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

# The key is kept on the data volume, wrapped by KMS, so that it moves to the next instance.
if [ ! -e "$WRAPPED" ]; then
    if [ -e /var/lib/spine/data/keys ]; then
        echo "$WRAPPED is missing, so the data cannot be decrypted; replace the member" >&2
        exit 1
    fi
    aws kms generate-data-key-without-plaintext --key-id "$KMS_KEY" --key-spec AES_256 \
        --encryption-context "member=$MEMBER" --query CiphertextBlob --output text | base64 --decode >"$new/.wrapped"
    # The service user owns that directory, so root must not write through a link in it.
    install -m 600 "$new/.wrapped" "$WRAPPED.new"
    sync "$WRAPPED.new"
    mv --no-target-directory "$WRAPPED.new" "$WRAPPED"
    sync /var/lib/spine
fi
aws kms decrypt --key-id "$KMS_KEY" --ciphertext-blob "fileb://$WRAPPED" --encryption-context "member=$MEMBER" \
    --query Plaintext --output text >"$new/encryption-key"

chgrp spine "$new"/*
for file in "$new"/*; do
    cmp --silent "$file" "$SECRETS/${file##*/}" || mv "$file" "$SECRETS"
done
