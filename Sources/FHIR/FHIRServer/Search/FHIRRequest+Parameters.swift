import FHIRDatabase

extension FHIRRequest {
    /// The URL's parameters and, of POST `_search`, the form's.
    var parameters: [QueryItem] {
        if case .form(let form) = body { return query + form }
        return query
    }

    /// Checks the parameters before anything is read or written. Searches, operations and conditional interactions
    /// check their own.
    func ignoredParameters() throws(FHIRFailure) -> IgnoredParameters {
        if case .json = body, route.isSearchByPost {
            throw FHIRFailure(
                400, .notSupported,
                "A search entry takes its parameters in request.url, not in a resource")
        }
        // A write's response is shaped too, so the parameters are checked before anything is written.
        if [.put, .patch].contains(method) || route == .type(route.typeName) && method == .post {
            _ = try ResultShape(query, types: [route.typeName])
        }
        let unused: [QueryItem]
        switch (route, method) {
        case (.type, .post):
            unused =
                try createCriteria() == nil
                ? query.filter { !ResultShape.names.contains($0.name) } : []
        // The `mode` of `metadata` is not the search parameter.
        case (.metadata, _), (.smartConfiguration, _), (.type, _), (.base, .get), (.search, _),
            (.compartment, _),
            (.operation, _):
            unused = []
        case (.history, _): unused = query.filter { !HistoryFilter.names.contains($0.name) }
        case (.instance, .get), (.instance, .put), (.instance, .patch), (.version, _):
            unused = query.filter { !ResultShape.names.contains($0.name) }
        default: unused = query
        }
        return try IgnoredParameters(
            unused.filter { !QueryItem.formatNames.contains($0.name) }, isStrict: prefer.isStrict,
            type: route.typeName
        )
    }
}
