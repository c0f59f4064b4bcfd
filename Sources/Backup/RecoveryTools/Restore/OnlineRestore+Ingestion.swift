import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecordStore
import SpineClient
import StoreAPI
import WireProtocol

/// Sends large groups as sorted engine rows, which each replica ingests (docs/formats/ingestion.md).
extension OnlineRestore {
    /// A smaller group goes through the log: an ingestion flushes the memtable, and adds a file for each table.
    private static let ingestedVersionsMin: UInt64 = 10_000
    /// A group starts over when a majority of its replicas has missed rows.
    private static let attemptsMax = 3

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
        // Settings are supported from cluster level 4, as ingestion is.
        let found = try await client.clusterSettings()
        guard found.supported else {
            workspace.note("below cluster level 4 all rows go through the log, which is slower")
            return jobs
        }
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
        let builder = GroupBuilder(
            source, settings: settings, level: level, meter: meter, workspace)
        for keyspace in large { try await ingest(keyspace, from: builder) }
        return jobs.filter { $0.0.rowCount < least }
    }

    private func ingest(_ keyspace: RestoredKeyspace, from builder: GroupBuilder) async throws {
        for _ in 0..<Self.attemptsMax {
            let sender = PartSender(client, keyspace: keyspace.id, restoreID: id, workspace)
            do {
                try await sender.begin()
                try await builder.begin(keyspace).stream(
                    adding: { loader, tally in
                        loader.stateRows(restoreID: "", tally).filter {
                            $0.0.first == Table.derived.rawValue
                        }
                    }, to: { try await sender.send($0.bytes) })
                try await sender.finish(keyspace)
            } catch PartSender.End.verified {
                return
            } catch PartSender.End.lost {
                workspace.note("keyspace \(keyspace.id): too few replicas have taken all its rows")
            } catch {
                await sender.settle()
                throw error
            }
        }
        throw SpineError(
            code: .unavailable,
            message:
                "keyspace \(keyspace.id) was sent \(Self.attemptsMax) times; check that its members run, and that no other spinectl restores it"
        )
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
