import FHIRCore
import FHIRDatabase
import JSON

extension FHIRService {
    func matches(_ type: String, criteria: [QueryItem], _ request: FHIRRequest)
        async throws(FHIRFailure) -> Matches
    {
        var sent: JSONValue?
        if case .json(let resource) = request.body, request.method != .patch { sent = resource }
        return try await Conditions(db, base: request.base).matches(
            type, criteria: Self.restoringPlusSigns(criteria, for: sent))
    }

    /// The criteria of an `If-None-Exist` header or of `request.ifNoneExist`.
    static func criteria(_ text: String) throws(FHIRFailure) -> [QueryItem] {
        var query = text[...]
        // A `?` after a `=` is part of a value, not the end of a `Type?` prefix.
        if let mark = query.prefix(while: { $0 != "=" }).firstIndex(of: "?") {
            query = query[query.index(after: mark)...]
        }
        return try RequestTarget.items(query)
    }

    /// An unescaped `+` in criteria decodes to a space, and would never match the resource that it was taken from, so
    /// every repetition would create another. It is restored where the resource has the value in that form only.
    private static func restoringPlusSigns(_ criteria: [QueryItem], for resource: JSONValue?)
        -> [QueryItem]
    {
        guard criteria.contains(where: { $0.value.contains(" ") }),
            let text = resource?.serialized()
        else { return criteria }
        return criteria.map { item in
            let tail = item.value.split(separator: "|").last ?? ""
            guard !text.contains(Array(tail.utf8)),
                text.contains(Array(tail.replacing(" ", with: "+").utf8))
            else { return item }
            return QueryItem(name: item.name, value: item.value.replacing(" ", with: "+"))
        }
    }

}

extension FHIRRequest {
    /// The criteria of a conditional create: `If-None-Exist`, or search parameters in the URL as some clients send.
    func createCriteria() throws(FHIRFailure) -> [QueryItem]? {
        guard ifNoneExist != nil || query.contains(where: \.isCreateCriterion) else { return nil }
        // Even under lenient handling, because the criteria would match more without one of them.
        let inURL: [QueryItem] = query.filter {
            !QueryItem.formatNames.contains($0.name) && !ResultShape.names.contains($0.name)
        }
        return try FHIRService.criteria(ifNoneExist ?? "") + inURL
    }
}

extension QueryItem {
    var isCreateCriterion: Bool {
        !Self.formatNames.contains(name) && !ResultShape.names.contains(name)
            && SearchParameter.isDefinedInR4(name)
    }
}
