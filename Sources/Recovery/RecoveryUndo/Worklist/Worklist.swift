import BackupRepository
import Foundation
import Primitives
import RecoveryReconciliation
import RecoveryRepository

/// The totals and the first items of a recovery's worklist (docs/reference/recovery.md). Its files have all items.
package struct Worklist: Encodable, Sendable {
    /// It names no record, so a signed report can hold it.
    package struct Totals: Codable, Sendable {
        /// The time of the reconciliation.
        package var compared = UTCTime.now
        package var items: Int = 0
        package var blocking: Int = 0
        package var unaccounted: Int = 0
        package var records: Int = 0
        package var mayBeWrong: Int = 0
        /// As in `Account`.
        package var limitation: String?

        /// The totals of a report that has no worklist, as release 0.5.0 wrote it.
        init(_ account: Account) {
            (unaccounted, limitation) = (account.unaccounted, account.limitation)
            mayBeWrong = account[.review] + account[.held] + account[.doubtful]
        }

        init(compared: UTCTime, limitation: String?) {
            (self.compared, self.limitation) = (compared, limitation)
        }

        /// nil if no record awaits a person.
        package var doubt: String? {
            mayBeWrong == 0 ? nil : "\(mayBeWrong.counting("record")) may still be wrong"
        }

        package var verdict: String {
            let doubt: String = doubt.map { ", but \($0)" } ?? ""
            guard unaccounted == 0 else {
                return "NOT recovered: \(unaccounted.counting("unaccounted difference"))"
                    + (self.doubt.map { ", and \($0)" } ?? "")
            }
            return limitation.map { "Recovered as far as was compared\(doubt): \($0)" }
                ?? "Recovered" + (doubt.isEmpty ? ": every difference is accounted for" : doubt)
        }

        var figures: [(name: String, count: Int)] {
            [("Records that may be wrong", mayBeWrong), ("Items", items), ("Blocking", blocking)]
        }
    }

    /// Of each kind, in memory and on a page.
    private static let keptMax: Int = 1_000
    /// Of the records, on a terminal.
    private static let printedMax: Int = 20
    /// The file has these lines, then one for each item, and then `closing`.
    private static let opening: [String] = [
        #"{"format":"spine-recovery-worklist","formatVersion":1,"totals":"#, #","items":["#,
    ]
    private static let closing: String = "]}"

    package private(set) var totals: Totals
    package private(set) var items: [WorkItem] = []
    private var counts: [WorkItem.Kind: Int] = [:]

    private enum CodingKeys: CodingKey { case totals, items }

    private init(like other: Totals) {
        totals = Totals(compared: other.compared, limitation: other.limitation)
    }

    private mutating func add(_ item: WorkItem) {
        totals.items += 1
        if item.blocks { totals.blocking += 1 }
        if item.unaccounted { totals.unaccounted += 1 }
        if item.kind == .record { totals.records += 1 }
        if item.mayBeWrong { totals.mayBeWrong += 1 }
        counts[item.kind, default: 0] += 1
        if counts[item.kind, default: 0] <= Self.keptMax { items.append(item) }
    }

    /// The items that a terminal shows.
    var printed: [WorkItem] {
        var records: Int = 0
        return items.filter {
            if $0.kind == .record { records += 1 }
            return $0.kind != .record || records <= Self.printedMax
        }
    }

    /// For people. They are not escaped.
    func lines(in directory: RecoveryDirectory) -> [String] {
        guard totals.items > 0 else { return ["nothing"] }
        let shown: [WorkItem] = printed
        let more: Int = totals.items - shown.count
        return [
            "\(totals.items.counting("item")), \(totals.blocking) blocking, as of \(totals.compared.wholeSeconds); see \(directory[.currentPage]) or \(directory[.worklistTable])"
        ] + shown.flatMap(\.lines) + (more > 0 ? ["and \(more) more"] : [])
    }

    /// nil before the first reconciliation.
    ///
    /// - Parameter visit: gets every item.
    package static func read(
        in directory: RecoveryDirectory, _ visit: (WorkItem) throws -> Void = { _ in }
    ) throws -> Worklist? {
        guard directory.has(.worklist) else { return nil }
        let damage = BackupProblem(
            .malformed, object: directory[.worklist],
            "it has been changed or cut short; `spinectl recover check` writes it again")
        let decoder = JSONDecoder()
        func decode<Value: Decodable>(_ line: ArraySlice<UInt8>) throws -> Value {
            do { return try decoder.decode(Value.self, from: Data(line)) } catch { throw damage }
        }
        var (list, isClosed): (Worklist?, Bool) = (nil, false)
        try ReviewList.forEachLine(of: directory[.worklist]) { bytes, number in
            let line: ArraySlice<UInt8> = Bytes(bytes).dropLast()
            if number == 1 {
                guard line.starts(with: opening[0].utf8) else { throw damage }
                let totals = line.dropFirst(opening[0].utf8.count).dropLast(opening[1].utf8.count)
                list = Worklist(like: try decode(totals))
            } else if line.elementsEqual(closing.utf8) {
                isClosed = true
            } else {
                let item: WorkItem = try decode(
                    line.last == UInt8(ascii: ",") ? line.dropLast() : line)
                list?.add(item)
                try visit(item)
            }
        }
        guard isClosed else { throw damage }
        return list
    }

    /// Collects items in a scratch file.
    final class Writer {
        private let sorted: ExternalSorter
        private let encoder = JSONEncoder()

        init(scratch: String) {
            sorted = ExternalSorter(scratch: scratch)
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        }

        /// Blocking items come first, and then they are by kind. Administrative ones keep the order in which their commands
        /// work, and a patient's records are together.
        func add(_ item: WorkItem) throws {
            let rank: UInt8 =
                switch item.kind {
                case .administration: 0
                case .record: 1
                case .task: 2
                }
            let key: Bytes = [item.blocks ? 0 : 1, rank] + Bytes(item.patient.utf8)
            try sorted.add(key: key[...], value: Bytes(try encoder.encode(item))[...])
        }

        /// Replaces both files.
        func write(into directory: RecoveryDirectory, compared: UTCTime, limitation: String?) throws
            -> Worklist
        {
            var list = Worklist(like: Totals(compared: compared, limitation: limitation))
            try Workspace.replace(directory[.worklistTable]) { write in
                try write(CSV.text([WorkItem.columns]))
                let (cursor, decoder) = (try sorted.cursor(), JSONDecoder())
                while let (_, value) = try cursor.next() {
                    let item: WorkItem = try decoder.decode(WorkItem.self, from: Data(value))
                    list.add(item)
                    try write(CSV.line(item.row))
                }
            }
            let totals = String(decoding: try encoder.encode(list.totals), as: UTF8.self)
            try Workspace.replace(directory[.worklist]) { write in
                try write(Worklist.opening[0] + totals + Worklist.opening[1])
                var separator: String = "\n"
                let cursor: ExternalSorter.Cursor = try sorted.cursor()
                while let (_, value) = try cursor.next() {
                    try write(separator + String(decoding: value, as: UTF8.self))
                    separator = ",\n"
                }
                try write("\n\(Worklist.closing)\n")
            }
            return list
        }
    }
}
