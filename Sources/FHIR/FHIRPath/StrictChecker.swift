import FHIRSchema

/// Infers the types that each step can produce and rejects steps that cannot apply to any of them.
/// Where the types are not known, as after `resolve()`, everything is accepted.
struct StrictChecker {
    private struct Inferred {
        /// The possible FHIR types; nil if they are unknown or the items are System values.
        var types: [TypeDefinition]?
        /// Set if every item is of this System type.
        var system: SystemType?
        var isOrdered = true

        init(_ types: [TypeDefinition]? = nil) { self.types = types }
        init(system: SystemType?) { self.system = system }

        func merged(with other: Self) -> Self {
            var result = Self(system: system == other.system ? system : nil)
            if let types, let more = other.types { result.types = distinct(types + more) }
            result.isOrdered = isOrdered && other.isOrdered
            return result
        }
    }

    let context: TypeDefinition
    /// Rejects only the steps that can never select anything, and also where any type is possible.
    var checksPaths = false

    /// - Parameter input: nil if its types are unknown.
    /// - Returns: the types of the result, if they are known.
    func check(_ steps: Steps, on input: [TypeDefinition]?) throws(FHIRPathError)
        -> [TypeDefinition]?
    {
        try infer(steps, Inferred(input)).types
    }

    private func anyOf(_ roots: String...) -> Inferred {
        Inferred(checksPaths ? roots.compactMap { Schema.r4.type(named: $0) } : nil)
    }

    private func infer(_ steps: Steps, _ focus: Inferred) throws(FHIRPathError) -> Inferred {
        var current = focus
        for step in steps {
            switch step {
            case .call(let call): current = try infer(call, current, focus)
            case .cached(_, let steps): current = try infer(steps, focus)
            case .subscripted(let steps):
                _ = try infer(steps, focus)
                try requireOrder(current, for: "an index")
            case .binary(let operation, let steps):
                current = result(of: operation, current, try infer(steps, focus))
            default: current = try inferLeaf(step, current)
            }
        }
        return current
    }

    private func result(of operation: Operator, _ left: Inferred, _ right: Inferred) -> Inferred {
        if operation == .union { return left.merged(with: right) }
        if operation == .concatenate { return Inferred(system: .string) }
        return Inferred(system: operation.precedence < Operator.union.precedence ? .boolean : nil)
    }

    private func inferLeaf(_ step: Step, _ input: Inferred) throws(FHIRPathError) -> Inferred {
        switch step {
        case .literal(let items): return Inferred(system: items.first?.systemType)
        case .variable(.context):
            return checksPaths ? anyOf("Element", "Resource") : Inferred([context])
        case .variable(.rootResource): return anyOf("Resource")
        case .variable(.named(let name)) where checksPaths:
            throw FHIRPathError(.semantic, "unknown variable %\(name)")
        case .variable(.resource) where context.kind == .resource: return Inferred([context])
        case .isType: return Inferred(system: .boolean)
        case .sign: return input
        case .rootType(let type):
            let isPossible = input.types?.contains {
                $0.isSubtype(of: type) || type.isSubtype(of: $0)
            }
            // One expression may serve several resource types.
            let isForOther = checksPaths && type.kind == .resource && input.types?.first === context
            guard isPossible != false || isForOther else {
                throw FHIRPathError(.semantic, "the input is \(names(input)), not \(type.name)")
            }
            return Inferred([type])
        case .ofType(let type):
            if checksPaths, let types = input.types, !types.contains(where: type.maySelect) {
                let name: String = type.fhir?.name ?? "System.\(type.system?.name ?? "")"
                throw FHIRPathError(.semantic, "the input is \(names(input)), never \(name)")
            }
            var result = Inferred(type.system == nil ? type.fhir.map { [$0] } : nil)
            if type.fhir != nil, input.types != nil { result.types = type.fhir.map { [$0] } }
            result.isOrdered = input.isOrdered
            return result
        case .member(let name): return try member(name, of: input)
        default: return Inferred()
        }
    }

    private func member(_ name: String, of input: Inferred) throws(FHIRPathError) -> Inferred {
        var result = Inferred()
        result.isOrdered = input.isOrdered
        guard let types = input.types else {
            guard let system = input.system, system != .quantity else { return result }
            throw FHIRPathError(.semantic, "System.\(system.name) has no element '\(name)'")
        }
        let candidates = types.flatMap { type in
            type.isAbstract ? Schema.r4.types.filter { $0.isSubtype(of: type) } : [type]
        }
        let found = candidates.compactMap { $0.element(named: name) }.flatMap {
            $0.types.map(\.type)
        }
        guard !found.isEmpty else {
            let choice = types.lazy.compactMap { $0.property(named: name) }.first
            let hint = choice.map { "; write \($0.element.name).ofType(\($0.type.code))" } ?? ""
            throw FHIRPathError(.semantic, "\(names(input)) has no element '\(name)'\(hint)")
        }
        result.types = distinct(found)
        return result
    }

    private func infer(_ call: Call, _ input: Inferred, _ focus: Inferred) throws(FHIRPathError)
        -> Inferred
    {
        var item = input
        item.isOrdered = true
        // The argument of repeat() also applies to its own results.
        if call.function == .repeat { item = anyOf("Element", "Resource") }
        var arguments: [Inferred] = []
        for (position, steps) in call.arguments.enumerated() {
            let usesOuterFocus =
                call.function.group != .iteration || (call.function == .aggregate && position == 1)
                || (call.function == .trace && position == 0)
            arguments.append(try infer(steps, usesOuterFocus ? focus : item))
        }
        return try result(of: call.function, input, arguments)
    }

    private func result(
        of function: Function, _ input: Inferred, _ arguments: [Inferred]
    ) throws(FHIRPathError) -> Inferred {
        switch function {
        case .first, .last, .tail, .skip, .take:
            try requireOrder(input, for: function.label)
            return input
        case .where, .single, .distinct, .intersect, .exclude, .trace, .checkModifiers: return input
        case .select: return arguments[0]
        case .repeat where checksPaths: return arguments[0]
        case .resolve: return anyOf("Resource")
        case .iif where checksPaths:
            return arguments[1].merged(with: arguments[arguments.count - 1])
        case .union, .combine: return input.merged(with: arguments[0])
        case .extension: return try member("extension", of: input)
        case .children, .descendants:
            var result = anyOf("Element", "Resource")
            result.isOrdered = checksPaths
            return result
        case .iif:
            guard arguments[0].system ?? .boolean == .boolean,
                arguments[0].types?.contains(where: { $0.primitive == .boolean }) != false
            else { throw FHIRPathError(.semantic, "the criterion of iif() is not a Boolean") }
            return arguments[1].merged(with: arguments[arguments.count - 1])
        case .count, .length, .indexOf: return Inferred(system: .integer)
        default: return Inferred(system: function.conversion.map { $1 ? .boolean : $0 })
        }
    }

    private func requireOrder(_ input: Inferred, for user: String) throws(FHIRPathError) {
        guard input.isOrdered else {
            throw FHIRPathError(
                .semantic, "\(user) needs an order, which children() and descendants() lack")
        }
    }

    private func names(_ input: Inferred) -> String {
        (input.types ?? []).prefix(4).map(\.name).joined(separator: " or ")
    }
}

extension TypeSpecifier {
    /// As `selects`, for an element of the declared type.
    fileprivate func maySelect(_ declared: TypeDefinition) -> Bool {
        guard let fhir else { return false }
        if declared.isAbstract, fhir.isSubtype(of: declared) { return true }
        return fhir.kind == .primitive ? declared === fhir : declared.isSubtype(of: fhir)
    }
}

private func distinct(_ types: [TypeDefinition]) -> [TypeDefinition] {
    var seen: Set<Int> = []
    return types.filter { seen.insert($0.index).inserted }
}
