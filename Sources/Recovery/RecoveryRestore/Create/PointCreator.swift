import AccessModel
import BackupRepository
import MultiRaft
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import SpineClient
import StoreAPI
import WireProtocol

/// Copies a recovery point from a running cluster or a stopped node into a sink.
package struct PointCreator {
    package struct Keyspace: Sendable {
        package var name: String
        package var revision: Revision
        package var versions: UInt64 = 0
        package var digest = LogicalDigest()
        /// The timestamp of the last log entry that the source had applied.
        package var newest: UTCTime
    }

    private let sink: any PointSink
    private let workspace: Workspace
    package private(set) var keyspaces: [Keyspace] = []
    /// Without credentials; nil if authentication is off.
    package private(set) var policy: Policy?
    package private(set) var settings = ClusterSettings()
    /// A sink that stores clear text may take the records of an encrypted cluster.
    package var allowsUnencrypted = false

    private var refusesEncrypted: Bool { !(sink is RepositorySink) && !allowsUnencrypted }

    package init(sink: any PointSink, workspace: Workspace) {
        self.sink = sink
        self.workspace = workspace
    }

    /// - Parameter isConfirmed: have a majority of the replicas confirm the rows.
    package mutating func copy(from client: SpineClient, isStale: Bool, isConfirmed: Bool)
        async throws
    {
        var request = Spine_V1_CreateSnapshotRequest()
        (request.stale, request.confirm, request.withMetadata) = (isStale, isConfirmed, true)
        request.unlessEncrypted = refusesEncrypted
        let (sink, workspace) = (sink, workspace)
        request.withPostings = true
        var copied: [Keyspace] = []
        var indexBytes = 0
        var head: KeyspaceHead?
        var users: Policy?
        var stated = ClusterSettings()
        var agreement = (agreeing: 0, voters: 0)
        try await client.createSnapshot(request) { failure in
            workspace.warn("the stream failed; restarting it: \(failure)")
            try sink.restart()
            (copied, head, users, stated) = ([], nil, nil, ClusterSettings())
        } _: { event in
            if case .details(let metadata, let covered, let created) = event {
                head?.created = created
                head?.metadata = metadata
                head?.covered = covered
            }
            if let begun = head {
                if begun.metadata.isClosed { workspace.warn(Self.closed(begun.name)) }
                try await sink.begin(begun)
                copied.append(
                    Keyspace(name: begun.name, revision: begun.point.revision, newest: begun.newest)
                )
                head = nil
            }
            switch event {
            case .keyspaceStart(
                let name, let revision, let compactRevision, let historyFloor, let skipped,
                let timestamp, let cluster):
                let point = RestoreCommand.Point(
                    revision: Revision(Int64(clamping: revision)),
                    compactRevision: Revision(Int64(clamping: compactRevision)),
                    historyFloor: historyFloor.map { Revision(Int64(clamping: $0)) },
                    skippedRevisions: skipped)
                head = KeyspaceHead(
                    name: name, cluster: ClusterID(cluster), point: point,
                    newest: UTCTime(microseconds: timestamp))
                agreement = (0, 0)
            case .rows(let rows, let count):
                try await sink.append(rows, count: count)
                copied[copied.count - 1].versions += count
                workspace.progress(
                    "copying the versions of \(copied[copied.count - 1].name)",
                    copied[copied.count - 1].versions, of: 0)
            case .indexRows(let rows):
                try await sink.appendIndex(rows)
                indexBytes += rows.count
                workspace.progress("copying the search index, in MiB", indexBytes >> 20, of: 0)
            case .confirmed(let agreeing, let voters): agreement = (agreeing, voters)
            case .keyspaceEnd(let count, let bytes):
                guard let digest = LogicalDigest(bytes: bytes) else {
                    throw SpineError(
                        code: .protocolViolation,
                        message: "the cluster's digest does not have 16 bytes")
                }
                try await sink.end(
                    rowCount: count, digest: digest, agreeing: agreement.agreeing,
                    voters: agreement.voters)
                copied[copied.count - 1].digest = digest
            case .policy(let bytes): users = try Policy(archived: bytes, in: "the stream")
            case .settings(let text): stated = try ClusterSettings(archived: text, in: "the stream")
            case .missing(let name):
                stated.leaveOut([name])
                workspace.warn(
                    "keyspace \(name) is not included, because no replica of it responded")
            case .moments(let moments):
                sink.state(moments)
                for (name, time) in moments where time == nil {
                    workspace.warn(
                        "keyspace \(name.prefix { $0 != "#" }) does not show one moment, because a shard took no writes; a restore leaves out its incomplete transactions"
                    )
                }
            case .details, .end: break
            }
        }
        (keyspaces, policy, settings) = (copied, users, stated)
    }

    private static func closed(_ name: String) -> String {
        "keyspace \(name) is included without records, because it has not been restored yet"
    }

    /// - Returns: the number of log entries that are included although the node did not know them to be committed.
    package mutating func copy(fromStoppedNode path: String, encryption: EncryptionSettings? = nil)
        async throws -> Int
    {
        let workspace = workspace
        return try await workspace.withDirectory { scratch in
            let node = try StoppedNode(path: path, scratch: scratch, encryption: encryption)
            defer { node.close() }
            try await copy(node, hasKey: encryption != nil)
            node.warnings.forEach(workspace.warn)
            return node.unconfirmedEntries
        }
    }

    /// Damage ends the index early, and a restore derives the rest.
    func copyIndex(of reader: RecordReader) async throws {
        func read<Value>(_ step: () throws -> Value?) -> Value? {
            do { return try step() } catch {
                workspace.warn(
                    "the search index of \(reader.keyspace) cannot be read, so the point lacks some or all of it, "
                        + "and a restore derives the rest from the records: \(error)")
                return nil
            }
        }
        guard var export = read({ try IndexExport(reader, withPostings: true) })
        else { return }
        while let rows = read({ try export.next(bytesTarget: 1 << 20) }) {
            try await sink.appendIndex(rows.bytes)
        }
    }

    private mutating func copy(_ node: StoppedNode, hasKey: Bool) async throws {
        let all = try node.readers(of: try node.keyspaces())
        let maps = try node.shardMaps(in: all[0])
        let placements = try node.placements(in: all[0]).filter { placement in
            KeyspaceID(name: placement.name) != nil
                || maps.contains { $0.settled.groups.contains(KeyspaceID(group: placement.group)) }
        }
        // A replica that is joining or leaving may be far behind.
        let served = placements.filter { $0.nodes(.serving).contains(node.member) }
        let readers = all.filter { reader in
            !reader.keyspace.isPlaced || served.contains { $0.group == reader.keyspace.group }
        }
        guard readers.count > 1 else {
            throw BackupProblem(.missing, "this storage member has no replica of any keyspace")
        }
        settings = try ClusterSettings(reading: all[0])
        if hasKey { settings.values[.encryption] = "on" }
        if settings.isEncrypted, refusesEncrypted {
            throw BackupProblem(.refused, ClusterSettings.clearPointRefusal)
        }
        let servesAny = readers.contains { $0.keyspace != .system && !$0.restoreProgress.isClosed }
        for name in ["default", "fhir"] + placements.map(\.name)
        where !readers.contains(where: { $0.keyspace.name == name }) {
            settings.leaveOut([name])
            workspace.warn(
                "keyspace \(name) is not included, because this member has no replica of it")
        }
        for reader in readers {
            guard reader.keyspace != .system else {
                let stored = try reader.record(ArchivedPolicy.recordKey).map {
                    try Policy(archived: $0.value, in: "keyspace system")
                }
                policy = stored?.isEnabled == true ? stored?.withoutCredentials : nil
                continue
            }
            let newest = UTCTime(microseconds: reader.newestTimestamp.microseconds)
            let isClosed = servesAny && reader.restoreProgress.isClosed
            var metadata = try isClosed ? .closed : reader.metadata()
            metadata.shardMap = maps.first { $0.keyspace == reader.keyspace.whole }?.settled
            try await sink.begin(
                KeyspaceHead(
                    name: reader.keyspace.name, cluster: node.cluster,
                    point: isClosed
                        ? .init(revision: .initial, compactRevision: .none) : reader.restorePoint,
                    newest: newest,
                    metadata: metadata,
                    created: served.first { $0.group == reader.keyspace.group }.map {
                        KeyspaceCreation(replicas: $0.replicasWanted, incarnation: $0.incarnation)
                    }))
            if isClosed {
                workspace.warn(Self.closed(reader.keyspace.name))
                try await sink.end(rowCount: 0, digest: LogicalDigest(), agreeing: 0, voters: 0)
                continue
            }
            var export = try reader.exportRows()
            while !export.isAtEnd {
                let before = export.count
                let rows = try export.nextRows(maxBytes: 1 << 20)
                if !rows.isEmpty { try await sink.append(rows, count: export.count - before) }
                workspace.progress(
                    "copying the versions of \(reader.keyspace)", export.count, of: 0)
            }
            if export.count > 0 { try await copyIndex(of: reader) }
            try await sink.end(
                rowCount: export.count, digest: export.digest, agreeing: 0, voters: 0)
            keyspaces.append(
                Keyspace(
                    name: reader.keyspace.name, revision: reader.revision, versions: export.count,
                    digest: export.digest, newest: newest))
        }
    }
}
