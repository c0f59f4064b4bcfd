import BackupRepository
import RecordModel

/// The revision that the archive has reached in each keyspace, by `ChainManifest.Keyspace.identity`.
struct ArchivePositions: Hashable, Sendable {
    var revisions: [String: Int64] = [:]

    /// A keyspace that the archive has not seen yet starts empty.
    subscript(identity: String) -> Revision { revisions[identity].map(Revision.init) ?? .initial }

    /// Only a point has the shard map, and the records that a new shard has copied.
    func lacksShard(among identities: some Sequence<String>) -> Bool {
        identities.contains { revisions[$0] == nil && $0.utf8.contains(UInt8(ascii: ".")) }
    }
}

extension ArchivePositions {
    init(_ manifest: ChainManifest) {
        for keyspace in manifest.keyspaces { revisions[keyspace.identity] = keyspace.revision }
    }

    init(_ point: BackupProgress.Point) {
        revisions = point.created ?? [:]
        for (keyspace, revision) in zip(RecoveryService.keyspaces, point.revisions) {
            revisions[keyspace.name] = revision
        }
    }
}

extension [ArchiveClient.Keyspace] {
    /// In order. There are at most `Placement.keyspacesMax` tasks.
    func concurrentMap<Value: Sendable>(_ transform: @escaping @Sendable (Element) async -> Value)
        async -> [Value]
    {
        await withTaskGroup(of: (Int, Value).self) { group in
            for (index, keyspace) in enumerated() {
                group.addTask { (index, await transform(keyspace)) }
            }
            var values: [(Int, Value)] = []
            for await value in group { values.append(value) }
            return values.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }
}
