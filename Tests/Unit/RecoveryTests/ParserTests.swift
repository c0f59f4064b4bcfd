import AccessModel
import BackupRepository
import BoltFile
import Cryptography
import Foundation
import Primitives
import RecordModel
import RecordStore
import Testing

@testable import ObjectStorage

@Suite struct ParserTests {
    @Test(arguments: [
        "2024-02-29T23:30:00.25Z", "2024-02-29t23:30:00,250000999z", "2024-03-01 00:30:00.25 +0100",
        "2024-02-29T18:30:00.25-05",
        " 2024-02-29 23:30:00.250 UTC\n",
    ])
    func timesAreReadInTheirUsualForms(text: String) throws {
        let time = try UTCTime(parsing: text)
        #expect(time.microseconds == 1_709_249_400_250_000)
        #expect(time.description == "2024-02-29T23:30:00.250000Z")
    }

    @Test func timesWithoutAZoneOrADayAreRefused() {
        for text in ["2026-03-01T09:30:00", "2026-03-01 09:30", "2026-03-01"] {
            #expect(throws: UTCTime.ParseFailure.noZone) { try UTCTime(parsing: text) }
        }
        for text in [
            "2100-02-29T00:00:00Z", "01/03/2026 09:30Z", "2026-03-01T24:00:00Z",
            "2026-03-01T09:30:00 BST", "",
        ] {
            #expect(throws: UTCTime.ParseFailure.malformed) { try UTCTime(parsing: text) }
        }
    }

    @Test func timesPrintAsFoundationDoes() throws {
        var random = SeededGenerator(seed: 1)
        for _ in 0..<500 {
            let time = UTCTime(microseconds: random.next() % UTCTime.microsecondsMax)
            #expect(
                time.wholeSeconds
                    == Date(timeIntervalSince1970: Double(time.microseconds / 1_000_000)).formatted(
                        .iso8601))
            #expect(try UTCTime(parsing: time.description) == time)
        }
    }

    /// The GET Object example of the S3 documentation, "Signature Calculations for the Authorization Header".
    @Test func requestsAreSignedAsInTheS3Documentation() throws {
        let credentials = AWSCredentials(
            accessKey: "AKIAIOSFODNN7EXAMPLE", secretKey: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"
        )
        let headers = try RequestSigner(credentials: credentials, region: "us-east-1").sign(
            method: "GET", path: "/test.txt", query: [:],
            headers: ["host": "examplebucket.s3.amazonaws.com", "range": "bytes=0-9"],
            bodySHA256: try Crypto.sha256([]), at: try UTCTime(parsing: "2013-05-24T00:00:00Z"))
        #expect(
            headers.last?.1.hasSuffix(
                "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41") == true)
    }

    @Test func locationsAreNormalizedOrRefused() throws {
        #expect(
            try RepositoryLocation(parsing: "S3://bucket//a/b/?region=eu-west-2").description
                == "s3://bucket/a/b?region=eu-west-2")
        for text in [
            "s3://", "s3://key:secret@bucket/a", "s3://bucket/../a", "s3://bucket?x=1",
            "https://host/bucket", "s3://bucket?endpoint=host",
        ] {
            #expect(throws: ObjectStoreError.self) { try RepositoryLocation(parsing: text) }
        }
    }

    @Test func aTruncatedTimestampIsRoundedUp() {
        let version = ObjectVersion(
            key: "k", id: nil, stored: epoch, bytes: 0, isDeleteMarker: false)
        #expect(version.stored == epoch.adding(microseconds: 999_999))
    }

    @Test func rowsHaveTheSameDigestTogetherAsOneByOne() {
        var random = SeededGenerator(seed: 2)
        for count in 0..<20 {
            var (rows, single, together) = (ByteWriter(), LogicalDigest(), LogicalDigest())
            for _ in 0..<count {
                var row = ByteWriter()
                row.writeLengthPrefixed(
                    (0..<random.next() % 300).map { _ in UInt8.random(in: 0...255, using: &random) }
                )
                single.add(row: row.bytes)
                rows.writeRaw(row.bytes)
            }
            #expect(together.add(rows: rows.bytes[...]) == count)
            #expect(together == single)
        }
    }

    private func boltFile(keys: Int) -> Bytes {
        func write(_ file: inout BoltWriter) {
            file.begin(Bytes("key".utf8))
            for number in 0..<keys {
                file.add(
                    Bytes("\(100_000 + number)".utf8),
                    Bytes(repeating: 1, count: number * 37 % 5_000))
            }
            file.end()
            file.finish()
        }
        var measure = BoltWriter()
        write(&measure)
        var file = BoltWriter(pageCount: measure.pageCount)
        write(&file)
        return file.takePages()
    }

    @Test(arguments: [0, 1, 400])
    func aBoltFileIsReadBack(keys: Int) throws {
        let bytes = boltFile(keys: keys)
        var sizes: [Int] = []
        try BoltReader(fileBytes: bytes.count) { Array(bytes[$0..<$0 + $1]) }?.forEach(in: "key") {
            sizes.append($1.count)
        }
        #expect(sizes == (0..<keys).map { $0 * 37 % 5_000 })
    }

    @Test func mutatedInputsBreakNoParser() async throws {
        let archive = try Archive()
        try archive.shard.change([put("a", [1])])
        let manifest = try await archive.append(try await archive.cutPoint())
        let metadata = KeyspaceMetadata(
            retention: .age(seconds: 5),
            holds: [RetentionHold(name: [0x61], revision: Revision(3), expiry: 9)],
            leases: [Lease(id: LeaseID(-4), seconds: 60, generation: .zero)])
        let recipient = try AgeIdentity(secret: Bytes(repeating: 1, count: 32)).recipient
        let seeds: [Bytes] = [
            try Age.encrypt([1, 2, 3], to: [recipient]), Bytes("\(recipient)".utf8),
            Bytes(try JSONEncoder().encode(manifest)),
            Bytes("2024-02-29T23:30:00.25+01:00".utf8), metadata.encoded,
            try archive.shard.store.makeReader().exportChanges(after: .initial).chunks[0],
            Bytes("s3://bucket/a?endpoint=http://h:1&region=r".utf8), boltFile(keys: 30),
            Policy().encoded, [1, 5, 1, 0, 0, 0, 1, 0, 0, 1, 8, 0, 0, 0, 0, 1, 2, 3, 4],
            Bytes("1_9_2:3:\(String(repeating: "ab", count: 32)):1:7:2".utf8),
        ]
        var random = SeededGenerator(seed: 3)
        for (selector, seed) in seeds.enumerated() {
            for _ in 0..<400 {
                var input = seed
                for _ in 0..<Int.random(in: 1...3, using: &random) {
                    // In a bolt file, the pages' headers and elements matter.
                    var at = Int.random(in: input.indices, using: &random)
                    if selector == 7 { at = at / 4_096 * 4_096 + at % 48 }
                    input[at] =
                        Bool.random(using: &random)
                        ? seed.randomElement(using: &random) ?? 0
                        : UInt8.random(in: 0...255, using: &random)
                }
                if random.next() % 8 == 0 {
                    input.removeLast(Int.random(in: input.indices, using: &random))
                }
                #expect(
                    fuzzRecovery([UInt8(selector)] + input),
                    "parser \(selector): \(input.prefix(200))")
            }
        }
    }
}
