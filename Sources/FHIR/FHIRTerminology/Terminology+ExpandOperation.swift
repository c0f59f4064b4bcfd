import JSON

extension Terminology {
    /// `ValueSet/$expand`. Returns the ValueSet with a flat expansion.
    ///
    /// - Parameters:
    ///   - instance: the stored resource, for `ValueSet/[id]/$expand`.
    ///   - timestamp: the current time as a FHIR dateTime.
    package func expandOperation(
        _ parameters: OperationParameters, instance: JSONValue? = nil, timestamp: String
    ) throws -> JSONValue {
        // The expansion is always flat and has no post-coordinated codes, which satisfies both
        // values of `excludeNested` and `excludePostCoordinated`.
        let flags = [
            "activeOnly", "excludeNotForUI", "includeDesignations", "includeDefinition",
            "excludeNested", "excludePostCoordinated",
        ]
        try parameters.allow(
            only: ["url", "valueSet", "valueSetVersion", "filter", "offset", "count"] + flags,
            in: "$expand")
        var echoed: [JSONValue] = []
        for name in flags {
            guard let flag = try parameters.flag(name) else { continue }
            echoed.append(["name": .string(name), "valueBoolean": .bool(flag)])
        }
        for name in ["offset", "count"] {
            guard let number = try parameters.count(name) else { continue }
            echoed.append(["name": .string(name), "valueInteger": .number(String(number))])
        }
        let offset = try parameters.count("offset")
        var options = try ExpansionOptions(
            filter: parameters.string("filter"), offset: offset ?? 0,
            count: parameters.count("count"))
        if let filter = options.filter, !filter.isEmpty {
            echoed.append(["name": "filter", "valueString": .string(filter)])
        }
        options.activeOnly = try parameters.flag("activeOnly") == true
        options.excludesAbstract = try parameters.flag("excludeNotForUI") == true
        let hasDesignations = try parameters.flag("includeDesignations") == true

        let valueSet = try selectValueSet(parameters, instance: instance)
        let expansion = try expand(valueSet, options: options)
        let contains = expansion.members.map { member in
            JSONValue.compact([
                "system": .string(member.system),
                "abstract": member.isAbstract ? .bool(true) : nil,
                "inactive": member.isInactive ? .bool(true) : nil,
                "code": .string(member.code), "display": member.display.json,
                "designation": .array(hasDesignations ? member.designations : []),
            ])
        }
        var result = valueSet.resource.object ?? JSONObject()
        result.set("resourceType", to: "ValueSet", after: nil)
        result["status"] = result["status"] ?? "unknown"
        if try parameters.flag("includeDefinition") != true {
            for name in ["text", "contained", "compose"] { result[name] = nil }
        }
        let isPaged = offset != nil || options.count != nil
        result["expansion"] = .compact([
            "timestamp": .string(timestamp), "total": .number(String(expansion.total)),
            "offset": isPaged ? .number(String(options.offset)) : nil,
            "parameter": .array(echoed), "contains": .array(contains),
        ])
        return .object(result)
    }

    func selectValueSet(_ parameters: OperationParameters, instance: JSONValue?) throws -> ValueSet
    {
        let given = try parameters.resource("valueSet", type: "ValueSet")
        let canonical = try parameters.canonical(version: "valueSetVersion")
        guard [instance != nil, given != nil, canonical != nil].count(where: { $0 }) == 1 else {
            throw TerminologyError(
                .invalid, "Name the value set exactly once: by id, by 'url' or as 'valueSet'.")
        }
        if let canonical { return try requireValueSet(canonical) }
        let resource = instance ?? given ?? .null
        if let version = try parameters.value("valueSetVersion"), version != resource["version"] {
            throw OperationParameters.invalid("valueSetVersion", "the version of the value set")
        }
        return ValueSet(resource)
    }
}
