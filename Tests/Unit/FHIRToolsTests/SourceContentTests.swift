import Foundation
import JSON
import Primitives
import Testing

@testable import FHIRTools

@Suite struct SourceContentTests {
    /// A random tree with all its content, and as a server shows it that leaves some out.
    private func tree(_ depth: Int, _ chance: inout SeededGenerator, gaps: inout Int)
        -> (whole: JSONValue, shown: JSONValue)
    {
        guard depth > 0 else {
            let whole: JSONValue = ["data": .string("QU\(Int.random(in: 10...99, using: &chance))")]
            let url = "http://hapifhir.io/fhir/StructureDefinition/externalized-binary-id"
            let marked = whole.setting("_data", to: ["extension": [["url": .string(url)]]])
            guard Bool.random(using: &chance) else { return (whole, marked) }
            gaps += 1
            return (whole, marked.setting("data", to: nil))
        }
        var parts: [(whole: JSONValue, shown: JSONValue)] = []
        for _ in 0..<3 {
            parts.append(tree(Int.random(in: 0..<depth, using: &chance), &chance, gaps: &gaps))
        }
        return (
            ["one": parts[0].whole, "many": [parts[1].whole, "text", parts[2].whole]],
            ["one": parts[0].shown, "many": [parts[1].shown, "text", parts[2].shown]]
        )
    }

    @Test(arguments: UInt64(1)...20) func filledGapsGiveTheWholeResource(seed: UInt64) {
        var (chance, gaps) = (SeededGenerator(seed: seed), 0)
        let (whole, shown) = tree(4, &chance, gaps: &gaps)
        #expect(AttachmentGaps.paths(in: shown).count == gaps)
        #expect(AttachmentGaps.paths(in: AttachmentGaps.withoutMarkers(shown)).count == gaps)
        #expect(AttachmentGaps.withoutMarkers(AttachmentGaps.filling(shown, from: whole)) == whole)
    }

    @Test(arguments: [1, (3 << 18) - 1, 3 << 18, (3 << 18) + 1])
    func chunksAreTheJSONOfTheBinary(size: Int) throws {
        let content = Data(repeating: 0xFB, count: size)
        let binary: JSONValue = ["id": "b", "data": "file:", "resourceType": "Binary"]
        let next = LargeBinaries.chunks(of: binary, content: content)
        var bytes: [UInt8] = []
        while case let chunk = next(), !chunk.isEmpty { bytes += chunk }
        let expected =
            #"{"resourceType":"Binary","id":"b","data":""# + content.base64EncodedString() + #""}"#
        let isEqual = String(decoding: bytes, as: UTF8.self) == expected
        #expect(isEqual)
    }

    @Test func onlyContentWithTheSameDigestIsEqual() throws {
        let digest = try LargeBinaries.sha256(Data("one".utf8))
        let marker: JSONValue = ["url": "urn:spine:content", "valueString": .string(digest)]
        let stored: JSONValue = ["resourceType": "Binary", "_data": ["extension": [marker]]]
        for (data, isEqual) in [("b25l", true), ("file:" + digest, true), ("dHdv", false)] {
            let source: JSONValue = ["resourceType": "Binary", "data": .string(data)]
            let aligned = try LargeBinaries.aligning(stored, with: source)
            #expect((AttachmentGaps.withoutMarkers(aligned) == source) == isEqual)
        }
    }
}
