import AccessModel
import FHIRSearch
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient

/// The checks of the running node.
extension Drill {
    func inspect(_ node: DisposableNode, restoredFrom source: any RestoreSource) async throws {
        let fhir = FHIRInspection(scratch: workspace.scratch)
        var miscounted: [String] = []
        var hasOtherResources = false
        let shards = try source.shardMaps().flatMap { map in
            map.shards.map { (map.keyspace.shard($0.number), $0.keys) }
        }
        var bases: [KeyspaceID: FHIRInspection] = [.fhir: fhir]
        for keyspace in source.keyspaces {
            let cursor = try RowCursor(source, keyspace.id)
            let whole = keyspace.id.whole
            let base = bases[whole] ?? FHIRInspection(scratch: workspace.scratch)
            let isLastPart = source.keyspaces.last { $0.id.whole == whole }?.id == keyspace.id
            bases[whole] = isLastPart ? nil : base
            var (records, ofServer) = (0, 0)
            while let newest = try await cursor.nextKey() {
                if keyspace.id.isFHIR, !newest.isDeletion,
                    newest.key.starts(with: RecoveryHold.prefix)
                {
                    base.hasHolds = true
                }
                guard !newest.isDeletion, !keyspace.id.isBookkeeping(newest.key) else { continue }
                records += 1
                if keyspace.id.isServersOwn(newest.key) { ofServer += 1 }
                if keyspace.id.isFHIR, let record = try newest.record() { try base.add(record) }
                if records % 1_024 == 0 {
                    workspace.progress("inspecting the records of \(keyspace.id)", records, of: 0)
                }
            }
            let served = try await using(node, keyspace.id) { client in
                var options = GetOptions()
                options.countOnly = true
                let keys = shards.first { $0.0 == keyspace.id }?.1 ?? .everything
                let lower = keys.lower.isEmpty ? [0] : keys.lower
                if keyspace.id.isFHIR {
                    let below = try await client.get(.range(lower, upTo: Bytes("$".utf8)), options)
                        .count
                    return try await below + client.get(.from(Bytes("%".utf8)), options).count
                }
                return try await client.get(
                    keys.upper.map { .range(lower, upTo: $0) } ?? .from(lower), options
                ).count
            }
            if served != records - ofServer {
                miscounted.append(
                    "\(keyspace.id) serves \(served) of \(records - ofServer) records")
            }
            report.keyspaces.append(
                DrillReport.Keyspace(
                    name: keyspace.id.name, revision: keyspace.point.revision.rawValue,
                    versions: keyspace.rowCount,
                    records: records, digest: "\(keyspace.digest)"))
            // At once, because each inspection holds a sorter's memory.
            if keyspace.id.isPlaced, isLastPart, base.resources > 0 {
                hasOtherResources = true
                try await check(base, of: whole, at: node)
            }
        }
        try await compareDigests(node, source)
        try await checkIndex(of: source)
        let total = report.keyspaces.reduce(0) { $0 + $1.records }
        record(
            "Counts", miscounted.isEmpty ? .pass : .fail, principle: 3,
            miscounted.isEmpty
                ? "The node serves all \(total) records of the backup."
                : miscounted.joined(separator: "; "))
        try await using(node, .default) { try await checkUsers(of: source.policy, at: $0) }
        if fhir.resources > 0 {
            try await check(fhir, of: .fhir, at: node)
        } else if !hasOtherResources {
            record("FHIR", .pass, principle: 3, "The backup holds no FHIR resources.")
        }
    }

    func using<Value>(
        _ node: DisposableNode, _ keyspace: KeyspaceID, isSecured: Bool = true,
        _ body: (SpineClient) async throws -> Value
    ) async throws -> Value {
        var settings = SpineClient.Settings()
        settings.timeout = .seconds(3_600)
        if isSecured { settings.credentials = node.credentials }
        let client = try SpineClient(
            endpoints: [node.endpoint], keyspace: keyspace.orderedPart.name, settings: settings)
        do {
            let value = try await body(client)
            await client.close()
            return value
        } catch {
            await client.close()
            throw error
        }
    }

    /// The node streams its rows, and the digest is computed here.
    private func compareDigests(_ node: DisposableNode, _ source: any RestoreSource) async throws {
        var served: [String: LogicalDigest] = [:]
        var name = ""
        try await using(node, .default) { client in
            try await client.createSnapshot { event in
                if case .keyspaceStart(let started, _, _, _, _, _, _) = event { name = started }
                if case .rows(let rows, _) = event {
                    var rest = rows[...]
                    let restored = source.keyspaces.first { $0.id.name == name }
                    while !rest.isEmpty {
                        let row = try RowView(taking: &rest)
                        if let restored, restored.id.isServersOwn(row.key),
                            row.modRevision > restored.point.revision
                        {
                            continue
                        }
                        served[name, default: LogicalDigest()].add(rows: row.encoded)
                    }
                }
            }
        }
        let different = source.keyspaces.filter {
            served[$0.id.name] ?? LogicalDigest() != $0.digest
        }
        record(
            "Digest", different.isEmpty ? .pass : .fail, principle: 3,
            different.isEmpty
                ? "The rows that the node serves have the backup's state digest in every keyspace."
                : "The node's digest differs in \(different.map(\.id.name).joined(separator: " and "))."
        )
    }

    private func check(_ fhir: FHIRInspection, of base: KeyspaceID, at node: DisposableNode)
        async throws
    {
        let suffix = base.isPlaced ? " of \(base)" : ""
        record(
            "FHIR resources" + suffix, fhir.unreadable == 0 ? .pass : .fail, principle: 3,
            fhir.unreadable == 0
                ? "All \(fhir.resources) resources are JSON of their type."
                : "\(fhir.unreadable) of \(fhir.resources) resources are not JSON of their type; restore an earlier moment."
        )
        let (total, dangling) = try fhir.references()
        // The server accepts dangling references unless it is told otherwise, so they need not be damage.
        record(
            "FHIR references" + suffix, dangling == 0 ? .pass : .warn, principle: 3,
            dangling == 0
                ? "All \(total) local references resolve."
                : "\(dangling) of \(total) local references do not resolve.")
        if fhir.hasHolds {
            // In this disposable copy, so that the searches find every resource.
            try await using(node, base) { client in
                var survey = HoldSurvey()
                try await survey.add(base, client, limit: 0, clearing: true, workspace: workspace)
            }
        }
        let (requests, failures) = try await withoutRecordPolicy(at: node) {
            try await fhir.search(
                at: "\(node.fhirOrigin)/\(base.name)",
                token: try await using(node, .default) { try await $0.token() },
                deadline: .now + .seconds(max(settings.rtoSeconds, 600)))
        }
        record(
            "FHIR searches" + suffix, failures.isEmpty && requests > 0 ? .pass : .fail,
            principle: 3,
            "\(requests - failures.count) of \(requests) sample reads, counts and searches gave the expected result."
                + (failures.isEmpty
                    ? "" : " Failed: \(failures.prefix(10).joined(separator: ", "))."))
    }
}

extension KeyspaceID {
    /// The node changes such records as soon as it serves: directories, lists of exceptions and the marker of holds.
    /// The digest still covers their restored versions.
    fileprivate func isServersOwn(_ key: some Collection<UInt8>) -> Bool {
        isFHIR && key.first == UInt8(ascii: "$")
    }
}
