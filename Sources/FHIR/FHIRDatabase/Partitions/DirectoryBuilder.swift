import FHIRCore
import FHIRSearch
import JSON
import Logging
import Primitives
import RecordModel
import RecordStore
import Threading

/// Writes the missing claims and markers after a restore or a move. It runs on the leader of the first partition.
///
/// A backup cuts each partition at its own moment, so it may have a resource without its claim. Until every
/// partition has been read through, lookups that find nothing ask all partitions.
package struct DirectoryBuilder: Sendable {
    private let partition: Partition

    package init(records: any RecordService, settings: DatabaseSettings) {
        partition = Database(records: records, settings: settings, for: .server(.indexing)).replica
    }

    /// Until the task is cancelled.
    package func run(logger: Logger) async {
        guard partition.db.settings.partition == PartitionLayout.first else { return }
        await LeaderLoop(every: .seconds(1)) { partition.records.status.ledTerm }.run(
            remembering: LogIndex?.none,
            round: { idleAt in
                let applied = partition.records.status.appliedIndex
                guard applied != idleAt else { return }
                while partition.records.status.isLeader, !Task.isCancelled, try await step() {}
                idleAt = applied
            }, whileFollowing: {},
            logFailure: { error in
                // The partitions are closed during the restore or move itself.
                guard let failure = error as? FHIRFailure, failure.kind != .unavailable else {
                    return false
                }
                logger.warning(
                    "failed to build the base's directory; retrying: \(failure.diagnostics)")
                return true
            })
    }

    /// - Returns: false if the directory is complete, or a move has yet to open the base.
    package func step() async throws -> Bool {
        if try await partition.withReader(
            linearizable: false,
            { (try $0.transfer.phase != .serving || PartitionLayout.hasCompleteDirectory($0), 0) })
        {
            return false
        }
        let all = try partition.db.partitioned.layout.all
        guard
            try await partition.db.call(PublishCall(completes: false), inEach: all).values
                .allSatisfy(
                    \.self)
        else { return true }
        _ = try await partition.db.call(PublishCall(completes: true), inEach: all.dropFirst())
        _ = try await partition.db.call(PublishCall(completes: true), in: PartitionLayout.first)
        return true
    }
}

/// Publishes the claims and markers of a partition's next versions, and replies whether those were the last.
struct PublishCall: PartitionCall {
    fileprivate struct Progress: WireValue {
        var epoch: Bytes
        /// nil at the end.
        var nextKey: Bytes? = []
        var after: VersionPosition?
    }

    static let kind = PartitionCallKind.publish
    private static let progressKey = Bytes("$published".utf8)

    /// All partitions have finished, so this one only records that.
    var completes: Bool

    func run(on partition: Partition) async throws -> Bool {
        let (layout, own) = (try partition.db.partitioned.layout, partition.number)
        let (progress, rows): (Progress, Bytes?) = try await partition.withReader { reader in
            var progress = Progress(epoch: PartitionLayout.epoch(of: reader) ?? [])
            if let stored = try reader.record(Self.progressKey).map({
                try Progress(wireBytes: $0.value)
            }), stored.epoch == progress.epoch {
                progress = stored
            }
            guard let key = progress.nextKey else { return ((progress, nil), 0) }
            let page = try reader.page(
                .versions(
                    KeyInterval(lower: key, upper: nil), after: progress.after,
                    through: reader.revision, floor: reader.historyFloor, .rows))
            (progress.nextKey, progress.after) = (page.nextKey, page.nextAfter)
            return ((progress, page.content), page.content.count)
        }
        func store(_ key: Bytes, _ value: Bytes) async throws {
            try await partition.db.prepare([
                own: TxnRequest(success: [.put(PutRequest(key: key, value: value))])
            ])
        }
        guard let rows else {
            if completes { try await store(PartitionLayout.completionKey, progress.epoch) }
            return true
        }
        var (claims, markers): (Set<Bytes>, [(partition: Int, key: Bytes)]) = ([], [])
        // Earlier versions count too, because a revert can bring them back.
        for version in try VersionRow.decodeAll(rows) {
            let directory = layout.directory(of: version.key)
            if !directory.isFixed, directory.partition != own { claims.insert(version.key) }
            guard let key = ResourceKey(version.key), let record = version.content,
                let tree = Resource.parse(record.value, as: key, revision: record.modRevision)
            else { continue }
            markers += layout.markers(of: Filing(tree).routing.all, type: key.type, in: own)
        }
        try await PartitionedWrite(db: partition.db).publish(
            claims: claims.map { ($0, own) }, markers: markers, keepsClaims: true)
        try await store(Self.progressKey, progress.wireBytes)
        return progress.nextKey == nil
    }
}

extension PublishCall {
    func write(to wire: inout ByteWriter) { wire.put(completes) }

    init(from wire: inout ByteReader) throws {
        self.init(completes: try wire.take())
    }
}

extension PublishCall.Progress {
    func write(to wire: inout ByteWriter) { wire.put(epoch, nextKey, after) }

    init(from wire: inout ByteReader) throws {
        self.init(
            epoch: try wire.take(), nextKey: try wire.takeOptional(), after: try wire.takeOptional()
        )
    }
}
