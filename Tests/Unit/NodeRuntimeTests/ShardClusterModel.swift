import Primitives
import RecordModel
import Transactions
import Transfers

/// One sharded keyspace and its controller, which performs the planner's steps as `Resharder` does.
///
/// A shard is a set of one-byte keys, each of size 1. Rows are not copied: the simulator's `TransferWorld` checks that.
/// The only fault is a crash before a call to the cluster, after which a new controller starts without memory.
final class ShardClusterModel: ShardCluster {
    private struct Crash: Error {}

    private struct Party: TransferParty {
        let model: ShardClusterModel
        let number: UInt32

        func call(_ request: TransferRequest) throws -> TransferPage {
            try model.serve(request, number)
        }
    }

    private(set) var current: ShardMap
    private(set) var states: [UInt32: TransferState] = [:]
    private(set) var calls = 0
    private(set) var crashes = 0
    /// Commits of a change whose sources were not all fenced for it.
    private(set) var unfencedCommits = 0
    private let keys: [Bytes]
    private let crashPoints: Set<Int>

    /// - Parameter crashPoints: the numbers of the calls that a crash prevents, from 1.
    init(_ map: ShardMap, keys: [Bytes], crashPoints: Set<Int> = []) {
        current = map
        self.keys = keys
        self.crashPoints = crashPoints
    }

    func keys(of number: UInt32) -> [Bytes] {
        keys.filter { current.shard(of: $0).number == number }
    }

    // MARK: The cluster

    private func beginCall() throws {
        calls += 1
        if crashPoints.contains(calls) { throw Crash() }
    }

    func shard(_ number: UInt32) -> any TransferParty { Party(model: self, number: number) }

    func send(_ call: GroupCall) -> TransactionResponse { .status(TransactionStatus()) }

    func map() throws -> ShardMap? {
        try beginCall()
        return current
    }

    @discardableResult
    func replace(_ old: ShardMap, with new: ShardMap) throws -> Bool {
        try beginCall()
        guard old == current else { return false }
        let areFenced = old.sources.allSatisfy {
            states[$0.number]?.phase == .fenced && states[$0.number]?.id == old.transferID
        }
        if new.shards != old.shards, !areFenced { unfencedCommits += 1 }
        current = new
        return true
    }

    private func serve(_ request: TransferRequest, _ number: UInt32) throws -> TransferPage {
        try beginCall()
        var page = TransferPage()
        page.state = states[number] ?? TransferState()
        let own = keys(of: number)
        switch request {
        case .read(.size): page.count = UInt64(own.count)
        case .read(.splitKey): page.nextKey = own.count > 1 ? own[own.count / 2] : nil
        case .apply(let command) where command.sequence == page.state.sequence:
            page.state.sequence += 1
            page.state.id = command.id
            page.state.phase = command.step == .fence ? .fenced : .serving
            states[number] = page.state
        default: break
        }
        return page
    }

    // MARK: The controller

    /// Runs controllers, one after another, until one has had nothing to do for longer than its first back-off.
    ///
    /// - Returns: false if that does not happen.
    func settle() throws -> Bool {
        var (planner, now, idle) = (ShardPlanner(current), Duration.zero, 0)
        for _ in 0..<1_000 {
            let before = (current, states)
            do {
                try performStep(&planner, at: now)
                now += .seconds(20)
                idle = before == (current, states) ? idle + 1 : 0
            } catch is Crash {
                crashes += 1
                (planner, now, idle) = (ShardPlanner(current), .zero, 0)
            }
            if idle > 4 { return true }
        }
        return false
    }

    private func performStep(_ planner: inout ShardPlanner, at now: Duration) throws {
        let map = current
        switch planner.nextStep(for: map, at: now) {
        case .retire(let numbers):
            var next = map
            next.retired.removeAll(where: numbers.contains)
            try replace(map, with: next)
        case .transfer: planner.transferEnded(isCommitted: try transfer(map), at: now)
        case .inspect(let maySplit):
            planner.inspectionEnded(isRefused: try !inspect(map, maySplit: maySplit), at: now)
        case nil: break
        }
    }

    private func transfer(_ map: ShardMap) throws -> Bool {
        guard let change = Resharding(map, in: self), let id = map.transferID else { return false }
        do { try change.checkSourcesAreNotFenced() } catch let failure as TransferFailure {
            try change.abort(because: failure.description)
            return false
        }
        for source in map.sources.map({ shard($0.number) }) {
            try source.apply(.fence, for: id, after: try source.read(.status).state)
        }
        return try replace(map, with: map.completed([:]))
    }

    private func inspect(_ map: ShardMap, maySplit: Bool) throws -> Bool {
        var sizes: [UInt32: TransferPage] = [:]
        for number in map.shards.map(\.number) { sizes[number] = try shard(number).read(.size) }
        var inspection = ShardInspection(map, sizes: sizes)
        for step in inspection.steps(maySplit: maySplit) {
            switch step {
            case .release(let number): try Resharding.releaseIfOrphaned(number, in: self)
            case .clearRefusal(let next): try replace(map, with: next)
            case .split: return try split(map, &inspection)
            }
        }
        return true
    }

    private func split(_ map: ShardMap, _ inspection: inout ShardInspection) throws -> Bool {
        while true {
            switch inspection.nextSplitStep {
            case .findKey(let number):
                inspection.splitKeys[number] = try shard(number).read(.splitKey(map.partition))
            case .propose(_, let next):
                try replace(map, with: next)
                return true
            case .refuse(let refused, _):
                if let refused { try replace(map, with: refused) }
                return false
            }
        }
    }
}
