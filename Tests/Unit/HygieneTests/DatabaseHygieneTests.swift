import Foundation
import Testing

/// The database knows no HTTP status, and checks its invariants in every build (docs/decisions/0050-one-database-layer.md).
@Suite struct DatabaseHygieneTests {
    /// The tags of this format equal the statuses of an earlier release.
    private static let format = "WireValue+Failure.swift"

    /// A number such as 500 is taken for a status unless it is the value of a constant or a shift.
    private static func faults(in text: String) throws -> [String] {
        let rules: [(pattern: String, advice: String)] = [
            (
                #"(?<![\w.]|\w = |<< )(40[0-9]|41[0-7]|42[29]|50[0-47])\b(?! <<)"#,
                "use a FHIRFailure.Kind"
            ),
            (#"(?i)status\w*(: Int\b|\W+[1-5]\d\d\b)"#, "use a FHIRFailure.Kind or a FHIROutcome"),
            (#"\bassert(ionFailure)?\("#, "use a precondition that no request or record can trip"),
        ]
        let code = SourceCode(text).lines.joined(separator: "\n")
        return try rules.compactMap { pattern, advice in
            let match = try NSRegularExpression(pattern: pattern).firstMatch(
                in: code, range: NSRange(location: 0, length: code.utf16.count))
            return match.map { "\(NSString(string: code).substring(with: $0.range)): \(advice)" }
        }
    }

    @Test func theDatabaseHasNoStatusAndNoDebugOnlyCheck() throws {
        let files = try Repository().files(
            below: "Sources/FHIR/FHIRDatabase", extensions: ["swift"])
        #expect(files.count > 100)
        for file in files where !file.path.hasSuffix(Self.format) {
            #expect(try Self.faults(in: file.text) == [], "\(file.path)")
        }
    }

    @Test(arguments: [
        ("throw FHIRFailure(\n    422, .value, text)", false),
        ("if error.status == 503 {", false),
        ("if status >= 300 {", false),
        ("[429, 503].contains(code)", false),
        ("func flush(status: Int)", false),
        ("assert(count > 0)", false),
        ("static let batchSize = 500", true),
        ("throw FHIRFailure(.missing, .notFound, text)", true),
        ("precondition(records.status.isLeader)", true),
    ])
    func rule(text: String, allowed: Bool) throws {
        #expect(try Self.faults(in: text).isEmpty == allowed)
    }
}
