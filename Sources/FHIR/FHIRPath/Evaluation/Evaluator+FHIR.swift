import FHIRSchema
import JSON

/// The functions that R4 adds to FHIRPath.
extension Evaluator {
    mutating func fhirFunction(
        _ function: Function, _ input: Items, _ argument: Items
    ) throws(FHIRPathError) -> Items {
        switch function {
        case .hasValue, .getValue:
            let isPrimitive =
                input.count == 1 && input[0].node?.type.kind ?? .primitive == .primitive
            let value = isPrimitive ? try input[0].operand(charging: &budget) : nil
            return function == .hasValue ? Items(boolean: value != nil) : Items(value)
        case .extension, .hasExtension:
            guard let url = try argument.string(for: function.label) else { return Items() }
            let all = try member("extension", of: input)
            try budget.charge(bytes: all.count * (url.utf8.count + FHIRPathLimits.bytesPerStep))
            let found = all.keeping { $0.json["url"] == .string(url) }
            return function == .extension ? found : Items(boolean: !found.isEmpty)
        case .resolve:
            var result = Items()
            for item in input {
                if let target = try resolve(item) { result.append(.node(target)) }
            }
            return result
        case .checkModifiers:
            let text = try argument.string(for: function.label) ?? ""
            let urls = try member("url", of: member("modifierExtension", of: input))
            try budget.charge((1 + urls.count) * (1 + text.utf8.count))
            let known = text.split(separator: ",").map { JSONValue.string(String($0)) }
            guard urls.allSatisfy({ known.contains($0.json) }) else {
                throw .evaluation("checkModifiers() found an unexpected modifier extension")
            }
            return input
        default:
            guard let item = try input.single(for: function.label) else { return Items() }
            _ = try item.operand(charging: &budget)
            return Items(boolean: try callHook(function, item, argument))
        }
    }

    private mutating func callHook(
        _ function: Function, _ item: FHIRPathValue, _ argument: Items
    ) throws(FHIRPathError) -> Bool? {
        var unavailable: FHIRPathError { .evaluation("\(function.label) is not available here") }
        switch function {
        case .htmlChecks:
            guard let hook = environment.htmlChecks else { throw unavailable }
            return try Items(item).string(for: function.label).map(hook)
        case .conformsTo:
            guard let hook = environment.conformsTo else { throw unavailable }
            guard let url = try argument.string(for: function.label) else { return nil }
            guard let node = item.node else { throw item.mismatch(function.label, "an element") }
            guard let result = hook(node, url) else {
                throw .evaluation("the profile given to conformsTo() is not loaded")
            }
            return result
        case .memberOf:
            guard let url = try argument.string(for: function.label) else { return nil }
            if let lookup = row?.memberOf { return lookup(item.json, url) }
            if let result = environment.memberOf?(item, url) { return result }
            return try isInRequiredValueSet(item, url)
        default:
            guard let hook = environment.subsumes else { throw unavailable }
            guard let a = item.node, let b = try argument.single(for: function.label)?.node else {
                return nil
            }
            return function == .subsumes ? hook(a, b) : hook(b, a)
        }
    }

    private mutating func isInRequiredValueSet(
        _ item: FHIRPathValue, _ url: String
    ) throws(FHIRPathError) -> Bool? {
        try budget.charge(url.utf8.count)
        let unversioned = url.hasSuffix("|4.0.1") ? String(url.dropLast(6)) : url
        guard let valueSet = Schema.r4.valueSet(url: unversioned), valueSet.isEnumerated else {
            throw .evaluation("the value set given to memberOf() is not loaded")
        }
        guard let operand = item.operand else { return nil }
        if case .string(let code) = operand { return valueSet.contains(code: code) }
        let codings = item.json["coding"]?.array ?? [item.json]
        try budget.charge(codings.count)
        return codings.contains { coding in
            guard let system = coding["system"]?.string, let code = coding["code"]?.string else {
                return false
            }
            return valueSet.contains(system: system, code: code)
        }
    }
}
