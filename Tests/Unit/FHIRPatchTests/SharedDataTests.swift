import FHIRPath
import FHIRValidation
import Foundation
import JSON
import Testing

@Suite(.enabled(if: SharedData.isPresent, "needs ../shared beside the checkout"))
struct SharedDataTests {
    @Test func jsonPatchCases() throws {
        let cases = try SharedData.load("fhir/test-cases/patch/json-patch-tests.json").array ?? []
        #expect(cases.count >= 8)
        for item in cases {
            let (patch, document) = (try #require(item["patch"]), try #require(item["doc"]))
            let result = try? JSONPatch(patch).applied(to: document)
            #expect(
                result?.canonical == item["expected"]?.canonical, "\(item["comment"]?.string ?? "")"
            )
        }
    }

    @Test func fhirPathPatchCases() throws {
        let bytes = try SharedData.bytes("fhir/test-cases/patch/fhir-patch-tests.xml")
        let cases = String(decoding: bytes, as: UTF8.self).components(separatedBy: "<case ")
            .dropFirst()
        #expect(cases.count >= 17)
        for text in cases {
            func resource(_ tag: String) throws -> JSONValue {
                let start = try #require(text.range(of: "<\(tag)>")).upperBound
                let end = try #require(text.range(of: "</\(tag)>")).lowerBound
                return try FHIRXML.read(Array(text[start..<end].utf8))
            }
            let result = try FHIRPathPatch(resource("diff")).applied(to: resource("input"))
            #expect(try result.canonical == resource("output").canonical, "\(text.prefix(50))")
        }
    }
}
