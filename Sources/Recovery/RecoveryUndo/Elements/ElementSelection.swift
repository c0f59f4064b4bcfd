import FHIRSchema
import JSON

/// The selected elements within one JSON value of a resource.
struct ElementSelection {
    /// One element of an object. It has several members if it is a choice, or a primitive with extensions.
    struct Element {
        /// A choice's name ends with `[x]`.
        var name: String
        var members: [String]
        var selection: ElementSelection

        /// An object with only this element.
        func part(of object: JSONObject) -> JSONObject {
            JSONObject(object.members.filter { members.contains($0.name) })
        }

        func replace(in object: inout JSONObject, with other: JSONObject) {
            for member in members { object[member] = other[member] }
        }
    }

    /// The empty path selects the value itself.
    private let paths: Set<[String]>
    /// nil for a member that FHIR does not define.
    let type: TypeDefinition?

    /// - Parameter names: each is `ExclusionRule.element` for this type.
    init(_ names: [String], of type: String) {
        paths = Set(names.map { $0.split(separator: ".").dropFirst().map(String.init) })
        self.type = Schema.r4.resourceType(named: type)
    }

    private init(paths: Set<[String]>, type: TypeDefinition?) {
        (self.paths, self.type) = (paths, type)
    }

    var isEmpty: Bool { paths.isEmpty }
    var isWhole: Bool { paths.contains([]) }

    /// Those that any of the objects has, whether selected or not.
    func elements(of objects: [JSONObject]) -> [Element] {
        var (found, indices): ([Element], [String: Int]) = ([], [:])
        for member in objects.flatMap(\.members).map(\.name) {
            let stem: String = String(member.trimmingPrefix("_"))
            let property: Property? = type?.property(named: stem)
            let name: String =
                property.flatMap { $0.element.isChoice ? $0.element.name + "[x]" : nil } ?? stem
            let own: Set<[String]> = Set(
                paths.filter { $0.isEmpty || $0[0] == name || $0[0] == stem }.map {
                    Array($0.dropFirst())
                })
            guard let index = indices[name] else {
                indices[name] = found.count
                found.append(
                    Element(
                        name: name, members: [member],
                        selection: ElementSelection(paths: own, type: property?.type)))
                continue
            }
            guard !found[index].members.contains(member) else { continue }
            found[index].members.append(member)
            found[index].selection = ElementSelection(
                paths: own.union(found[index].selection.paths), type: property?.type)
        }
        return found
    }

    /// The value without the selected elements; nil if nothing is left.
    func removed(from value: JSONValue?) -> JSONValue? {
        guard !isWhole, let value else { return nil }
        guard !isEmpty else { return value }
        if let items = value.array { return JSONValue(items: items.compactMap(removed)) }
        guard var object = value.object else { return value }
        for element in elements(of: [object]) {
            for member in element.members {
                object[member] = element.selection.removed(from: object[member])
            }
        }
        return JSONValue(members: object)
    }
}

extension JSONValue {
    /// FHIR's JSON has no empty list or object.
    init?(items: [JSONValue]) {
        guard !items.isEmpty else { return nil }
        self = .array(items)
    }

    init?(members: JSONObject) {
        guard !members.members.isEmpty else { return nil }
        self = .object(members)
    }

    /// Clients may change the order of an object's members.
    static func isSame(_ a: JSONValue?, _ b: JSONValue?) -> Bool {
        switch (a, b) {
        case (.object(let a)?, .object(let b)?): a.isSame(as: b)
        case (.array(let a)?, .array(let b)?): a.elementsEqual(b) { isSame($0, $1) }
        default: a == b
        }
    }
}

extension JSONObject {
    func isSame(as other: JSONObject) -> Bool {
        members.count == other.members.count
            && members.allSatisfy { JSONValue.isSame($0.value, other[$0.name]) }
    }
}
