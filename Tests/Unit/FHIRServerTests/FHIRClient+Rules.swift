import Testing

extension FHIRClient {
    /// Runs one search for each line of `query -> ids`. A status in place of the ids is a failure.
    func expect(rules: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        for rule in rules.split(separator: "\n") {
            let arrow = try #require(rule.firstRange(of: " ->"))
            let query = rule[..<arrow.lowerBound].utf8.map { byte in
                byte >= 0x80 || "\"[]".utf8.contains(byte)
                    ? "%" + String(byte, radix: 16) : String(Unicode.Scalar(byte))
            }
            let found = try await ids(query.joined())
            #expect(
                found == rule[arrow.upperBound...].drop { $0 == " " }, "\(rule)",
                sourceLocation: sourceLocation)
        }
    }
}
