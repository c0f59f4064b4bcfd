import FHIRPath
import FHIRSchema

/// Corrections to the invariants of R4 4.0.1, where an expression does not do what its text says.
/// Every deviation from the published expressions is in this file.
package enum InvariantErrata {
    /// Checked by the walk itself, which is faster and can name the exact element.
    package static let builtIn: Set<String> = [
        "ctm-1", "ele-1", "dom-2", "dom-3", "dom-4", "dom-5", "dom-6", "ref-1", "txt-1", "txt-2",
    ]

    /// The expression to evaluate.
    package static func expression(for invariant: Invariant) -> String {
        let published = invariant.expression
        switch invariant.key {
        // The code in AppointmentStatus is `noshow`.
        case "app-4": return published.replacing("'no-show'", with: "'noshow'")
        // The published expression compares a CodeableConcept with a string.
        case "con-3":
            return published.replacing(
                "category.select($this='problem-list-item')",
                with: "category.coding.where(code='problem-list-item')")
        // A binding can name a contained value set.
        case "eld-12": return "valueSet.startsWith('#') or (\(published))"
        // `max` is optional; see `failsWhenEmpty`.
        case "md-1": return "max.empty() or " + published
        // The value has the FHIR type, not the FHIRPath one.
        case "que-7": return published.replacing("is Boolean", with: "is boolean")
        // The text says "more than one".
        case "que-12": return published.replacing("> 2", with: "> 1")
        // These look up the first element again for each element, which takes quadratic time.
        case "sdf-8", "sdf-8a":
            let view = invariant.key == "sdf-8" ? "snapshot" : "differential"
            return published.replacing("%resource.\(view).element.first()", with: "%first")
        // `when` repeats, and `in` takes one item on its left.
        case "tim-9":
            return "offset.empty() or (when.exists() and "
                + "when.where($this in ('C' | 'CM' | 'CD' | 'CV')).empty())"
        // These patterns describe the whole text, but matches() looks for any part.
        case "eld-19", "eld-20": return anchored(published)
        default:
            return published.hasBytes(prefix: "name.matches(") ? anchored(published) : published
        }
    }

    /// The variables that a corrected expression uses.
    static func variables(
        for invariant: Invariant, on context: FHIRNode
    ) -> [String: FHIRPathCollection] {
        guard invariant.key == "sdf-8" || invariant.key == "sdf-8a" else { return [:] }
        var first = FHIRPathCollection()
        if let element = context.children(named: "element").first { first.append(element) }
        return ["first": first]
    }

    /// An empty result usually means that the rule does not apply or cannot be decided, as with
    /// dates of different precision, so it passes. In these rules it means that a required value
    /// is absent or is not a number.
    package static let failsWhenEmpty: Set<String> = [
        "bdl-10", "bdl-11", "bdl-12", "eld-3", "md-1", "opd-2", "opd-3", "que-13", "ras-1", "sdf-5",
        "sdf-21", "tst-7", "tst-8", "tst-9", "vsd-9",
    ]

    private static func anchored(_ expression: String) -> String {
        String(expression.replacing(".matches('", with: ".matches('^(").dropLast(2)) + ")$')"
    }
}
