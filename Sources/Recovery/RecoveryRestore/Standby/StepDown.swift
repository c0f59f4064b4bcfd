import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import WireProtocol

/// Stops a cluster whose standby takes over or has taken over, and makes it a standby itself. Each step may be repeated.
package struct StepDown: Sendable {
    /// For prepared transactions to end, and for the archive to have the last writes.
    private static let patience: Duration = .seconds(120)

    private let client: SpineClient

    package init(_ client: SpineClient) { self.client = client }

    /// Under the two-person rule, this needs an approval.
    package func permit() async throws {
        _ = try await perform(.permit, in: KeyspaceID.default.name)
    }

    /// - Returns: the last revision of each group that has served, by name.
    package func fence() async throws -> [String: Revision] {
        let deadline: ContinuousClock.Instant = .now + Self.patience
        // A keyspace may be created, or a split may end, while the others are being fenced.
        var revisions: [String: Revision] = [:]
        while true {
            let parts: [InterruptedRestore.Part] = try await InterruptedRestore(in: client).parts
            let open: [String] = parts.filter { !$0.state.isStopped }.map(\.name)
            for part in parts where !part.state.isUnfinished {
                revisions[part.name] = Revision(Int64(part.state.revision))
            }
            guard !open.isEmpty else { return revisions }
            guard .now < deadline else {
                throw BackupProblem(
                    .refused,
                    "these do not stop: \(open.joined(separator: ", ")); finish any mirror, move or split, and see `spinectl doubt list`"
                )
            }
            try await perform(.fence, inEach: open)
            revisions = [:]
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Undoes `fence`.
    package func release() async throws {
        try await perform(
            .release, inEach: try await InterruptedRestore(in: client).parts.map(\.name))
        _ = try await perform(.end, in: KeyspaceID.default.name)
    }

    /// Closes every group for good. Their records stay until a follower loads them.
    package func demote(following cluster: UInt64) async throws {
        let names: [String] = try await InterruptedRestore(in: client).parts.map(\.name)
        // The first makes the cluster a standby, so it comes last.
        try await perform(
            .demote, inEach: Array(names.dropFirst()), id: Standby.id(following: cluster))
        try await perform(
            .demote, inEach: Array(names.prefix(1)), id: Standby.id(following: cluster))
        _ = try await perform(.end, in: KeyspaceID.default.name)
    }

    /// Waits until the archive has these revisions.
    ///
    /// - Parameter last: reads its newest segment.
    package func awaitArchive(
        of revisions: [String: Revision], _ last: () async throws -> Chain.Entry?
    ) async throws {
        let deadline: ContinuousClock.Instant = .now + Self.patience
        while true {
            let parts: [Chain.Part] = try await last()?.parts.filter { !$0.isStalled } ?? []
            let behind: [String] = revisions.keys.sorted().filter { name in
                !parts.contains {
                    $0.name == name && $0.revisions.upperBound == revisions[name]?.rawValue
                }
            }
            guard !behind.isEmpty else { return }
            guard .now < deadline else {
                throw BackupProblem(
                    .refused,
                    "the archive lacks the last writes to \(behind.joined(separator: ", ")); see `spinectl backup status`"
                )
            }
            // A request for the status keeps an idle cluster's segments coming.
            _ = try await client.backupStatus()
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// Throws if the user could not list the lost writes.
    package func requireReadable(_ connect: (String) throws -> SpineClient) async throws {
        for part in try await InterruptedRestore(in: client).parts where !part.state.isUnfinished {
            _ = try await connect(part.name).closing { try await $0.transfer(.read(.status)) }
        }
    }

    /// Calls `body` with each change of a fenced group that its successor has not taken over.
    ///
    /// - Parameter successor: the groups of a recovery point of the cluster that serves now.
    /// - Parameter connect: gives a client of a group.
    package func forEachLostWrite(
        in revisions: [String: Revision], successor: [ChainManifest.Keyspace],
        connect: (String) throws -> SpineClient,
        _ body: (KeyspaceID, RecordVersion) throws -> Void
    ) async throws {
        for (name, last) in revisions.sorted(by: { $0.key < $1.key }) {
            guard let group = KeyspaceID(nameOrShard: name) else { continue }
            try await connect(name).closing { client in
                let own: TransferPage = try await client.transfer(.read(.status))
                // A promotion skips the revisions that follow its moment. If the shards differ, the lowest counts.
                let same: [ChainManifest.Keyspace] = successor.filter { $0.name == name }
                let related: [ChainManifest.Keyspace] = successor.filter {
                    KeyspaceID(nameOrShard: $0.name)?.whole == group.whole
                }
                let taken: [Revision] = (same.isEmpty ? related : same).map {
                    $0.point?.skippedRevisions.gaps.first {
                        !own.point.skippedRevisions.gaps.contains($0)
                    }?.point ?? .initial
                }
                var after: Revision = max(taken.min() ?? .initial, own.point.skippedRevisions.end)
                guard own.floor <= after || after >= last else {
                    throw BackupProblem(
                        .unreachable,
                        "keyspace \(name) has compacted the writes after revision \(after), so they cannot be listed; nothing was erased"
                    )
                }
                while after < last {
                    let page: TransferPage = try await client.transfer(
                        .read(.changes(.everything, after: after, through: last, .rows)))
                    var reader = ByteReader(page.content)
                    while reader.remaining > 0 {
                        try body(group, try VersionRow.decode(from: &reader))
                    }
                    after = page.through
                }
            }
        }
    }

    private func perform(
        _ step: Spine_V1_StepDownRequest.Step, inEach names: [String], id: String = ""
    ) async throws {
        var steps = Prefetcher(names, countMax: 16) { [self] in
            try await perform(step, in: $0, id: id)
        }
        while try await steps.next() != nil {}
    }

    private func perform(_ step: Spine_V1_StepDownRequest.Step, in name: String, id: String = "")
        async throws -> RestoreState
    {
        var request = Spine_V1_StepDownRequest()
        (request.keyspace, request.step, request.restoreID) = (name, step, id)
        return try await client.standbyStep(MethodPath.Recovery.stepDown, request)
    }
}
