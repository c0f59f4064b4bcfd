import FHIRCore
import FHIRSchema
import FHIRSearch
import FHIRValidation
import JSON
import Primitives

/// Finds the patients that a request asks about. An empty result, a count and an error say something about them too.
extension PatientClues {
    /// A bare id is tried as each target type of a parameter that has at most this many.
    private static let targetTypesMax = 8
    /// More than any search that is accepted has. Each value may cost a lookup.
    private static let valuesMax = 4_000

    /// - Parameter name: `Type/id`.
    package mutating func add(resource name: String) {
        add(resourceKey: Bytes(name.utf8))
    }

    package mutating func add(resourceKey bytes: Bytes) {
        guard let key = ResourceKey(bytes) else { return }
        if key.type == "Patient" { add(patient: key.id) } else { add(key: bytes) }
    }

    package mutating func add(body: JSONValue) {
        guard var content = body.object else { return }
        // The id of a Patient that is sent need not be the one that it gets.
        content["id"] = nil
        add(content, key: nil)
        guard content["resourceType"] == nil || content["resourceType"] == "Parameters" else {
            return
        }
        // Search parameters as the members of an object, or the parameters of an operation.
        let named =
            content.members.map { ($0.name, $0.value.string) }
            + (content["parameter"]?.array ?? []).map { parameter -> (String, String?) in
                let name = parameter["name"]?.string ?? ""
                let value = parameter.object?.members.first { $0.name.hasPrefix("value") }?.value
                if case .number(let digits)? = value { return (name, digits) }
                return (name, (value?["reference"] ?? value)?.string)
            }
        add(
            named.compactMap { name, value in value.map { QueryItem(name: name, value: $0) } },
            of: nil)
    }

    /// - Parameter type: nil for a search of several types.
    package mutating func add(_ items: [QueryItem], of type: String?) {
        guard !items.isEmpty else { return }
        var types: [String] = type.map { [$0] } ?? []
        for item in items where type == nil && item.name == "_type" {
            types += item.value.split(separator: ",").map(String.init).filter {
                ResourceType.exists($0)
            }
        }
        var budget = Self.valuesMax
        for item in items where budget > 0 {
            // A malformed filter is refused, and reveals nothing.
            guard item.name == "_filter", let filter = try? FilterExpression(parsing: item.value)
            else {
                add(item: item, on: types, budget: &budget)
                continue
            }
            for comparison in filter.comparisons where budget > 0 {
                // A comma is literal in a filter, and must not use up the budget of values.
                let value = String(comparison.value.prefix { $0 != "," })
                add(
                    item: QueryItem(name: comparison.path, value: value), on: types, budget: &budget
                )
            }
        }
    }

    private mutating func add(item: QueryItem, on types: [String], budget: inout Int) {
        if item.name == "_typeFilter" {
            for query in item.value.split(separator: "?").dropFirst().prefix(budget) {
                let inner = (try? RequestTarget.items(query)) ?? []
                budget -= query.utf8.count { $0 == UInt8(ascii: ",") || $0 == UInt8(ascii: "=") }
                if budget > 0 { add(inner.filter { $0.name != "_typeFilter" }, of: nil) }
            }
            return
        }
        let (code, owners) = Self.lastLink(of: item.name, on: types)
        let isIdentifier: Bool = item.name.has(":") && item.name.hasSuffix(":identifier")
        guard item.value.isEmpty || item.value.has(",") else {
            budget -= 1
            return add(item.value, of: code, isIdentifier: isIdentifier, owners)
        }
        for value in item.value.split(separator: ",", maxSplits: budget).prefix(budget) {
            budget -= 1
            add(String(value), of: code, isIdentifier: isIdentifier, owners)
        }
    }

    /// - Parameter owners: the types whose parameter it is; empty if they are unknown.
    private mutating func add(
        _ value: String, of code: String, isIdentifier: Bool, _ owners: [String]
    ) {
        if !value.has("|"), let url = ResourceURL(value) {
            return add(resource: "\(url.type)/\(url.id)")
        }
        let isOfPatient = code == "patient" || code == "subject"
        let tail: String =
            value.has("|") ? String(decoding: value.utf8.suffix(10), as: UTF8.self) : ""
        if NHSNumber.isValid(tail), value == "\(NHSNumber.system)|\(tail)" {
            add(nhsNumber: tail)
        } else if isIdentifier && isOfPatient || code == "identifier" && owners.contains("Patient")
        {
            if NHSNumber.isValid(value) { add(nhsNumber: value) }
            add(patientIdentifier: value)
        } else if ResourceID.isValid(value) {
            if code == "patient" || code == "_id" && owners == ["Patient"] {
                return add(patient: value)
            }
            let targets =
                code == "_id" ? owners : code == "_list" ? ["List"] : Self.targets(code, of: owners)
            let types =
                targets.count > Self.targetTypesMax
                    || targets.isEmpty && (isOfPatient || code == "_id") ? ["Patient"] : targets
            for type in types { add(key: KeptResource.key(type, value)) }
        }
    }

    /// Follows a chain or `_has` to its last parameter.
    private static func lastLink(of name: String, on types: [String]) -> (String, [String]) {
        guard name.isEmpty || name.has(".") || name.has(":") else { return (name, types) }
        var owners = types
        var links = name.split(separator: ".")[...]
        while let link = links.popFirst() {
            var parts = link.split(separator: ":").map(String.init)[...]
            while parts.first == "_has", parts.count > 3 {
                owners = [parts[parts.startIndex + 1]].filter { ResourceType.exists($0) }
                parts = parts.dropFirst(3)
            }
            let code = parts.first ?? ""
            if links.isEmpty { return (code, owners) }
            let named = parts.dropFirst().filter { ResourceType.exists($0) }
            owners =
                code == "patient" ? ["Patient"] : named.isEmpty ? targets(code, of: owners) : named
        }
        return ("", [])
    }

    private static func targets(_ code: String, of types: [String]) -> [String] {
        guard !types.isEmpty else { return [] }
        let parameters = types.compactMap { Parameter.standard(code, of: $0) }.filter {
            $0.kind == .reference
        }
        return Set(parameters.flatMap { $0.targets.isEmpty ? ResourceType.all : $0.targets })
            .sorted()
    }
}

extension String {
    /// Far cheaper than a split, which examines characters. Most names and values have no separator.
    fileprivate func has(_ separator: Unicode.Scalar) -> Bool {
        let byte = UInt8(ascii: separator)
        return containsByte { $0 == byte }
    }
}
