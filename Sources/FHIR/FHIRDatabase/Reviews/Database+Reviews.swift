import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import Primitives
import RecordModel

/// Some of the records that await a review, by patient.
package struct ReviewPage: Sendable {
    /// A `mergeReview` mark is one record. A `mergePending` mark says that its patient's list is incomplete.
    /// A `mergeWrite` mark is a record that only the registry's base lists. It must not reveal the other person's number.
    package var marks: [RecoveryHold] = []
    package var next: String?
}

/// Lists and ends the reviews that `Database+Separations.swift` starts.
extension Database {
    /// - Parameters:
    ///   - patient: an id or an NHS number; nil for all.
    ///   - page: the `next` of the previous page.
    package func reviews(of patient: String?, page token: String?) async throws(FHIRFailure)
        -> ReviewPage
    {
        try admitReviewer()
        let owners: [(name: String?, partition: Int)] =
            if let patient {
                try await aliases(of: patient).map { ($0, layout.home(of: $0)) }
            } else { layout.all.map { (nil, $0) } }
        let ranges: [(prefix: Bytes, partition: Int)] =
            [RecoveryHold.Reason.mergePending, .mergeReview].flatMap { reason in
                owners.map { (reason.keyPrefix(on: $0.name), $0.partition) }
            }
            + partitionsListedElsewhere.map { (RecoveryHold.Reason.mergeWrite.keyPrefix(), $0) }
        var (index, after): (Int, Bytes) = (0, [])
        if let token {
            guard let bytes = Base64.url.decode(token.utf8),
                let place = try? [Int: Bytes](wireBytes: bytes).first,
                ranges.indices.contains(place.key),
                place.value.starts(with: ranges[place.key].prefix)
            else {
                throw FHIRFailure(
                    .invalidRequest, .value, "page is not from this list. Start again")
            }
            (index, after) = place
        }
        var page = ReviewPage()
        for (number, range) in ranges.enumerated().dropFirst(index) where page.next == nil {
            let records: [Record] = try await asServer(.recovery).call(
                HoldsCall(prefix: range.prefix, after: after), in: range.partition)
            page.marks += try await shown(
                records.compactMap { RecoveryHold(key: $0.key, value: $0.value) },
                for: patient == nil ? nil : owners.compactMap(\.name))
            if max(page.marks.count, records.count) >= RecoveryHold.batchMax,
                let last = records.last
            {
                page.next = Base64.url.encode([number: last.key].wireBytes)
            }
        }
        let listed: [String] = page.marks.filter { $0.mark != .mergeWrite }.map(\.markedPatient)
        audit?.note(patients: Set(listed + [patient].compactMap(\.self)).sorted())
        return page
    }

    /// Those that may have records whose list is in the registry's base.
    private var partitionsListedElsewhere: [Int] {
        services.remoteRegistry == nil ? [] : Array(layout.all)
    }

    /// Leaves out each `mergeWrite` mark that this base lists itself, or that is of other patients.
    private func shown(_ all: [RecoveryHold], for names: [String]?) async throws(FHIRFailure)
        -> [RecoveryHold]
    {
        let wanted: [RecoveryHold] = all.filter {
            $0.mark != .mergeWrite || names?.contains(where: $0.linked.contains) != false
        }
        var listed: Set<String> = []
        for name in Set(wanted.filter { $0.mark == .mergeWrite }.flatMap(\.linked)) {
            listed.formUnion(try await marks(.mergeReview, on: name).map(\.reviewedRecord))
        }
        return wanted.filter { $0.mark != .mergeWrite || !listed.contains($0.resource) }
    }

    /// Ends the review of some of a patient's records, for all the people of the merge.
    ///
    /// - Parameter records: as the list names them; nil for all.
    /// - Returns: how many it has ended, and how many are left.
    package func endReview(of records: [String]?, patient: String) async throws(FHIRFailure) -> (
        ended: Int, left: Int
    ) {
        try admitReviewer()
        noteReview(of: [], patients: [patient])
        let names: [String] = try await aliases(of: patient)
        var entries: [RecoveryHold] = []
        for name in names {
            for pending in try await marks(.mergePending, on: name) {
                try await listWrites(for: pending)
            }
            entries += try await marks(.mergeReview, on: name)
        }
        let listed = Set(entries.map(\.reviewedRecord))
        var open: Set<String> = listed
        for partition in partitionsListedElsewhere {
            open.formUnion(
                try await shown(marks(.mergeWrite, in: partition), for: names).map(\.resource))
        }
        let chosen: Set<String> =
            records.map { Set($0.map { String($0.trimmingPrefix(mount + "/")) }) } ?? open
        var people = Set(entries.filter { chosen.contains($0.reviewedRecord) }.flatMap(\.linked))
        // The list of a service's record is in the registry's base, and a restore of one base may lose it.
        let unlisted: [String] = chosen.subtracting(listed).sorted()
        for record in unlisted {
            let linked: [String] = try await marks(beside: record).flatMap(\.linked)
            guard linked.contains(where: names.contains) else {
                throw FHIRFailure(
                    .missing, .notFound,
                    "\(record) does not await a review for Patient/\(patient), so nothing was cleared. GET Patient/\(patient)/$merge-review lists the records"
                )
            }
            people.formUnion(linked)
        }
        // The other person's list may still be incomplete, and would get these records again.
        for name in people.subtracting(names) {
            for pending in try await marks(.mergePending, on: name) {
                try await listWrites(for: pending)
            }
        }
        noteReview(of: chosen, patients: people)
        try await end(chosen.sorted(), listedUnder: people.union(names).sorted())
        return (chosen.count, open.subtracting(chosen).count)
    }

    /// Call it after a resource is erased. The list of an erased Patient is left to the other people of its merge.
    func endReview(ofErased type: String, _ id: String) async throws(FHIRFailure) {
        let record: String = "\(type)/\(id)"
        let people = Set(try await marks(beside: record).flatMap(\.linked))
        if !people.isEmpty { try await end([record], listedUnder: people.sorted()) }
        guard type == "Patient" else { return }
        let own: [RecoveryHold] = try await marks(.mergeReview, on: id)
        var elsewhere: Set<String> = []
        for other in Set(own.flatMap(\.linked)).subtracting([id]) {
            elsewhere.formUnion(try await marks(.mergeReview, on: other).map(\.reviewedRecord))
        }
        try await unlist(own.filter { elsewhere.contains($0.reviewedRecord) })
    }

    /// The entries go last, so that a failure leaves the records in the list.
    private func end(_ records: [String], listedUnder people: [String]) async throws(FHIRFailure) {
        var byBase: [String: [String]] = [:]
        let all: [String: String?] = followingBases.merging([mount: nil]) { $1 }
        for record in records {
            let parts: [String] = record.split(separator: "/").map(String.init)
            let named: String = parts.count == 3 ? parts[0] : mount
            // A move into partitions gives a base another name, and so may a restore.
            let known: [String: String?] = all.filter { $0.key == named || $0.value == named }
            for base in (known.isEmpty ? all : known).keys {
                byBase[base, default: []].append(parts.suffix(2).joined(separator: "/"))
            }
        }
        for (base, own) in byBase {
            for start in stride(from: 0, to: own.count, by: ReviewCall.recordsMax) {
                _ = try await send(
                    .unmark(Array(own[start...].prefix(ReviewCall.recordsMax))), to: base)
            }
        }
        _ = try await send(.unlist(records, patients: people), to: mount)
        guard let registry = services.remoteRegistry,
            people.contains(where: { NHSNumber.isValid($0) }),
            try await asServer(.recovery).withView({ try $0.patientRecords.followsRegistry() })
        else { return }
        let names: [String] = [mount] + (settings.formerBase.map { [$0.name] } ?? [])
        _ = try await send(
            .unlist(names.flatMap { base in records.map { "\(base)/\($0)" } }, patients: people),
            to: registry.base)
    }

    /// - Parameter entries: of one patient.
    func unlist(_ entries: [RecoveryHold]) async throws(FHIRFailure) {
        for start in stride(from: 0, to: entries.count, by: RecoveryHold.batchMax) {
            try await asServer(.recovery).clearHolds(
                Array(entries[start...].prefix(RecoveryHold.batchMax)),
                in: layout.home(of: entries[start].markedPatient))
        }
    }

    func marks(_ reason: RecoveryHold.Reason, on patient: String) async throws(FHIRFailure)
        -> [RecoveryHold]
    {
        try await marks(reason, on: patient, in: layout.home(of: patient))
    }

    /// All with one reason in a partition, or those on one patient or resource.
    func marks(_ reason: RecoveryHold.Reason, on name: String? = nil, in partition: Int)
        async throws(FHIRFailure) -> [RecoveryHold]
    {
        var (all, page): ([Record], [Record]) = ([], [])
        repeat {
            page = try await asServer(.recovery).call(
                HoldsCall(prefix: reason.keyPrefix(on: name), after: all.last?.key ?? []),
                in: partition)
            all += page
        } while page.count == RecoveryHold.batchMax
        return all.compactMap { RecoveryHold(key: $0.key, value: $0.value) }
    }

    private func marks(beside record: String) async throws(FHIRFailure) -> [RecoveryHold] {
        guard ResourceKey(Bytes(record.utf8)) != nil else { return [] }
        return try await marks(
            .mergeWrite, on: record, in: asServer(.recovery).partition(of: Bytes(record.utf8)))
    }

    private func aliases(of patient: String) async throws(FHIRFailure) -> [String] {
        try await asServer(.recovery).withView {
            try $0.patientRecords.aliases(of: patient).sorted()
        }
    }

    /// The list names records that the policy may hide, so it is for those who may merge.
    private func admitReviewer() throws(FHIRFailure) {
        try PatientMerge.admit(to: self, for: nil)
    }

    private func noteReview(of records: Set<String>, patients: Set<String>) {
        var clues = PatientClues()
        for patient in patients { clues.add(patient: patient) }
        audit?.note(clues, isWrite: true)
        for record in records.sorted() {
            let name: String = record.split(separator: "/").suffix(2).joined(separator: "/")
            audit?.noteWritten(Bytes(name.utf8), nil, RecordUse(.write))
        }
    }
}
