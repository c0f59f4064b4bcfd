import FHIRSchema
import JSON

/// An element whose end tag has not been read yet, with the JSON built so far.
struct OpenElement {
    /// The abstract type `Resource` for a wrapper such as `contained`.
    let type: TypeDefinition
    /// nil for a resource inside a wrapper, which adds nothing to a path.
    let step: PathStep?
    /// The nesting of this element's JSON object; 1 for the root.
    let jsonDepth: Int
    /// The value of a primitive, or the resource in a wrapper.
    var value: JSONValue?
    var members: [JSONObject.Member] = []

    /// The property of the latest children. Repetitions are adjacent, so one is enough.
    private(set) var current: Property?
    private var values: [JSONValue] = []
    /// For each of `values`, the id and extensions of a primitive, or null.
    private var companions: [JSONValue] = []

    init(type: TypeDefinition, step: PathStep?, jsonDepth: Int) {
        self.type = type
        self.step = step
        self.jsonDepth = jsonDepth
    }

    var isWrapper: Bool { type.kind == .resource && type.isAbstract }

    mutating func beginChild(_ property: Property) -> PathStep {
        if current?.element !== property.element { flush() }
        current = property
        return PathStep(
            name: property.name, index: property.element.isRepeating ? values.count : nil)
    }

    mutating func endChild(_ value: JSONValue, companion: JSONValue = .null) {
        values.append(value)
        companions.append(companion)
    }

    /// Moves the latest children into `members`. The arrays `name` and `_name` are aligned with
    /// nulls (json.html, "JSON representation of primitive elements").
    mutating func flush() {
        guard let current else { return }
        let isRepeating = current.element.isRepeating
        if values.contains(where: { $0 != .null }) {
            members.append(.init(current.name, isRepeating ? .array(values) : values[0]))
        }
        if companions.contains(where: { $0 != .null }) {
            members.append(
                .init("_" + current.name, isRepeating ? .array(companions) : companions[0]))
        }
        values = []
        companions = []
    }
}
