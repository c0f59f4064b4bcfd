import FHIRSchema
import JSON

enum SystemType: String, CaseIterable, Sendable {
    case boolean, string, integer, decimal, date, dateTime, time, quantity

    var name: String { rawValue.prefix(1).uppercased() + rawValue.dropFirst() }
}

/// The type named after `is`, `as` or in `ofType()`. An unqualified `Quantity` means both types.
struct TypeSpecifier: Sendable {
    var fhir: TypeDefinition?
    var system: SystemType?

    init(namespace: String?, name: String) throws(FHIRPathError) {
        fhir = Schema.r4.type(named: name)
        system = SystemType.allCases.first { $0.name == name }
        guard fhir != nil || system != nil, [nil, "FHIR", "System"].contains(namespace) else {
            throw FHIRPathError(
                .semantic, "unknown type '\(namespace.map { $0 + "." } ?? "")\(name)'")
        }
        if namespace == "System" { fhir = nil }
        if namespace == "FHIR" { system = nil }
    }

    /// The `is` test, which includes subtypes.
    func includes(_ value: FHIRPathValue) -> Bool {
        guard let node = value.node else { return system != nil && value.systemType == system }
        return fhir.map(node.type.isSubtype(of:)) ?? false
    }

    /// The `as` and `ofType()` filter. FHIR's primitives are independent of each other here, so
    /// that `value.ofType(string)` does not select a `valueCode`.
    func selects(_ value: FHIRPathValue) -> Bool {
        fhir?.kind == .primitive ? value.node?.type === fhir : includes(value)
    }
}

extension FHIRPathValue {
    /// The SimpleTypeInfo or ClassInfo of the value (FHIRPath 10.2).
    var typeInfo: JSONObject {
        guard let type = node?.type else {
            let name = JSONValue.string(systemType?.name ?? "TypeInfo")
            return JSONObject(["namespace": "System", "name": name, "baseType": "System.Any"])
        }
        let base = type.code == type.name ? type.base : type.base?.base
        var info = JSONObject(["namespace": "FHIR", "name": .string(type.code)])
        info["baseType"] = .string(base.map { "FHIR." + $0.code } ?? "System.Any")
        guard type.kind != .primitive else { return info }
        let elements = type.elements.map { element -> JSONValue in
            let name = "FHIR." + (element.isChoice ? "Element" : element.types[0].type.code)
            let type = JSONValue.string(element.isRepeating ? "List<\(name)>" : name)
            return ["name": .string(element.name), "type": type, "isOneBased": false]
        }
        info["element"] = .array(elements)
        return info
    }
}
