import Primitives
import RecordModel
import RecordStore
import Transfers

@testable import Simulation

/// Performs `OnlineRestorePlan`s as `OnlineRestore` does, on real record stores.
///
/// Fault model: the client crashes before any call. A call is refused, is lost, loses its response, or takes effect
/// during a later run, whose observations are then stale. Between runs, an operator aborts or chooses another backup.
final class RestoreModel {
    private static let keyspaces: [KeyspaceID] = [.default, .fhir, KeyspaceID(1 << 31)]

    struct Backup {
        struct Part {
            var point: RestoreCommand.Point
            var pieces: [Bytes] = []
            var count: UInt64 = 0
            var digest = LogicalDigest()
        }

        let id: String
        var parts: [Part] = []

        init(id: String) throws {
            self.id = id
            for keyspace in RestoreModel.keyspaces {
                let group = try TransferGroup(keyspace, clock: 1_000)
                for key: UInt8 in 1...3 {
                    let put = RecordWrite.Change.put(
                        value: Bytes(id.utf8), contentType: [], terms: [])
                    _ = try group.submit(
                        .write(
                            RecordBatch([RecordWrite(key: [key], change: put, conditions: [])]), nil
                        )
                    ).get()
                }
                var part = Part(point: try group.reader(0).restorePoint)
                var export = try group.reader(0).exportRows()
                while !export.isAtEnd {
                    let rows = try export.nextRows(maxBytes: 1)
                    part.count += part.digest.add(rows: rows[...])
                    part.pieces.append(rows)
                }
                parts.append(part)
            }
        }
    }

    private struct Crash: Error {}
    private struct Failed: Error { var failure: OnlineRestorePlan.Failure }

    private var chance: Chance
    private let backups: [Backup]
    private let groups: [TransferGroup]
    private var late: [(index: Int, body: Command.Body)] = []
    private var faultRate = 0
    /// The keyspaces that open ahead of the others.
    private let first: [[Int]]
    /// Keyspaces that a late abort or begin has undone after they were verified. The commands do not name their run,
    /// so a keyspace cannot reject them. The run must then fail.
    private var undone: Set<Int> = []
    private var reached: Set<String> = []

    private var states: [RestoreProgress] { groups.map { $0.replicas[0].restoreProgress } }

    init(seed: UInt64, backups: [Backup], first: [[Int]] = []) throws {
        self.first = first
        chance = Chance(seed: seed, stream: 0x2E57)
        self.backups = backups
        groups = try Self.keyspaces.map { try TransferGroup($0, clock: 1_000_000_000) }
    }

    func run() throws -> Set<String> {
        faultRate = chance.pick([10_000, 30_000, 60_000])
        var backup = backups[0]
        for _ in 0..<6 {
            do {
                if chance.below(4) == 0 { _ = try abort() }
                if chance.below(4) == 0, late.isEmpty,
                    !states.contains(where: { $0.phase == .active })
                {
                    backup = chance.pick(backups)
                }
                try restore(backup)
            } catch is Crash {} catch is Failed {}
        }
        faultRate = 0
        while !late.isEmpty { try deliverLate() }
        if chance.below(2) == 0, try abort() {
            try ControllerViolation.unless(
                states.allSatisfy { $0.phase == .none || $0.phase == .active },
                "an abort left a keyspace closed")
        }
        try restore(backup)
        try ControllerViolation.unless(
            states.allSatisfy { $0.phase == .active && $0.restoreID == backup.id },
            "the restore does not finish")
        return reached
    }

    // MARK: The client

    private func observe() throws -> [RestoreProgress] {
        try groups.map { group in
            try interleave()
            return group.replicas[0].restoreProgress
        }
    }

    private func restore(_ backup: Backup) throws {
        let seen = try observe()
        guard let plan = OnlineRestorePlan(id: backup.id, states: seen, first: first) else {
            return
        }
        if seen.contains(where: { $0.restoreID == backup.id && $0.nextSequence > 0 }) {
            reached.insert("resumed")
        }
        if seen.contains(where: { $0.phase != .none && $0.restoreID != backup.id }) {
            reached.insert("replaced")
        }
        for step in plan.steps {
            do { try perform(step, backup) } catch let error as Failed {
                if case .activate(let index) = step, index > 0, states[index].phase == .none {
                    reached.insert("undone before activation")
                }
                guard let aborted = plan.rollback(after: error.failure, of: step) else {
                    return
                }
                var isComplete = true
                for index in aborted {
                    reached.insert("rolled back")
                    try ControllerViolation.unless(
                        reached.contains("late call") || !states.contains { $0.phase == .active },
                        "a keyspace is opened empty while another serves the restored data")
                    do { try call(index, .restore(.abort(restoreID: backup.id))) } catch is Failed {
                        isComplete = false
                    }
                }
                try ControllerViolation.unless(
                    !isComplete || reached.contains("late call")
                        || zip(seen, states).allSatisfy { $0.phase != .none || $1.phase == .none },
                    "a rollback left a keyspace closed that served before")
                return
            }
        }
        try ControllerViolation.unless(
            states.allSatisfy { $0.phase == .active && $0.restoreID == backup.id },
            "a run reports success while a keyspace lacks the restored data")
    }

    private func perform(
        _ step: OnlineRestorePlan.Step, _ backup: Backup
    ) throws {
        let id = backup.id
        switch step {
        case .begin(let index):
            try call(
                index,
                .restore(.begin(restoreID: id, backup.parts[index].point, keepsOtherRestore: false))
            )
        case .restorePolicy: try interleave()
        case .send(let index):
            // These entries stand for an ingestion, whose steps `IngestionTests` interrupts.
            for (sequence, rows) in backup.parts[index].pieces.enumerated() {
                try call(index, .restoreRows(restoreID: id, sequence: UInt64(sequence), rows: rows))
            }
        case .finish(let index):
            let part = backup.parts[index]
            try call(
                index, .restoreFinish(restoreID: id, rowCount: part.count, digest: part.digest))
        case .activate(let index):
            try call(index, .restore(.activate(restoreID: id, clockMicroseconds: 1_000_000_000)))
        }
    }

    private func servesUnfinishedRestore(_ seen: [RestoreProgress]) -> Bool {
        let ids = seen.filter { $0.phase == .loading || $0.phase == .verified }.map(\.restoreID)
        return OnlineRestorePlan.firstServing(ids, in: seen) != nil
    }

    /// As `InterruptedRestore.abort`. Returns false if it is refused.
    private func abort() throws -> Bool {
        let seen = try observe()
        if servesUnfinishedRestore(seen) {
            reached.insert("abort refused")
            return false
        }
        var order = Array(seen.enumerated().reversed())
        if let first = order.lastIndex(where: { $0.element.phase == .verified }) {
            order.insert(order.remove(at: first), at: 0)
        }
        for (index, state) in order
        where state.phase == .loading || state.phase == .verified {
            try call(index, .restore(.abort(restoreID: state.restoreID)))
            reached.insert("aborted")
        }
        return true
    }

    // MARK: The cluster

    private func interleave() throws {
        if !late.isEmpty, chance.below(12) == 0 { try deliverLate() }
        if chance.happens(faultRate) { throw Crash() }
    }

    private func call(_ index: Int, _ body: Command.Body) throws {
        try interleave()
        if chance.happens(faultRate) { throw Failed(failure: chance.pick([.refused, .other])) }
        if chance.happens(faultRate) {
            late.append((index, body))
            throw Failed(failure: .outcomeUnknown)
        }
        guard try apply(index, body) else { throw Failed(failure: .refused) }
        if chance.happens(faultRate) { throw Failed(failure: .outcomeUnknown) }
    }

    private func deliverLate() throws {
        let (index, body) = late.remove(at: chance.below(late.count))
        reached.insert("late call")
        switch body {
        case .restore(.abort), .restore(.begin):
            if states[index].phase == .verified { undone.insert(index) }
        default: break
        }
        _ = try apply(index, body)
    }

    private func apply(_ index: Int, _ body: Command.Body) throws -> Bool {
        guard case .success = try groups[index].submit(body) else { return false }
        try checkContents(of: index)
        let phases = states.map(\.phase)
        let isFirst = Set(first.joined()).contains
        if phases.contains(.active), phases.contains(.loading) { reached.insert("served early") }
        try ControllerViolation.unless(
            phases.enumerated().allSatisfy { $1 != .active || isFirst($0) }
                || phases.enumerated().allSatisfy {
                    $1 == .active || $1 == .verified || undone.contains($0)
                },
            "a keyspace serves the restored data while another lacks it: \(phases)")
        return true
    }

    /// A keyspace rejects reads, is empty, or has its whole backup.
    private func checkContents(of index: Int) throws {
        let (state, reader) = (states[index], try groups[index].reader(0))
        let values: [Bytes]
        do throws(RecordReadFailure) {
            values = try [1, 2, 3].map { key throws(RecordReadFailure) in try reader.record([key]) }
                .compactMap { $0?.value }
        } catch {
            guard case .refused(.restoring) = error,
                state.phase == .loading || state.phase == .verified
            else { throw error }
            return
        }
        try ControllerViolation.unless(
            values
                == (state.phase == .none
                    ? [] : Array(repeating: Bytes(state.restoreID.utf8), count: 3)),
            "a keyspace serves partial data")
    }
}
