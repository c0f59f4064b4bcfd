import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import SpineClient
import StoreAPI
import WireProtocol

/// Sends groups as sorted engine rows, which each replica ingests (docs/formats/ingestion.md).
extension OnlineRestore {
    /// A group starts over when a majority of its replicas has missed rows.
    private static let attemptsMax = 3
    /// Each build uses every core for most of its work. The others fill the gaps, in which it merges or waits for the cluster.
    private static let buildsMax = max(2, min(4, ProcessInfo.processInfo.activeProcessorCount / 4))
    /// A group with fewer versions mostly waits for the cluster's syncs.
    private static let smallVersionsMax: UInt64 = 10_000
    /// Small groups that are sent, or groups that are checked by the cluster, at once.
    static let groupsMax = 8

    /// A group without rows needs only `finish`.
    func ingest(_ keyspaces: [RestoredKeyspace], _ meter: RestoreMeter) async throws {
        let filled: [RestoredKeyspace] = keyspaces.filter { $0.rowCount > 0 }
        guard !filled.isEmpty else { return }
        let builder = GroupBuilder(
            source, settings: try await client.settingsInForce(),
            level: ClusterLevel(UInt16(clamping: try await client.upgradeStatus().level)),
            meter: meter, workspace)
        let isSmall: (RestoredKeyspace) -> Bool = { $0.rowCount < Self.smallVersionsMax }
        try await ingest(filled.filter(isSmall), from: builder, atOnce: Self.groupsMax)
        try await ingest(filled.filter { !isSmall($0) }, from: builder, atOnce: Self.buildsMax)
    }

    private func ingest(_ keyspaces: [RestoredKeyspace], from builder: GroupBuilder, atOnce: Int)
        async throws
    {
        var waiting: [(keyspace: RestoredKeyspace, attempts: Int)] = keyspaces.map { ($0, 0) }
        var refused: Set<KeyspaceID> = []
        try await withThrowingTaskGroup(of: (RestoredKeyspace, PartSender.End, Int).self) {
            tasks in
            var running = 0
            while true {
                while running < atOnce, !waiting.isEmpty {
                    let (keyspace, attempts) = waiting.removeFirst()
                    let build = try await builder.begin(
                        keyspace, usesArchive: !refused.contains(keyspace.id))
                    tasks.addTask { [client, id] in
                        let end: PartSender.End = try await Self.attempt(build, id, client)
                        return (keyspace, end, attempts + 1)
                    }
                    running += 1
                }
                guard let (keyspace, end, attempts) = try await tasks.next() else { return }
                running -= 1
                if end == .verified { continue }
                if end == .indexRefused {
                    refused.insert(keyspace.id)
                    waiting.insert((keyspace, attempts - 1), at: 0)
                    continue
                }
                workspace.note("keyspace \(keyspace.id): too few replicas have taken all its rows")
                guard attempts < Self.attemptsMax else {
                    throw SpineError(
                        code: .unavailable,
                        message:
                            "keyspace \(keyspace.id) was sent \(Self.attemptsMax) times; check that its members run, and that no other spinectl restores it"
                    )
                }
                waiting.insert((keyspace, attempts), at: 0)
            }
        }
    }

    private static func attempt(_ build: GroupBuild, _ id: String, _ client: SpineClient)
        async throws -> PartSender.End
    {
        let sender = PartSender(client, keyspace: build.keyspace.id, restoreID: id, build.workspace)
        do {
            try await sender.begin()
            try await build.stream { try await sender.send($0.bytes) }
            try await sender.finish(build.keyspace)
        } catch let end as PartSender.End {
            return end
        } catch {
            await sender.settle()
            guard error is GroupBuild.RefusedCopy else { throw error }
            return .indexRefused
        }
        return .lost
    }
}

/// One attempt at a group. Parts go out one at a time and in order, while later ones are built.
private final class PartSender {
    private typealias Response = Spine_V1_IngestRestoreRowsResponse

    /// Thrown to stop the builder.
    enum End: Error { case verified, lost, indexRefused }

    /// The builder makes several parts at once, and would otherwise idle until the cluster has taken them.
    private static let partsMax = 16

    private let client: SpineClient
    private let workspace: Workspace
    private var request = Spine_V1_IngestRestoreRowsRequest()
    /// Each sends its part once the one before it has its response.
    private var parts: [Task<Response, any Error>] = []

    init(_ client: SpineClient, keyspace: KeyspaceID, restoreID: String, _ workspace: Workspace) {
        (self.client, self.workspace) = (client, workspace)
        (request.keyspace, request.restoreID) = (keyspace.name, restoreID)
    }

    func begin() async throws { try take(try await client.ingestRestoreRows(request)) }

    func send(_ rows: Bytes) async throws {
        try await collect(leaving: Self.partsMax - 1)
        parts.append(
            Task { [client, request, before = parts.last] in
                var part: Spine_V1_IngestRestoreRowsRequest = request
                (part.rows, part.checksum) = (Data(rows), CRC32C.checksum(rows))
                if let response = try await before?.cancellableValue {
                    guard !response.verified, response.attempt != 0 else { return response }
                    part.members = response.members
                }
                return try await client.ingestRestoreRows(part)
            })
        request.sequence += 1
    }

    func finish(_ keyspace: RestoredKeyspace) async throws {
        (request.rowCount, request.digest) = (keyspace.rowCount, Data(keyspace.digest.bytes))
        try await send([])
        try await collect(leaving: 0)
    }

    /// Returns when no request is in flight. The caller has an error already.
    func settle() async { _ = try? await parts.last?.cancellableValue }

    private func collect(leaving count: Int) async throws {
        while parts.count > count { try take(try await parts.removeFirst().cancellableValue) }
    }

    private func take(_ response: Response) throws(End) {
        for problem in response.problems {
            workspace.warn(
                "keyspace \(request.keyspace): a replica is left out, and will copy the rows from the others: \(problem)"
            )
        }
        if response.verified { throw .verified }
        guard response.attempt != 0 else { throw .lost }
        (request.attempt, request.members) = (response.attempt, response.members)
    }
}
