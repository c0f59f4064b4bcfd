import AccessModel
import AuditTrail
import Primitives
import RecordModel
import Testing

@Suite struct AuditEncodingTests {
    private func decoded(_ entry: AuditEntry, withUses: Bool) throws -> AuditEntry {
        var writer = ByteWriter()
        entry.encode(into: &writer)
        var reader = ByteReader(writer.bytes)
        return try AuditEntry(decoding: &reader, withUses: withUses)
    }

    @Test func fieldsAreStoredInTheirOrder() {
        var (detail, chance) = (AuditDetail(omission: "why"), SeededGenerator(seed: 1))
        for field in AuditDetail.Field.allCases.shuffled(using: &chance) {
            detail[field] = "old"
            detail[field] = field == .name ? "" : "a b"
        }
        let words: [String] = AuditDetail.Field.allCases.filter { $0 != .name }.map {
            "\($0.rawValue)=a%20b "
        }
        #expect(detail.text == words.joined() + "patients may be missing: why")
    }

    @Test func usesAreTheFirstWordOfTheDetail() throws {
        var entry = AuditEntry(.write, actor: "gp", operation: "FHIR/bundle", keyspace: .fhir)
        var use = RecordUse(.update, version: Revision(7))
        use.formUnion(RecordUse(.create, version: Revision(3)))
        use.patients = ["ben", "ada"]
        (entry.keys, entry.patients) = ([.key([1]), .key([2])], ["ada", "ben"])
        (entry.uses, entry.detail) = ([[1]: use, [2]: RecordUse(.attempt)], "role=a")
        #expect(try decoded(entry, withUses: false).detail == "records=CU3-7:0:1,A role=a")
        #expect(try decoded(entry, withUses: true) == entry)
    }

    @Test func theIndexDoesNotDependOnUses() throws {
        var chance = SeededGenerator(seed: 2)
        let entries: [AuditEntry] = (0..<200).map { number in
            let (id, other) = ("p\(chance.next() % 9)", "p\(chance.next() % 9)")
            var entry = AuditEntry(
                .read, actor: "a\(chance.next() % 2)", operation: "FHIR/read", keyspace: .fhir)
            entry.time = UTCTime(microseconds: UInt64(number) * 7_000_000)
            (entry.keys, entry.patients) = ([.key(Bytes("Patient/\(id)".utf8))], [other])
            entry.uses[entry.keys[0].lower] = RecordUse(.read, version: Revision(5))
            entry.detail = AuditDetail(omission: chance.next() % 9 == 0 ? "why" : nil).text
            return entry
        }
        let singly: [IndexTerm] = try entries.flatMap { try AuditIndex(of: [$0]).terms }
        let index = try AuditIndex(of: entries.map { try decoded($0, withUses: false) })
        #expect(index.terms == singly.sortedWithoutDuplicates())
    }
}
