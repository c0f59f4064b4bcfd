import struct Foundation.Data
import JSON
import Primitives
import RecordModel
import Testing

@testable import FHIRDatabase
@testable import FHIRServer

/// The parsers on a document's way. Tests/Process/FHIR/documents_test.py has the rest.
@Suite struct DocumentPieceTests {
    private func pieces(of bytes: Bytes, _ generator: inout SeededGenerator) -> [Bytes] {
        var (rest, pieces) = (bytes[...], [Bytes]())
        while !rest.isEmpty {
            pieces.append(Bytes(rest.prefix(Int.random(in: 0...9, using: &generator))))
            rest = rest.dropFirst(pieces[pieces.count - 1].count)
        }
        return pieces
    }

    @Test(arguments: 0..<4 as Range<UInt64>)
    func aBinaryInPiecesGivesWhatTheParserGives(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        for size in 0..<150 {
            let content: Bytes = (0..<size).map { _ in .random(in: 0...255, using: &generator) }
            var encoder = Base64Encoder()
            let encoded: Bytes =
                pieces(of: content, &generator).flatMap { encoder.take($0[...], isLast: false) }
                + encoder.take([], isLast: true)
            #expect(encoded == Bytes(Data(content).base64EncodedData()))
            let escaped: [String] = encoded.map { byte in
                let plain = String(decoding: [byte], as: UTF8.self)
                let forms: [String] = [
                    plain, plain, "\\u00" + Hex.encode([byte]), "\\r\\n" + plain, plain + " ",
                    plain == "/" ? "\\/" : plain,
                ]
                return forms[Int.random(in: forms.indices, using: &generator)]
            }
            let members: [String] = [
                #""data" : "\#(escaped.joined())""#, #""resourceType":"Binary""#, #""id":"data""#,
                #""meta":{"data":"x","resourceType":"Patient","tag":["data",{"a":"}\"\\"}]}"#,
                #""x\"data":"y""#,
            ]
            let text = Bytes("{\(members.shuffled(using: &generator).joined(separator: ","))}".utf8)
            var (splitter, decoder) = (MemberSplitter(member: "data"), Base64Decoder())
            var decoded: Bytes = []
            for piece in pieces(of: text, &generator) {
                let bytes: Bytes? = decoder.take(splitter.take(piece))
                decoded += try #require(bytes)
            }
            var expected = try #require(try JSONParser.parse(text).object)
            expected["data"] = ""
            #expect(decoded == content && decoder.isComplete && splitter.resourceType == "Binary")
            #expect(try JSONParser.parse(splitter.rest) == .object(expected))
        }
    }

    @Test(arguments: [
        "A", "AAA", "AA=A", "=AAA", "A===", "====", "AA==AAAA", "AAAA====", "AA*A", "AA-_", "AAé",
    ])
    func textThatIsNotBase64IsRefusedWhereverItIsCut(text: String) {
        let bytes = Bytes(text.utf8)
        for cut in 0...bytes.count {
            var decoder = Base64Decoder()
            let isAccepted: Bool =
                decoder.take(Bytes(bytes[..<cut])) != nil
                && decoder.take(Bytes(bytes[cut...])) != nil
                && decoder.isComplete
            #expect(!isAccepted, "cut at \(cut)")
        }
    }

    @Test func rangesFollowRFC9110() {
        let cases: [(String, ByteRange)] = [
            ("bytes=0-0", .part(0..<1)), ("BYTES=3-", .part(3..<10)), ("bytes=-4", .part(6..<10)),
            ("bytes=-11", .part(0..<10)), ("bytes=9-99999999999999999999", .part(9..<10)),
            ("bytes=10-", .unsatisfiable), ("bytes=-0", .unsatisfiable),
            ("bytes=99999999999999999999-", .unsatisfiable), ("bytes=5-4", .whole),
            ("bytes=-", .whole), ("bytes=0-1,3-4", .whole), ("bytes=+1-2", .whole),
            ("lines=1-2", .whole),
        ]
        for (header, range) in cases { #expect(ByteRange(header, size: 10) == range, "\(header)") }
        #expect(ByteRange("bytes=0-", size: 0) == .unsatisfiable)
    }

    /// The example of docs/formats/documents.md.
    @Test func termsHaveTheDocumentedLayout() throws {
        let id = try #require(Hex.decode("00112233445566778899aabbccddeeff"))
        let hash = Bytes(repeating: 1, count: 32)
        let object = try #require(DocumentObject(id: id, bytes: (5 << 20) + 32, sha256: hash))
        let (key, digest) = (Bytes(repeating: 2, count: 32), Bytes(repeating: 3, count: 32))
        let document = StoredDocument(object: object, key: key, digest: digest)
        let size: Bytes = [0, 0, 0, 0, 0, 0x50, 0, 0x20]
        let values: [Bytes] = [
            Bytes([[1], id, size, hash].joined()), Bytes([id, key, digest].joined()),
        ]
        #expect(document.terms.map(\.value) == values)
        #expect([0, 1].map(object.bytes(ofPart:)) == [4_194_320, 1_048_592])
        let others = ["Binary._id", "_method"].map { IndexTerm(name: Bytes($0.utf8), value: []) }
        #expect(StoredDocument.all(in: (others + document.terms).sorted()) == [document])
        // No content has a last part that is only a tag.
        for bytes in [0, 16, DocumentObject.partBytes + 16, Int.max] {
            #expect(DocumentObject(id: id, bytes: bytes, sha256: hash) == nil)
        }
    }
}
