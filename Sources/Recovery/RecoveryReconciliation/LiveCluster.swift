import AccessModel
import AuditTrail
import BackupRepository
import Primitives
import RecordModel
import SpineClient
import SwiftProtobuf
import WireProtocol
import struct Foundation.Data

/// Reads a running cluster for a reconciliation. For one task at a time.
package final class LiveCluster: ReconciledCluster {
    private static let pageKeysMax: Int64 = 2_048
    private static let concurrentReadsMax: Int = 32
    private static let permissionDenied: Int = 7

    private let connect: (String) async throws -> SpineClient
    private var clients: [KeyspaceID: SpineClient] = [:]

    /// - Parameter connect: gives a client for a keyspace or partition. It is called once for each, and the caller closes
    ///   the clients afterwards.
    package init(_ connect: @escaping (_ keyspace: String) async throws -> SpineClient) {
        self.connect = connect
    }

    private func client(_ group: KeyspaceID) async throws -> SpineClient {
        if let known = clients[group] { return known }
        let client: SpineClient = try await connect(group.name)
        clients[group] = client
        return client
    }

    /// nil if the caller cannot read the audit log.
    package func auditClient() async throws -> SpineClient? {
        try await readAuditLog(since: .now) { _ in } ? await client(.default) : nil
    }

    package func survey() async throws -> ClusterSurvey {
        let client: SpineClient = try await client(.default)
        let stated: Spine_V1_SettingsResponse = try await client.clusterSettings()
        var survey = ClusterSurvey(groups: [])
        survey.settings = Dictionary(stated.settings.map { ($0.name, $0.value) }) { $1 }
        for state in try await client.keyspaces() ?? [] where !state.deleting && !state.restoring {
            guard let keyspace = KeyspaceID(name: state.name), keyspace != .system else { continue }
            let isPartitioned: Bool = keyspace.isFHIR && !state.shards.isEmpty
            for name in isPartitioned ? state.shards.map(\.name) : [state.name]
            where keyspace.isPlaced || !stated.notRestored.contains(name) {
                guard let id = KeyspaceID(nameOrShard: name) else { continue }
                survey.groups.append(
                    try await group(id, hasShards: !isPartitioned && !state.shards.isEmpty))
            }
        }
        survey.policy = try await ifPermitted {
            let response: Spine_V1_AccessPolicy = try await client.readAccess(
                MethodPath.Access.getPolicy, Spine_V1_AccessRequest(), Spine_V1_AccessPolicy.self)
            var policy = try Policy(decoding: Bytes(response.policy))
            policy.recordPolicy = response.recordPolicy
            return policy
        }
        return survey
    }

    private func group(_ id: KeyspaceID, hasShards: Bool) async throws -> ClusterSurvey.Group {
        // A partition's own client may only read records.
        let whole: SpineClient = try await client(id.whole)
        var group = ClusterSurvey.Group(id)
        guard let status = try await ifPermitted({ try await whole.retention() }) else {
            return group
        }
        group.retention =
            switch status.retention {
            case .all: .all
            case .uncompacted: .uncompacted
            case .age(let age): .age(seconds: age.components.seconds)
            case .revisions(let count): .revisions(count)
            }
        guard !hasShards else { return group }
        var revision: Int64 = status.revision
        if id.isShard {
            let partition: SpineClient = try await client(id)
            let read: GetResult? = try await ifPermitted {
                try await partition.get(.key("$none"))
            }
            guard let read else { return group }
            revision = read.revision
        }
        group.revision = Revision(revision)
        let entry: SpineClient = try await client(.default)
        let restore: RestoreState? = try await ifPermitted {
            try await entry.restoreState(keyspace: id.name)
        }
        if let restore, restore.phase == "active", restore.resumedRevision == revision {
            group.restoredDigest = LogicalDigest(bytes: restore.digest)
        }
        return group
    }

    private func ifPermitted<Value>(_ read: () async throws -> Value) async throws -> Value? {
        do { return try await read() } catch let error as SpineError
            where error.grpcStatus.map({ Int($0) }) == Self.permissionDenied
        {
            return nil
        }
    }

    package func keys(in group: KeyspaceID, from start: Bytes, before end: Bytes?) async throws
        -> KeyPage
    {
        var options = GetOptions()
        (options.keysOnly, options.limit) = (true, Self.pageKeysMax)
        let range: KeySelection = end.map { .range(start, upTo: $0) } ?? .from(start)
        let page: GetResult = try await client(group).get(range, options)
        return KeyPage(
            page.keyValues.map { ($0.key, Revision($0.modRevision)) }, hasMore: page.more)
    }

    package func histories(of keys: [Bytes], in group: KeyspaceID, limit: Int) async throws
        -> [KeyHistory]
    {
        let client: SpineClient = try await client(group)
        var reads = Prefetcher(keys, countMax: Self.concurrentReadsMax, bytes: { _ in 0 }) { key in
            var request = Spine_V1_HistoryRequest()
            (request.key, request.limit, request.parts) = (Data(key), Int64(limit), .everything)
            let page: Spine_V1_HistoryResponse = try await client.readAccess(
                MethodPath.Records.history, request, Spine_V1_HistoryResponse.self)
            return KeyHistory(
                try page.versions.map { try Self.version($0, of: key) },
                hasMore: !page.continuation.isEmpty,
                compactedThrough: Revision(page.compactedThrough))
        }
        var found: [KeyHistory] = []
        while let history = try await reads.next() { found.append(history) }
        return found
    }

    private static func version(_ wire: Spine_V1_Version, of key: Bytes) throws -> RecordVersion {
        var authorship = Authorship(
            author: wire.actor.isEmpty ? nil : wire.actor, wire.reverted ? .revert : .direct)
        if wire.hasOriginal {
            let origin = Authorship.Origin(
                revision: Revision(wire.original.revision),
                time: UTCTime(microseconds: wire.original.timestampUs))
            authorship.kind = .replay(origin, first: origin)
        }
        switch wire.version {
        case .record(let put):
            let record = Record(
                key: key, value: Bytes(put.value), createRevision: Revision(put.createRevision),
                modRevision: Revision(put.modRevision), version: put.version, lease: put.lease,
                timestamp: HybridTimestamp(microseconds: put.writtenAt.microseconds),
                terms: put.terms.map { IndexTerm(name: Bytes($0.name), value: Bytes($0.value)) },
                contentType: Bytes(put.contentType.utf8))
            return RecordVersion(
                key: key, modRevision: record.modRevision, subRevision: 0,
                timestamp: record.timestamp, kind: .put(record), actor: authorship.stored)
        case .deletion(let deletion):
            return RecordVersion(
                key: key, modRevision: Revision(deletion.modRevision), subRevision: 0,
                timestamp: HybridTimestamp(microseconds: deletion.deletedAt.microseconds),
                kind: .deletion, actor: authorship.stored, isExpunge: deletion.expunged)
        case nil:
            throw BackupProblem(
                .refused, "the cluster sent an unknown kind of version; upgrade spinectl")
        }
    }

    package func readAuditLog(since: UTCTime, _ visit: @escaping (AuditEntry) -> Void) async throws
        -> Bool
    {
        let client: SpineClient = try await client(.default)
        guard try await client.isAuthenticationEnabled() == true else { return false }
        var reading = try AuditReading(
            AuditVerifier(signers: [], mayStartAnywhere: false), since: since, visit)
        let read: Void? = try await ifPermitted {
            try await reading.read(cluster: { request in
                var response: Spine_V1_ReadAuditResponse = try await client.readAccess(
                    MethodPath.Access.readAudit, request, Spine_V1_ReadAuditResponse.self)
                // Audit groups hold only reads and writes of records.
                response.groups = []
                return response
            })
        }
        return read != nil && reading.problems.isEmpty
    }
}
