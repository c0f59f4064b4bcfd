import JSON

/// The position of a differential's element in the tree: one part for each name after the type.
struct ElementAddress {
    struct Part {
        let name: String
        var slice: String?
    }

    private(set) var parts: [Part] = []

    init() {}

    /// Uses the element's id. Without an id that agrees with the path, the element belongs to the
    /// slices that the previous element is in.
    init(_ entry: JSONValue, type: String, after previous: ElementAddress) throws(ProfileError) {
        let names = (entry["path"]?.string ?? "").split(separator: ".").map(String.init)
        guard names.first == type else { throw ProfileError("the path must start with \(type)") }
        parts = names.dropFirst().map { Part(name: $0) }

        let fromID = (entry["id"]?.string ?? "").split(separator: ".").dropFirst().map { text in
            let name = text.prefix { $0 != ":" }
            let slice = text.dropFirst(name.count + 1)
            return Part(name: String(name), slice: slice.isEmpty ? nil : String(slice))
        }
        if fromID.count == parts.count,
            zip(fromID, parts).allSatisfy({ $0.name == $1.name || $0.slice == $1.name })
        {
            parts = fromID
        } else {
            for (at, earlier) in zip(parts.indices.dropLast(), previous.parts) {
                guard earlier.name == parts[at].name else { break }
                parts[at].slice = earlier.slice
            }
        }
        if let slice = entry["sliceName"]?.string, !parts.isEmpty, parts.last?.slice == nil {
            parts[parts.count - 1].slice = slice
        }
        let reslices = parts.reduce(0) { $0 + ($1.slice ?? "").count { $0 == "/" } }
        guard parts.count + reslices <= ProfileLimits.pathDepthMax else {
            throw ProfileError("the id has more than \(ProfileLimits.pathDepthMax) parts")
        }
    }
}
