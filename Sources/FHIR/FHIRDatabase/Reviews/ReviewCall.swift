import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// One step of the review of a merge, in a whole base. Each may be repeated.
enum ReviewCall: PartitionCall {
    /// One page of the records that a `mergePending` mark covers.
    case find(RecoveryHold, isOwnBase: Bool, String?)
    /// Places marks beside their resources.
    case mark([RecoveryHold])
    /// Deletes the marks beside these records.
    case unmark([String])
    /// Deletes records from the lists of patients.
    case unlist([String], patients: [String])

    struct Reply: WireValue {
        /// Each is a `Type/id`.
        var records: [String] = []
        var next: String?
    }

    static let kind = PartitionCallKind.review
    static let recordsMax = 100
    /// Another group's clock may be this far behind the one that dated the merge (docs/operations/clocks.md).
    private static let skewMicroseconds: Int64 = 500_000

    func run(on partition: Partition) async throws -> Reply { try await run(in: partition.db) }

    func run(in given: Database) async throws(FHIRFailure) -> Reply {
        do { return try await step(in: given.asServer(.recovery).passingHolds) } catch {
            // The closed side of a move or a mirror must not keep the registry's review open.
            guard error.cause == .closed, given.settings.isCalled, given.services.isEmpty else {
                throw error
            }
            return Reply()
        }
    }

    private func step(in db: Database) async throws(FHIRFailure) -> Reply {
        switch self {
        case .find(let pending, let isOwnBase, let page):
            if !isOwnBase, db.services.isEmpty,
                try await !db.withView({ try $0.patientRecords.followsRegistry() })
            {
                break
            }
            return try await Self.find(pending, isOwnBase: isOwnBase, page, in: db)
        case .mark(let marks):
            let places = try await Self.partitions(of: marks.map(\.resource), in: db)
            // A record that has been erased meanwhile has no partition.
            for (partition, own) in Dictionary(grouping: marks, by: { places[$0.resource] }) {
                if let partition { try await db.placeHolds(own, in: partition) }
            }
        case .unmark(let records):
            let places = try await Self.partitions(of: records, in: db)
            var txns: [Int: TxnRequest] = [:]
            for record in records {
                let marks: KeyRange = .prefix(RecoveryHold.Reason.mergeWrite.keyPrefix(on: record))
                // A restore may bring back a mark without its record.
                for partition in places[record].map({ $0...$0 }) ?? db.layout.all {
                    txns[partition, default: TxnRequest(success: [])].success.append(
                        .deleteRange(DeleteRangeRequest(range: marks)))
                }
            }
            try await db.prepare(txns)
        case .unlist(let records, let patients):
            let ended = Set(records)
            for patient in patients {
                try await db.unlist(
                    db.marks(.mergeReview, on: patient).filter { ended.contains($0.reviewedRecord) }
                )
            }
        }
        return Reply()
    }

    private static func partitions(of records: [String], in db: Database) async throws(FHIRFailure)
        -> [String: Int]
    {
        try await db.withView { view in
            try records.reduce(into: [:]) {
                $0[$1] =
                    try db.layout.count == 1
                    ? PartitionLayout.first : view.location(of: Bytes($1.utf8))?.partition
            }
        }
    }

    private static func find(
        _ pending: RecoveryHold, isOwnBase: Bool, _ page: String?, in db: Database
    ) async throws(FHIRFailure) -> Reply {
        var items = [QueryItem(name: "_count", value: "\(recordsMax)")]
        let skew: Int64 = isOwnBase && db.layout.count == 1 ? 0 : skewMicroseconds
        if let since = pending.since?.adding(microseconds: -skew) {
            items.append(
                QueryItem(name: "_since", value: Moment.instant(microseconds: since.microseconds)))
        }
        if let page { items.append(QueryItem(name: "_page", value: page)) }
        let names: [String] = pending.linked.filter { isOwnBase || NHSNumber.isValid($0) }
        let asked = try SearchsetRequest(
            Everything.target(named: names), items, base: db.settings.baseURL ?? "", db.limits)
        // `Database.search` would refuse a time that a restore has undone.
        let found: SearchsetPage = try await SearchPager.page(asked, in: db)
        var reply = Reply(next: found.next)
        for match in found.matches {
            if match.key.type == "Patient", let since = pending.since,
                try await !isEdited(match, since: since, in: db)
            {
                continue
            }
            reply.records.append("\(match.key.type)/\(match.key.id)")
        }
        return reply
    }

    /// The merge and its undo write Patients too, but only their links, `active` and stricter labels.
    private static func isEdited(_ patient: Resource, since: UTCTime, in db: Database)
        async throws(FHIRFailure) -> Bool
    {
        func details(_ tree: JSONObject) -> JSONObject {
            JSONObject(tree.members.filter { !["meta", "link", "active"].contains($0.name) })
        }
        var version: RecordVersion? = patient.version
        for _ in 0..<Database.mergeVersionsMax {
            guard let later = version, later.timestamp.microseconds >= since.microseconds else {
                break
            }
            version = try await db.lastVersion(of: later.key, before: later.modRevision)
        }
        guard let version, version.timestamp.microseconds < since.microseconds,
            let before = version.parsedContent
        else { return true }
        return details(before) != details(patient.tree)
            || Demographics.Confidentiality(restrictionOf: patient.tree)
                < Demographics.Confidentiality(restrictionOf: before)
    }
}

extension Database {
    func send(_ call: ReviewCall, to base: String) async throws(FHIRFailure) -> ReviewCall.Reply {
        if base == mount { return try await call.run(in: self) }
        return try await send(call, toBase: base, failing: "the review cannot reach the base") {
            other throws(FHIRFailure) in try await call.run(in: other)
        }
    }
}

extension ReviewCall {
    func write(to wire: inout ByteWriter) {
        switch self {
        case .find(let pending, let isOwnBase, let page): wire.put(1, pending, isOwnBase, page)
        case .mark(let marks): wire.put(2, marks)
        case .unmark(let records): wire.put(3, records)
        case .unlist(let records, let patients): wire.put(4, records, patients)
        }
    }

    init(from wire: inout ByteReader) throws {
        switch try Int(from: &wire) {
        case 1: self = try .find(wire.take(), isOwnBase: wire.take(), wire.takeOptional())
        case 2: self = try .mark(wire.take())
        case 3: self = try .unmark(wire.take())
        case 4: self = try .unlist(wire.take(), patients: wire.take())
        default: throw wire.invalid
        }
    }
}

extension ReviewCall.Reply {
    func write(to wire: inout ByteWriter) { wire.put(records, next) }

    init(from wire: inout ByteReader) throws {
        self.init(records: try wire.take(), next: try wire.takeOptional())
    }
}

extension RecoveryHold: WireValue {
    var put: PutRequest { PutRequest(key: key, value: value) }

    func write(to wire: inout ByteWriter) { wire.put(key, value) }

    init(from wire: inout ByteReader) throws {
        guard let hold = RecoveryHold(key: try wire.take(), value: try wire.take()) else {
            throw wire.invalid
        }
        self = hold
    }
}
