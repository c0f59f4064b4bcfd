/// A conditional reference that names its target by one identifier: `Type?identifier=system|value`.
package struct IdentifierLink: Sendable {
    /// The reference as the resource has it.
    package let text: String
    package let type: String
    /// Nil for any system, and empty for none.
    package let system: String?
    package let value: String

    /// - Parameter token: the parameter's value without percent-encoding. It must name exactly one value.
    package init?(_ text: String, type: String, token: String) {
        let parts = SearchValue.split(token, at: "|").map(SearchValue.unescape)
        guard parts.count <= 2, let value = parts.last, !value.isEmpty,
            SearchValue.split(token, at: ",").count == 1
        else { return nil }
        (self.text, self.type, self.value) = (text, type, value)
        system = parts.count == 2 ? parts[0] : nil
    }
}
