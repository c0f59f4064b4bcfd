import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON

extension Checker {
    /// Checks one value and everything below it that the element constrains.
    func check(_ node: FHIRNode, against element: ProfileElement) throws {
        try nested {
            guard
                let allowed = element.types.first(where: { $0.admits(node.type) })
                    ?? rootType(element)
            else { return reportType(of: node, allowed: element.types) }
            try checkValue(node, against: element)
            try checkBinding(node, against: element)
            try checkTarget(of: node, profiles: allowed.targetProfiles)
            try checkTypeProfiles(node, allowed.profiles)
            for child in element.children { try checkChildren(of: node, against: child) }
            try checkConstraints(node, element.constraints)
        }
    }

    /// The root of a profile also applies to derived types, such as Age for Quantity.
    private func rootType(_ element: ProfileElement) -> ProfileElement.AllowedType? {
        element.definition == nil ? element.types.first : nil
    }

    private func reportType(of node: FHIRNode, allowed: [ProfileElement.AllowedType]) {
        let codes = allowed.map { $0.type.code }.joined(separator: " or ")
        report(.structure, at: node, "The type \(node.type.code) is not allowed. Use \(codes).")
    }

    private func checkChildren(of parent: FHIRNode, against element: ProfileElement) throws {
        let items = parent.nodes(element.name)
        try charge(1 + items.count)
        // R4's own cardinality is left to the base validator.
        let min = element.min == 1 && element.definition?.isRequired == true ? 0 : element.min
        checkCount(items.count...items.count, min: min, of: element, in: parent)
        for item in items { try check(item, against: element) }
        if let slicing = element.slicing {
            try checkSlices(items, of: element, slicing: slicing, in: parent)
        }
    }

    /// - Parameter count: a range if some items could not be assigned to a slice.
    func checkCount(
        _ count: ClosedRange<Int>, min: Int, of element: ProfileElement, in parent: FHIRNode
    ) {
        var label: String { element.sliceName.map { "the slice '\($0)'" } ?? "'\(element.name)'" }
        if count.upperBound < min {
            report(
                .required, at: parent, child: element.name,
                "Expected at least \(min) of \(label), but found \(count.upperBound).")
        }
        if let max = element.max, count.lowerBound > max {
            report(
                .structure, at: parent, child: element.name,
                "Expected at most \(max) of \(label), but found \(count.lowerBound).")
        }
    }

    private func checkTypeProfiles(_ node: FHIRNode, _ urls: [String]) throws {
        if urls.count == 1 {
            if let profile = try load(urls[0], for: node) { try check(node, against: profile) }
        } else if urls.count > 1 {
            let verdict = try Verdict.any(urls) { try conforms(node, to: $0) }
            let list = urls.joined(separator: ", ")
            if verdict == .no {
                report(.structure, at: node, "The value conforms to none of the profiles \(list).")
            } else if verdict == .unknown {
                skip(.notFound, at: node, "Definitions are missing to check the profiles \(list).")
            }
        }
    }
}
