import FHIRDatabase
import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import SpineClient
import WireProtocol

@testable import RecoveryUndo

/// Serves a revert and a replay from one real shard, with the server's `Replayer` and `Database`. The operator is `team`.
struct ShardRecords: RecoveryRecords, RecoveryWrites {
    private static let reverter = Authorship(author: "team", .revert)

    private let shard: Shard
    /// The FHIR base to which the shard belongs.
    var base: Database?
    var names: [String]?
    /// A revert or replay of these keys reports success, and writes nothing.
    var dropped: Set<Bytes> = []

    /// The mark of a resource that `revert` writes.
    var mark: Authorship.Kind = .revert

    init(_ shard: Shard) { self.shard = shard }

    func liveRecord(_ key: Bytes) throws -> Record? { try shard.store.makeReader().record(key) }

    func versions(of key: Bytes, through revision: Int64, limit: Int) throws -> [KeyVersion] {
        let all: [KeyVersion] = try shard.store.makeReader().history(of: key, limit: 100).map {
            KeyVersion(
                revision: $0.modRevision.rawValue, isDeletion: $0.content == nil,
                isExpunge: $0.isExpunge)
        }
        return Array(all.filter { $0.revision <= revision }.prefix(limit))
    }

    func apply(_ writes: [ConditionalWrite]) throws -> Bool { try apply(writes, as: Self.reverter) }

    private func apply(_ writes: [ConditionalWrite], as authorship: Authorship) throws -> Bool {
        let batch = RecordBatch(
            writes.map { write in
                RecordWrite(
                    key: write.key,
                    change: write.record.map {
                        .put(value: $0.value, contentType: $0.contentType, terms: $0.terms)
                    } ?? .delete, conditions: [.modRevision(Revision(write.expected))])
            })
        guard
            case .write(let answer)? = try shard.run(.write(batch, nil), by: authorship.stored)?
                .get(),
            case .written = answer.outcome
        else { return false }
        return true
    }

    func revert(_ request: Spine_V1_RevertRequest) async throws(SpineError)
        -> Spine_V1_RevertResponse
    {
        guard let base else { throw SpineError(code: .refused, message: "not a FHIR base") }
        var response = Spine_V1_RevertResponse()
        // It finds no referrers and no duplicates.
        guard !request.checkOnly else { return response }
        do {
            var steps: [Reversion] = []
            let rows: [(row: Bytes, expected: Int64)] =
                [(Bytes(request.row), request.expectedModRevision)]
                + request.others.map { (Bytes($0.row), $0.expectedModRevision) }
            for (row, expected) in rows {
                for version in try VersionRow.decodeAll(row) where !dropped.contains(version.key) {
                    steps.append(
                        try Reversion(
                            version.key, to: version.content,
                            over: expected > 0 ? Revision(expected) : nil,
                            rules: base.settings.rules))
                }
            }
            response.written = true
            guard var step = steps.first else { return response }
            for other in steps.dropFirst() { step.add(other) }
            response.written = try await base.writing(as: Authorship(author: "team", mark)) {
                try await $0.passingHolds.revert(step) == .written
            }
            return response
        } catch {
            throw SpineError(code: .refused, message: "\(error)")
        }
    }

    func replay(_ request: Spine_V1_ReplayRequest) async throws -> Spine_V1_ReplayResponse {
        let all: [ReplayedTransaction] = try request.transactions.map(Self.transaction)
        func isDropped(_ transaction: ReplayedTransaction) -> Bool {
            transaction.changes.contains { dropped.contains($0.key) }
        }
        let batch: [ReplayedTransaction] = all.filter { !isDropped($0) }
        var options = ReplayOptions()
        options.attacks = request.attacks.map {
            ReplayOptions.Attack(
                author: $0.actor.isEmpty ? nil : $0.actor, from: UTCTime(microseconds: $0.fromUs),
                to: UTCTime(microseconds: $0.toUs))
        }
        var outcomes: [ReplayOutcome]
        if let base {
            outcomes = try await base.writing(as: Authorship(author: "team", .direct)) {
                try await $0.replay(batch, options)
            }
        } else {
            outcomes = try await Replayer.run(batch, on: self, options)
        }
        var response = Spine_V1_ReplayResponse()
        for transaction in all {
            var wire = Spine_V1_ReplayResponse.Outcome()
            switch isDropped(transaction) ? .replayed : outcomes.removeFirst() {
            case .replayed: wire.kind = .replayed
            case .present: wire.kind = .present
            case .redundant: (wire.kind, wire.reason) = (.present, "its result was already there")
            case .setAside(let reason): (wire.kind, wire.reason) = (.setAside, reason)
            }
            response.outcomes.append(wire)
        }
        return response
    }

    private static func transaction(_ wire: Spine_V1_ReplayRequest.Transaction) throws
        -> ReplayedTransaction
    {
        let changes: [ReplayedTransaction.Change] = try wire.changes.map {
            ReplayedTransaction.Change(
                before: try VersionRow.decodeAll(Bytes($0.before)).first,
                after: try VersionRow.decodeAll(Bytes($0.after))[0])
        }
        let references = wire.doubtfulReferences.compactMap { ReplayedRecords.Reference(Bytes($0)) }
        guard
            let transaction = ReplayedTransaction(
                changes, .nhs, isTrusted: wire.trusted, doubtfulReferences: Set(references))
        else { throw ModelFailure(description: "no transaction can change \(changes.map(\.name))") }
        return transaction
    }

    func openWrites() -> any RecoveryWrites { self }
    func close() {}
    func ownPolicy() -> [UInt8]? { nil }
    func keyspaceNames() -> [String]? { names }
}

/// For a key-value keyspace.
extension ShardRecords: ReplayTarget {
    var holdsResources: Bool { false }

    func footprint(of transaction: ReplayedTransaction) -> ReplayOrder.Footprint {
        ReplayOrder.Footprint(written: transaction.changes.map(\.key))
    }

    func states(of probes: [KeyProbe], _ attacks: [ReplayOptions.Attack]) throws -> [KeyProbe.State]
    {
        let reader: RecordReader = try shard.store.makeReader()
        return try probes.map { try $0.state(in: reader, attacks) }
    }

    func write(_ missing: [Probed], of transaction: ReplayedTransaction) throws -> ReplayOutcome? {
        let writes: [ConditionalWrite] = missing.map { change, state in
            ConditionalWrite(
                key: change.key, record: change.after.content, expected: state.revision.rawValue)
        }
        return try apply(writes, as: transaction.authorship(of: missing.map(\.change)))
            ? .replayed : nil
    }

    func found(_ changes: [Probed]) {}
}
