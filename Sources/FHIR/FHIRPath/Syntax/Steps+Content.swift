import FHIRSchema
import JSON

/// Tells from an expression's form whether it needs the content of a Binary or an Attachment, which a record may keep in
/// the document bucket.
extension Steps {
    /// - Parameter isLocation: the result is only located, as by a patch, and its value is not used.
    /// - Parameter trustsFilters: leaves out a `children()` or `descendants()` whose next steps drop `data` and its marker.
    func readsContent(isLocation: Bool = false, trustsFilters: Bool = false) -> Bool {
        if case .cached(_, let start) = first {
            return (start + dropFirst()).readsContent(
                isLocation: isLocation, trustsFilters: trustsFilters)
        }
        return indices.contains { position in
            switch self[position] {
            case .member("data"): readsData(at: position, isLocation: isLocation)
            case .subscripted(let steps), .binary(_, let steps):
                steps.readsContent(trustsFilters: trustsFilters)
            case .call(let call):
                (call.function == .children || call.function == .descendants)
                    && !(trustsFilters && dropsContent(from: position + 1))
                    || call.arguments.contains { $0.readsContent(trustsFilters: trustsFilters) }
            default: false
            }
        }
    }

    /// Whether the steps from a position on take no value from `data`, its marker or the marker's parts.
    private func dropsContent(from position: Int) -> Bool {
        guard position < count else { return false }
        switch self[position] {
        case .member(let name): return !["value", "url", "extension"].contains(name)
        case .ofType(let type):
            if let name = type.fhir?.name, !Self.contentTypes.contains(name) { return true }
            return dropsContent(from: position + 1)
        case .call(let call) where call.function == .where:
            // As in `where(url = 'x')`, which keeps only the elements that it names.
            if let test = call.arguments.first, test.count == 2, case .member(let name) = test[0],
                name != "value", case .binary(.equal, _) = test[1]
            {
                return true
            }
            return dropsContent(from: position + 1)
        case .call(let call): return call.function == .extension
        default: return false
        }
    }

    private static let contentTypes: Set<String> = [
        "base64Binary", "Extension", "string", "uri", "Element",
    ]

    private func readsData(at position: Int, isLocation: Bool) -> Bool {
        // In these two, `data` is an element with parts.
        if position > 0, case .member(let parent) = self[position - 1],
            parent == "provision" || parent == "trigger"
        {
            return false
        }
        guard position + 1 < count else { return !isLocation }
        switch self[position + 1] {
        case .member(let name): return name == "value" || name == "extension"
        case .call(let next):
            return next.function != .extension
                && !(next.arguments.isEmpty && [.exists, .empty, .count].contains(next.function))
        default: return true
        }
    }
}

extension ViewDefinition {
    /// Whether a path may depend on the value of a Binary's or an Attachment's `data`.
    package var readsContent: Bool {
        conditions.contains { $0.steps.readsContent() } || root.readsContent
    }
}

extension ViewDefinition.Selection {
    fileprivate var readsContent: Bool {
        var paths: [ViewDefinition.Path] = columns.map(\.path)
        if case .forEach(let path, _) = iteration { paths.append(path) }
        if case .repeating(let repeated) = iteration { paths += repeated }
        return paths.contains { $0.steps.readsContent() }
            || (selections + union).contains(where: \.readsContent)
    }
}

extension FHIRPathExpression {
    /// Whether its result may depend on the value of an element `data`, or on the marker that replaces it.
    package var usesContent: Bool { steps.readsContent(trustsFilters: true) }

    /// Whether the expression would take the marker of a Binary's content for the content.
    package func lacksContent(at node: FHIRNode) -> Bool {
        node.isContentMarker
            || node.enclosingResource?.hasContentMarker == true && steps.readsContent()
    }
}

extension FHIRNode {
    /// Of the extension that stands in `_data` for content in the document bucket.
    package static let contentMarkerURL: String = "urn:spine:content"

    /// Whether it is the `data` of a Binary whose content has not been fetched.
    package var isContentMarker: Bool {
        parent?.hasContentMarker == true && property?.element.name == "data"
    }

    fileprivate var hasContentMarker: Bool {
        type.name == "Binary" && json["data"] == nil
            && json["_data"]?["extension"]?.array?.contains {
                $0["url"]?.string == Self.contentMarkerURL
            } == true
    }
}
