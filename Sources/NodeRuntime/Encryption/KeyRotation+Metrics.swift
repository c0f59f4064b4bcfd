import Synchronization

extension KeyRotation {
    /// In Prometheus's text format.
    static func metricsText(of rotation: KeyRotation?) -> String {
        var text = ""
        func add(
            _ name: String, _ help: String, _ value: Int, type: String = "gauge",
            labels: String = ""
        ) {
            let name = "spine_encryption_\(name)"
            text += "# HELP \(name) \(help)\n# TYPE \(name) \(type)\n\(name)\(labels) \(value)\n"
        }
        add("enabled", "1 if new data is encrypted at rest.", rotation == nil ? 0 : 1)
        guard let rotation else { return text }
        // In this order, so that a new fingerprint is never shown with the previous key's progress.
        let fingerprint = rotation.keys.fingerprint
        let keyring = rotation.keys.keyring
        let remaining = rotation.remaining.withLock { $0 }
        add(
            "key_info", "The master key that the next start needs.", 1,
            labels: "{fingerprint=\"\(fingerprint)\"}")
        add("data_keys", "Data keys in the keyring.", keyring.keys.count)
        add(
            "rewriting", "1 while any data may be in clear text or under an earlier key.",
            keyring.isRewriting ? 1 : 0)
        add("remaining_files", "RocksDB files that are still to be re-encrypted.", remaining.files)
        add("remaining_bytes", "Bytes of those files.", remaining.bytes)
        add(
            "remaining_log_segments", "Log segments that are still to be removed.",
            remaining.segments)
        add(
            "reload_failures_total", "Reloads of the master key that failed.",
            rotation.failedReloads.load(ordering: .relaxed), type: "counter")
        return text
    }
}
