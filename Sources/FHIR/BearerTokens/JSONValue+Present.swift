import JSON

extension JSONValue {
    /// A member of a token or a key. Some providers write null for one that they do not set.
    subscript(present name: String) -> JSONValue? {
        self[name].flatMap { $0 == .null ? nil : $0 }
    }
}
