import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

/// Counts, lists or clears the recovery holds and marks of a running cluster.
package struct HoldsOperation: Sendable {
    /// nil for every base.
    package var base: KeyspaceID?
    /// None for all.
    package var actors: [String] = []
    /// As `Type/id`; none for all.
    package var records: [String] = []
    /// The most holds to list.
    package var limit = 0
    package var clears = false
    /// Leaves out the holds.
    package var onlyMarks = false

    package init() {}

    package func run(on cluster: any ClusterAccess, _ workspace: Workspace) async throws
        -> HoldSurvey
    {
        let records: [String?] = records.isEmpty ? [nil] : Set(records).sorted()
        var survey = HoldSurvey()
        for base in try await bases(of: cluster, workspace) {
            try await cluster.run(keyspace: base.name) { client in
                for record in records {
                    try await survey.add(
                        base, client, actors: actors, record: record, limit: limit,
                        clearing: clears, onlyMarks: onlyMarks, workspace: workspace)
                }
            }
        }
        return survey
    }

    func bases(of cluster: any ClusterAccess, _ workspace: Workspace) async throws -> [KeyspaceID] {
        if let base { return [base] }
        var bases: [KeyspaceID] = []
        try await cluster.run(keyspace: "default") { client in
            guard let listed = try await client.keyspaces() else { return bases = [.fhir] }
            for keyspace in listed where !keyspace.deleting {
                guard let base = KeyspaceID(name: keyspace.name), base.isFHIR else { continue }
                let state = try await client.restoreState(
                    keyspace: keyspace.shards.first?.name ?? base.name)
                if !state.isUnfinished {
                    bases.append(base)
                } else {
                    workspace.warn("\(base) is left out, because it has not been restored")
                }
            }
        }
        return bases
    }
}
