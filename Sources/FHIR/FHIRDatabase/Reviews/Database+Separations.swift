import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel
import Threading

/// Marks the records that were written while Patients were merged (docs/reference/patient-record.md).
///
/// 1. The separating write also puts a `mergePending` mark on each of the Patients. Readers are warned from then on.
/// 2. `listWrites` finds the records in each base. Each gets a `mergeReview` entry on the patient, in this base, and then
///    a `mergeWrite` mark beside itself.
/// 3. It deletes the `mergePending` mark. Until then anybody may repeat step 2, and the leader does.
extension Database {
    /// Versions of a Patient that are searched for its merge. Beyond them, the review covers all time.
    static let mergeVersionsMax = 1_000
    private static let basesAtOnce: Int = 8

    /// When a Patient's link was added, and its content before that; nil if the history does not show it.
    func mergeStart(of id: String) async throws(FHIRFailure) -> (
        time: HybridTimestamp, before: JSONObject
    )? {
        var first: Record?
        for _ in 0...Self.mergeVersionsMax {
            guard
                let version = try await lastVersion(
                    of: KeptResource.key("Patient", id), before: first?.modRevision),
                let tree = version.parsedContent
            else { break }
            if PatientIdentity.successorLink(in: tree) == nil {
                return first.map { ($0.timestamp, tree) }
            }
            first = version.content
        }
        return nil
    }

    /// The marks of step 1, for a write of one of a person's Patients.
    ///
    /// - Parameter isDeletion: it also cuts the links to that Patient, and frees its NHS numbers.
    func separationMarks(for id: String, of person: PatientIdentity, isDeletion: Bool)
        async throws(FHIRFailure) -> [RecoveryHold]
    {
        let key: Bytes = KeptResource.key("Patient", id)
        let stored: RecordVersion? = try await asServer(.recovery).lastVersion(of: key)
        var (names, since): (Set<String>, UInt64) = (Set(person.ids), .max)
        if isDeletion, let tree = stored?.parsedContent {
            names.formUnion(PatientMentions.numbers(of: tree).filter { ResourceID.isValid($0) })
        }
        for linked in isDeletion ? Array(person.ids.dropFirst()) : [id] {
            since = min(
                since, try await asServer(.recovery).mergeStart(of: linked)?.time.microseconds ?? 0)
        }
        return pendingMarks(on: names, since: since, for: key, at: stored?.modRevision ?? .none)
    }

    /// The marks of step 1 for an erasure. It can have no other writes with it, so they are placed first.
    func separationMarks(forErasing id: String) async throws(FHIRFailure) -> [RecoveryHold] {
        // A replay gets its marks from the recovery, and an identity record keeps the merge.
        guard holdMode != .passed, clusterLevel < .six else { return [] }
        let found: PatientIdentity?
        do throws(FHIRFailure) {
            found = try await asServer(.recovery).withView {
                try $0.patientRecords.identity(ofPatient: id)
            }
        } catch {
            // A damaged Patient can be erased.
            guard error.isTransient else { return [] }
            throw error
        }
        guard let person = found, person.ids.count > 1,
            try await asServer(.recovery).lastVersion(of: KeptResource.key("Patient", id))?
                .isExpunge == false
        else { return [] }
        // Keys of their own, so that `withdraw` cannot delete the marks of another request.
        let attempt: String = randomResourceID()
        return try await separationMarks(for: id, of: person, isDeletion: true).map {
            var mark = $0
            mark.source = "Patient.\(id).\(attempt)"
            return mark
        }
    }

    /// Deletes the marks of an erasure that has not happened.
    ///
    /// - Returns: the erasure's failure, which says so if the marks may remain.
    func withdraw(_ marks: [RecoveryHold], after failure: FHIRFailure) async -> FHIRFailure {
        do throws(FHIRFailure) {
            for mark in marks {
                try await asServer(.recovery).clearHolds(
                    [mark], in: layout.home(of: mark.markedPatient))
            }
            return failure
        } catch {
            var warned = failure
            warned.diagnostics +=
                ". The records of the Patient's merge may be marked for review all the same: $merge-review lists them"
            return warned
        }
    }

    /// - Parameter since: in microseconds; 0 if it is unknown.
    private func pendingMarks(
        on names: Set<String>, since: UInt64, for key: Bytes, at revision: Revision
    ) -> [RecoveryHold] {
        let write = RecordVersion(
            key: key, modRevision: revision, subRevision: 0,
            timestamp: HybridTimestamp(microseconds: wallClockMicroseconds()), kind: .deletion,
            actor: access.actor)
        return names.sorted().map {
            var mark = RecoveryHold(.mergePending, on: $0, for: write)
            (mark.linked, mark.since) = (
                names.sorted(), since == 0 ? nil : UTCTime(microseconds: since)
            )
            return mark
        }
    }

    /// The other bases, if this one is the registry's. Each has the name of the base that was moved into it, if one was.
    var followingBases: [String: String?] {
        guard services.has(.registry) else { return [:] }
        var all: [String: String?] = bases?.formerNames ?? [:]
        all.merge(settings.serviceBases.values.map { ($0, nil) }) { known, _ in known }
        return all.filter { $0.key != mount }
    }

    /// Steps 2 and 3.
    ///
    /// - Throws: the first failure, after it has tried each base.
    func listWrites(for pending: RecoveryHold) async throws(FHIRFailure) {
        let isRegistered: Bool = pending.linked.contains { NHSNumber.isValid($0) }
        let bases: [String] = [mount] + (isRegistered ? followingBases.keys.sorted() : [])
        // A base that is electing a leader takes seconds to answer, for which the others do not wait.
        let failure: FHIRFailure? = await withTaskGroup(of: FHIRFailure?.self) { group in
            var first: FHIRFailure?
            for (index, base) in bases.enumerated() {
                if index >= Self.basesAtOnce, let found = await group.next() {
                    first = first ?? found
                }
                group.addTask {
                    do throws(FHIRFailure) {
                        try await listWrites(for: pending, in: base)
                        return nil
                    } catch { return error }
                }
            }
            return await group.reduce(first) { $0 ?? $1 }
        }
        if let failure { throw failure }
        try await asServer(.recovery).clearHolds(
            [pending], in: layout.home(of: pending.markedPatient))
    }

    private func listWrites(for pending: RecoveryHold, in base: String) async throws(FHIRFailure) {
        let isPending = Compare(
            range: .key(pending.key), relation: .greater, target: .modRevision(.none))
        var page: String?
        repeat {
            let found = try await send(.find(pending, isOwnBase: base == mount, page), to: base)
            page = found.next
            guard !found.records.isEmpty else { continue }
            let entries: [Operation] = found.records.map {
                .put(pending.listing(base == mount ? $0 : "\(base)/\($0)").put)
            }
            let txn = TxnRequest(compares: [isPending], success: entries)
            // If somebody else has finished the list, a reviewer may have cleared these records already.
            guard
                try await asServer(.recovery).prepare([layout.home(of: pending.markedPatient): txn])
                    .isEmpty
            else { return }
            _ = try await send(.mark(found.records.map(pending.marking)), to: base)
        } while page != nil
    }

    /// What follows a write that separates Patients, or that the registry's merge has led to a patient.
    ///
    /// It cannot fail the write, which is committed. After a failure, the leader finishes the list.
    ///
    /// - Returns: a warning for the writer, if the registry could not be asked.
    func followSeparations(of writes: WriteSet, _ applied: AppliedTxn) async -> String? {
        for pending in writes.separations {
            do { try await listWrites(for: pending) } catch { return nil }
        }
        // The registry's base cannot stop this write, so a separation may have overtaken it and listed the records already.
        guard let name = writes.mergedInRegistry.first, let key = writes.resources.first?.key,
            let registry = services.remoteRegistry
        else { return nil }
        do throws(FHIRFailure) {
            guard let person = try await asServer(.recovery).identity(of: name),
                !Set(person.ids).isSuperset(of: writes.mergedInRegistry)
            else { return nil }
            let marks: [RecoveryHold] = pendingMarks(
                on: Set(writes.mergedInRegistry), since: applied.timestamp.microseconds, for: key,
                at: applied.revision)
            _ = try await send(.mark(marks), to: registry.base)
            return nil
        } catch {
            return
                "This was stored for a patient with merged records, and \(registry.owner.name) could not confirm afterwards that "
                + "they are still merged. Trace the patient again. If they were separated, check that it is filed under the right person"
        }
    }
}

extension Partition {
    /// For the leader: finishes the lists that their requests have not.
    ///
    /// - Parameter delay: in microseconds. It leaves a younger separation to its request.
    func finishLists(olderThan delay: UInt64) async throws(FHIRFailure) {
        // A restored cluster stays as it is until an operator releases it.
        guard await records.mayNotify() else { return }
        var failure: FHIRFailure?
        for pending in try await db.marks(.mergePending, in: number)
        where pending.time.microseconds.distance(to: wallClockMicroseconds()).magnitude >= delay {
            do { try await db.listWrites(for: pending) } catch { failure = failure ?? error }
        }
        if let failure { throw failure }
    }
}

extension WriteSet {
    /// By partition. A read may not reach its patient's partition, so each gets the marker.
    func separationPuts(in layout: PartitionLayout) -> [(partition: Int, put: Operation)] {
        guard !separations.isEmpty else { return [] }
        let marker: Operation = .put(PutRequest(key: RecoveryHold.marker, value: []))
        return separations.map { (layout.home(of: $0.markedPatient), .put($0.put)) }
            + layout.all.map { ($0, marker) }
    }
}
