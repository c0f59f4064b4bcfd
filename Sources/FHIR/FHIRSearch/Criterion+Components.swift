import FHIRCore
import FHIRSchema
import Primitives

extension SearchView {
    /// A composite has only the terms of its first component. The values of another are usually indexed under a parameter
    /// of their own, as those of `code-value-quantity` are under `value-quantity`, and a match must pass that one too.
    ///
    /// - Parameter values: the alternatives, which have been parsed as the composite's.
    func componentFilters(of composite: Parameter, _ values: [String]) throws -> [[TermFilter]] {
        try composite.components.indices.dropFirst().compactMap { number in
            guard let own = composite.standardParameter(forComponent: number), isIndexed(own) else {
                return nil
            }
            let parser = ValueParser(
                name: composite.code, id: own.id, bases: [], now: now, names: nameMatching,
                zone: zone, hasLocalDateTerms: hasLocalDateTerms)
            let tests: [ValueTest] = try values.map {
                try parser.parse(SearchValue.split($0, at: "$")[number], as: own.kind, nil)
            }
            return ValueTest.any(of: tests).filters
        }
    }
}

extension Parameter {
    /// The narrowest of R4's parameters that has every value of a component. References are left out, because their filters
    /// depend on the parameter's targets.
    fileprivate func standardParameter(forComponent number: Int) -> Parameter? {
        let (kind, parts) = components[number]
        guard kind != .reference else { return nil }
        let wanted: [String] = paths.flatMap { element in parts.map { "\(element.text).\($0.text)" }
        }
        return Parameter.standard(of: type).filter { other in
            other.kind == kind && !other.isPhonetic
                && wanted.allSatisfy { text in other.paths.contains { $0.text == text } }
        }.min { $0.paths.count < $1.paths.count }
    }
}
