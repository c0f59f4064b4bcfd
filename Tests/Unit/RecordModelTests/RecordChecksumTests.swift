import Primitives
import RecordModel
import Testing

@Suite struct RecordChecksumTests {
    static let born = IndexTerm(name: bytes("born"), value: bytes("1980"))
    static let nhs = IndexTerm(name: bytes("nhs"), value: bytes("999"))

    static func write(checksum: UInt32?) -> RecordWrite {
        RecordWrite(
            key: bytes("p1"),
            change: .put(
                value: bytes("hello"), contentType: bytes("text/plain"), terms: [nhs, born]),
            checksum: checksum)
    }

    @Test func termsSortByNameAndThenByValue() {
        let fields: [Bytes] = [[], [0], [0, 0], [0, 255], [1], [127], [128], [255], [255, 0]]
        let sorted = fields.flatMap { name in fields.map { IndexTerm(name: name, value: $0) } }
        for (i, a) in sorted.enumerated() {
            for (j, b) in sorted.enumerated() { #expect((a < b) == (i < j)) }
        }
        #expect((sorted.reversed() + sorted).sortedWithoutDuplicates() == sorted)
        #expect([Self.born, Self.born].sortedWithoutDuplicates() == [Self.born])
    }

    /// docs/formats/version-row.md, "Record checksum"; computed apart from this program.
    @Test func theWorkedExampleIsSummedUpAsDocumented() {
        func sum(_ terms: [IndexTerm]) -> UInt32 {
            RecordChecksum.of(
                key: bytes("p1"), value: bytes("hello"), contentType: "text/plain".utf8,
                terms: terms)
        }
        #expect(sum([Self.born, Self.nhs]) == 0xC5B6_952D)
        // In any order, and however often.
        #expect(sum([Self.nhs, Self.born, Self.nhs]) == 0xC5B6_952D)
        #expect(sum([Self.born]) != 0xC5B6_952D)
        #expect(
            RecordChecksum.of(
                key: bytes("p1"), value: bytes("hello"), contentType: Bytes(), terms: [Self.nhs])
                == 0xE674_B0CE)
    }

    /// Fields that hold the same bytes one after another.
    @Test func noByteCanPassFromOneFieldToTheNext() {
        func sum(_ key: String, _ value: String, _ type: String, _ terms: String...) -> UInt32 {
            RecordChecksum.of(
                key: bytes(key), value: bytes(value), contentType: bytes(type),
                terms: terms.map { IndexTerm(name: bytes($0), value: []) })
        }
        let sums = [
            sum("ab", "", ""), sum("a", "b", ""), sum("a", "", "b"), sum("", "ab", ""),
            sum("a", "", "", "b"), sum("", "", "", "a", "b"), sum("", "", "", "ab"),
        ]
        #expect(Set(sums).count == sums.count)
    }

    @Test func everyBitCounts() {
        #expect(Self.write(checksum: 0xC5B6_952D).matchesChecksum)
        #expect(Self.write(checksum: nil).matchesChecksum)
        func differs(_ change: (inout RecordWrite) -> Void) -> Bool {
            var write = Self.write(checksum: 0xC5B6_952D)
            change(&write)
            return !write.matchesChecksum
        }
        func put(_ value: String, _ type: String, _ terms: [IndexTerm]) -> RecordWrite.Change {
            .put(value: bytes(value), contentType: bytes(type), terms: terms)
        }
        for bit in 0..<32 { #expect(differs { $0.checksum? ^= 1 << UInt32(bit) }) }
        for bit in 0..<8 { #expect(differs { $0.key[1] ^= 1 << UInt8(bit) }) }
        #expect(differs { $0.change = put("hallo", "text/plain", [Self.nhs, Self.born]) })
        #expect(differs { $0.change = put("hello", "text/plaIn", [Self.nhs, Self.born]) })
        for bit in 0..<8 {
            var (name, value) = (Self.nhs, Self.nhs)
            name.name[2] ^= 1 << UInt8(bit)
            value.value[0] ^= 1 << UInt8(bit)
            #expect(differs { $0.change = put("hello", "text/plain", [name, Self.born]) })
            #expect(differs { $0.change = put("hello", "text/plain", [value, Self.born]) })
        }
    }

    /// It says nothing that the request does not say besides: whoever repeats it may leave it out.
    @Test func aRequestIsTheSameWithAndWithoutIt() {
        let summed = RecordBatch([Self.write(checksum: 0xC5B6_952D)])
        #expect(summed.fingerprint == RecordBatch([Self.write(checksum: nil)]).fingerprint)
    }
}
