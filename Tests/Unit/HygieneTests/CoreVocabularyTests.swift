import Foundation
import Testing

/// `Sources/Core` stores keys and values. It knows no FHIR resource type and no NHS number.
@Suite struct CoreVocabularyTests {
    /// The lines that have a type in a literal, or name a Patient or the NHS anywhere.
    private static func findings(in text: String, types: Set<Substring>) -> [String] {
        text.split(separator: "\n").map(String.init).filter { line in
            if line.hasBytes("Patient") || line.hasBytes("NHS") || line.hasBytes("nhs") {
                return true
            }
            guard line.hasBytes("\"") else { return false }
            return line.split(separator: "\"", omittingEmptySubsequences: false).dropFirst()
                .contains {
                    types.contains($0.prefix { $0 != "/" && $0 != "." })
                }
        }
    }

    @Test func coreNamesNoResourceTypeAndNoNHSNumber() throws {
        let repository = Repository()
        let tables = try repository.files(
            below: "Sources/FHIR/FHIRCore/Tables", extensions: ["swift"])
        let table = try #require(tables.first { $0.path.hasSuffix("/ResourceTypeTable.swift") })
        let types = Set(
            table.text.components(separatedBy: "\"\"\"")[1].split(whereSeparator: \.isWhitespace))
        #expect(types.count == 146)
        #expect(
            Self.findings(in: "let a = \"Task/\"\nTask {}\n// NHS number", types: types).count == 2)
        for file in try repository.files(below: "Sources/Core", extensions: ["swift"]) {
            let found = Self.findings(in: file.text, types: types)
            #expect(found.isEmpty, "\(file.path): \(found.prefix(3))")
        }
    }

    /// Without them, a replica would apply a log entry of release 0.5.0 otherwise than its peers.
    @Test func everyStoreAboveCoreGetsTheRetiredTerms() throws {
        var stores: Int = 0
        for file in try Repository().files(below: "Sources", extensions: ["swift"])
        where !file.path.hasPrefix("Sources/Core/") && file.text.hasBytes(" RecordStore(") {
            for call in file.text.components(separatedBy: " RecordStore(").dropFirst() {
                stores += 1
                #expect(call.prefix(300).contains("retiredTerms: .fhir"), "\(file.path)")
            }
        }
        #expect(stores >= 4)
    }
}
