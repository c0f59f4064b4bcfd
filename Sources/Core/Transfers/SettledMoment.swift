import Primitives
import RecordModel
import Transactions

/// Picks a moment for a backup, and waits for the transactions that were prepared before it. Every later read of a
/// group then has all its versions up to that moment, so replicas can upload without regard to transactions.
package struct SettledMoment: Procedure {
    private var choice: MomentChoice
    private var time: UInt64?
    private var asked: [GroupCall] = []
    /// The groups that may have a prepare from before the moment.
    private var open: Set<UInt32> = []
    private let patience: Int
    private var waited = 0

    /// - Parameter patience: milliseconds.
    package init(_ groups: [UInt32], patience: Int) {
        (choice, self.patience) = (MomentChoice(groups), patience)
    }

    /// - Returns: in the end, nil if a group does not serve, or a transaction stays in doubt.
    package mutating func next(_ responses: [TransactionResponse]) -> ProcedureStep<UTCTime?> {
        for (call, response) in zip(asked, responses) {
            if case .status(let status) = response,
                status.prepared.allSatisfy({ $0.time >= time ?? .max })
            {
                open.remove(call.group)
            } else {
                open.insert(call.group)
            }
        }
        guard let time else { return choose(responses) }
        if open.isEmpty { return .done(UTCTime(microseconds: time)) }
        guard !responses.isEmpty else {
            asked = open.sorted().map { GroupCall($0, .read(.status)) }
            return .send(asked)
        }
        guard waited < patience, !responses.contains(.unserved), !responses.contains(.unknown)
        else { return .done(nil) }
        let pause = min(waited + 5, 250)
        waited += pause
        return .wait(milliseconds: pause)
    }

    private mutating func choose(_ responses: [TransactionResponse]) -> ProcedureStep<UTCTime?> {
        switch choice.next(responses) {
        case .send(let calls):
            asked = calls
            return .send(calls)
        case .wait(let milliseconds): return .wait(milliseconds: milliseconds)
        case .done(.failure): return .done(nil)
        case .done(.success(let moment)):
            time = moment.time
            return next([])
        }
    }
}

/// The moment of one keyspace in a recovery point, whose shards may be uploaded hours later.
package struct PointMoment: Sendable {
    package let time: UTCTime
    private let map: ShardMap
    private let revisions: [Revision]

    /// - Parameter revisions: of the map's shards, read before the moment was picked.
    package init(_ time: UTCTime, of map: ShardMap, after revisions: [Revision]) {
        (self.time, self.map, self.revisions) = (time, map, revisions)
    }

    /// Whether rows with this history floor still include the group's state at the moment.
    package func isKept(by group: ArchiveGroup, floor: Revision) -> Bool {
        guard let shard = group.shard, !map.hasReplaced(shard.number) else { return false }
        if let own = map.shards.firstIndex(where: { $0.number == shard.number }) {
            return floor <= revisions[own]
        }
        return zip(map.shards, revisions).allSatisfy { old, revision in
            old.keys.intersection(shard.keys).map { max(floor, shard.floor(of: $0)) <= revision }
                ?? true
        }
    }
}
