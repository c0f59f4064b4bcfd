/// The languages that a client accepts, best first (RFC 9110, section 12.5.4).
struct Languages: Sendable {
    /// The list without spaces, or nil if it names no language.
    private(set) var text: String?
    /// Lower-case tags.
    private(set) var tags: [String] = []
    /// Whether `*;q=0` rules out a display in any other language.
    private(set) var isStrict: Bool = false

    init() {}

    /// Returns nil for a malformed list.
    init?(_ list: String) {
        guard list.utf8.count <= 1024 else { return nil }
        let compact: String = list.filter { $0 != " " }
        var weighted: [(tag: String, weight: Double)] = []
        for item in compact.lowercased().split(separator: ",") {
            let parts: [Substring] = item.split(separator: ";", omittingEmptySubsequences: false)
            let weight: Double? =
                parts.count == 1
                ? 1 : parts[1].hasPrefix("q=") ? Double(parts[1].dropFirst(2)) : nil
            guard let weight, (0...1).contains(weight) else { return nil }
            if parts[0] == "*" {
                isStrict = weight == 0
                continue
            }
            let subtags: [Substring] = parts[0].split(
                separator: "-", omittingEmptySubsequences: false)
            guard subtags[0].allSatisfy(\.isLetter),
                subtags.allSatisfy({ tag in
                    !tag.isEmpty && tag.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber) }
                })
            else { return nil }
            if weight > 0 { weighted.append((String(parts[0]), weight)) }
        }
        tags = weighted.sorted { $0.weight > $1.weight }.map(\.tag)
        text = tags.isEmpty ? nil : compact
    }

    /// Whether one tag is the other or a variant of it, as `de-CH` is of `de`.
    static func matches(_ language: String, _ tag: String) -> Bool {
        let language: String = language.lowercased()
        return language == tag || language.hasPrefix(tag + "-") || tag.hasPrefix(language + "-")
    }

    /// A text of no stated language is acceptable to all.
    func accepts(_ language: String?) -> Bool {
        guard let language else { return true }
        return tags.isEmpty || tags.contains { Self.matches(language, $0) }
    }
}
