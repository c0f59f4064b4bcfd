import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore

/// The blocks of NHS numbers in one state of the store, in the order in which they were assigned.
struct NumberBlocks: Sendable {
    static let countMax = NumberBlock.countMax
    private static let prefix = Bytes("$nhs-numbers/".utf8)
    /// Numbers that one attempt examines. It saves its progress, so a block that is mostly in use is worked through.
    private static let skippedMax = 5_000

    struct Allocation: Sendable {
        /// nil if all the numbers that were examined are in use.
        var number: String?
        var changes: ResourceStore.Changes
    }

    private(set) var all: [NumberBlock] = []
    let restoreMark: Int64
    private let revision: Revision

    init(in view: SearchView) throws {
        revision = view.revision
        let skipped = try view.reader.skippedRevisions
        restoreMark = skipped.isEmpty ? 0 : skipped.end.rawValue
        var records: [Record] = []
        try view.reader.forEachRecord(in: .prefix(Self.prefix)) {
            records.append($0)
            return records.count <= Self.countMax
        }
        for record in records.sorted(by: { $0.createRevision < $1.createRevision }) {
            guard
                let block = (try? JSONParser.parse(record.value)).flatMap(
                    NumberBlock.init(stored:)),
                Self.key(block) == record.key
            else {
                let key = quoted(String(decoding: record.key, as: UTF8.self))
                throw ServiceError(
                    .internalError,
                    "The record \(key) in keyspace fhir is not a block of NHS numbers")
            }
            all.append(block)
        }
    }

    /// Writes a block, unless any block has changed since this state.
    func saving(_ block: NumberBlock) -> ResourceStore.Changes {
        var changes = ResourceStore.Changes()
        changes.require(prefix: Self.prefix, unchangedSince: revision)
        changes.put(record: Self.key(block), block.stored)
        return changes
    }

    /// The first number of the oldest active block that no patient has ever had, deleted and erased ones included.
    func allocate(in view: SearchView) throws -> Allocation {
        guard var block = all.first(where: { $0.status(restoreMark: restoreMark) == .active })
        else {
            let isRestored = all.contains { $0.status(restoreMark: restoreMark) == .restored }
            throw ServiceError(
                .serviceUnavailable,
                (isRestored
                    ? "This cluster has been restored, so its blocks of NHS numbers are closed. "
                    : "No NHS numbers are available. ")
                    + "An operator must assign a fresh block with `spinectl pds block add`")
        }
        for _ in 0..<Self.skippedMax {
            guard let number = block.take() else { break }
            let key = PatientRecord.key(number)
            guard try view.reader.history(of: key, limit: 1).isEmpty else { continue }
            var changes = saving(block)
            changes.require(key, at: nil)
            return Allocation(number: number, changes: changes)
        }
        return Allocation(changes: saving(block))
    }

    private static func key(_ block: NumberBlock) -> Bytes { prefix + block.name.utf8 }
}
