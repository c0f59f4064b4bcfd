import JSON

/// Reads a generated table whose lines are a URL, a tab and JSON. Creating it only finds the
/// lines; a resource is parsed when it is requested.
package struct DefinitionTable: Sendable {
    private let text: StaticString
    private var ranges: [String: Range<Int>] = [:]

    package init(_ text: StaticString) {
        self.text = text
        let bytes = text.utf8Start
        let count = text.utf8CodeUnitCount
        var at = 0
        while at < count {
            let start = at
            while bytes[at] != 9 { at += 1 }
            let tab = at
            while at < count, bytes[at] != 10 { at += 1 }
            let url = UnsafeBufferPointer(start: bytes + start, count: tab - start)
            ranges[String(decoding: url, as: UTF8.self)] = tab + 1..<at
            at += 1
        }
    }

    package var urls: [String] { ranges.keys.sorted() }

    func has(_ url: String) -> Bool { ranges[url] != nil }

    /// nil if the table lacks the URL or has another version of it.
    package func resource(_ canonical: Canonical) -> JSONValue? {
        guard let range = ranges[canonical.url] else { return nil }
        let bytes = UnsafeBufferPointer(
            start: text.utf8Start + range.lowerBound, count: range.count)
        guard var resource = (try? JSONParser.parse(Array(bytes)))?.object else {
            preconditionFailure("definition table: bad JSON for \(canonical.url)")
        }
        // R4 refers to the v2 and v3 value sets with its own version, not with theirs.
        if let version = canonical.version, version != "4.0.1",
            version != resource["version"]?.string
        {
            return nil
        }
        resource.set("url", to: .string(canonical.url), after: nil)
        return .object(resource)
    }
}
