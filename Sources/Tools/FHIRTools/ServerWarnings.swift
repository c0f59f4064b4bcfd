import JSON

extension JSONValue {
    /// What the server says about an entry of a transaction that it has stored.
    var entryWarnings: [String] {
        let issues: [JSONValue] = self["response"]?["outcome"]?["issue"]?.array ?? []
        return issues.filter { $0["severity"] != "information" }.map { issue in
            issue.located(issue.diagnostics ?? "the server gave a warning without a text")
        }
    }
}

extension ImportUnit {
    /// - Parameter entries: of the response to one transaction with all the units.
    static func warnings(of units: [ImportUnit], in entries: [JSONValue]) -> [Notice] {
        var (notices, rest) = ([Notice](), entries[...])
        for unit in units {
            for index in unit.targets.indices {
                for text in rest.popFirst()?.entryWarnings ?? [] {
                    let location: String? = unit.isTransaction ? "Bundle.entry[\(index)]" : nil
                    notices.append(Notice(.warning, unit.origin, location: location, text))
                }
            }
        }
        return notices
    }
}
