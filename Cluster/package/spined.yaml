# Every flag of spined(1) is a key here. Changes take effect at the next start.
# As shipped, this is a cluster of one node that only this host can reach.
# Other hosts are served only once they are authenticated: see initial-root-password-file.
# For three zones with TLS, see /usr/share/doc/spine-record-store/operations/install.md.

# The name and the initial-cluster keys fix the cluster's identity at the first start.
name: default
data-dir: /var/lib/spine/data

listen-client-urls: http://localhost:2379
listen-peer-urls: http://localhost:2380
listen-fhir-urls: http://localhost:8080

# log-format: json
# log-level: info
