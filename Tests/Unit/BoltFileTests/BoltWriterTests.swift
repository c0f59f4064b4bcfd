import Primitives
import Testing

@testable import BoltFile

@Suite struct BoltWriterTests {
    private typealias Row = BoltReader.Row
    private typealias Bucket = BoltReader.Bucket

    /// Measures and writes, and takes the pages in pieces as a stream does.
    private static func file(of buckets: [Bucket]) -> (bytes: Bytes, measured: UInt64) {
        var measure = BoltWriter()
        for bucket in buckets {
            measure.begin(bucket.name)
            for row in bucket.rows { measure.add(row.key, valueBytes: row.value.count) }
            measure.end()
        }
        measure.finish()
        var writer = BoltWriter(pageCount: measure.pageCount)
        var bytes: Bytes = []
        for bucket in buckets {
            writer.begin(bucket.name)
            for row in bucket.rows {
                writer.add(row.key, row.value)
                if writer.bytesWritten > 20_000 { bytes += writer.takePages() }
            }
            writer.end()
        }
        writer.finish()
        return (bytes + writer.takePages(), measure.pageCount)
    }

    private static func check(_ buckets: [Bucket]) throws -> BoltReader {
        let (bytes, measured) = file(of: buckets)
        #expect(bytes.count == Int(measured) * BoltWriter.pageBytes)
        let read = try BoltReader(bytes)
        #expect(read.buckets == buckets)
        return read
    }

    private static func bucket(_ name: String, _ rows: [Row] = []) -> Bucket {
        Bucket(name: Bytes(name.utf8), rows: rows)
    }

    private static func key(_ number: Int, _ length: Int = 17) -> Bytes {
        var key = Bytes(repeating: 0, count: length)
        for byte in 0..<4 { key[byte] = UInt8(truncatingIfNeeded: number >> (24 - 8 * byte)) }
        return key
    }

    @Test func emptyBucketsTakeNoPagesOfTheirOwn() throws {
        let read = try Self.check([
            Self.bucket("a"), Self.bucket("b"), Self.bucket("c", [Row(Self.key(1), [7])]),
        ])
        #expect(read.depth == 1)
        #expect(Self.file(of: [Self.bucket("a"), Self.bucket("b")]).measured == 4)
    }

    @Test func theChecksumIsFNV1a() {
        // Test vectors of the draft's appendix C.
        #expect(BoltWriter.checksum([]) == 0xcbf2_9ce4_8422_2325)
        #expect(BoltWriter.checksum(Bytes("foobar".utf8)) == 0x8594_4171_f739_67e8)
    }

    /// docs/formats/etcd-snapshot.md
    @Test func theWorkedExampleIsWhatIsWritten() throws {
        let first = Self.hex("0000000000000002 5f 0000000000000000")
        let second = Self.hex("0000000000000003 5f 0000000000000000 74")
        let rows = [
            Row(first, Self.hex("0a0161 1002 1802 2001 2a0131")), Row(second, Self.hex("0a0161")),
        ]
        let file = Self.file(of: [Self.bucket("key", rows), Self.bucket("lease")]).bytes
        let pages = [
            """
            0000000000000000 0400 0000 00000000 edda0ced 02000000 00100000 00000000
            0400000000000000 0000000000000000 0200000000000000 0500000000000000
            0000000000000000 88b4e6c8a24208fc
            """,
            """
            0100000000000000 0400 0000 00000000 edda0ced 02000000 00100000 00000000
            0400000000000000 0000000000000000 0200000000000000 0500000000000000
            0100000000000000 a9fed5d3ab09031b
            """,
            "0200000000000000 1000 0000 00000000",
            """
            0300000000000000 0200 0200 00000000
            00000000 20000000 11000000 0c000000 00000000 2d000000 12000000 03000000
            0000000000000002 5f 0000000000000000 0a0161 1002 1802 2001 2a0131
            0000000000000003 5f 0000000000000000 74 0a0161
            """,
            """
            0400000000000000 0200 0200 00000000
            01000000 20000000 03000000 10000000 01000000 23000000 05000000 20000000
            6b6579 0300000000000000 0000000000000000
            6c65617365 0000000000000000 0000000000000000 0000000000000000 0200 0000 00000000
            """,
        ].map(Self.hex)
        var padded = Bytes()
        for page in pages {
            padded += page
            padded += Bytes(repeating: 0, count: 4096 - page.count)
        }
        #expect(file == padded)
    }

    private static func hex(_ text: String) -> Bytes {
        let digits = text.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count, by: 2).map {
            UInt8(digits[$0] << 4 | digits[$0 + 1])
        }
    }

    @Test func aLargeValueTakesPagesThatFollowEachOther() throws {
        for bytes in [4046, 4047, 4048, 4096, 100_000] {
            let large = Bytes(repeating: 9, count: bytes)
            let rows = (0..<5).map { Row(Self.key($0), $0 == 2 ? large : [1]) }
            let read = try Self.check([Self.bucket("a", rows)])
            // 16 bytes of the page, 16 of the element, 17 of the key.
            #expect(read.overflowPages == (bytes + 49 - 1) / 4096, "\(bytes) bytes")
        }
    }

    /// Around every number of leaves at which a branch is full: the last one must not stand alone.
    @Test func everyBranchHasTwoChildren() throws {
        // One row fills a leaf, 123 leaves fill a branch.
        let value = Bytes(repeating: 1, count: 3000)
        for leaves in [1, 2, 3, 122, 123, 124, 125, 245, 246, 247] {
            let rows = (0..<leaves).map { Row(Self.key($0), value) }
            let read = try Self.check([Self.bucket("a", rows)])
            #expect(read.depth == (leaves == 1 ? 1 : leaves <= 123 ? 2 : 3), "\(leaves) leaves")
        }
    }

    @Test func chanceFindsNoFileThatCannotBeRead() throws {
        let seed = UInt64.random(in: 0 ... .max)
        print("BoltWriterTests seed \(seed)")
        var generator = SeededGenerator(seed: seed)
        var depth = 0
        for _ in 0..<60 {
            let keyBytes = Int.random(in: 4...900, using: &generator)
            let valueMax = [10, 300, 5000].randomElement(using: &generator)!
            var buckets: [Bucket] = []
            for number in 0..<Int.random(in: 1...80, using: &generator) {
                let count = number == 3 ? Int.random(in: 0...1500, using: &generator) : number % 3
                var rows: [Row] = []
                for place in 0..<count {
                    let bytes = Int.random(in: 0...valueMax, using: &generator)
                    let value = Bytes(repeating: UInt8(truncatingIfNeeded: place), count: bytes)
                    rows.append(Row(Self.key(place, keyBytes), value))
                }
                buckets.append(Self.bucket("bucket \(100 + number)", rows))
            }
            depth = max(depth, try Self.check(buckets).depth)
        }
        #expect(depth >= 4)
    }
}
