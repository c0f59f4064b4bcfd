import JSON
import Primitives
import Testing

@testable import FHIRSearch

@Suite struct ReferenceScanTests {
    private static let names: [String] = [
        "reference", "url", "resource", "extension", "modifierExtension", "entry", "resourceType",
        "a",
    ]
    private static let texts: [String] = [
        "Bundle", "Binary/1", "http://h/Binary/2", "https://h/Patient/3/_history/1", "#a",
    ]

    private var generator = SeededGenerator(seed: 1)

    private mutating func value(depth: Int) -> JSONValue {
        switch depth == 0 ? 0 : Int.random(in: 0...3, using: &generator) {
        case 0: return .string(Self.texts.randomElement(using: &generator) ?? "")
        case 1: return .array([value(depth: depth - 1)])
        default:
            var object = JSONObject()
            for name in Self.names.shuffled(using: &generator).prefix(2) {
                object[name] = value(depth: depth - 1)
            }
            return .object(object)
        }
    }

    @Test mutating func aResourceWithLinkTermsIsNeverSkipped() {
        var skipped: Int = 0
        for _ in 0..<3_000 {
            let resource: JSONValue = value(depth: 4)
            guard !ReferenceScan(resource).mayHaveOtherLinks else { continue }
            #expect(ResourceLink.terms(of: resource).isEmpty, "\(resource)")
            skipped += 1
        }
        #expect(skipped > 100)
    }
}
