import JSON
import Primitives

/// The organisations of one kind, and their records (docs/formats/fhir-records.md).
package struct OrganisationList: Sendable {
    /// What an import changed.
    package struct Counts: Sendable {
        package var added = 0, changed = 0, closed = 0, unchanged = 0
        /// Stored organisations that the file lacks.
        package var kept = 0, removed = 0
        /// The codes of the changed organisations that are no longer closed, in order.
        package var reopened: [String] = []
    }

    package static let keyPrefix = Bytes("$ods/".utf8)
    package static let headPrefix = keyPrefix + "head/".utf8
    /// Each national file has over 10,000 rows. One with fewer than this is taken for an extract.
    package static let nationalRowsMin = 10_000
    /// Keeps each record small, because reads of neighbouring keys load its block.
    private static let pageCount = 32

    package let kind: Organisation.Kind
    package private(set) var organisations: [String: Organisation] = [:]
    /// When a complete file last changed it, as a FHIR instant; nil if it holds only extracts.
    package private(set) var completed: String?
    /// The day that the content of its complete file dates from; nil if that cannot be judged.
    package private(set) var dated: String?
    /// The highest code of a file that was only assumed to be complete. A sorted file that was cut short lacks the later ones.
    package private(set) var lastCode: String?

    package init(_ kind: Organisation.Kind) { self.kind = kind }

    /// nil unless the pages are those that the head was written with.
    ///
    /// - Parameter records: values by key.
    package init?(_ kind: Organisation.Kind, records: [Bytes: Bytes]) {
        self.kind = kind
        guard let stored = records[kind.headKey] else { return }
        let pages: [Bytes] = (0..<Self.pageCount).map {
            Self.rows(inPage: records[key(page: $0)] ?? [])
        }
        guard let head = try? JSONParser.parse(stored), head["checksum"] == Self.checksum(pages)
        else { return nil }
        (completed, lastCode) = (head["completed"]?.string, head["lastCode"]?.string)
        for row in pages.flatMap({ $0.split(separator: 0x0A) }) {
            guard let organisation = Organisation(kind, stored: row) else { return nil }
            organisations[organisation.code] = organisation
        }
        dated = head["dated"]?.string ?? dateOfLatestImports
    }

    /// They are always written together, so that a revert finds the same history for each.
    package var records: [(key: Bytes, value: JSONValue)] {
        var pages = [Bytes](repeating: [], count: Self.pageCount)
        for (code, organisation) in organisations.sorted(by: { $0.key < $1.key }) {
            pages[Int(CRC32C.checksum(Bytes(code.utf8))) % Self.pageCount] += organisation.stored
        }
        var head: JSONValue = ["checksum": Self.checksum(pages)]
        head = head.with("lastCode", lastCode.map(JSONValue.string))
        head = head.with("dated", dated.map(JSONValue.string))
        var records = [
            (key: kind.headKey, value: head.with("completed", completed.map(JSONValue.string)))
        ]
        for (number, page) in pages.enumerated() {
            records.append(
                (key(page: number), ["rows": .string(String(decoding: page, as: UTF8.self))]))
        }
        return records
    }

    /// Those of `records`.
    package var keys: [Bytes] { [kind.headKey] + (0..<Self.pageCount).map { key(page: $0) } }

    /// The parts of a record that an import changes one by one: a page's rows by code, or a head's facts by name.
    ///
    /// - Returns: none for a record that does not exist, and nil for one that does not parse.
    package static func entries(in value: Bytes?) -> [String: String]? {
        guard let value else { return [:] }
        guard let tree = try? JSONParser.parse(value),
            (tree["rows"] ?? tree["checksum"])?.string != nil
        else { return nil }
        var entries: [String: String] = [:]
        for name in ["completed", "dated", "lastCode"] { entries[name] = tree[name]?.string }
        for row in (tree["rows"]?.string ?? "").utf8.split(separator: 0x0A) {
            let code = String(decoding: row.prefix { $0 != 0x09 }, as: UTF8.self)
            entries[code] = String(decoding: row, as: UTF8.self)
        }
        return entries
    }

    /// nil if a record or a row does not parse.
    ///
    /// - Parameter entries: gives those of the record with a key.
    package init?(_ kind: Organisation.Kind, entries: (Bytes) -> [String: String]?) {
        self.kind = kind
        guard let head = entries(kind.headKey) else { return nil }
        (completed, dated, lastCode) = (head["completed"], head["dated"], head["lastCode"])
        for key in keys.dropFirst() {
            guard let rows = entries(key) else { return nil }
            for (code, row) in rows {
                guard let parsed = Organisation(kind, stored: ArraySlice(row.utf8)) else {
                    return nil
                }
                organisations[code] = parsed
            }
        }
    }

    /// By code. It is empty for any other record.
    package static func names(inPage value: Bytes) -> [String: String] {
        var names: [String: String] = [:]
        for row in rows(inPage: value).split(separator: 0x0A) {
            if let found = Organisation(.practice, stored: row) { names[found.code] = found.name }
        }
        return names
    }

    /// A missing row closes nothing: ODS lists closed organisations, and a file may have been filtered.
    ///
    /// - Parameter isComplete: nil judges by the number of rows.
    /// - Returns: nil in place of the list if nothing changes. `stepBack` says why the file seems older than the list.
    package func importing(
        _ file: OrganisationFile, isComplete: Bool?, replaces: Bool, at time: String
    )
        -> (list: OrganisationList?, counts: Counts, stepBack: String?)
    {
        let today = String(time.prefix(10))
        var (list, counts) = (replaces ? OrganisationList(kind) : self, Counts())
        for var new in file.organisations.values {
            let old = organisations[new.code]
            (new[.version], new[.updated]) = (old?[.version] ?? "0", old?[.updated] ?? "")
            if new == old {
                counts.unchanged += 1
            } else {
                (new[.version], new[.updated]) = ("\((Int(new[.version]) ?? 0) &+ 1)", time)
                if let old {
                    if new.closes(old) { counts.closed += 1 } else { counts.changed += 1 }
                    if new.reopens(old, on: today) { counts.reopened.append(new.code) }
                } else {
                    counts.added += 1
                }
            }
            list.organisations[new.code] = new
        }
        let missing = organisations.count + counts.added - file.organisations.count
        if replaces { counts.removed = missing } else { counts.kept = missing }
        counts.reopened.sort()

        let isWhole = isComplete ?? (file.organisations.count >= Self.nationalRowsMin)
        let fileDate = Self.contentDate(of: file.organisations.values, on: today)
        let stepBack = stepBack(
            to: file, dated: fileDate, isWhole: isWhole, counts: counts, on: today)
        if isWhole {
            list.completed = time
            list.lastCode = isComplete == nil ? file.organisations.keys.max() : nil
            // A small file does not renew the rows that it lacks.
            list.dated =
                fileDate ?? list.dated ?? Self.contentDate(of: list.organisations.values, on: today)
        } else if stepBack != nil, list.completed != nil, let fileDate {
            list.dated = min(fileDate, list.dated ?? today)
        }
        let isSame =
            counts.unchanged == file.organisations.count && counts.removed == 0
            && list.lastCode == lastCode && list.dated == dated
            && (list.completed == nil) == (completed == nil)
        return (isSame ? nil : list, counts, stepBack)
    }

    private func key(page: Int) -> Bytes {
        Self.keyPrefix + "rows/\(kind.rawValue)/\(padded(page, to: 2))".utf8
    }

    private static func rows(inPage value: Bytes) -> Bytes {
        Bytes(((try? JSONParser.parse(value))?["rows"]?.string ?? "").utf8)
    }

    private static func checksum(_ pages: [Bytes]) -> JSONValue {
        .string(String(CRC32C.checksum(pages.reduce(into: Bytes()) { $0 += $1 }), radix: 16))
    }
}

extension Organisation.Kind {
    package var headKey: Bytes { OrganisationList.headPrefix + rawValue.utf8 }
}
