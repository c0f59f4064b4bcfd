import Primitives
import RecordModel
import Testing

@Suite struct VersionRowTests {
    static let put = RecordVersion(
        key: bytes("p1"), modRevision: Revision(9), subRevision: 1,
        timestamp: HybridTimestamp(microseconds: 1_000_000, logical: 2),
        kind: .put(
            Record(
                key: bytes("p1"), value: bytes("hello"), createRevision: Revision(7),
                modRevision: Revision(9), version: 3, lease: 0,
                timestamp: HybridTimestamp(microseconds: 1_000_000, logical: 2),
                terms: [IndexTerm(name: bytes("nhs"), value: bytes("999"))])))
    static let deletion = RecordVersion(
        key: bytes("p1"), modRevision: Revision(300), subRevision: 0,
        timestamp: HybridTimestamp(microseconds: 1_000_001), kind: .deletion)

    /// docs/formats/version-row.md, "Worked example".
    @Test func theWorkedExampleIsEncodedAsDocumented() throws {
        let documented = hex(
            """
            1c  02 70 31  00 09 01 c0 84 3d 02  07 03 00
                01 03 6e 68 73 03 39 39 39  05 68 65 6c 6c 6f
            0b  02 70 31  01 ac 02 00 c1 84 3d 00
            """)
        #expect(VersionRow.encode(Self.put) + VersionRow.encode(Self.deletion) == documented)
        #expect(try VersionRow.decodeAll(documented) == [Self.put, Self.deletion])
    }

    @Test func reusedTermsGiveTheSameVersionsAndLeaveEarlierOnesAlone() throws {
        var generator = SeededGenerator(seed: 82)
        func text() -> Bytes {
            (0..<Int.random(in: 1...150, using: &generator)).map { _ in
                .random(in: 0...255, using: &generator)
            }
        }
        var terms: [IndexTerm] = []
        var kept: [(decoded: RecordVersion, original: RecordVersion)] = []
        for round in 0..<300 {
            var version = round % 7 == 0 ? Self.deletion : Self.put
            if case .put(var record) = version.kind {
                record.terms = (0..<Int.random(in: 0...6, using: &generator)).map { _ in
                    IndexTerm(name: text(), value: text())
                }.sortedWithoutDuplicates()
                version.kind = .put(record)
            }
            var row = VersionRow.encode(version)[...]
            var fields = ByteReader(try RowView(taking: &row).fields)
            let decoded = try RecordVersion(
                key: version.key, decodingFields: &fields, reusing: &terms)
            #expect(decoded == version && fields.remaining == 0)
            if round % 3 == 0 { kept.append((decoded, version)) }
        }
        #expect(kept.allSatisfy { $0.decoded == $0.original })
    }

    /// The same, "Record checksum".
    @Test func aChecksumIsEncodedAsDocumented() throws {
        var version = Self.put
        version.kind = .put(
            Record(
                key: bytes("p1"), value: bytes("hello"), createRevision: Revision(7),
                modRevision: Revision(9), version: 3, timestamp: Self.put.timestamp,
                terms: [RecordChecksumTests.born, RecordChecksumTests.nhs],
                contentType: bytes("text/plain"), checksum: 0xC5B6_952D))
        let documented = hex(
            """
            35  02 70 31  06 09 01 c0 84 3d 02  07 03 00
                02 04 62 6f 72 6e 04 31 39 38 30 03 6e 68 73 03 39 39 39
                0a 74 65 78 74 2f 70 6c 61 69 6e  2d 95 b6 c5  05 68 65 6c 6c 6f
            """)
        #expect(VersionRow.encode(version) == documented)
        #expect(try VersionRow.decodeAll(documented) == [version])
        guard case .put(let record) = version.kind else { return }
        #expect(record.matchesChecksum)
        // Of a part it would say nothing.
        #expect(record.only(.terms).checksum == nil)
    }

    /// The same, "Worked example".
    @Test func actorsAndMarkersAreEncodedAsDocumented() throws {
        var (put, marker) = (Self.put, Self.deletion)
        (put.actor, marker.actor, marker.isExpunge) = ("ann", "ann", true)
        let documented = hex(
            """
            20  02 70 31  08 09 01 c0 84 3d 02  03 61 6e 6e  07 03 00
                01 03 6e 68 73 03 39 39 39  05 68 65 6c 6c 6f
            0f  02 70 31  19 ac 02 00 c1 84 3d 00  03 61 6e 6e
            """)
        #expect(VersionRow.encode(put) + VersionRow.encode(marker) == documented)
        #expect(try VersionRow.decodeAll(documented) == [put, marker])
        var rest = documented[...]
        let views = [try RowView(taking: &rest), try RowView(taking: &rest)]
        #expect(views.allSatisfy { $0.actor == bytes("ann")[...] && $0.lease == .none })
        #expect(
            views.map(\.isDeletion) == [false, true] && views.map(\.isExpunge) == [false, true])
        // Only a deletion can be a marker.
        #expect(throws: DecodingFailure.invalid(field: "kind", offset: 2)) {
            try VersionRow.decodeAll(hex("0c 01 61 10 02 00 05 00 02 01 00 00 00"))
        }
    }

    @Test func rowsAreSummedInAnyOrder() {
        let first = VersionRow.encode(Self.put)
        let second = VersionRow.encode(Self.deletion)
        var (digest, reversed) = (LogicalDigest(), LogicalDigest())
        digest.add(row: first)
        digest.add(row: second)
        reversed.add(row: second)
        #expect(reversed != digest)
        reversed.add(row: first)
        #expect(reversed == digest)
        // docs/formats/version-row.md; computed apart from this program.
        #expect(digest.description == "5f4165e64c09f632d371ea82e9a7b858")
        #expect(LogicalDigest(bytes: digest.bytes) == digest)
    }

    @Test func badRowsAreRefused() {
        let row = VersionRow.encode(Self.put)
        for length in 1..<row.count {
            #expect(throws: DecodingFailure.self) {
                try VersionRow.decodeAll(Bytes(row[..<length]))
            }
        }
        // A length that leaves bytes of the row over.
        var long = row
        long[0] += 1
        #expect(throws: DecodingFailure.trailingBytes(count: 1)) {
            try VersionRow.decodeAll(long + [0])
        }
        // Terms out of order.
        #expect(throws: DecodingFailure.invalid(field: "terms", offset: 10)) {
            try VersionRow.decodeAll(
                hex("13 01 61 00 02 00 05 00 02 01 00 02 01 62 00 01 61 00 01 78"))
        }
        // No such kind.
        #expect(throws: DecodingFailure.invalid(field: "kind", offset: 2)) {
            try VersionRow.decodeAll(hex("07 01 61 03 02 00 05 00"))
        }
    }
}
