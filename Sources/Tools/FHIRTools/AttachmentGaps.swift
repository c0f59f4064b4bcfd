import Glibc
import JSON

/// Finds the Binaries and attachments whose content a server has left out. HAPI keeps large content outside the resource,
/// marks `_data` with an extension, and fills in at most 10 MiB for each response. Our own pages mark content that is in
/// the bucket in the same way.
enum AttachmentGaps {
    /// Names of members, and indexes of arrays.
    typealias Path = [String]

    private static let hapiMarker =
        "http://hapifhir.io/fhir/StructureDefinition/externalized-binary-"
    private static let ownMarker = "urn:spine:content"
    private static let ownLink: JSONValue = "urn:spine:content-link"
    /// Marks content that a migration could not fetch, with the cause.
    private static let causeURL = "urn:spine:migration:missing"

    /// The marked objects that have no `data`.
    static func paths(in resource: JSONValue) -> [Path] {
        marked(in: resource).filter { resource[path: $0]?["data"] == nil }
    }

    /// Nil if the resource has all its content.
    static func problem(of resource: JSONValue) -> String? {
        guard let path = paths(in: resource).first else { return nil }
        let cause =
            value(of: causeURL, in: resource[path: path])
            ?? "its server left it out of the file; `spinectl fhir migrate --from` fetches it"
        return "the content of \(expression(path, in: resource)) is missing: \(cause)"
    }

    /// The FHIRPath of an attachment, in which a choice has no type in its name.
    static func expression(_ path: Path, in resource: JSONValue) -> String {
        path.reduce(resource["resourceType"]?.string ?? "") { text, step in
            if Int(step) != nil { return "\(text)[\(step)]" }
            let name = step.trimmingPrefix("_")
            return "\(text).\(name.dropLast(name.hasSuffix("Attachment") ? 10 : 0))"
        }
    }

    /// In hexadecimal, if the server has recorded it.
    static func sha256(of holder: JSONValue?) -> String? {
        value(of: ownMarker, in: holder) ?? value(of: hapiMarker + "hash-sha256", in: holder)
    }

    static func marking(_ holder: JSONValue, cause: String) -> JSONValue {
        let mark: JSONValue = ["url": .string(causeURL), "valueString": .string(cause)]
        return withExtensions(holder) { $0.filter { $0["url"]?.string != causeURL } + [mark] }
    }

    /// Takes missing content from another copy of the same version.
    static func filling(_ resource: JSONValue, from other: JSONValue?) -> JSONValue {
        paths(in: resource).reduce(resource) { filled, path in
            guard let data = other?[path: path]?["data"] else { return filled }
            return filled.changing(path[...]) { $0.setting("data", to: data) }
        }
    }

    /// The markers of content that is present would name storage that only the source has.
    static func withoutMarkers(_ resource: JSONValue) -> JSONValue {
        marked(in: resource).reduce(resource) { cleaned, path in
            cleaned.changing(path[...]) { holder in
                guard holder["data"] != nil else { return holder }
                return withExtensions(withoutLink(holder)) {
                    $0.filter { !isMarker($0) }
                }
            }
        }
    }

    /// Our pages add a link in place of the data: as the URL, or as an extension, which a Binary has in `meta`.
    private static func withoutLink(_ holder: JSONValue) -> JSONValue {
        let isBinary: Bool = holder["resourceType"] != nil
        let owner: JSONValue? = isBinary ? holder["meta"] : holder
        let all: [JSONValue] = owner?["extension"]?.array ?? []
        let kept: [JSONValue] = all.filter { $0["url"] != ownLink }
        guard let owner, kept.count < all.count else {
            let isStandIn = holder["url"]?.string?.contains("/$content?sha256=") == true
            return isStandIn ? holder.setting("url", to: nil) : holder
        }
        let cleaned: JSONValue = owner.setting("extension", to: kept.isEmpty ? nil : .array(kept))
        guard isBinary else { return cleaned }
        return holder.setting("meta", to: cleaned.object?.members.isEmpty == true ? nil : cleaned)
    }

    private static func marked(in resource: JSONValue) -> [Path] {
        var (found, path) = ([Path](), Path())
        func visit(_ value: JSONValue, _ step: @autoclosure () -> String) {
            guard value.object != nil || value.array != nil else { return }
            path.append(step())
            if extensions(of: value).contains(where: isMarker) {
                found.append(Array(path.dropFirst()))
            }
            for member in value.object?.members ?? [] { visit(member.value, member.name) }
            for (index, item) in (value.array ?? []).enumerated() { visit(item, String(index)) }
            path.removeLast()
        }
        visit(resource, "")
        return found
    }

    private static func isMarker(_ item: JSONValue) -> Bool {
        let url = item["url"]?.string ?? ""
        return url.hasPrefix(hapiMarker) || url == ownMarker || url == causeURL
    }

    private static func extensions(of holder: JSONValue?) -> [JSONValue] {
        holder?["_data"]?["extension"]?.array ?? []
    }

    private static func value(of url: String, in holder: JSONValue?) -> String? {
        extensions(of: holder).first { $0["url"]?.string == url }?["valueString"]?.string
    }

    private static func withExtensions(_ holder: JSONValue, _ change: ([JSONValue]) -> [JSONValue])
        -> JSONValue
    {
        let items = change(extensions(of: holder))
        var element = holder["_data"]?.object ?? JSONObject()
        element["extension"] = items.isEmpty ? nil : .array(items)
        return holder.setting("_data", to: element.members.isEmpty ? nil : .object(element))
    }
}

extension JSONValue {
    subscript(path path: AttachmentGaps.Path) -> JSONValue? {
        path.reduce(JSONValue?.some(self)) { value, step in
            guard let items = value?.array else { return value?[step] }
            return Int(step).flatMap { items.indices.contains($0) ? items[$0] : nil }
        }
    }

    /// Changes nothing if the path leads nowhere.
    func changing(_ path: ArraySlice<String>, _ change: (JSONValue) -> JSONValue) -> JSONValue {
        guard let step = path.first else { return change(self) }
        guard let child = self[path: [step]]?.changing(path.dropFirst(), change) else {
            return self
        }
        guard var items = array, let index = Int(step) else { return setting(step, to: child) }
        items[index] = child
        return .array(items)
    }
}

extension [UInt8] {
    /// - Parameter text: not empty, and best with a rare first character.
    func contains(text: String) -> Bool {
        let word = [UInt8](text.utf8)
        return withUnsafeBytes { bytes in
            var start = 0
            while let base = bytes.baseAddress,
                let found = memchr(base + start, Int32(word[0]), bytes.count - start)
            {
                start = UnsafeRawPointer(found) - base
                if bytes[start...].starts(with: word) { return true }
                start += 1
            }
            return false
        }
    }
}
