import BackupRepository
import FHIRCore
import FHIRSearch
import FHIRValidation
import Foundation
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// The honest writes that may be in the wrong patient's record.
///
/// While a Patient is merged, the services send its writes to the survivor. If the merge is excluded, or was undone
/// later, nothing in such a write says which person it is about. The periods and the writes meet in scratch files.
package final class MergeReview {
    /// A period in which two patients were wrongly joined. It includes neither of its ends.
    package struct Join: Codable, Sendable {
        /// The base of the Patients.
        package var base: String
        /// The merged Patient's id, the survivor's, and those of the Patients into which that was merged meanwhile.
        package var patients: [String]
        var from: UTCTime
        var to: UTCTime?
        /// nil for a merge that stands.
        var doubt: String?

        func contains(_ time: UTCTime) -> Bool { from < time && to.map { time < $0 } != false }
    }

    package struct Write: Codable, Sendable {
        package var key: Bytes
        package var revision: Int64
        package var time: UTCTime
        package var actor: String?
        var isTrusted: Bool
        package var join: Join
        fileprivate var groupName: String
        /// The transaction's index among all that were given.
        fileprivate var index: UInt64

        /// The base or partition of the record.
        package var group: KeyspaceID { KeyspaceID(nameOrShard: groupName) ?? .fhir }

        package var reason: String {
            let names: [String] = join.patients.map { "Patient/\($0)" }
            return
                "\(names.joined(separator: " and ")) were joined by a merge that \(join.doubt ?? "stands"), so the write may be about either"
        }
    }

    /// Passes on the transactions in timestamp order. It is called once or twice.
    package typealias Transactions = ((ArchivedTransaction) async throws -> Void) async throws ->
        Void

    /// A change of a Patient's `replaced-by` link.
    private struct Link: Codable {
        var base, source: String
        var before, after: String?
        var time: UTCTime
        var isExcluded: Bool = false
        var isDeletion: Bool = false
        var isRevert: Bool = false
    }

    /// The longest chain of merges that the server accepts.
    private static let chainMax = 10

    private let scratch: String
    /// By the transaction's index.
    private let writes: ExternalSorter
    /// By the merged Patient, in the order of time.
    private let links: ExternalSorter
    private let encoder = JSONEncoder()
    private let decoder = JSONDecoder()

    package var count: Int { writes.count }

    /// A review without writes.
    package init(scratch: String) {
        self.scratch = scratch
        (writes, links) = (ExternalSorter(scratch: scratch), ExternalSorter(scratch: scratch))
    }

    /// Takes a record's last version before the transactions. A merge of that time may pass a wrong merge's writes on.
    package func addEarlier(_ row: RowView, in keyspace: KeyspaceID) throws {
        guard keyspace.isFHIR, row.key.starts(with: "Patient/".utf8),
            let key = ResourceKey(Bytes(row.key)),
            let survivor = Self.tree(try row.decoded()).flatMap(PatientIdentity.successor)
        else { return }
        let link: Link = Link(
            base: keyspace.whole.name, source: key.id, after: survivor,
            time: UTCTime(microseconds: 0))
        try add(link, to: links, under: Self.name(link.source, in: link.base))
    }

    /// Takes the restored Patients.
    package func addEarlier(than later: LaterTransactions, _ workspace: Workspace) async throws {
        let source: ChainSource = try await later.restoredBases(workspace)
        let end: ArraySlice<UInt8> = ArraySlice("Patient0".utf8)
        for id in source.keyspaces.map(\.id) where id.isFHIR {
            let cursor: RowCursor = try RowCursor(source, id)
            var done: Int = 0
            while let row = try await cursor.nextKey(), compareBytes(row.key, end) < 0 {
                try addEarlier(row, in: id)
                done += 1
                if done % 4_096 == 0 {
                    workspace.progress("looking for earlier merges in \(id)", done, of: 0)
                }
            }
        }
    }

    /// - Parameters:
    ///   - until: later writes are not reviewed, but a later undoing of a merge counts.
    ///   - addingEarlier: calls `addEarlier`, if the caller has not. It runs only if some merge may be wrong.
    package func find(
        among transactions: @escaping Transactions, until: UTCTime? = nil,
        isExcluded: (ArchivedTransaction) -> Bool, addingEarlier: () async throws -> Void = {}
    ) async throws {
        func isPast(_ transaction: ArchivedTransaction) -> Bool {
            until.map { $0 < transaction.time } == true
        }
        let changes: ExternalSorter = ExternalSorter(scratch: scratch)
        var mayBeWrong: Bool = false
        try await transactions { transaction in
            // The revert that precedes a replay undoes honest merges too.
            if isPast(transaction), transaction.changes.first?.after.authorship.kind != .direct {
                return
            }
            for link in Self.links(in: transaction, isExcluded) {
                mayBeWrong = mayBeWrong || (link.isExcluded ? link.after : link.before) != nil
                try add(link, to: changes, under: Self.name(link.source, in: link.base))
            }
        }
        guard mayBeWrong else { return }
        try await addingEarlier()
        let cursor: ExternalSorter.Cursor = try changes.cursor()
        while let (name, link) = try cursor.next() { try links.add(key: name, value: link) }
        let (joins, patients) = try wrongJoins()
        guard joins.count > 0 else { return }
        let candidates = ExternalSorter(scratch: scratch)
        var index: UInt64 = 0
        try await transactions { transaction in
            defer { index += 1 }
            guard transaction.keyspace.isFHIR, !isPast(transaction), !isExcluded(transaction) else {
                return
            }
            let base: String = transaction.keyspace.whole.name
            for change in transaction.changes {
                for id in Self.patients(of: change)
                where patients.mayContain(Self.name(id, in: base)) {
                    let write = Write(
                        key: change.after.key, revision: change.after.modRevision.rawValue,
                        time: transaction.time, actor: transaction.actor,
                        isTrusted: transaction.isTrusted,
                        join: Join(base: base, patients: [], from: transaction.time),
                        groupName: (change.group ?? transaction.keyspace).name, index: index)
                    try add(write, to: candidates, under: Self.name(id, in: base))
                }
            }
        }
        try pair(candidates, with: joins) { (candidate: Write, periods: [Join]) in
            // The merged Patient itself gets no redirected write, and the undoing builds on its versions.
            for join in periods
            where join.contains(candidate.time)
                && candidate.key != Bytes("Patient/\(join.patients[0])".utf8)
            {
                var write: Write = candidate
                write.join = join
                try writes.add(
                    key: ExternalSorter.ordered(write.index)[...],
                    value: Bytes(try encoder.encode(write))[...])
            }
        }
    }

    /// In the order of time. A record comes once for each of its writes and joins.
    package func forEach(_ body: (Write) throws -> Void) throws {
        let read: () throws -> Write? = try reader()
        while let write = try read() { try body(write) }
    }

    package func reader() throws -> () throws -> Write? {
        let cursor = try writes.cursor()
        return { [self] in try next(cursor)?.value }
    }

    /// Returns a function that gives the reason for doubting a transaction, by its index. Indices must not decrease.
    package func reasons() throws -> (UInt64) throws -> String? {
        let read: () throws -> Write? = try reader()
        var write: Write? = try read()
        return { index in
            while let passed = write, passed.index < index { write = try read() }
            return write?.index == index ? write?.reason : nil
        }
    }

    /// The doubtful joins, under the name of each of their patients, and those names.
    private func wrongJoins() throws -> (ExternalSorter, BloomFilter) {
        let (all, wrong) = (ExternalSorter(scratch: scratch), ExternalSorter(scratch: scratch))
        var (names, frontier) = (BloomFilter(), ExternalSorter(scratch: scratch))
        func file(_ join: Join, under ids: [String]) throws {
            for id in ids {
                names.insert(Self.name(id, in: join.base))
                try add(join, to: wrong, under: Self.name(id, in: join.base))
            }
            try add(join, to: frontier, under: Self.name(ids[ids.count - 1], in: join.base))
        }
        try forEachPeriod { join in
            try add(join, to: all, under: Self.name(join.patients[0], in: join.base))
            if join.doubt != nil { try file(join, under: join.patients) }
        }
        // If the survivor is merged in turn, the writes go on to the next one.
        for _ in 1..<Self.chainMax where frontier.count > 0 {
            let reached: ExternalSorter = frontier
            frontier = ExternalSorter(scratch: scratch)
            try pair(reached, with: all) { (join: Join, onward: [Join]) in
                for step in onward where !join.patients.contains(step.patients[1]) {
                    var longer: Join = join
                    longer.patients.append(step.patients[1])
                    longer.from = max(join.from, step.from)
                    longer.to = [join.to, step.to].compactMap(\.self).min()
                    if longer.to.map({ longer.from < $0 }) != false {
                        try file(longer, under: [step.patients[1]])
                    }
                }
            }
        }
        return (wrong, names)
    }

    private func forEachPeriod(_ body: (Join) throws -> Void) throws {
        let cursor = try links.cursor()
        var (open, current): ([String: Join], ArraySlice<UInt8>) = ([:], [])
        // The bases and survivors of the current Patient's excluded merges, which an earlier revert may have brought back.
        var forged: Set<[String]> = []
        func finish() throws {
            for base in open.keys.sorted() { try open[base].map(body) }
            (open, forged) = ([:], [])
        }
        while let (name, link): (ArraySlice<UInt8>, Link) = try next(cursor) {
            if name != current { try finish() }
            current = name
            // Without an open period, the merge precedes the transactions.
            let earlier: Join? = link.before.map {
                Join(base: link.base, patients: [link.source, $0], from: UTCTime(microseconds: 0))
            }
            if var ended = open.removeValue(forKey: link.base) ?? earlier {
                ended.to = link.time
                if ended.doubt == nil, !link.isExcluded, !link.isDeletion {
                    ended.doubt = "was undone later"
                }
                try body(ended)
            }
            guard let survivor = link.after else { continue }
            let merge: [String] = [link.base, survivor]
            if link.isExcluded {
                forged.insert(merge)
            } else if !link.isRevert {
                forged.remove(merge)
            }
            open[link.base] = Join(
                base: link.base, patients: [link.source, survivor], from: link.time,
                doubt: forged.contains(merge) ? "is excluded" : nil)
        }
        try finish()
    }

    /// Passes on each entry with the joins that have its key.
    private func pair<Entry: Decodable>(
        _ entries: ExternalSorter, with joins: ExternalSorter,
        _ body: (Entry, [Join]) throws -> Void
    ) throws {
        let (left, right) = (try entries.cursor(), try joins.cursor())
        var ahead: (key: ArraySlice<UInt8>, value: Join)? = try next(right)
        var (current, found): (ArraySlice<UInt8>, [Join]) = ([], [])
        while let (key, entry): (ArraySlice<UInt8>, Entry) = try next(left) {
            if key != current { (current, found) = (key, []) }
            while let join = ahead, compareBytes(join.key, key) <= 0 {
                if join.key == key { found.append(join.value) }
                ahead = try next(right)
            }
            try body(entry, found)
        }
    }

    private func add(_ entry: some Encodable, to sorter: ExternalSorter, under name: String) throws
    {
        try sorter.add(key: ArraySlice(name.utf8), value: Bytes(try encoder.encode(entry))[...])
    }

    private func next<Entry: Decodable>(_ cursor: ExternalSorter.Cursor) throws -> (
        key: ArraySlice<UInt8>, value: Entry
    )? {
        guard let (key, value) = try cursor.next() else { return nil }
        return (key, try decoder.decode(Entry.self, from: Data(value)))
    }

    /// An NHS number is the same patient in every base, since PDS may be in another than the services.
    private static func name(_ id: String, in base: String) -> String {
        NHSNumber.isValid(id) ? id : "\(base)/\(id)"
    }

    private static func tree(_ version: RecordVersion?) -> JSONObject? {
        version?.content.flatMap { try? JSONParser.parse($0.value) }?.object
    }

    private static func links(
        in transaction: ArchivedTransaction, _ isExcluded: (ArchivedTransaction) -> Bool
    ) -> [Link] {
        guard transaction.keyspace.isFHIR else { return [] }
        return transaction.changes.compactMap { change -> Link? in
            guard let key = ResourceKey(change.after.key), key.type == "Patient" else { return nil }
            let before: String? = tree(change.before).flatMap(PatientIdentity.successor)
            let after: String? = tree(change.after).flatMap(PatientIdentity.successor)
            guard before != after else { return nil }
            return Link(
                base: transaction.keyspace.whole.name, source: key.id, before: before, after: after,
                time: transaction.time, isExcluded: isExcluded(transaction),
                isDeletion: change.after.content == nil,
                isRevert: change.after.authorship.kind == .revert)
        }
    }

    /// A revert's write, an erasure and a removal by retention are addressed to their record, and never redirected.
    private static func patients(of change: ArchivedTransaction.Change) -> Set<String> {
        let after: RecordVersion = change.after
        guard let key = ResourceKey(after.key), after.authorship.kind != .revert, !after.isExpunge,
            !after.isByRetention
        else { return [] }
        var ids = Set(
            ClinicalChange.all(
                type: key.type, id: key.id, before: tree(change.before), after: tree(after)
            ).flatMap(\.patients))
        if key.id.hasPrefix("scr-") { ids.insert(String(key.id.dropFirst("scr-".count))) }
        return ids
    }
}
