import AccessControl
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import Transfers

/// Stops the copy of a split or merge before it fills a member, which would raise NOSPACE for every keyspace.
final class CopyBudget: Sendable {
    /// Other writers use the same space, so a measurement lasts no longer.
    private static let lifetime: Duration = .seconds(2)
    /// A copied byte can be in the log, a memtable and a table at once, and followers apply it late.
    private static let amplification: Int64 = 4

    private let balancing: BalancingService
    private let targets: [KeyspaceID]
    /// The bytes that may be copied before the members are measured again; nil once the budget is lifted.
    private let allowance: Mutex<(bytes: Int64, until: ContinuousClock.Instant)?>

    init(for map: ShardMap, balancing: BalancingService) {
        self.balancing = balancing
        targets = map.targets.map { map.keyspace.shard($0.number) }
        allowance = Mutex((0, .now))
    }

    /// For the last changes, which are few, and are copied while writes are paused.
    func lift() { allowance.withLock { $0 = nil } }

    /// - Throws: `TransferFailure` if a member with a new shard cannot take these bytes.
    func spend(_ count: Int) async throws {
        let bytes = Int64(count)
        let isCovered = allowance.withLock { allowance in
            allowance?.bytes -= bytes
            return allowance.map { $0.bytes >= 0 && .now < $0.until } ?? true
        }
        // If group 0 cannot be read, the next page asks again.
        guard !isCovered,
            let report = try? await balancing.store.keyspaces(linearizable: false, .system).get()
        else { return }
        let nodes = report.placements.filter { targets.contains($0.keyspace) }.flatMap {
            $0.nodes(.joining, .serving)
        }
        var least = Int64.max
        for member in await balancing.poll(sharing: [], only: Set(nodes)) {
            let spare = member.spareBytes(keepingPercent: MemberUsage.percentFreeDuringCopy)
            guard spare >= bytes * 2 else {
                let name = report.records.first { $0.id == member.node }?.name ?? "\(member.node)"
                throw TransferFailure(
                    "member \(name) ran short of space during the copy, with \(member.diskFreeBytes >> 20) MiB left; "
                        + "free disk space, raise the quota or add a storage member")
            }
            least = min(least, spare)
        }
        allowance.withLock { $0 = (least / Self.amplification - bytes, .now + Self.lifetime) }
    }
}
