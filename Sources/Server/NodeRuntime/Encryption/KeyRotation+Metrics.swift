import Primitives
import Synchronization

extension KeyRotation {
    /// In Prometheus's text format.
    static func metricsText(of rotation: KeyRotation?) -> String {
        let enabled = MetricLine.gauge(
            "spine_encryption_enabled", "1 if new data is encrypted at rest.", rotation != nil)
        guard let rotation else { return MetricLine.text([enabled]) }
        // In this order, so that a new fingerprint is never shown with the previous key's progress.
        let fingerprint = rotation.keys.fingerprint
        let keyring = rotation.keys.keyring
        let remaining = rotation.remaining.withLock { $0 }
        return MetricLine.text([
            enabled,
            MetricLine(
                name: "spine_encryption_key_info",
                help: "The master key that the next start needs.",
                type: "gauge", samples: [("fingerprint=\"\(fingerprint)\"", "1")]),
            .gauge("spine_encryption_data_keys", "Data keys in the keyring.", keyring.keys.count),
            .gauge(
                "spine_encryption_rewriting",
                "1 while any data may be in clear text or under an earlier key.",
                keyring.isRewriting),
            .gauge(
                "spine_encryption_remaining_files",
                "RocksDB files that are still to be re-encrypted.", remaining.files),
            .gauge("spine_encryption_remaining_bytes", "Bytes of those files.", remaining.bytes),
            .gauge(
                "spine_encryption_remaining_log_segments",
                "Log segments that are still to be removed.", remaining.segments),
            .counter(
                "spine_encryption_reload_failures_total", "Reloads of the master key that failed.",
                rotation.failedReloads.load(ordering: .relaxed)),
        ])
    }
}
