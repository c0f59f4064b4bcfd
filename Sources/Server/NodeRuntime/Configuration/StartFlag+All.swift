/// Every flag of etcd 3.4, and those of later ones that are met: kubeadm's, and what must not be passed over.
extension StartFlag {
    package static let etcds: [StartFlag] = [
        served, servedBooleans, storage, clustering, security, users, monitoring, tuning, proxy,
    ].flatMap(\.self)

    /// Flags that etcd does not have, and that are written as etcd's are.
    private static let own: [StartFlag] = [
        "direct-reads", "fhir-referential-integrity", "disable-console", "no-self-rebuild",
        "insecure", "sandbox", "allow-unencrypted",
    ].map {
        StartFlag($0, isBoolean: true, .served)
    }

    static let all = Dictionary(uniqueKeysWithValues: (etcds + own).map { ($0.name, $0) })

    private static let served: [StartFlag] =
        [
            "name", "data-dir", "heartbeat-interval", "election-timeout", "listen-peer-urls",
            "listen-client-urls", "listen-metrics-urls", "quota-backend-bytes", "max-txn-ops",
            "max-request-bytes", "initial-advertise-peer-urls", "initial-cluster",
            "initial-cluster-state", "initial-cluster-token", "advertise-client-urls",
            "auto-compaction-retention", "auto-compaction-mode", "cert-file", "key-file",
            "trusted-ca-file", "peer-cert-file", "peer-key-file", "peer-trusted-ca-file",
            "client-crl-file", "peer-crl-file", "client-cert-allowed-hostname",
            "peer-cert-allowed-hostname", "peer-cert-allowed-cn", "cipher-suites",
            "tls-min-version", "tls-max-version",
            "experimental-watch-progress-notify-interval", "watch-progress-notify-interval",
            "experimental-corrupt-check-time", "corrupt-check-time",
            "config-file", "log-format", "log-level", "logger", "host-whitelist",
        ].map { StartFlag($0, .served) }
    private static let servedBooleans: [StartFlag] = [
        StartFlag("client-cert-auth", isBoolean: true, .served),
        StartFlag("peer-client-cert-auth", isBoolean: true, .served),
    ]

    private static let storage: [StartFlag] = [
        StartFlag("wal-dir", .refused(as: [""], "the log is always stored in --data-dir")),
        StartFlag(
            "force-new-cluster", isBoolean: true,
            .refused(
                as: ["false"],
                "restore a recovery point into a new cluster (spinectl backup restore)")),
        StartFlag(
            "unsafe-no-fsync", isBoolean: true,
            .refused(as: ["false"], "writes are always synced before they are acknowledged")),
    ]

    private static let clustering: [StartFlag] = [
        StartFlag("discovery", .refused(as: [""], initialCluster)),
        StartFlag("discovery-srv", .refused(as: [""], initialCluster)),
        StartFlag("discovery-srv-name", .refused(as: [""], initialCluster)),
        StartFlag("discovery-proxy", .refused(as: [""], initialCluster)),
        StartFlag("discovery-fallback", .idle("there is no discovery")),
        StartFlag(
            "strict-reconfig-check", isBoolean: true,
            .refused(
                as: ["true"], "a membership change that would lose the quorum is always refused")),
        StartFlag("pre-vote", isBoolean: true, .idle(as: ["true"], "pre-vote is always on")),
        StartFlag("enable-v2", isBoolean: true, .refused(as: ["false"], "there is no v2 API")),
        StartFlag("experimental-enable-v2v3", .refused(as: [""], "there is no v2 API")),
        StartFlag(
            "enable-grpc-gateway", isBoolean: true,
            .refused(as: ["true"], "the JSON gateway is always served")),
        StartFlag(
            "listen-client-http-urls",
            .refused(as: [""], "--listen-client-urls also serves HTTP/1.1")),
    ]
    private static let initialCluster = "name the members with --initial-cluster"

    private static let security: [StartFlag] = [
        StartFlag(
            "experimental-peer-skip-client-san-verification", isBoolean: true,
            .refused(as: ["true"], "a peer's certificate is checked against its peer URLs instead")),
        StartFlag("auto-tls", isBoolean: true, .refused(as: ["false"], certificates)),
        StartFlag("peer-auto-tls", isBoolean: true, .refused(as: ["false"], certificates)),
        StartFlag("self-signed-cert-validity", .idle(as: ["1"], certificates)),
        StartFlag("cors", .idle("cross-origin requests to the client port are always refused")),
    ]
    private static let certificates = "give certificates with --cert-file and --peer-cert-file"

    private static let users: [StartFlag] = [
        StartFlag(
            "auth-token", .idle(as: ["", "simple"], "tokens are signed with the cluster's own key")),
        StartFlag("auth-token-ttl", .served),
        StartFlag("bcrypt-cost", .idle("passwords are hashed with scrypt")),
    ]

    private static let monitoring: [StartFlag] = [
        StartFlag("metrics", .idle(as: ["extensive"], "histograms are always exported")),
        StartFlag(
            "enable-pprof", isBoolean: true,
            .idle(as: ["false"], "Cluster/run flame-graph shows where time is spent")),
        StartFlag(
            "log-outputs", .idle(as: ["default", "stderr"], "the log goes to standard error")),
        StartFlag("log-package-levels", .idle(as: [""], log)),
        StartFlag("debug", isBoolean: true, .idle(as: ["false"], log)),
    ]
    private static let log = "use --log-level"

    /// What only says how etcd goes about its work.
    private static let tuning: [StartFlag] = [
        StartFlag("snapshot-count", .idle(trimming)),
        StartFlag("max-snapshots", .idle(trimming)),
        StartFlag("max-wals", .idle(trimming)),
        StartFlag("backend-batch-interval", .idle(engine)),
        StartFlag("backend-batch-limit", .idle(engine)),
        StartFlag("experimental-backend-bbolt-freelist-type", .idle(engine)),
        StartFlag("experimental-compaction-batch-limit", .idle(engine)),
        StartFlag(
            "initial-election-tick-advance", isBoolean: true,
            .idle(as: ["false"], "a starting member always waits a full election timeout")),
        StartFlag(
            "max-concurrent-streams",
            .idle("the limit is fixed at 4096 concurrent calls per connection")),
        StartFlag("grpc-keepalive-min-time", .idle(pings)),
        StartFlag("grpc-keepalive-interval", .idle(pings)),
        StartFlag("grpc-keepalive-timeout", .idle(pings)),
        StartFlag(
            "experimental-initial-corrupt-check", isBoolean: true, .idle(as: ["false"], digests)),
        StartFlag(
            "feature-gates",
            .idle(as: [""], "there are no feature gates; to detect corruption, \(digests)")),
        StartFlag(
            "experimental-enable-lease-checkpoint", isBoolean: true,
            .idle("see docs/client/leases.md for how a leader change affects leases")),
        StartFlag(
            "experimental-warning-apply-duration", .idle("apply durations are exported as metrics")),
    ]
    private static let trimming = "the log is truncated by size; use --log-bytes-kept"
    private static let engine = "the storage engine is RocksDB, not bbolt"
    private static let pings =
        "a client is pinged after 120 s of silence, and disconnected 20 s later"
    private static let digests =
        "members compare their data continuously (docs/operations/integrity.md)"

    private static let proxy: [StartFlag] = [
        StartFlag("proxy", .refused(as: ["off"], "there is no proxy")),
        StartFlag("proxy-failure-wait", .idle("there is no proxy")),
        StartFlag("proxy-refresh-interval", .idle("there is no proxy")),
        StartFlag("proxy-dial-timeout", .idle("there is no proxy")),
        StartFlag("proxy-write-timeout", .idle("there is no proxy")),
        StartFlag("proxy-read-timeout", .idle("there is no proxy")),
    ]
}
