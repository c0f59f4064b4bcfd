import FHIRSchema

/// The way from the root of a resource to the current element. It holds only numbers, so keeping
/// it is cheap; the text is built on demand.
struct ElementPath {
    private struct Step {
        var element: Int
        var choice: Int
        var item: Int?
    }

    var root = "Resource"
    private var steps: [Step] = []

    init() { steps.reserveCapacity(12) }

    var depth: Int { steps.count }

    /// The innermost element, or one that encloses it.
    func element(up levels: Int = 0) -> ElementDefinition? {
        levels < depth ? Schema.r4.elements[steps[depth - 1 - levels].element] : nil
    }

    mutating func push(_ property: Property) {
        steps.append(Step(element: property.element.index, choice: property.choice))
    }

    /// Selects an item of the innermost element's array.
    mutating func select(item: Int) { steps[steps.count - 1].item = item }

    mutating func pop() { steps.removeLast() }

    /// - Parameter child: FHIRPath to append, without a leading dot.
    func location(child: String? = nil) -> String {
        var text = root
        for step in steps {
            let element = Schema.r4.elements[step.element]
            text += "." + element.name
            if element.isChoice { text += ".ofType(\(element.types[step.choice].type.code))" }
            if let item = step.item { text += "[\(item)]" }
        }
        return child.map { text + "." + $0 } ?? text
    }

    /// A property name from the input as a FHIRPath identifier of bounded length.
    static func identifier(_ name: String) -> String {
        let isPlain =
            name.utf8.count <= ResourceValidator.quotedCharactersMax
            && name.utf8.first?.isDigit == false
            && name.utf8.allSatisfy { $0.isLetter || $0.isDigit || $0 == UInt8(ascii: "_") }
        return isPlain ? name : quoted(name, by: "`")
    }
}
