import ObjectStorage
import Primitives

/// Tells pruning of a raised `--keep` at once. The recovery point that shows it may take hours to upload.
package struct KeepNotice: Sendable {
    private static let prefix = "keep/"

    package var pointSeconds: Int64
    package var segmentSeconds: Int64

    package init(pointSeconds: Int64, segmentSeconds: Int64?) {
        (self.pointSeconds, self.segmentSeconds) = (pointSeconds, segmentSeconds ?? pointSeconds)
    }

    package init(_ policy: SealingPolicy) {
        self.init(pointSeconds: policy.keepSeconds, segmentSeconds: policy.keepArchiveSeconds)
    }

    /// Stores it, if it keeps anything for longer than `earlier`.
    package func announce(replacing earlier: KeepNotice?, in store: any ObjectStore, now: UTCTime)
        async throws
    {
        guard
            pointSeconds > earlier?.pointSeconds ?? 0
                || segmentSeconds > earlier?.segmentSeconds ?? 0
        else { return }
        _ = try await store.create(
            "\(Self.prefix)\(now.microseconds)-\(pointSeconds)-\(segmentSeconds)", [0], lock: nil)
    }

    /// - Parameter time: by the repository's clock.
    package static func all(in store: any ObjectStore, storedAfter time: UTCTime) async throws
        -> [KeepNotice]
    {
        var notices: [KeepNotice] = []
        try await store.list(prefix: prefix, after: nil) { versions in
            let seconds = versions[0].key.split(separator: "-").dropFirst().compactMap {
                UInt32($0)
            }
            guard seconds.count == 2, versions.originalFirst.contains(where: { $0.stored > time })
            else { return }
            notices.append(
                KeepNotice(pointSeconds: Int64(seconds[0]), segmentSeconds: Int64(seconds[1])))
        }
        return notices
    }
}
