import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import Synchronization

/// One step of `backup revert`: a resource, a receipt or a protection returns to an earlier version.
package struct Reversion: Sendable {
    package enum Outcome: Sendable {
        case written
        /// The record is not at the expected revision.
        case changed
        case duplicate
    }

    fileprivate var writes: WriteSet
    fileprivate var protection: Protection?
    fileprivate var hasOthers: Bool = false
    /// Resources whose unique values do not count, because the same revert is about to replace them.
    package var vacating: [Bytes] = []
    /// The URL at which a Subscription was written.
    package var base = ""

    /// - Parameters:
    ///   - earlier: nil deletes the record.
    ///   - expected: nil if the record must be absent.
    package init(
        _ key: Bytes, to earlier: Record?, over expected: Revision?, rules: any ServiceRules
    ) throws(FHIRFailure) {
        if let earlier, Self.isProtection(key) {
            (writes, protection) = (
                WriteSet(), Protection(intended: earlier, known: expected ?? .none)
            )
            return
        }
        let name = ResourceKey(key)
        guard
            name != nil || key.starts(with: "$request/".utf8)
                || key.starts(with: rules.organisations.keyPrefix)
        else {
            throw FHIRFailure(
                .invalidRequest, .value,
                "Only a resource, a receipt or the directory can be reverted")
        }
        writes = WriteSet(compares: (expected.map(Precondition.version) ?? .absent).compares(key))
        writes.isRevert = true
        guard let earlier else {
            writes.deletions = [key]
            return
        }
        guard let name else {
            writes.records = [PutRequest(key: key, value: earlier.value)]
            return
        }
        guard let tree = (try? JSONParser.parse(earlier.value))?.object,
            tree["id"]?.string == name.id
        else {
            // Stored data may have any value under a resource's key, and a revert returns to it.
            writes.records = [
                PutRequest(
                    key: key, value: earlier.value, terms: earlier.terms,
                    checksum: RecordChecksum.of(
                        key: key, value: earlier.value, contentType: [], terms: earlier.terms))
            ]
            return
        }
        var resource = try KeptResource(.object(tree), type: name.type, id: name.id, method: .put)
        resource.tree = tree
        // They include a Subscription's grants.
        resource.terms = earlier.terms
        writes.resources = [resource]
    }

    /// Makes another record's step part of the same transaction.
    package mutating func add(_ other: Reversion) {
        (protection, hasOthers) = (protection ?? other.protection, true)
        writes.compares += other.writes.compares
        writes.deletions += other.writes.deletions
        writes.resources += other.writes.resources
        writes.records += other.writes.records
    }
}

extension Database {
    package static let revertReferrersMax = 1_000

    /// Keeps unique parameters, the index, the directory of partitions and Subscriptions' cursors right.
    ///
    /// It skips validation and the checks of references. The base accepted the version once, the intruder may have
    /// changed the profiles since, and related resources return one by one.
    package func revert(_ step: Reversion) async throws(FHIRFailure) -> Reversion.Outcome {
        if let protection = step.protection {
            guard !step.hasOthers else {
                throw FHIRFailure(.invalidRequest, .value, "A protection must be reverted alone")
            }
            return try await putBack(protection) ? .written : .changed
        }
        let commit = Commit(
            db: self, base: step.base, wantsWarnings: false,
            subscriptions: SubscriptionRules(countMax: .max, countPerCallerMax: .max) { _, _ in })
        var failed: [Compare] = []
        return try await transact(retries: limits.rereadsMax) { () -> Reversion.Outcome? in
            guard let uniqueness = try await uniqueness(of: step) else { return .duplicate }
            var writes = step.writes
            try await BinaryRule(db: self, base: step.base).protect(&writes)
            uniqueness.protect(&writes)
            try await IdentityRule(db: self).add(to: &writes, stored: nil)
            let result = try await apply(writes, commit)
            if result.succeeded { return .written }
            let isOutdated = try await UniquenessRule(db: unscreened).isOutdated(
                uniqueness, after: result, of: step.writes)
            guard !isOutdated else { return nil }
            // The failed condition may be that of an identity record, which a merge into the Patient changes too.
            defer { failed = writes.compares }
            return writes.records.count > step.writes.records.count && failed != writes.compares
                ? nil : .changed
        }
    }

    /// - Returns: the keys of the resources that have its unique value, or none for a cycle of merges; nil if it can be written.
    package func obstacles(to step: Reversion) async throws(FHIRFailure) -> [Bytes]? {
        let holders = Mutex<[Bytes]>([])
        let checked: Uniqueness? = try await uniqueness(of: step) { key in
            holders.withLock { $0.append(key) }
        }
        return checked == nil ? holders.withLock { $0 } : nil
    }

    /// The resources that refer to a key, or have it as an attachment.
    package func referrers(of key: Bytes) async throws(FHIRFailure) -> [Bytes] {
        try await unscreened.withView { view in
            let keys: [Bytes] =
                try view.patientRecords.referrers(of: key, anyBase: true)?.map(\.record.key)
                ?? view.referrers(of: key, limit: Self.revertReferrersMax).map(\.key)
            return Array(keys.prefix(Self.revertReferrersMax))
        }
    }

    private func apply(_ writes: WriteSet, _ commit: Commit) async throws(FHIRFailure) -> TxnResult
    {
        let result: TxnResult = try await commit.applyAudited(writes).result
        for put in writes.records where result.succeeded && ResourceKey(put.key) != nil {
            audit?.noteWritten(put.key, nil, RecordUse(.write))
        }
        return result
    }

    /// Whether a merge would return whose survivor has since been merged into the Patient. Both would count as invalidated.
    private func closesCycle(_ step: Reversion) async throws(FHIRFailure) -> Bool {
        var links: [String: String?] = [:]
        for name in (step.vacating + step.writes.deletions).compactMap(ResourceKey.init)
        where name.type == "Patient" {
            links[name.id] = .some(nil)
        }
        for patient in step.writes.resources where patient.type == "Patient" {
            links[patient.id] = .some(PatientIdentity.successor(of: patient.tree))
        }
        let merged: [String] = links.filter { $0.value != nil }.map(\.key)
        guard !merged.isEmpty else { return false }
        return try await asServer(.writeCheck).passingHolds.withView { [links] view in
            func stored(_ id: String) throws -> String? {
                let record: Record? = try view.record(KeptResource.key("Patient", id))
                return record.flatMap { try? JSONParser.parse($0.value) }?.object.flatMap(
                    PatientIdentity.successor)
            }
            for id in merged where try stored(id) != links[id] ?? nil {
                var next: String? = id
                for _ in 0...PatientIdentity.linksMax {
                    next = try next.flatMap { try links[$0] ?? stored($0) }
                    if next == id { return true }
                }
            }
            return false
        }
    }

    /// nil for a duplicate, and for a merge that would close a cycle.
    private func uniqueness(of step: Reversion, noteHolder: (@Sendable (Bytes) -> Void)? = nil)
        async throws(FHIRFailure) -> Uniqueness?
    {
        guard try await !closesCycle(step) else { return nil }
        let rule = UniquenessRule(db: unscreened, vacating: step.vacating, noteHolder: noteHolder)
        do { return try await rule.check(step.writes) } catch {
            guard error.code == .duplicate else { throw error }
            return nil
        }
    }
}
