import Primitives
import RecordModel

/// The observed state of a keyspace that has no split or merge in progress, and the steps that follow from it. Each
/// map in a step replaces `map` by compare-and-swap.
package struct ShardInspection: Sendable {
    package enum Step: Hashable, Sendable {
        /// Call `Resharding.releaseIfOrphaned`.
        case release(UInt32)
        case clearRefusal(ShardMap)
        /// If the cluster `isQuiet`, perform `nextSplitStep` until a split has begun or is refused.
        case split
    }

    package enum SplitStep: Hashable, Sendable {
        /// Add the shard's response to `splitKeys`.
        case findKey(UInt32)
        /// If the cluster rejects the map, add the reason to `rejections`.
        case propose(UInt32, ShardMap)
        /// No shard can be split. The map is nil if it has this reason already.
        case refuse(ShardMap?, reason: String)
    }

    private static let refusalPrefix = "a split by size cannot begin: "

    private let map: ShardMap
    private let sizes: [UInt32: TransferPage]
    /// Responses to `TransferRead.splitKey`, by shard.
    package var splitKeys: [UInt32: TransferPage] = [:]
    package var rejections: [UInt32: String] = [:]

    /// - Parameter sizes: responses to `TransferRead.size`, of the shards that responded.
    package init(_ map: ShardMap, sizes: [UInt32: TransferPage]) {
        self.map = map
        self.sizes = sizes
    }

    /// The shards above the split size, largest first.
    package var oversized: [UInt32] {
        sizes.filter { map.splitBytes > 0 && $0.value.count > map.splitBytes }
            .sorted { ($1.value.count, $0.key) < ($0.value.count, $1.key) }.map(\.key)
    }

    package func steps(maySplit: Bool) -> [Step] {
        let fenced = sizes.filter { $0.value.state.phase == .fenced }.keys.sorted()
        var steps = fenced.map(Step.release)
        if !oversized.isEmpty {
            if maySplit { steps.append(.split) }
        } else if sizes.count == map.shards.count, map.failure.hasPrefix(Self.refusalPrefix) {
            steps.append(.clearRefusal(map.aborted(because: "")))
        }
        return steps
    }

    package var nextSplitStep: SplitStep {
        var reason = "each shard above the size is one partition"
        for number in oversized {
            guard let page = splitKeys[number] else { return .findKey(number) }
            if let rejection = rejections[number] {
                reason = rejection
            } else if let key = page.nextKey {
                do { return .propose(number, try map.splitting(at: key)) } catch {
                    reason = error.description
                }
            }
        }
        let refused = map.aborted(because: Self.refusalPrefix + reason.trimmingPrefix("spine: "))
        return .refuse(refused == map ? nil : refused, reason: reason)
    }

    /// Splits by size run one at a time, and not while the backups wait for a new recovery point.
    ///
    /// - Parameter maps: of all sharded keyspaces.
    package static func isQuiet(_ maps: [ShardMap], isBackupChainBroken: Bool) -> Bool {
        !isBackupChainBroken && maps.allSatisfy { $0.transferID == nil && $0.retired.isEmpty }
    }
}
