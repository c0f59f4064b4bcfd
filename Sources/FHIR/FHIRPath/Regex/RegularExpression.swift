/// A regular expression for use outside FHIRPath, which must match the whole text.
package struct RegularExpression: Sendable {
    private let program: RegexProgram

    package init(_ pattern: String) throws(FHIRPathError) {
        program = try RegexCompiler.compile(pattern, anchored: true)
    }

    /// - Parameter steps: is increased by the work done.
    package func matches(_ text: String, steps: inout Int) throws(FHIRPathError) -> Bool {
        var budget = StepBudget(limit: FHIRPathLimits.stepsDefault)
        defer { steps += budget.used }
        return try program.matches(text, budget: &budget)
    }
}
