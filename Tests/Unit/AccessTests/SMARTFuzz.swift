import AccessModel

/// Whether the grant of an arbitrary `scope` claim has only what the text says. Shared with the FHIR fuzzer.
func fuzzScopes(_ bytes: [UInt8]) -> Bool {
    let text = String(decoding: bytes, as: UTF8.self)
    let words = text.utf8.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
    let grant = SMARTGrant(scope: text, patient: "p")
    let isSpelledOut = grant.scopes.allSatisfy { scope in
        // A scope is written in the syntax of SMART 2, or with the SMART 1 suffix of the same meaning.
        let suffixes = [
            "\(scope.permissions)",
            ["rs": "read", "cud": "write", "cruds": "*"]["\(scope.permissions)"],
        ]
        let query = String(scope.description.drop { $0 != "?" })
        return SMARTScope(scope.description) == scope
            && suffixes.compactMap(\.self).contains {
                words.contains("\(scope.context.rawValue)/\(scope.type ?? "*").\($0)\(query)")
            }
    }
    return isSpelledOut && !grant.isUnrestricted
        && (!grant.mayExpunge || words.contains("spine/expunge"))
        && SMARTGrant(scope: text, patient: nil).scopes.allSatisfy { $0.context != .patient }
}
