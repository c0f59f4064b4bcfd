import Coordination
import Primitives
import RecordModel
import Routing
import StoreAPI
import Transactions
import Transfers
import WireProtocol

extension ArchiveClient {
    /// Long enough for a split to commit, and for a dead coordinator's transactions to be settled.
    private static let pointPatience: Duration = .seconds(20)

    /// The map of a group whose keyspace can have transactions across groups.
    func mapForMoment(of group: ArchiveGroup) -> ShardMap? {
        group.map?.shards.count ?? 0 > 1 ? group.map : nil
    }

    /// nil if there is none in time. A lost shard must not delay the others.
    func moment(of map: ShardMap, within limit: Duration) async -> UTCTime? {
        let groups = KeyspaceGroups(map, store: store, connections: connections)
        let steps = SettledMoment(map.shards.map(\.number), patience: Int(limit / .milliseconds(1)))
        let (results, continuation) = AsyncStream<UTCTime?>.makeStream()
        // A procedure cannot be cancelled.
        Task { continuation.yield(await groups.run(steps)) }
        let timer = Task {
            try await Task.sleep(for: limit)
            continuation.finish()
        }
        defer { timer.cancel() }
        return await results.first { _ in true } ?? nil
    }

    /// nil if the keyspace can be read, but has no moment: a restore or transfer has closed a shard, or one takes no entries.
    ///
    /// - Parameter keep: holds a shard's history from a revision on.
    func pointMoment(
        of family: String,
        keep: @escaping @Sendable (ArchiveGroup, Revision) async -> Void = { _, _ in }
    ) async throws -> PointMoment? {
        let deadline = ContinuousClock.now + Self.pointPatience
        repeat {
            let shards = try await created().filter { $0.map?.identity == family }
            guard let map = shards.first?.map else { return nil }
            let found = try await shards.concurrentMap {
                shard -> Result<Spine_V1_ArchivePosition, Failure> in
                do throws(Failure) {
                    let position = try await position(of: shard)
                    await keep(shard, Revision(position.revision))
                    return .success(position)
                } catch { return .failure(error) }
            }.map { try $0.get() }
            if let time = await moment(of: map, within: Self.pointPatience) {
                let revisions = Dictionary(zip(shards.map(\.id), found.map(\.revision))) { $1 }
                return PointMoment(
                    time, of: map,
                    after: map.shards.map {
                        Revision(revisions[map.keyspace.shard($0.number)] ?? 0)
                    })
            }
            if found.contains(where: { $0.hasRestore_p && $0.revision == Revision.initial.rawValue }
            ) {
                return nil
            }
            // Unlike a split's fence, the move of a base into partitions lasts.
            if map.isPartitionedBase,
                case .status(let status) = await KeyspaceGroups(
                    map, store: store, connections: connections
                ).send(GroupCall(map.shards[0].number, .read(.status))), !status.isServing
            {
                return nil
            }
            try await Task.sleep(for: .milliseconds(500))
        } while .now < deadline
        return nil
    }
}
