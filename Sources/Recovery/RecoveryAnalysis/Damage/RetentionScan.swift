import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// Finds the retention changes and compactions that erase history. They write no version, so they show only as
/// differences between manifests.
struct RetentionScan {
    private struct State: Sendable {
        var identity: String
        var keyspace: KeyspaceID
        var retention: Retention
        var floor: Revision
        var revision: Int64
        /// It had this state at this time, or later.
        var covered: UTCTime
        /// The manifest has no state of it.
        var isStalled: Bool
    }

    private let grid: Timeline.Grid
    private let selection: RecordScope
    private var last: (covered: UTCTime, states: [String: State])?
    /// When each keyspace's history floor first rose.
    private var compacted: [String: UTCTime] = [:]
    private(set) var outliers: [Outlier] = []

    init(_ grid: Timeline.Grid, _ selection: RecordScope) {
        self.grid = grid
        self.selection = selection
    }

    var notes: [String] {
        compacted.sorted { $0.key < $1.key }.map {
            "compaction or retention erased replaced versions in \($0), first after \($1)"
        }
    }

    mutating func read(
        _ plan: RestorePlan, _ chain: Chain, _ identities: [AgeIdentity], _ workspace: Workspace
    ) async throws {
        // A segment that was cut during the point's upload may be older than the point in some keyspaces.
        let later = ([plan.point] + plan.segments.filter { plan.point.created < $0.covered })
            .filter { entry in last.map { $0.covered < entry.covered } ?? true }
        let first = later.lastIndex { $0.created < grid.from } ?? 0
        let end = later[first...].firstIndex { grid.to <= $0.covered }.map { $0 + 1 } ?? later.count
        let entries = Array(later[first..<end])
        var states = Prefetcher(entries, countMax: 32, bytes: \.listed.bytes) {
            try Self.states(in: try await chain.manifest(of: $0), identities)
        }
        for (index, entry) in entries.enumerated() {
            workspace.progress("reading the retention settings", index, of: entries.count)
            compare(try await states.next() ?? [], of: entry)
        }
    }

    private static func states(in manifest: ChainManifest, _ identities: [AgeIdentity]) throws
        -> [State]
    {
        let details = try SealedDetails(opening: manifest, with: identities)
        return try zip(manifest.keyspaces, details.keyspaces).map { stated, sealed in
            let id = try RestoredKeyspace.id(named: stated.name, replicas: stated.created?.replicas)
            return State(
                identity: stated.identity, keyspace: id,
                retention: sealed.metadata.retention ?? .initial(of: id),
                floor: stated.floor(in: id), revision: stated.revision,
                covered: stated.covered ?? manifest.covered, isStalled: stated.isStalled == true)
        }
    }

    private mutating func compare(_ states: [State], of entry: Chain.Entry) {
        let known = states.compactMap { $0.isStalled ? last?.states[$0.identity] : $0 }
        defer { last = (entry.covered, Dictionary(known.map { ($0.identity, $0) }) { $1 }) }
        guard let last else { return }
        var shortened: Set<KeyspaceID> = []
        for state in states where selection.includes(state.keyspace) && !state.isStalled {
            let whole = state.keyspace.whole
            let same = last.states[state.identity]
            // A new shard has the retention of the shards that it replaces.
            let earlier =
                same.map { [$0] }
                ?? last.states.values.filter {
                    state.keyspace.isShard && $0.keyspace.isShard && $0.keyspace.whole == whole
                }
            let since = earlier.map(\.covered).min() ?? last.covered
            guard grid.mayInclude(after: since, by: entry.created) else { continue }
            if let same, state.floor > max(same.floor, .initial), compacted[whole.name] == nil {
                compacted[whole.name] = since
            }
            let erases = earlier.contains {
                $0.revision > Revision.initial.rawValue
                    && !state.retention.keepsAll(of: $0.retention)
            }
            guard erases, shortened.insert(whole).inserted else { continue }
            outliers.append(Outlier(.retention, of: whole, after: since, count: 0, grid))
        }
    }
}
