/// How a request's searches were run, and what they read. It names types and parameters, but no values.
package struct SearchPlan: CustomStringConvertible {
    private static let methodsMax = 16

    private var methods: [(type: String, name: String)] = []
    private var hasMore = false
    /// Postings that were read. A seek within one term counts as the steps that take as long.
    package internal(set) var rows = 0
    /// Index ranges and terms that were opened.
    package internal(set) var seeks = 0
    package internal(set) var entries = 0
    package internal(set) var resources = 0

    mutating func note(_ name: String, on type: String) {
        guard !methods.contains(where: { $0 == (type, name) }) else { return }
        if methods.count < Self.methodsMax { methods.append((type, name)) } else { hasMore = true }
    }

    package var description: String {
        let names = methods.map { "\($0.type):\($0.name)" } + (hasMore ? ["..."] : [])
        return
            "methods=\"\(names.joined(separator: " "))\", rows=\(rows), seeks=\(seeks), entries=\(entries), resources=\(resources)"
    }
}
