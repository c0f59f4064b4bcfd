import BackupRepository
import FHIRCore
import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRestore

/// Finds the steps of a revert in one keyspace of a backup, in key order. `RevertPlan` then checks them against
/// the cluster.
///
/// A revert undoes a key's last unbroken run of selected versions. It therefore returns to another author's version
/// that precedes the run, and keeps one that follows it. If the run has put the key under a lease, the deletion that
/// ends it belongs to the run, whenever it comes and whoever revokes the lease. The server's changes to a
/// Subscription's status neither start nor end a run. An earlier revert that brought back a version of the run continues it.
final class RevertScan {
    /// Beyond this, the summary of a revert counts a key's further versions as one.
    private static let runBytesMax = 4 << 20

    private static let runValuesMax = 100_000

    struct Harm: Hashable {
        var warning: String
        /// A reconciliation gives the same warning.
        var isReconciled: Bool = false
    }

    /// What the versions of one key have shown so far.
    private struct History {
        var previous: RowView?
        /// The last version before the period.
        var atStart: RowView?
        /// The version before the run, and the run's last.
        var before, last: RowView?
        var isInRun = false
        var leasedPut: Revision?
        var run: [Bytes] = []
        var runBytes = 0
        /// The hashes of the run's values, in a bounded number.
        var values: Set<Int> = []
        var revisions: [Int64] = []
        var transactions: [TransactionKey] = []
        var keptTransactions: [TransactionKey] = []
        /// Another write has built on the run.
        var isBuiltOn = false
        /// The same for any run and a write that is not a revert's, whose copy may differ from the earlier version.
        var isBuiltOnByClient = false
        var forged: [Bytes] = []
        var cancellations: Set<String> = []
        var builtOn: [Bytes] = []
        var facts: FactTrail?
        /// Of a record of `RevertProtections`: the last readable version before the first selected one.
        var readable: RowView?
        /// Of a record of `RevertProtections`, from its first selected version on.
        var protection: (trail: ProtectionTrail, mayBeRepair: Bool)?
        var hasForgedOrder = false
        /// Its last expunge is selected.
        var hasLostVersions = false
        /// Of a Subscription: its first suspect version, and the one before.
        var suspect: (row: RowView, clean: RowView?)?
    }

    /// Also give the steps of keys that were created and deleted within the run.
    var includesVanished = false
    /// Otherwise this receives their revisions, whose receipts are to go.
    var vanished: (([Int64]) throws -> Void)?
    /// Receives the selected records that get no step.
    var skipped: ((RevertPlan.Step) throws -> Void)?
    /// Receives each version since the start of the period, with its predecessor.
    var later: ((RowView, RowView?) throws -> Void)?
    /// Receives each key's last version before the period, from `next`.
    var atStart: ((RowView) throws -> Void)?
    /// These receive the arguments of `RevertProtections`, from `next`.
    var protection: ((RevertProtections.Entry) throws -> Void)?
    var patient: ((_ id: ArraySlice<UInt8>, _ isCreated: Bool) throws -> Void)?
    /// The authors of the versions that stay only because they are marked as a revert's.
    private(set) var sparedAuthors: Set<String> = []
    /// What selected writes have done to the server's own keys, which a revert leaves.
    private(set) var harms: Set<Harm> = []

    /// By the Subscription's id, the base URL in its cursor. Cursors precede resources in key order.
    private var bases: [Bytes: String] = [:]
    /// By the Patient's key, the facts that its identity record had before a selected write. Those records come first too.
    private var facts: [Bytes: Bytes] = [:]
    /// By the Patient's key, the selected versions of its identity record that differ from the intended facts.
    private var losses: [Bytes: [(revision: Revision, intended: Bytes, left: Bytes?)]] = [:]
    private let cursor: RowCursor
    private let keyspace: KeyspaceID
    private let undone: RevertSelection
    private let selection: RecordScope
    private let restoredThrough: (ArraySlice<UInt8>) -> Revision

    init(
        _ source: any RestoreSource, _ keyspace: KeyspaceID, undoing period: ClosedRange<UTCTime>,
        _ selection: RecordScope, excluding exclusions: Exclusions? = nil
    ) throws {
        let rows = try KeyspaceRows(keyspace, of: source)
        (cursor, restoredThrough) = (rows.cursor(), rows.restoredThrough)
        self.keyspace = keyspace
        undone = try RevertSelection(period, actors: selection.actors, excluding: exclusions)
        self.selection = selection
    }

    /// nil after the last step.
    func next() async throws -> RevertPlan.Step? {
        while true {
            var history = History()
            guard try await cursor.nextKey({ try take($0, into: &history) }) != nil else {
                return nil
            }
            if let row = history.atStart { try atStart?(row) }
            try noteProtection(history)
            if let step = try step(history) ?? suspect(history) { return step }
        }
    }

    /// The step of a later key, as if it had no versions after a revision.
    func step(of key: ArraySlice<UInt8>, through end: Revision) async throws -> RevertPlan.Step? {
        while true {
            var history = History()
            let newest = try await cursor.nextKey {
                if $0.key != key || $0.modRevision <= end { try take($0, into: &history) }
            }
            if newest == nil || newest?.key == key { return try step(history) }
        }
    }

    private func noteProtection(_ history: History) throws {
        guard let newest = history.previous else { return }
        if history.last != nil, has("Patient/", newest) {
            try patient?(
                newest.key.dropFirst("Patient/".utf8.count),
                history.before?.isDeletion != false && !history.hasLostVersions)
        }
        guard let (trail, mayBeRepair) = history.protection else { return }
        let keys: [Bytes?] = [Bytes(newest.key), RevertProtections.subject(of: newest.key)]
        guard keys.contains(where: { $0?.starts(with: selection.prefix) == true }) else {
            harms.insert(
                Harm(
                    warning:
                        "excluded writes have changed the protection of patients or Binaries in \(keyspace.whole) outside --prefix, which this revert leaves"
                ))
            return
        }
        try protection?(
            RevertProtections.Entry(
                keyspace: keyspace, key: Bytes(newest.key), value: trail.value,
                withAdditions: trail.valueWithAdditions, revision: newest.modRevision.rawValue,
                mayBeRepair: mayBeRepair, isDamaged: trail.isIdentity && trail.isDamaged))
    }

    private func has(_ prefix: String, _ row: RowView) -> Bool {
        keyspace.isFHIR && row.key.starts(with: prefix.utf8)
    }

    private func take(_ row: RowView, into history: inout History) throws {
        let (previous, time) = (history.previous, UTCTime(microseconds: row.microseconds))
        history.previous = row
        if has("$subscription/", row) {
            // A cursor keeps its base until it is deleted.
            guard previous?.isDeletion != false, let value = try row.record()?.value else { return }
            let id = Bytes(row.key.dropFirst("$subscription/".utf8.count))
            if time < undone.period.lowerBound || bases[id] == nil {
                bases[id] = (try? JSONParser.parse(value))?["base"]?.string
            }
            return
        }
        let isLater = time >= undone.period.lowerBound && row.modRevision > restoredThrough(row.key)
        var isSelected = try isLater && undone.includes(row, in: keyspace)
        if isSelected, ServerKeys.contains(row.key, in: keyspace),
            let harm = ServerKeys.warning(of: try row.decoded(), in: keyspace.whole)
        {
            harms.insert(Harm(warning: harm, isReconciled: true))
        }
        var resumesRun = false
        if isLater { try later?(row, previous) } else { history.atStart = row }
        if isLater, !isSelected, case let version = try row.decoded(),
            version.authorship.kind == .revert
        {
            let value: Bytes? = version.content?.value
            resumesRun =
                try history.values.contains(value.hashValue)
                && value != history.before?.record()?.value
            // An honest version that has got its facts back may equal an excluded one.
            if resumesRun, !history.isInRun, let kept = try previous?.record() {
                var step = RevertPlan.Step(
                    keyspace: keyspace, key: kept.key, action: .restrict, expected: 0)
                step.facts = history.facts?.removed ?? []
                resumesRun = try step.corrected(kept)?.value != value || value == nil
            }
            isSelected = resumesRun
            if !resumesRun, undone.spares(version) {
                sparedAuthors.insert(version.authorship.author ?? "")
            }
        }
        if row.isExpunge { history.hasLostVersions = isSelected && !row.isByRetention }
        if has("Subscription/", row) {
            if row.actor == nil,
                try SubscriptionVersion(row.record()?.value)?
                    .isStatusChange(of: SubscriptionVersion(previous?.record()?.value)) == true
            {
                return
            }
            if history.suspect == nil, isSelected || isLater && undone.suspects(row) {
                history.suspect = (row, previous)
            }
        }
        if has("$", row) {
            try followProtection(row, after: previous, isSelected: isSelected, in: &history)
        } else if keyspace.isFHIR {
            try followFacts(row, after: previous, isSelected: isSelected, in: &history)
        }
        let endsLease =
            history.isInRun && row.isDeletion && !row.isExpunge && previous?.lease != LeaseID.none
        if isSelected, !history.isInRun, !resumesRun {
            (history.before, history.run, history.revisions) = (previous, [], [])
            (history.runBytes, history.values) = (0, [])
            if history.isBuiltOn { history.keptTransactions += history.transactions }
            (history.transactions, history.isBuiltOn) = ([], false)
        }
        // A write that returns to the earlier contents, such as a revert's, builds on nothing.
        if history.isInRun, !isSelected, !endsLease,
            try row.record()?.value != history.before?.record()?.value
        {
            history.isBuiltOn = true
            if try row.decoded().authorship.kind != .revert { history.isBuiltOnByClient = true }
            if history.builtOn.reduce(0, { $0 + $1.count }) < Self.runBytesMax {
                history.builtOn += history.run
            }
        }
        history.isInRun = isSelected || endsLease
        guard history.isInRun else { return }
        history.last = row
        if history.values.count < Self.runValuesMax {
            let value: Bytes? = try row.record()?.value
            history.values.insert(value.hashValue)
        }
        let put = endsLease ? previous : row
        history.leasedPut = put?.lease == LeaseID.none ? nil : put?.modRevision
        history.transactions.append(TransactionKey(row))
        if keyspace.isFHIR {
            history.revisions.append(
                row.transaction == nil
                    ? row.modRevision.rawValue : -Int64(clamping: row.microseconds))
        }

        var replaced = previous?.encoded ?? []
        if history.runBytes > Self.runBytesMax, let pair = history.run.popLast() {
            replaced = pair[...]
            _ = try RowView(taking: &replaced)
        }
        history.run.append(Bytes(row.encoded) + replaced)
        history.runBytes += row.encoded.count + replaced.count
        if has("Task/eps-", row) { try noteSteps(of: row, after: previous, in: &history) }
    }

    private func followProtection(
        _ row: RowView, after previous: RowView?, isSelected: Bool, in history: inout History
    ) throws {
        guard let subject = RevertProtections.subject(of: row.key) else { return }
        let key = Bytes(row.key)
        if history.protection == nil, let previous,
            ProtectionTrail.isReadable(try previous.record())
        {
            history.readable = previous
        }
        if isSelected, history.protection == nil {
            let before: Record? = try history.readable?.record()
            var trail = ProtectionTrail(key, from: before, after: before)
            if let previous, previous.modRevision != history.readable?.modRevision {
                trail.take(try previous.decoded(), isExcluded: false)
                if history.readable == nil {
                    harms.insert(
                        Harm(
                            warning:
                                "the backups have no readable version of \(String(decoding: key, as: UTF8.self).debugDescription) in \(keyspace.whole) from before the excluded writes; find its protection in a restore of an earlier backup"
                        ))
                }
            }
            history.protection = (trail, previous == nil && row.actor == nil)
            facts[subject] = trail.facts.map { JSONValue.object($0).serialized() }
        }
        try history.protection?.trail.take(row.decoded(), isExcluded: isSelected)
        guard isSelected, let intended = history.protection?.trail.facts,
            case let left = ProtectionTrail(key, from: try row.record(), after: nil).facts,
            left != intended
        else { return }
        losses[subject, default: []].append(
            (
                row.modRevision, JSONValue.object(intended).serialized(),
                left.map { JSONValue.object($0).serialized() }
            ))
    }

    private func followFacts(
        _ row: RowView, after previous: RowView?, isSelected: Bool, in history: inout History
    ) throws {
        let isPatient: Bool = has("Patient/", row)
        if isSelected, history.facts == nil {
            history.facts = FactTrail(
                after: try previous?.record()?.value ?? facts[Bytes(row.key)], isPatient: isPatient)
        }
        // A Patient that is stored again inherits nothing that a key-value write has taken from its identity record.
        if isPatient, previous?.isDeletion != false, !losses.isEmpty {
            for loss in losses[Bytes(row.key)] ?? []
            where loss.revision > previous?.modRevision ?? .none && loss.revision < row.modRevision
            {
                history.facts = history.facts ?? FactTrail(after: loss.intended, isPatient: true)
                history.facts?.take(loss.left, isSelected: true)
            }
        }
        history.facts?.take(try row.record()?.value, isSelected: isSelected)
    }

    private func noteSteps(of row: RowView, after previous: RowView?, in history: inout History)
        throws
    {
        func steps(_ row: RowView?) throws -> [Prescription.Step]? {
            guard let task = try row?.record().flatMap({ try? JSONParser.parse($0.value) }) else {
                return nil
            }
            return Prescription(task: task)?.steps
                ?? EarlyCancellations(task: task)?.entries.map(\.step)
        }
        let (old, new) = (try steps(previous), try steps(row) ?? [])
        // A Task that is written back after its deletion adds no step of its own.
        let hasOrder: Bool = new.first?.kind == .order
        let isOrder: Bool =
            hasOrder && old?.first?.kind != .order && new.dropFirst().allSatisfy(\.isEarly)
        let known = Set((old ?? (hasOrder || new.count > 1 ? new : [])).compactMap(\.request?.key))
        let added = Set(new.filter { $0.kind == .cancel }.compactMap(\.request?.key)).subtracting(
            known)
        guard isOrder || !added.isEmpty else { return }
        history.hasForgedOrder = history.hasForgedOrder || isOrder
        history.cancellations.formUnion(added)
        history.forged.append(Bytes(row.encoded) + (previous?.encoded ?? []))
    }

    private func step(_ history: History) throws -> RevertPlan.Step? {
        guard let newest = history.previous else { return nil }
        guard let last = history.last else {
            guard let facts = history.facts?.removed, !facts.isEmpty, !newest.isDeletion,
                newest.key.starts(with: selection.prefix)
            else { return nil }
            let revision: Int64 = newest.modRevision.rawValue
            return RevertPlan.Step(
                keyspace: keyspace, key: Bytes(newest.key), action: .keepChangedLater,
                expected: revision, facts: facts, archived: revision...revision)
        }
        let isOutside = !last.key.starts(with: selection.prefix)
        // Other keys that start with `$` are the FHIR layer's own, such as delivery positions and export jobs.
        // Unique parameters are in force only while `$unique` exists.
        let isRecord =
            !has("$", last) || has("$ods/", last)
            || last.isDeletion && last.key.elementsEqual("$unique".utf8)
        func tied(_ step: RevertPlan.Step) -> RevertPlan.Step {
            var step = step
            (step.transactions, step.keptTransactions) = (
                history.transactions, history.keptTransactions
            )
            step.isErased = newest.isExpunge
            return step
        }
        func skip() throws {
            try skipped?(
                tied(
                    .init(
                        keyspace: keyspace, key: Bytes(last.key), action: .none, expected: 0,
                        isOutside: isOutside)))
        }
        guard isRecord && !isOutside || has("$request/", last), !newest.isByRetention else {
            try skip()
            return nil
        }
        precondition(
            history.before.map { $0.key == last.key } ?? true,
            "revision \(last.modRevision) of \(keyspace) would return to another record's version")
        guard history.before.map({ $0.modRevision <= last.modRevision }) ?? true else {
            throw BackupProblem(
                .malformed,
                "the backups have the versions of a record of \(keyspace) out of order at revision \(last.modRevision); run `spinectl backup verify`"
            )
        }
        let earlier = try history.before?.record().map {
            keyspace.isFHIR ? Self.asNewFHIRVersion($0) : $0
        }
        var action: RevertPlan.Action = earlier == nil ? .delete : .restore
        if !history.isInRun { action = .keepChangedLater }
        if (earlier == nil ? last.lease : history.before?.lease) != LeaseID.none {
            action = .keepLeased
        }
        if last.isExpunge { action = .keepExpunged }
        // Created and deleted within the run, and not seen since. A Patient that has come back may lack its facts.
        if last.isDeletion, action == .delete, !includesVanished, !history.hasLostVersions,
            facts[Bytes(last.key)] == nil
        {
            try vanished?(history.revisions)
            try skip()
            return nil
        }
        var step = RevertPlan.Step(
            keyspace: keyspace, key: Bytes(last.key), action: action,
            expected: last.isDeletion ? 0 : last.modRevision.rawValue, earlier: earlier,
            deletion: last.isDeletion ? last.modRevision.rawValue : nil,
            undone: try last.record()?.value, leasedPut: history.leasedPut?.rawValue,
            revisions: history.revisions,
            cancellations: history.hasForgedOrder ? [] : history.cancellations,
            isOutside: isOutside, run: history.run, forged: history.forged,
            archived: last.modRevision.rawValue...max(last.modRevision, newest.modRevision).rawValue
        )
        (step.builtOn, step.facts) = (history.builtOn, history.facts?.removed ?? [])
        if history.isBuiltOnByClient { step.newest = Bytes(newest.encoded) }
        // An honest step may lie between two forged ones.
        if let earlier, let amended = try step.corrected(earlier) {
            step.earlier = amended
        }
        if step.isOfSubscription {
            step.base = bases[Bytes(last.key.dropFirst("Subscription/".utf8.count))] ?? ""
            if let version = SubscriptionVersion(earlier?.value) {
                // Another user's version between two of the intruder's may have the intruder's endpoint.
                if try version.exceeds(SubscriptionVersion(history.suspect?.clean?.record()?.value))
                {
                    step.earlier?.value = version.value(withStatus: "off")
                } else if version.isFailing {
                    step.earlier?.value = version.value(withStatus: "requested")
                }
            }
        }
        if history.hasLostVersions {
            step.doubt = "an excluded expunge has erased its earlier versions"
        } else if !history.keptTransactions.isEmpty {
            step.doubt = "it returns to an honest version that replaced an excluded one"
        }
        if step.earlier?.value != earlier?.value {
            step.note = "it returns to a corrected copy of its earlier version"
        }
        return tied(step)
    }

    /// A Subscription outside the prefix, or one that a named actor wrote after the period, would get the reverted records too.
    private func suspect(_ history: History) throws -> RevertPlan.Step? {
        guard let (row, clean) = history.suspect, history.previous?.isDeletion == false else {
            return nil
        }
        return RevertPlan.Step(
            keyspace: keyspace, key: Bytes(row.key), action: .keepChangedLater,
            expected: row.modRevision.rawValue, earlier: try clean?.record(), isOutside: true)
    }

    /// A reference to a version from the same transaction is stored relative to the record's own revision
    /// (docs/formats/fhir-records.md).
    static func asNewFHIRVersion(_ record: Record) -> Record {
        guard ResourceKey(record.key) != nil else { return record }
        var record = record
        record.terms.removeAll { $0.name == fhirMethodTerm }
        // A stored resource may have a content type, which the FHIR layer does not write.
        record.contentType = []
        if ReferenceResolver.mayHaveOwnVersion(record.value),
            var tree = (try? JSONParser.parse(record.value))?.object
        {
            ReferenceResolver.fillOwnVersion(&tree, "\(record.modRevision)")
            record.value = JSONValue.object(tree).serialized()
        }
        return record
    }
}
