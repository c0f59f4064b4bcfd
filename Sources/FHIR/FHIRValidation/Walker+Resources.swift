import FHIRPath
import FHIRSchema
import JSON

/// A resource together with the resources that it contains: the range of `#id` references.
struct ResourceScope {
    private var root = JSONValue.null
    /// FHIRPath's `%resource`: the root, or the contained resource that is being checked.
    var resource: FHIRNode?
    var isInContained = false
    /// The contained resources by id; the first one if an id occurs twice.
    private(set) var contained: [String: JSONValue] = [:]
    private(set) var referencedIDs: Set<String> = []
    /// The contained resources that have been entered so far.
    var containedCount = 0
    /// The indexes of the contained resources that refer to the root.
    private(set) var referringToRoot: Set<Int> = []

    init() {}

    init(root: JSONValue) {
        self.root = root
        for item in root["contained"]?.array ?? [] {
            if let id = item["id"]?.string, contained[id] == nil { contained[id] = item }
        }
    }

    /// The target of `#id`.
    func resolve(id: String) -> JSONValue? {
        id.isEmpty ? (isInContained ? root : nil) : contained[id]
    }

    mutating func noteReference(to id: String) {
        if id.isEmpty, isInContained { referringToRoot.insert(containedCount - 1) }
        if contained[id] != nil { referencedIDs.insert(id) }
    }
}

/// Resources at the top, in `contained`, and in Bundle and Parameters.
extension Walker {
    mutating func checkResource(_ value: JSONValue, isContained: Bool) {
        if isContained, !scope.isInContained { scope.containedCount += 1 }
        guard let object = value.object, let type = Schema.r4.resourceType(of: object) else {
            return reportNotAResource(value)
        }
        if path.depth == 0 { path.root = type.name }
        let errorsBefore = errors.count
        // A contained resource shares the scope of its container, and adds to it.
        var outer = ResourceScope()
        if isContained {
            (outer.resource, outer.isInContained) = (scope.resource, scope.isInContained)
            scope.isInContained = true
        } else {
            outer = ResourceScope(root: value)
            swap(&outer, &scope)
        }
        scope.resource = FHIRNode(value, type: type)
        let rule = rules.types[type.index].rule
        let outerBundle = bundle
        if rule == .bundle { bundle = BundleScope(object) }

        let present = checkMembers(of: object, type: type)
        if let rule { check(rule, on: object, property: nil) }
        if !isContained, type.base?.name == "DomainResource" {
            checkContained(in: object, isComplete: errors.count == errorsBefore)
            if reportsWarnings, object["text"] == nil {
                report(.invariant, severity: .warning, "Add a narrative for human readers (dom-6).")
            }
        }
        checkInvariants(of: type, on: value, present: present, errorsBefore: errorsBefore)

        bundle = outerBundle
        if isContained {
            (scope.resource, scope.isInContained) = (outer.resource, outer.isInContained)
        } else {
            swap(&outer, &scope)
        }
    }

    private mutating func reportNotAResource(_ value: JSONValue) {
        if value.object == nil {
            report(.structure, "Found \(value.kindName), but a resource is a JSON object.")
        } else if let name = value["resourceType"]?.string {
            report(
                .structure,
                "The resourceType \(quoted(name)) is not one of FHIR R4. Names are case-sensitive.")
        } else {
            report(.structure, "The resource has no resourceType. Add it as a string.")
        }
    }

    /// dom-2 to dom-5, and unique ids (R4 "References", "Contained Resources").
    ///
    /// - Parameter isComplete: false if an error may have hidden a reference from the walk.
    private mutating func checkContained(in object: JSONObject, isComplete: Bool) {
        guard let items = object["contained"]?.array else { return }
        var ids: Set<String> = []
        for (index, item) in items.enumerated() where item.object != nil && !isFull {
            func fail(_ child: String, _ message: String) {
                report(.invariant, at: "contained[\(index)]" + child, message)
            }
            let id = item["id"]?.string
            if let id, !ids.insert(id).inserted {
                fail(".id", "Two contained resources have the id \(quoted(id)). Change one.")
            }
            if item["contained"] != nil {
                fail(
                    ".contained",
                    "A contained resource cannot contain others. Move them up one level (dom-2).")
            }
            if isComplete, id.map(scope.referencedIDs.contains) != true,
                !scope.referringToRoot.contains(index)
            {
                fail(
                    "",
                    "Nothing refers to this contained resource. Refer to it as '#' followed by "
                        + "its id, or remove it (dom-3).")
            }
            for (name, key) in [("versionId", 4), ("lastUpdated", 4), ("security", 5)]
            where item["meta"]?.object?.has(name) == true {
                fail(
                    ".meta." + name,
                    "A contained resource cannot have meta.\(name). Remove it (dom-\(key)).")
            }
        }
    }
}

extension JSONObject {
    /// Whether the element exists, with a value or with only extensions.
    func has(_ name: String) -> Bool { self[name] != nil || self["_" + name] != nil }
}

extension Schema {
    func resourceType(of object: JSONObject) -> TypeDefinition? {
        object["resourceType"]?.string.flatMap(resourceType(named:))
    }
}
