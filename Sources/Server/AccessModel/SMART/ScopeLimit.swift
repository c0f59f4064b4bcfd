/// The most that the tokens of one issuer may grant (docs/reference/identity-providers.md).
package struct ScopeLimit: Sendable {
    private let scopes: [SMARTScope]
    private let services: [String]

    /// - Parameter words: each passes `isValid`.
    package init(_ words: [String]) {
        scopes = words.compactMap { SMARTScope($0) }
        services = words.filter { SMARTScope($0) == nil }
    }

    /// A scope that grants something, or one of the record locator's without its organisation.
    package static func isValid(_ word: String) -> Bool {
        grantsSomething(word) || grantsSomething(word + ":ANY")
    }

    package static func grantsSomething(_ word: String) -> Bool {
        SMARTScope(word) != nil || SMARTGrant.unconfinedScopes.contains(word)
            || !ServiceGrant(names: [word]).isEmpty
    }

    /// Undoes the spelling for providers that forbid `/` and `*`: `user.all.read` is `user/*.read`.
    package static func standardSpelling(of word: String) -> String {
        let name = word.prefix { $0 != "?" }
        let parts: [Substring] = name.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count > 1,
            parts[0] == "spine" || SMARTScope.Context(rawValue: String(parts[0])) != nil
        else { return word }
        let rest: String = parts.dropFirst().map { $0 == "all" ? "*" : $0 }.joined(separator: ".")
        return "\(parts[0])/\(rest)\(word[name.endIndex...])"
    }

    /// The parts of a token's scopes that lie within the limit.
    package func narrowing(_ words: [String]) -> [String] {
        // Dropping a patient's scopes must not lift their ban on erasure.
        let isConfined = words.contains { $0.utf8.starts(with: "patient/".utf8) }
        return words.flatMap { word -> [String] in
            if let scope = SMARTScope(word) {
                return scopes.compactMap { scope.narrowed(to: $0)?.description }
            }
            guard Self.grantsSomething(word),
                !(isConfined && SMARTGrant.unconfinedScopes.contains(word))
            else { return [] }
            return services.contains {
                word == $0 || word.hasPrefix($0 + ":") || word.hasPrefix($0 + "?")
            } ? [word] : []
        }
    }
}
