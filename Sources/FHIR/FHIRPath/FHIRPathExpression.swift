import FHIRSchema

/// A compiled FHIRPath expression. Compile it once and evaluate it from any thread.
///
///     let names = try FHIRPathExpression("Patient.name.where(use = 'official').given")
///     for item in try names.evaluate(on: patient) { use(item.json, item.node?.location) }
package struct FHIRPathExpression: Sendable {
    package let text: String
    let steps: Steps

    package init(_ text: String) throws(FHIRPathError) {
        self.text = text
        steps = try Parser.parse(text)
    }

    /// - Parameter context: the input, which is also `%context`; nil for an empty input.
    package func evaluate(
        on context: FHIRNode?, in environment: FHIRPathEnvironment = FHIRPathEnvironment()
    ) throws(FHIRPathError) -> FHIRPathCollection {
        var evaluator = Evaluator(context: context, environment: environment)
        defer { environment.reportSteps?(evaluator.budget.used) }
        return try evaluator.run(steps)
    }

    /// Evaluates a condition, such as an invariant. An empty result is nil, one item that is not a
    /// Boolean is true, and several items are an error (FHIRPath 4.5).
    package func evaluateBoolean(
        on context: FHIRNode?, in environment: FHIRPathEnvironment = FHIRPathEnvironment()
    ) throws(FHIRPathError) -> Bool? {
        try evaluate(on: context, in: environment).truth(for: "a condition")
    }

    /// The element without which a node of this type gives no result, if the form of the expression shows one.
    package func leadingElement(of type: TypeDefinition) -> ElementDefinition? {
        var rest = steps[...]
        if case .rootType? = rest.first { rest.removeFirst() }
        let keepsEmpty = rest.allSatisfy { step in
            switch step {
            case .member, .ofType: true
            case .call(let call): call.function == .where || call.function == .extension
            default: false
            }
        }
        switch rest.first {
        case .member(let name)? where keepsEmpty: return type.element(named: name)
        case .call(let call)? where keepsEmpty && call.function == .extension:
            return type.element(named: "extension")
        default: return nil
        }
    }

    /// The strict check: throws if the expression names an element that cannot exist for an input
    /// of this type, depends on an undefined order, or gives `iif()` a criterion that is not Boolean.
    package func check(against type: TypeDefinition) throws(FHIRPathError) {
        _ = try StrictChecker(context: type).check(steps, on: [type])
    }

    /// Throws if the expression names an element, type or variable that can never select anything.
    ///
    /// - Parameter input: the possible types of the input; nil if they are unknown.
    /// - Returns: the same for the result.
    package func checkPaths(on input: [TypeDefinition]?, in resource: TypeDefinition)
        throws(FHIRPathError) -> [TypeDefinition]?
    {
        try StrictChecker(context: resource, checksPaths: true).check(steps, on: input)
    }
}
