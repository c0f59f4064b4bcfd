import BackupRepository
import ObjectStorage
import Primitives

extension Chain {
    /// A pack that is younger than this may belong to a manifest that is about to be stored.
    private static let inFlightSeconds: Double = 10

    /// Packs are stored before their manifest. So packs that are newer than the last manifest, and that no manifest
    /// names, are what remains when the newest manifests are removed. An interrupted backup leaves the same trace.
    ///
    /// - Parameter named: the `hashValue` of the key of each pack in the manifests that were read.
    /// - Returns: a warning; nil if there are no such packs, or if the archive is still growing.
    func findDoubtfulTail(after last: ListedManifest, named: Set<Int>) async throws -> String? {
        var count: Int = 0
        var newest: UTCTime = last.stored
        try await store.list(prefix: Pack.prefix, after: nil) { versions in
            guard let stored = versions.filter({ !$0.isDeleteMarker }).map(\.stored).min(),
                stored >= last.stored, Pack.isKey(versions[0].key),
                !named.contains(versions[0].key.hashValue)
            else { return }
            (count, newest) = (count + 1, max(newest, stored))
        }
        guard count > 0, last.sequence < .max else { return nil }
        func hasGrown() async throws -> Bool {
            try await !store.versions(of: ChainManifest.key(last.sequence + 1)).isEmpty
        }
        if try await hasGrown() { return nil }
        if UTCTime.now.seconds(since: newest) < Self.inFlightSeconds {
            try await Task.sleep(for: .seconds(1))
            if try await hasGrown() { return nil }
        }
        // In a copy, the packs of the manifests that were skipped may have newer timestamps too.
        guard ranges == nil else { return try await widened().doubtfulTail }
        return
            "the archive may have lost its end: packs that were stored after manifest \(last.sequence) belong to no manifest "
            + "(\(count), the last at \(newest)); a backup is running or was interrupted, or the newest manifests were removed (a rollback)"
    }
}
