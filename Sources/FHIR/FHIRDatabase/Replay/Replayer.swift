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
    }

    private let target: any ReplayTarget
    private let options: ReplayOptions
    private var batch: [ReplayedTransaction]
    private var outcomes: [Int: ReplayOutcome] = [:]
    /// By the transactions that were set aside.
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
        for index in open {
            switch decide(batch[index], states) {
            case .done(let outcome): outcomes[index] = outcome
            case .write(let missing):
                for (change, _) in missing where !broken.isEmpty {
                    let references = ReplayedRecords.references(
                        in: change.after.content?.value ?? [])
                    batch[index].doubtfulReferences.formUnion(references.intersection(broken))
                }
                writes.append((index, missing))
            }
        }
        for (index, result) in await write(writes) { outcomes[index] = try result.get() }
        var found: [ReplayTarget.Probed] = []
        for index in open {
            switch outcomes[index] {
            case .replayed, .present: found += Self.split(batch[index], states).standing
            case .setAside where target.holdsResources:
                for change in batch[index].changes {
                    broken.formUnion(
                        ReplayedRecords.Reference.broken(without: change.after, over: change.before)
                    )
                }
            case .setAside, nil: break
            }
        }
        try await target.found(found)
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

    private func probe(_ indices: [Int]) async throws -> States {
        var probes: [Bytes: KeyProbe] = [:]
        for transaction in indices.map({ batch[$0] }) {
            for change in transaction.changes {
                let first = KeyProbe(
                    key: change.key, origins: [], replaced: change.before,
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
        for (change, state) in missing {
            if let reason = obstacle(to: change, state, of: transaction) {
                return .done(.setAside(reason))
            }
        }
        return .write(missing)
    }

    private func obstacle(
        to change: ReplayedTransaction.Change, _ state: KeyProbe.State,
        of transaction: ReplayedTransaction
    ) -> String? {
        if change.after.isExpunge {
            guard transaction.isTrusted else { return "an untrusted erasure is never repeated" }
            guard !state.isErased, state.hasLaterWrite || state.hasLaterReplay else { return nil }
            return "\(change.name) has been written since this erasure"
        }
        if state.isErased { return "\(change.name) has been expunged since" }
        if let record = change.after.content {
            guard record.matchesChecksum else { return "\(change.name) fails its checksum" }
            guard record.lease == 0 else { return "\(change.name) belonged to a lease" }
        }
        if target.holdsResources, change.key.starts(with: ReplayedRecords.receiptPrefix) {
            // A receipt builds on no other, and only shows whether the client has sent its request again.
            let isRepeated: Bool =
                state.revision != .none && state.hasLaterWrite && change.before?.content == nil
            return isRepeated ? "its client has repeated the request since the recovery" : nil
        }
        let isForgotten: Bool =
            state.isCompacted
            || options.forgottenThrough.map { transaction.time <= $0 } == true
        if isForgotten, state.match != .version {
            return "the history of \(change.name) is compacted, so it may have been applied already"
        }
        if state.hasLaterWrite { return "\(change.name) has been written since" }
        guard state.match == .differs || state.hasLaterReplay else { return nil }
        return "the version of \(change.name) that it replaced is not the one now present"
    }
}
