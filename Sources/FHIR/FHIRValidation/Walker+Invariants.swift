import FHIRPath
import FHIRSchema
import JSON

final class CompiledInvariant: Sendable {
    let definition: Invariant
    let expression: FHIRPathExpression
    let shortcut: PresenceShortcut
    let valueShortcut: ValueShortcut?
    let failsWhenEmpty: Bool

    /// - Parameter type: the type of the context; nil if it varies.
    init(_ definition: Invariant, on type: TypeDefinition?) {
        let text = InvariantErrata.expression(for: definition)
        do {
            expression = try FHIRPathExpression(text)
        } catch {
            preconditionFailure("the invariant \(definition.key) does not compile: \(error)")
        }
        self.definition = definition
        shortcut = type.map { PresenceShortcut(text, on: $0) } ?? PresenceShortcut()
        valueShortcut = ValueShortcut(definition, on: type)
        failsWhenEmpty = InvariantErrata.failsWhenEmpty.contains(definition.key)
    }
}

/// The invariants of the definitions, evaluated with FHIRPath.
///
/// `errorsBefore` is the number of errors before the value was entered. If the value has errors of
/// its own, an invariant that cannot be decided adds no issue.
extension Walker {
    mutating func checkInvariants(
        of property: Property, on value: JSONValue, present: ElementSet, errorsBefore: Int
    ) {
        let isWellFormed = errors.count == errorsBefore
        checkInvariants(of: property.type, on: value, present: present, errorsBefore: errorsBefore)
        for invariant in rules.elementInvariants[property.element.index] {
            evaluate(
                invariant, on: value, type: property.type, present: present,
                isWellFormed: isWellFormed)
        }
    }

    mutating func checkInvariants(
        of type: TypeDefinition, on value: JSONValue, present: ElementSet, errorsBefore: Int
    ) {
        let isWellFormed = errors.count == errorsBefore
        for invariant in rules.types[type.index].invariants
        where !invariant.shortcut.holds(given: present) {
            evaluate(invariant, on: value, type: type, present: present, isWellFormed: isWellFormed)
        }
    }

    private mutating func evaluate(
        _ invariant: CompiledInvariant, on value: JSONValue, type: TypeDefinition,
        present: ElementSet, isWellFormed: Bool
    ) {
        let severity: ValidationIssue.Severity =
            invariant.definition.severity == .error ? .error : .warning
        guard !isFull, !hasExceededLimit, severity == .error || reportsWarnings else { return }
        if isWellFormed, invariant.valueShortcut?.holds(for: value, given: present) == true {
            return
        }
        let definition = invariant.definition
        let context = FHIRNode(value, type: type)
        var environment = FHIRPathEnvironment(resource: scope.resource)
        environment.reportSteps = budget.charge
        if type.kind == .nested {
            environment.variables = InvariantErrata.variables(for: definition, on: context)
        }
        do {
            let result = try invariant.expression.evaluateBoolean(on: context, in: environment)
            if result == nil, isWellFormed, definition.key == "per-1" {
                tolerate(
                    .invariant,
                    "The start may be after the end. Give both with the same precision (per-1).")
            }
            if result ?? !(invariant.failsWhenEmpty && isWellFormed) { return }
            report(
                .invariant, severity: severity,
                "The rule \(definition.key) is not met: \(definition.human)")
        } catch  where error.kind == .limit {
            hasExceededLimit = severity == .error
            report(
                .tooCostly, severity: severity,
                "The rule \(definition.key) is too costly to check: \(error). Send less at once.")
        } catch {
            guard isWellFormed else { return }
            report(
                .processing, severity: .warning,
                "The rule \(definition.key) could not be checked: \(error).")
        }
    }
}
