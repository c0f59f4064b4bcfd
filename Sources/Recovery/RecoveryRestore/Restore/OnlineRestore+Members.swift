import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import WireProtocol

/// An online restore whose rows are read by one `spinectl` for each member (docs/decisions/0045-restores-at-scale.md).
package struct SharedRestore {
    /// Names the target without reading its rows, which no member does for all groups.
    package let id: String
    package let groups: [String]

    /// - Parameter holds: identifies the holds that the restore adds.
    package init(
        _ plan: RestorePlan, only selection: KeyspaceSelection?,
        holds: (fingerprint: String?, idSuffix: String)? = nil
    )
        throws
    {
        groups = plan.keyspaces.filter { selection?.includes($0.keyspaceName) ?? true }.map(\.name)
            .sorted()
        let end = plan.cutTime.map { "\($0)" } ?? plan.segments.last?.sha256 ?? ""
        let revision = plan.cutRevision.map { "\($0.keyspace)=\($0.revision)" } ?? ""
        let held: [String] = [holds?.fingerprint, plan.allowsPartialTransactions ? "partial" : nil]
            .compactMap(\.self)
        id =
            Hex.encode(
                try Crypto.sha256(
                    (["members", plan.point.sha256, end, revision] + groups + held).joined(
                        separator: "\n"
                    ).utf8)) + (holds?.idSuffix ?? "")
    }

    /// The groups that a member is to load.
    package func share(of member: String, _ client: SpineClient) async throws -> Set<String> {
        let (loaders, members) = try await loaders(client)
        guard members.contains(member) else {
            throw BackupProblem(
                .missing,
                "--member: the cluster has no member \(member.debugDescription), only \(members.sorted().joined(separator: ", "))"
            )
        }
        let leftOut = try await client.clusterSettings().notRestored
        var begun: [String] = []
        for group in groups {
            if loaders[group] != nil, try await client.restoreState(keyspace: group).restoreID == id
            {
                begun.append(group)
            } else if !leftOut.contains(where: { group == $0 || group.hasPrefix($0 + ".") }) {
                throw Self.notBegun
            }
        }
        guard !begun.isEmpty else { throw Self.notBegun }
        return Set(begun.filter { loaders[$0] == member })
    }

    static let notBegun = BackupProblem(
        .refused,
        "this restore has not begun; first run it with --by-members, and the same target, --keyspace, exclusions and --holds-until, until it names the members; nothing was done"
    )

    /// By group, one of the members with a replica of it. They get about the same number.
    fileprivate func loaders(_ client: SpineClient) async throws -> (
        byGroup: [String: String], members: Set<String>
    ) {
        let listed = (try await client.keyspaces() ?? []).flatMap { [$0] + $0.shards }
        var (loaders, counts) = ([String: String](), [String: Int]())
        for group in groups {
            let holders = listed.first { $0.name == group }?.replicas.filter {
                $0.state == .serving && !$0.memberName.isEmpty
            }.map(\.memberName)
            guard let member = holders?.min(by: { (counts[$0] ?? 0, $0) < (counts[$1] ?? 0, $1) })
            else { continue }
            loaders[group] = member
            counts[member, default: 0] += 1
        }
        return (loaders, Set(listed.flatMap(\.replicas).map(\.memberName)))
    }
}

extension OnlineRestore {
    /// Sends and verifies the source's groups, which are one member's share. It opens and rolls back nothing.
    package func loadShare() async throws {
        // The coordinating run turns authentication on before any row may be sent.
        guard try await checkAuthentication() || root == nil else { throw SharedRestore.notBegun }
        let meter = RestoreMeter(source.keyspaces, workspace: workspace)
        let stages = Dictionary(grouping: source.keyspaces.filter { !$0.isClosed }) {
            firstKeyspaces.firstIndex(of: $0.id.whole) ?? .max
        }
        for (_, keyspaces) in stages.sorted(by: { $0.key < $1.key }) {
            var loading: [RestoredKeyspace] = []
            for keyspace in keyspaces {
                if try await ownState(of: keyspace).progress.phase == .loading {
                    loading.append(keyspace)
                } else {
                    meter.resumed(keyspace.rowCount)
                }
            }
            try await ingest(loading, meter)
            try await finish(loading)
        }
    }

    /// Returns when the members' runs have verified these groups.
    func awaitMembers(
        _ shared: SharedRestore, loading keyspaces: [RestoredKeyspace], _ meter: RestoreMeter
    ) async throws {
        var named: Set<String> = []
        var waiting = source.keyspaces
        while waiting.contains(where: { keyspaces.map(\.id).contains($0.id) }) {
            var loading: [RestoredKeyspace] = []
            for keyspace in waiting {
                let state = try await Self.patiently(keyspace, workspace) {
                    try await ownState(of: keyspace)
                }
                meter.observed(state.rowCount, in: keyspace.id)
                if state.progress.phase == .loading { loading.append(keyspace) }
            }
            waiting = loading
            let loaders = try await shared.loaders(client).byGroup
            let members = Set(waiting.compactMap { loaders[$0.id.name] })
            if members != named, !members.isEmpty {
                workspace.note(
                    "waiting for this command with --member in place of --by-members, for: \(members.sorted().joined(separator: ", "))"
                )
            }
            named = members
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    func ownState(of keyspace: RestoredKeyspace) async throws -> RestoreState {
        let state = try await client.restoreState(keyspace: keyspace.id.name)
        guard state.restoreID == id else {
            throw BackupProblem(
                .refused, "the restore of keyspace \(keyspace.id) has been aborted or replaced")
        }
        return state
    }
}
