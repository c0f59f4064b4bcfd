import Primitives
import RecordModel
import Transfers

@testable import Simulation

/// Performs the steps of `ShardPlanner` and `ShardInspection` as `Resharder` does, in a `TransferWorld`.
///
/// Fault model: that world's lost and late calls, rival coordinators and clients. In addition, the controller reads
/// old shard maps, and any failed call may be a crash, after which a new leader starts without memory. A shard's size
/// is its number of partitions.
final class ResharderModel {
    private static let partitions = (0..<UInt8(TransferWorkload.partitions)).map { [$0] }

    private let world: TransferWorld
    private var planner: ShardPlanner
    private var now = Duration.zero
    private var maps: [ShardMap] = []
    private var reached: Set<String> = []

    /// nil if the seed's world is a mirror.
    init?(seed: UInt64) throws {
        world = try TransferWorld(seed: seed)
        if world.isMirror { return nil }
        world.shardMap.splitBytes = 3
        planner = ShardPlanner(world.shardMap)
    }

    func run() throws -> Set<String> {
        try world.openSessions()
        for _ in 0..<20 { try world.act() }
        world.faultRate = 15_000
        for _ in 0..<16 {
            if world.chance.below(6) == 0 { try world.propose() }
            try round()
        }
        world.faultRate = 0
        while !world.late.isEmpty { try world.deliverLate(0) }
        for _ in 0..<20 { try round() }
        let map = world.shardMap
        try ControllerViolation.unless(
            map.targets.isEmpty && map.retired.isEmpty, "a change does not end")
        try ControllerViolation.unless(
            map.shards.allSatisfy { Self.partitions.count(where: $0.keys.contains) <= 3 },
            "an oversized shard is not split")
        try world.checkEnd()
        return reached
    }

    private func round() throws {
        maps.append(world.shardMap)
        let isStale = world.faultRate > 0 && world.chance.below(4) == 0
        let map = isStale ? world.chance.pick(Array(maps.suffix(4))) : world.shardMap
        if map != world.shardMap { reached.insert("stale map") }
        do { try performStep(map) } catch {
            if world.faultRate == 0 { throw error }
            reached.insert("crashed")
            (planner, now) = (ShardPlanner(world.shardMap), .zero)
        }
        if let violation = world.violation { throw violation }
        now += .seconds(600)
        let listed = Set((maps + [world.shardMap]).flatMap(\.shards).map(\.number))
        for number in listed.subtracting(world.shardMap.shards.map(\.number)) {
            try ControllerViolation.unless(
                world.groups[number]?.isServing != true,
                "a replaced shard serves beside its successor")
        }
    }

    private func performStep(_ map: ShardMap) throws {
        switch planner.nextStep(for: map, at: now) {
        case .retire(let numbers):
            var next = map
            next.retired.removeAll(where: numbers.contains)
            _ = try world.replace(map, with: next)
        case .transfer: planner.transferEnded(isCommitted: try transfer(map), at: now)
        case .inspect(let maySplit):
            planner.inspectionEnded(isRefused: try !inspect(map, maySplit: maySplit), at: now)
        case nil: break
        }
    }

    private func transfer(_ map: ShardMap) throws -> Bool {
        guard var change = Resharding(map, in: world) else { return false }
        do {
            try change.checkSourcesAreNotFenced()
            try change.prepare()
            guard try change.commit() else { return false }
            reached.insert("committed")
            return true
        } catch {
            if world.faultRate > 0, world.chance.below(2) == 0 { throw error }
            try change.abort(because: "\(error)")
            reached.insert("aborted")
            return false
        }
    }

    private func inspect(_ map: ShardMap, maySplit: Bool) throws -> Bool {
        var pages: [UInt32: TransferPage] = [:]
        for shard in map.shards {
            let own = Self.partitions.filter(shard.keys.contains)
            var page = try world.shard(shard.number).read(.status)
            (page.count, page.nextKey) = (UInt64(own.count), own.dropFirst(own.count / 2).first)
            pages[shard.number] = page
        }
        var inspection = ShardInspection(map, sizes: pages)
        inspection.splitKeys = pages
        for step in inspection.steps(maySplit: maySplit) {
            switch step {
            case .release(let number):
                try Resharding.releaseIfOrphaned(number, in: world)
                reached.insert("released")
            case .clearRefusal(let next): _ = try world.replace(map, with: next)
            case .split:
                guard case .propose(_, let next) = inspection.nextSplitStep else { return false }
                _ = try world.replace(map, with: next)
            }
        }
        return true
    }
}
