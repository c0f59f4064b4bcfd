import Glibc
import Primitives
import TransportSecurity

extension DataDirectory {
    /// The log and the state may be on volumes of their own.
    var fullestFileSystem: FileSystemUsage? {
        reserves.compactMap { FileSystemUsage(of: $0.directory) }.min {
            $0.freeShare < $1.freeShare
        }
    }
}

extension MetricsExporter {
    var diskLines: [MetricLine] {
        guard let fullest = storage.directory.fullestFileSystem else { return [] }
        return [
            MetricLine(
                name: "spine_disk_free_bytes",
                help:
                    "Free bytes on the data directory's fullest file system, without the reserve.",
                type: "gauge", samples: [("", "\(fullest.freeBytes)")]),
            MetricLine(
                name: "spine_disk_total_bytes", help: "The size of that file system.",
                type: "gauge", samples: [("", "\(fullest.totalBytes)")]),
        ]
    }
}

struct FileSystemUsage {
    /// Available to users without privileges.
    let freeBytes: UInt64
    let totalBytes: UInt64

    var freeShare: Double { Double(freeBytes) / Double(totalBytes) }

    /// nil if the file system reports no size.
    init?(of path: String) {
        var status = statvfs()
        guard statvfs(path, &status) == 0, status.f_blocks > 0, status.f_frsize > 0 else {
            return nil
        }
        freeBytes = UInt64(status.f_bavail) * UInt64(status.f_frsize)
        totalBytes = UInt64(status.f_blocks) * UInt64(status.f_frsize)
    }
}

extension Node {
    /// Adds the expiry of the certificates in use to `/metrics`.
    ///
    /// - Parameter client: TLS of the client port; nil for clear text.
    package func addCertificateMetrics(client: ServerSecurity?) {
        addMetrics { [peer = configuration.peerSecurity] in
            let expiries: [(use: String, seconds: Int?)] = [
                ("client", client?.certificateExpiry()), ("client-ca", client?.authorityExpiry),
                ("peer", peer?.server.certificateExpiry()),
                ("peer-ca", peer?.client.authorityExpiry),
            ]
            var text = ""
            MetricLine(
                name: "spine_certificate_expiry_timestamp_seconds",
                help: "When the first certificate of a loaded file expires, in seconds since 1970.",
                type: "gauge",
                samples: expiries.compactMap { use, seconds in
                    seconds.map { ("use=\"\(use)\"", "\($0)") }
                }
            ).write(into: &text)
            return text
        }
    }
}
