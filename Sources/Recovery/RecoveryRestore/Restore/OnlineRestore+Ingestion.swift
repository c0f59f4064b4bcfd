import BackupRepository
import Foundation
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import SpineClient
import StoreAPI
import WireProtocol

/// Sends large groups as sorted engine rows, which each replica ingests (docs/formats/ingestion.md).
extension OnlineRestore {
    /// A smaller group goes through the log: an ingestion flushes the memtable, and adds a file for each table.
    private static let ingestedVersionsMin: UInt64 = 10_000
    /// A group starts over when a majority of its replicas has missed rows.
    private static let attemptsMax = 3
    /// Each build uses every core for most of its work. The others fill the gaps, in which it merges or waits for the cluster.
    static let buildsMax = max(2, min(4, ProcessInfo.processInfo.activeProcessorCount / 4))

    /// - Returns: the jobs that are left for the log.
    func ingest(_ jobs: [(RestoredKeyspace, RestoreState?)], _ meter: RestoreMeter) async throws
        -> [(RestoredKeyspace, RestoreState?)]
    {
        let name = "SPINE_INGEST_VERSIONS_MIN"
        let stated = ProcessInfo.processInfo.environment[name] ?? "\(Self.ingestedVersionsMin)"
        guard let least = UInt64(stated).map({ max($0, 1) }) else {
            throw BackupProblem(
                .refused, "\(name) must be a number, not \(stated.debugDescription)")
        }
        let large = jobs.map(\.0).filter { $0.rowCount >= least }
        guard !large.isEmpty else { return jobs }
        guard let builder = try await builder(meter) else {
            workspace.note("below cluster level 4 all rows go through the log, which is slower")
            return jobs
        }
        for keyspace in large where !keyspace.id.isFHIR {
            try await ingest([keyspace], from: builder)
        }
        // Each group keeps its scratch files until its index has been sent.
        NodeConfiguration.raiseDescriptorLimit()
        let began = ContinuousClock.now
        try await ingest(large.filter(\.id.isFHIR), from: builder)
        recordsTime = .now - began
        return jobs.filter { $0.0.rowCount < least }
    }

    /// nil below cluster level 4.
    func builder(_ meter: RestoreMeter) async throws -> GroupBuilder? {
        // Settings are supported from cluster level 4, as ingestion is.
        let found = try await client.clusterSettings()
        guard found.supported else { return nil }
        var settings = ClusterSettings()
        for setting in found.settings {
            guard let name = ClusterSettings.Name(rawValue: setting.name) else { continue }
            settings.values[name] = setting.value
            guard name == .timeZone, !setting.disagreements.isEmpty else { continue }
            // Members whose flag names another zone would index every record again.
            let members = try await client.members().count
            var counts: [String: Int] = [:]
            for each in setting.disagreements { counts[each.value, default: 0] += 1 }
            for (zone, count) in counts where 2 * count > members { settings.values[name] = zone }
        }
        let level: ClusterLevel = try await client.upgradeStatus().level >= 5 ? .five : .four
        return GroupBuilder(source, settings: settings, level: level, meter: meter, workspace)
    }

    /// Builds up to `buildsMax` of the groups at once.
    private func ingest(_ keyspaces: [RestoredKeyspace], from builder: GroupBuilder) async throws {
        var waiting: [(keyspace: RestoredKeyspace, attempts: Int)] = keyspaces.map { ($0, 0) }
        try await withThrowingTaskGroup(of: (GroupBuild, PartSender.End?, Int).self) { tasks in
            var running = 0
            while true {
                while running < Self.buildsMax, !waiting.isEmpty {
                    let (keyspace, attempts) = waiting.removeFirst()
                    let isEarly: Bool = servesEarly && keyspace.id.isFHIR && builder.level >= .five
                    let build = try await builder.begin(keyspace, defersTerms: isEarly)
                    tasks.addTask { [client, id] in
                        let outcome = try await Self.attempt(build, isEarly: isEarly, id, client)
                        return (build, outcome, attempts + 1)
                    }
                    running += 1
                }
                guard let (build, end, attempts) = try await tasks.next() else { return }
                running -= 1
                let keyspace = build.keyspace
                if end == nil, build.isParked { unsentIndexes[keyspace.id] = build }
                guard end == .lost else { continue }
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

    /// - Returns: nil if the group has been verified with these rows.
    private static func attempt(
        _ build: GroupBuild, isEarly: Bool, _ id: String, _ client: SpineClient
    )
        async throws -> PartSender.End?
    {
        let sender = PartSender(client, keyspace: build.keyspace.id, restoreID: id, build.workspace)
        let began = ContinuousClock.now
        func indexState(_ loader: ShardLoader, _ tally: ShardLoader.Tally) -> [(Bytes, Bytes)] {
            let seconds: UInt64? = isEarly ? UInt64((.now - began).components.seconds) + 1 : nil
            return loader.stateRows(restoreID: "", tally, indexFollowsInSeconds: seconds).filter {
                $0.0.first == Table.derived.rawValue
            }
        }
        var isSent = false
        do {
            try await sender.begin()
            if isEarly {
                try await build.streamRecords(adding: indexState) {
                    try await sender.send($0.bytes)
                }
                try await build.park()
            } else {
                try await build.stream(adding: indexState) { try await sender.send($0.bytes) }
            }
            isSent = true
            try await sender.finish(build.keyspace)
        } catch let end as PartSender.End {
            return isSent && end == .verified ? nil : end
        } catch {
            await sender.settle()
            throw error
        }
        return .lost
    }
}

/// One attempt at a group. A part is in flight while the next is built.
private final class PartSender {
    /// Thrown to stop the builder.
    enum End: Error { case verified, lost }

    private let client: SpineClient
    private let workspace: Workspace
    private var request = Spine_V1_IngestRestoreRowsRequest()
    private var inFlight: Task<Spine_V1_IngestRestoreRowsResponse, any Error>?

    init(_ client: SpineClient, keyspace: KeyspaceID, restoreID: String, _ workspace: Workspace) {
        (self.client, self.workspace) = (client, workspace)
        (request.keyspace, request.restoreID) = (keyspace.name, restoreID)
    }

    func begin() async throws { try take(try await client.ingestRestoreRows(request)) }

    func send(_ rows: Bytes) async throws {
        (request.rows, request.checksum) = (Data(rows), CRC32C.checksum(rows))
        try await collect()
        inFlight = Task { [client, request] in try await client.ingestRestoreRows(request) }
        request.sequence += 1
    }

    func finish(_ keyspace: RestoredKeyspace) async throws {
        (request.rowCount, request.digest) = (keyspace.rowCount, Data(keyspace.digest.bytes))
        try await send([])
        try await collect()
    }

    /// Returns when no request is in flight.
    func settle() async { _ = try? await inFlight?.cancellableValue }

    private func collect() async throws {
        if let response = try await inFlight.take()?.cancellableValue { try take(response) }
    }

    private func take(_ response: Spine_V1_IngestRestoreRowsResponse) throws(End) {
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
