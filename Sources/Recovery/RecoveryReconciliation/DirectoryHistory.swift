import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The entries that one record of the directory of organisations should have (docs/formats/fhir-records.md): a page's
/// rows by code, or a head's fields. An import rewrites every record, so only the entries that it changed are its own.
struct DirectoryHistory {
    private struct Entry: Hashable {
        var name, value: String
    }

    /// An honest version follows an excluded one, so no archived version need be the right one.
    private(set) var isMerged: Bool = false
    /// nil before the first excluded version.
    private var expected: [String: String]?
    private var archived: Set<Entry> = []
    /// An honest version that does not parse, whose entries `expected` therefore lacks.
    private(set) var unparsed: RecordVersion?

    init?(_ name: RecordName) {
        guard name.keyspace.isFHIR, name.key.starts(with: "$ods/".utf8) else { return nil }
    }

    mutating func take(_ version: RecordVersion, after previous: RecordVersion?, isExcluded: Bool) {
        guard isExcluded || expected != nil else { return }
        let (before, after) = (Self.entries(of: previous), Self.entries(of: version))
        if after == nil, !isExcluded {
            unparsed = version
        } else if before == nil, expected == nil {
            unparsed = previous
        } else if before == nil, !isExcluded, version.authorship.kind != .revert, unparsed != nil {
            // An import into a damaged list carries nothing forward.
            (unparsed, expected) = (nil, [:])
        }
        let (old, new): ([String: String], [String: String]) = (before ?? [:], after ?? [:])
        expected = expected ?? old
        isMerged = isMerged || !isExcluded
        for name in Set(old.keys).union(new.keys) where old[name] != new[name] {
            for case let value? in [old[name], new[name]] {
                archived.insert(Entry(name: name, value: value))
            }
            if !isExcluded { expected?[name] = new[name] }
        }
    }

    /// Whether each entry is the expected one, or is from an import after the plan's end; nil if the last honest
    /// version itself is expected.
    func accepts(_ version: RecordVersion?) -> Bool? {
        guard let expected else { return nil }
        guard unparsed == nil else { return isMerged ? false : nil }
        guard let found = Self.entries(of: version) else { return false }
        return expected.keys.allSatisfy { found[$0] != nil }
            && found.allSatisfy {
                expected[$0] == $1 || !archived.contains(Entry(name: $0, value: $1))
            }
    }

    /// nil if it does not parse.
    private static func entries(of version: RecordVersion?) -> [String: String]? {
        guard let value = version?.content?.value else { return [:] }
        guard let tree = try? JSONParser.parse(value),
            (tree["rows"] ?? tree["checksum"])?.string != nil
        else { return nil }
        var entries: [String: String] = [:]
        for name in ["completed", "dated", "lastCode"] { entries[name] = tree[name]?.string }
        for row in (tree["rows"]?.string ?? "").utf8.split(separator: 0x0A) {
            entries[String(decoding: row.prefix { $0 != 0x09 }, as: UTF8.self)] = String(
                decoding: row, as: UTF8.self)
        }
        return entries
    }
}
