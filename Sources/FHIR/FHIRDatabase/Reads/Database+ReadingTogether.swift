import Coordination
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import Transactions

/// Several reads at one moment, for the entries of a transaction (docs/decisions/0053-transactions.md).
///
/// The reads are a closure over a `Database`, and may run several times. The audit log gets only the last run's notes.
extension Database {
    /// New moments for a run that has lost its own to a short retention.
    private static let renewalsMax = 2

    /// Finds the partitions that the reads need. A write that has them in `WriteSet.readNeeds` follows all their
    /// earlier writes in time, whatever the clocks, so that they can be read as of its commit.
    package func rehearse(_ reads: (Database) async -> Void) async -> ReadNeeds {
        guard readsAtMoments else { return ReadNeeds() }
        let notes: RequestAudit.Checkpoint? = audit?.checkpoint
        defer { audit?.revert(to: notes) }
        return await run(at: PartitionSnapshot(moments: .init()), reads).needs
    }

    /// Runs the reads on the state that a write has left, or else on one that has all writes acknowledged so far.
    ///
    /// - Parameter rehearsed: saves finding the partitions again.
    /// - Throws: if no moment can be chosen. The audit log then has no notes of the reads.
    @_semantics("optimize.sil.specialize.generic.never")
    package func readTogether<Value>(
        after write: AppliedTxn?, rehearsed: ReadNeeds?, _ reads: (Database) async -> Value
    ) async throws(FHIRFailure) -> Value {
        let notes: RequestAudit.Checkpoint? = audit?.checkpoint
        func anew(_ db: Database) async -> Value {
            audit?.revert(to: notes)
            return await reads(db)
        }
        do {
            guard readsAtMoments else { return try await readAtRevision(write?.revision, anew) }
            return try await readAtMoment(after: write, rehearsed, anew)
        } catch {
            audit?.revert(to: notes)
            guard let lost = error as? GroupUnavailable else { throw FHIRFailure(wrapping: error) }
            throw failure(lost)
        }
    }

    /// Whether each record is still its key's newest version. It disregards the scopes and the policy.
    package func areCurrent(_ records: [SealedRecord]) async throws(FHIRFailure) -> Bool {
        let versions: [(key: Bytes, revision: Revision)] = records.map { ($0.key, $0.version) }
        // Each key's versions only rise, so the partitions need not agree.
        return try await ViewRunner(asServer(.writeCheck)).run(ViewOptions(isRechecked: true)) {
            view in
            try view.prefetch(versions.map(\.key))
            return try versions.allSatisfy { try view.record($0.key)?.modRevision == $0.revision }
        }.value
    }

    private func readAtRevision<Value>(_ written: Revision?, _ reads: (Database) async -> Value)
        async throws -> Value
    {
        var (given, renewalsLeft): (Revision?, Int) = (written, Self.renewalsMax)
        while true {
            let revision: Revision =
                if let given { given } else { try await replica.withReader { ($0.revision, 0) } }
            let records = RecordsAtRevision(replica.records, revision)
            let value: Value = await reads(reading(records, at: nil))
            guard records.hasExpired, renewalsLeft > 0 else { return value }
            (given, renewalsLeft) = (nil, renewalsLeft - 1)
        }
    }

    private func readAtMoment<Value>(
        after write: AppliedTxn?, _ rehearsed: ReadNeeds?, _ reads: (Database) async -> Value
    ) async throws -> Value {
        var wanted: ReadNeeds =
            if let rehearsed { rehearsed } else { await rehearse { _ = await reads($0) } }
        if let write, let parts = write.parts {
            let covered = ReadNeeds(partitions: parts.partitions)
            let time: UInt64 = write.timestamp.microseconds
            if wanted.isMet(by: covered), try await close(time, in: parts.partitions) {
                let (value, needs) = await run(
                    at: snapshot(of: parts.partitions, at: Int(clamping: time)), reads)
                if needs.isMet(by: covered), !needs.hasExpired { return value }
                wanted.add(needs)
                wanted.add(covered)
            }
        }
        return try await readAtNewMoment(wanted, reads)
    }

    /// As in `atOneMoment`, the first moment is provisional, because an ordered one may lock the partitions briefly.
    private func readAtNewMoment<Value>(_ first: ReadNeeds, _ reads: (Database) async -> Value)
        async throws -> Value
    {
        var (wanted, renewalsLeft, mayBeProvisional) = (first, Self.renewalsMax, true)
        // Each further run has more needs, follows the provisional one, or uses up a renewal.
        while true {
            let isProvisional: Bool =
                mayBeProvisional && wanted.partitions.count > 1 && !wanted.readsBeyondViews
            let (value, needs): (Value, ReadNeeds) = try await partitioned.groups.atOneMoment(
                of: wanted.partitions.sorted().map { UInt32($0) },
                reading: isProvisional ? nil : .everything,
                endsMillisecond: wanted.endsMillisecond
            ) { time in
                var start: PartitionSnapshot = snapshot(
                    of: wanted.partitions, at: Int(clamping: time))
                start.moments?.isProvisional = isProvisional
                return await run(at: start, reads)
            }
            if isProvisional, needs.hasExpired || needs.readsBeyondViews {
                mayBeProvisional = false
            } else if needs.isMet(by: wanted) {
                guard needs.hasExpired, renewalsLeft > 0 else { return value }
                renewalsLeft -= 1
            }
            wanted.add(needs)
        }
    }

    private func run<Value>(at snapshot: PartitionSnapshot, _ reads: (Database) async -> Value)
        async -> (value: Value, needs: ReadNeeds)
    {
        let moment = SharedMoment(snapshot)
        let value: Value = await reads(reading(replica.records, at: moment))
        return (value, moment.needs)
    }

    /// Makes sure that no later write gets a commit's time. The commit has seen to that, unless it was the only entry in a
    /// partition that has had no transaction yet, or a partition without writes has missed its finish.
    private func close(_ time: UInt64, in partitions: Set<Int>) async throws -> Bool {
        let (transport, groups) = (try partitioned.groups, partitions.map { UInt32($0) })
        let statuses: [TransactionResponse] = await transport.send(
            all: groups.map { GroupCall($0, .read(.status)) })
        var closes: [GroupCall] = []
        for (group, response) in zip(groups, statuses) {
            guard case .status(let status) = response else { return false }
            if status.closedThrough < time {
                closes.append(GroupCall(group, .apply(.close(through: time))))
            }
        }
        return await transport.send(all: closes).allSatisfy { $0 == .done }
    }
}
