import NodeRuntime

extension Spined {
    static let optionSections: [OptionSection] = [
        .common(
            "config-file name data-dir zone listen-client-urls advertise-client-urls listen-fhir-urls listen-metrics-urls"
        ),
        OptionSection(
            "Cluster",
            "listen-peer-urls initial-* heartbeat-interval election-timeout leader-lease-drift-ppm max-cluster-level no-self-rebuild shutdown-delay"
        ),
        OptionSection(
            "Client TLS", "cert-file key-file trusted-ca-file client-* cipher-suites tls-*"),
        OptionSection(
            "Peer TLS", "peer-cert-* peer-key-file peer-trusted-ca-file peer-client-* peer-crl-file"
        ),
        OptionSection(
            "Access", "insecure auth-token-ttl disable-console console-hosts host-whitelist"),
        OptionSection("Encryption", "encryption-* allow-unencrypted"),
        OptionSection(
            "FHIR token",
            "fhir-jwks* fhir-issuer* fhir-audience fhir-authorization-endpoint fhir-token-endpoint fhir-smart-capabilities"
        ),
        OptionSection(
            "Machine",
            "cores memory-bytes cache-bytes memtable-bytes request-memory-bytes direct-reads read-threads scan-threads apply-threads prefetch-threads compaction-threads grpc-loops fhir-loops peer-loops"
        ),
        OptionSection("FHIR", "fhir-* document-grace"),
        OptionSection("NHS", "pds-* eps-* scr-* nrl-* ods-*"),
        OptionSection(
            "Storage and limit",
            "quota-backend-bytes disk-reserve-bytes max-* auto-compaction-* log-bytes-kept corrupt-check-time scrub-bytes-per-second"
        ),
        OptionSection(
            "Log and trace",
            "log-level log-format logger request-log slow-request-duration otlp-* trace-*"),
        OptionSection("Other", "watch-progress-notify-interval measure-idle-groups version help"),
    ]
}
