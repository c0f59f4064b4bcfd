import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// A FHIR base, or a key-value keyspace.
package protocol ReplayTarget: Sendable {
    typealias Probed = (change: ReplayedTransaction.Change, state: KeyProbe.State)

    var holdsResources: Bool { get }

    func footprint(of transaction: ReplayedTransaction) -> ReplayOrder.Footprint

    /// Linearizable.
    func states(of probes: [KeyProbe], _ attacks: [ReplayOptions.Attack]) async throws -> [KeyProbe
        .State]

    /// Writes the transaction's missing changes together, with its authorship.
    ///
    /// - Returns: nil if a key is no longer at its state's revision.
    func write(_ missing: [Probed], of transaction: ReplayedTransaction) async throws
        -> ReplayOutcome?

    /// Receives the changes that needed no write.
    func found(_ changes: [Probed]) async throws
}

/// Decides which transactions of a batch to repeat, and repeats each at most once (docs/reference/recovery.md).
///
/// It keeps no state between batches: each decision follows from the keys' histories.
package struct Replayer: Sendable {
    package static let batchMax = 1_024
    private static let concurrentWritesMax = 64
    /// A client's write nearly always ends the attempts, because it changes the content.
    private static let attemptsMax = 8

    private typealias States = [Bytes: KeyProbe.State]

    private enum Decision {
        case done(ReplayOutcome)
        case write([ReplayTarget.Probed])
        /// It is set aside for this reason, unless it is redundant.
        case conflict(String)
    }

    private struct Obstacle {
        var reason: String
        /// The change itself is sound, but the key does not have the version that it replaced.
        var isConflict: Bool

        init(_ reason: String, isConflict: Bool = false) {
            (self.reason, self.isConflict) = (reason, isConflict)
        }
    }

    private let target: any ReplayTarget
    private let options: ReplayOptions
    private var batch: [ReplayedTransaction]
    private var outcomes: [Int: ReplayOutcome] = [:]
    /// By the transactions that were set aside or redundant.
    private var broken: Set<ReplayedRecords.Reference> = []

    /// - Parameter batch: in the original order.
    package static func run(
        _ batch: [ReplayedTransaction], on target: any ReplayTarget, _ options: ReplayOptions
    ) async throws -> [ReplayOutcome] {
        var replayer = Replayer(target: target, options: options, batch: batch)
        let waves = ReplayOrder.waves(batch.map(target.footprint))
        if waves.count > 2 { try await replayer.skipFinished() }
        for wave in waves {
            for _ in 0..<attemptsMax { try await replayer.attempt(wave) }
        }
        return batch.indices.map {
            replayer.outcomes[$0] ?? .setAside("clients kept changing its records")
        }
    }

    /// Walks the history of a key with many changes once, in place of once for each.
    private mutating func skipFinished() async throws {
        let counts = Dictionary(batch.flatMap(\.changes).map { ($0.key, 1) }, uniquingKeysWith: +)
        let chained = batch.indices.filter { batch[$0].changes.contains { counts[$0.key] != 1 } }
        guard !chained.isEmpty else { return }
        let states = try await probe(chained)
        var found: [ReplayTarget.Probed] = []
        for index in chained {
            let transaction = batch[index]
            let (standing, missing) = Self.split(transaction, states)
            guard missing.isEmpty, transaction.fault == nil else { continue }
            outcomes[index] = Self.outcome(ofFinished: standing)
            found += standing
        }
        try await target.found(found)
    }

    private mutating func attempt(_ wave: [Int]) async throws {
        let open = wave.filter { outcomes[$0] == nil }
        guard !open.isEmpty else { return }
        let states = try await probe(open)
        var writes: [(index: Int, missing: [ReplayTarget.Probed])] = []
        var conflicts: [Int] = []
        for index in open {
            switch decide(batch[index], states) {
            case .done(let outcome): outcomes[index] = outcome
            case .conflict(let reason):
                outcomes[index] = .setAside(reason)
                conflicts.append(index)
            case .write(let missing):
                for (change, _) in missing where !broken.isEmpty {
                    let references = ReplayedRecords.references(
                        in: change.after.content?.value ?? [])
                    batch[index].doubtfulReferences.formUnion(references.intersection(broken))
                }
                writes.append((index, missing))
            }
        }
        for index in try await redundant(among: conflicts) { outcomes[index] = .redundant }
        for (index, result) in await write(writes) { outcomes[index] = try result.get() }
        var found: [ReplayTarget.Probed] = []
        for index in open {
            switch outcomes[index] {
            case .replayed, .present: found += Self.split(batch[index], states).standing
            case .redundant:
                found += Self.split(batch[index], states).missing
                leaveOut(index)
            case .setAside: leaveOut(index)
            case nil: break
            }
        }
        try await target.found(found)
    }

    private mutating func leaveOut(_ index: Int) {
        for change in batch[index].changes where target.holdsResources {
            broken.formUnion(
                ReplayedRecords.Reference.broken(without: change.after, over: change.before))
        }
    }

    /// The transactions of one wave whose whole result is there without them, as is a revert's without the attack.
    ///
    /// Only the contents decide, because an intruder can mark a write as a revert's.
    private func redundant(among indices: [Int]) async throws -> [Int] {
        guard !indices.isEmpty else { return [] }
        let states: States = try await probe(indices, comparing: { $0.after })
        return indices.filter { index in
            batch[index].changes.allSatisfy { (states[$0.key]?.match ?? .differs) != .differs }
        }
    }

    /// A failure does not cancel the writes in flight, which must still be audited.
    private func write(_ writes: [(index: Int, missing: [ReplayTarget.Probed])]) async
        -> [(Int, Result<ReplayOutcome?, any Error>)]
    {
        await withTaskGroup(of: (Int, Result<ReplayOutcome?, any Error>).self) { group in
            var results: [(Int, Result<ReplayOutcome?, any Error>)] = []
            for (number, (index, missing)) in writes.enumerated() {
                if number >= Self.concurrentWritesMax, let ended = await group.next() {
                    results.append(ended)
                    if case .failure = ended.1 { break }
                }
                group.addTask { [target, transaction = batch[index]] in
                    do {
                        let outcome = try await target.write(missing, of: transaction)
                        return (index, .success(outcome))
                    } catch {
                        return (index, .failure(error))
                    }
                }
            }
            for await ended in group { results.append(ended) }
            return results
        }
    }

    private func probe(
        _ indices: [Int],
        comparing compared: (ReplayedTransaction.Change) -> RecordVersion? = { $0.before }
    ) async throws -> States {
        var probes: [Bytes: KeyProbe] = [:]
        for transaction in indices.map({ batch[$0] }) {
            for change in transaction.changes {
                let first = KeyProbe(
                    key: change.key, origins: [], replaced: compared(change),
                    isRevert: transaction.isRevert,
                    ignoresTerms: target.holdsResources && ResourceKey(change.key) != nil)
                probes[change.key, default: first].origins.append(change.origin)
            }
        }
        let states = try await target.states(of: Array(probes.values), options.attacks)
        return Dictionary(uniqueKeysWithValues: zip(probes.keys, states))
    }

    /// A revert undoes records one by one, so a transaction may be missing only in part.
    private static func split(_ transaction: ReplayedTransaction, _ states: States) -> (
        standing: [ReplayTarget.Probed], missing: [ReplayTarget.Probed]
    ) {
        var (standing, missing) = ([ReplayTarget.Probed](), [ReplayTarget.Probed]())
        for change in transaction.changes {
            let state = states[change.key] ?? KeyProbe.State()
            if state.present.contains(change.origin) || state.replayed.contains(change.origin) {
                standing.append((change, state))
            } else {
                missing.append((change, state))
            }
        }
        return (standing, missing)
    }

    private static func outcome(
        ofFinished standing: [ReplayTarget.Probed]
    ) -> ReplayOutcome {
        standing.isEmpty || standing.contains { $0.state.replayed.contains($0.change.origin) }
            ? .replayed : .present
    }

    private func decide(_ transaction: ReplayedTransaction, _ states: States) -> Decision {
        if let fault = transaction.fault { return .done(.setAside(fault)) }
        let (standing, missing) = Self.split(transaction, states)
        guard !missing.isEmpty else {
            return .done(Self.outcome(ofFinished: standing))
        }
        let obstacles: [Obstacle] = missing.compactMap {
            obstacle(to: $0.change, $0.state, of: transaction)
        }
        guard let reason = obstacles.first?.reason else { return .write(missing) }
        return standing.isEmpty && obstacles.allSatisfy(\.isConflict)
            ? .conflict(reason) : .done(.setAside(reason))
    }

    private func obstacle(
        to change: ReplayedTransaction.Change, _ state: KeyProbe.State,
        of transaction: ReplayedTransaction
    ) -> Obstacle? {
        if change.after.isExpunge {
            guard transaction.isTrusted else {
                return Obstacle("an untrusted erasure is never repeated")
            }
            guard !state.isErased, state.hasLaterWrite || state.hasLaterReplay else { return nil }
            return Obstacle("\(change.name) has been written since this erasure")
        }
        if state.isErased { return Obstacle("\(change.name) has been expunged since") }
        if let record = change.after.content {
            guard record.matchesChecksum else {
                return Obstacle("\(change.name) fails its checksum")
            }
            guard record.lease == 0 else { return Obstacle("\(change.name) belonged to a lease") }
        }
        if target.holdsResources, change.key.starts(with: ReplayedRecords.receiptPrefix) {
            // A receipt builds on no other, and only shows whether the client has sent its request again.
            let isRepeated: Bool =
                state.revision != .none && state.hasLaterWrite && change.before?.content == nil
            return isRepeated
                ? Obstacle("its client has repeated the request since the recovery") : nil
        }
        let isForgotten: Bool =
            state.isCompacted
            || options.forgottenThrough.map { transaction.time <= $0 } == true
        if isForgotten, state.match != .version {
            return Obstacle(
                "the history of \(change.name) is compacted, so it may have been applied already")
        }
        if state.hasLaterWrite {
            return Obstacle("\(change.name) has been written since", isConflict: true)
        }
        guard state.match == .differs || state.hasLaterReplay else { return nil }
        return Obstacle(
            "the version of \(change.name) that it replaced is not the one now present",
            isConflict: true)
    }
}
