import BackupRepository
import FHIRSearch
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import SwiftProtobuf
import WireProtocol
import struct Foundation.Data

/// Sends a replay's transactions in batches. One batch is in flight, to all its keyspaces at once, while the next is read.
final class ReplaySender {
    private static let transactionsMax = 1_024
    private static let batchBytesMax = 2 << 20
    /// Of one transaction, with the versions that it replaced: the largest request.
    private static let transactionBytesMax = 32 << 20

    private struct Part {
        var transactions: [ArchivedTransaction] = []
        var request: Spine_V1_ReplayRequest
    }

    private(set) var (replayed, present, setAside) = (0, 0, 0)
    /// Those of `present` that the cluster has skipped, because it had their results without them.
    private(set) var redundant: Int = 0
    /// Every key of the transactions that are set aside.
    let listed: ListedKeys
    private let clients: [KeyspaceID: any RecoveryRecords]
    private let exclusions: Exclusions
    /// An excluded user's earlier writes are honest.
    private let start: UTCTime
    private let review: ImpactReport
    private let empty: Spine_V1_ReplayRequest
    /// With the reason.
    private var unusable: [KeyspaceID: String] = [:]
    private var broken = BloomFilter()
    private var next: [KeyspaceID: Part] = [:]
    private var (nextCount, nextBytes) = (0, 0)
    private var inFlight:
        [(transactions: [ArchivedTransaction], call: Task<Spine_V1_ReplayResponse, any Error>)] = []

    /// Checks the operator's rights in every keyspace before anything is written.
    init(
        _ clients: [KeyspaceID: any RecoveryRecords], excluding exclusions: Exclusions,
        after start: UTCTime, until: UTCTime,
        review: ImpactReport, workspace: Workspace
    ) async throws {
        (self.clients, self.exclusions, self.review) = (clients, exclusions, review)
        (self.start, listed) = (start, ListedKeys(scratch: workspace.scratch))
        empty = .with { request in
            request.attacks = exclusions.rules.map { rule in
                .with {
                    ($0.actor, $0.fromUs) = (rule.actor ?? "", rule.from?.microseconds ?? 0)
                    $0.toUs = min(rule.to ?? until, until).microseconds
                }
            }
        }
        let live = try await clients.values.first?.keyspaceNames()
        for (keyspace, client) in clients {
            if keyspace.isPlaced, live?.contains(keyspace.name) == false {
                let reason =
                    "keyspace \(keyspace) does not exist, because it was loaded, deleted later or created by an excluded user; restore it with `spinectl backup restore --as`, and replay again"
                unusable[keyspace] = reason
                workspace.warn(reason)
            } else {
                _ = try await client.replay(empty)
            }
        }
    }

    func add(_ transaction: ArchivedTransaction) async throws {
        let keyspace = transaction.keyspace.whole
        if let reason = unusable[keyspace] { return try list(transaction, reason) }
        var wire = Spine_V1_ReplayRequest.Transaction()
        wire.trusted = transaction.isTrusted
        wire.changes = transaction.changes.map { change in
            .with {
                $0.before = Data(change.before.map { VersionRow.encode($0) } ?? [])
                $0.after = Data(VersionRow.encode(change.after))
            }
        }
        let framingBytes = 16
        let bytes: Int = wire.changes.reduce(0) {
            $0 + $1.before.count + $1.after.count + framingBytes
        }
        guard !transaction.isPartial, bytes <= Self.transactionBytesMax else {
            return try list(transaction, "it is too large for one request")
        }
        guard !transaction.lacksVersions else {
            return try list(
                transaction, "it wrote to several groups, and the archive has only a part of it")
        }
        if nextCount == Self.transactionsMax || nextBytes + bytes > Self.batchBytesMax {
            try await send()
        }
        next[keyspace, default: Part(request: empty)].transactions.append(transaction)
        next[keyspace]?.request.transactions.append(wire)
        (nextCount, nextBytes) = (nextCount + 1, nextBytes + bytes)
    }

    /// Later transactions must not refer to its versions.
    func leaveOut(_ transaction: ArchivedTransaction) {
        for change in transaction.changes where transaction.keyspace.isFHIR {
            for reference in ReplayedRecords.Reference.broken(
                without: change.after, over: change.before)
            {
                broken.insert([Bytes(transaction.keyspace.whole.name.utf8), reference.text])
            }
        }
    }

    func finish() async throws {
        try await send()
        try await receive()
    }

    func cancel() async {
        for (_, call) in inFlight { call.cancel() }
        for (_, call) in inFlight { _ = await call.result }
    }

    private func send() async throws {
        try await receive()
        for (keyspace, part) in next {
            guard let client = clients[keyspace] else {
                preconditionFailure("no client for \(keyspace)")
            }
            var request = part.request
            for (index, transaction) in part.transactions.enumerated()
            where keyspace.isFHIR && !broken.isEmpty {
                request.transactions[index].doubtfulReferences = transaction.changes
                    .flatMap { ReplayedRecords.references(in: $0.after.content?.value ?? []) }
                    .filter { broken.mayContain([Bytes(keyspace.name.utf8), $0.text]) }.map {
                        Data($0.text)
                    }
            }
            let call = Task { [request] in
                try await client.replay(request)
            }
            inFlight.append((part.transactions, call))
        }
        (next, nextCount, nextBytes) = ([:], 0, 0)
    }

    private func receive() async throws {
        for (transactions, call) in inFlight {
            let outcomes = try await call.cancellableValue.outcomes
            guard outcomes.count == transactions.count else {
                throw BackupProblem(
                    .refused, "the cluster did not report on every replayed transaction")
            }
            for (transaction, outcome) in zip(transactions, outcomes) {
                switch outcome.kind {
                case .replayed: replayed += 1
                case .present where !outcome.reason.isEmpty:
                    (present, redundant) = (present + 1, redundant + 1)
                    leaveOut(transaction)
                case .present where buildsOnAttack(transaction):
                    try list(transaction, "it is still in force, and replaced an excluded version")
                case .present: present += 1
                case .setAside, .UNRECOGNIZED:
                    let cause =
                        buildsOnAttack(transaction) ? " (it replaced an excluded version)" : ""
                    try list(transaction, outcome.reason + cause)
                }
            }
        }
        inFlight = []
    }

    private func buildsOnAttack(_ transaction: ArchivedTransaction) -> Bool {
        transaction.changes.contains { change in
            guard let before = change.before, change.after.authorship.kind == .direct,
                !transaction.keyspace.isFHIR || before.key.first != UInt8(ascii: "$")
            else { return false }
            return Authorship.Origin(before).time > start
                && exclusions.excludes(before, in: change.group ?? transaction.keyspace)
        }
    }

    /// Sets the transaction aside. Its holds stay, because only the cluster's replay of it lifts them.
    func list(_ transaction: ArchivedTransaction, _ reason: String, isInWrongMerge: Bool = false)
        throws
    {
        setAside += 1
        leaveOut(transaction)
        try review.add(transaction, note: reason, isInWrongMerge: isInWrongMerge)
        for change in transaction.changes {
            try listed.add(
                change.after.key, in: change.group ?? transaction.keyspace, reason: reason)
        }
    }
}
