import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON

extension Checker {
    /// Assigns the items of an element to its slices, and checks each slice.
    func checkSlices(
        _ items: [FHIRNode], of element: ProfileElement, slicing: Slicing, in parent: FHIRNode
    ) throws {
        let slices = element.slices
        var members = [[FHIRNode]](repeating: [], count: slices.count)
        var undecided = [Int](repeating: 0, count: slices.count)
        var latest = 0
        var hasUnmatched = false
        for item in items {
            let verdicts = try slices.map { try belongs(item, to: $0, by: slicing.discriminators) }
            let matched = verdicts.indices.filter { verdicts[$0] == .yes }
            guard let first = matched.first else {
                for at in verdicts.indices where verdicts[at] == .unknown { undecided[at] += 1 }
                hasUnmatched = hasUnmatched || !verdicts.contains(.unknown)
                reportUnmatched(item, of: element, slicing: slicing, verdicts: verdicts)
                continue
            }
            if matched.count > 1 {
                let names = Self.names(matched.map { slices[$0] })
                report(.structure, at: item, "The value matches more than one slice: \(names).")
            }
            if slicing.isOrdered && first < latest || slicing.rules == .openAtEnd && hasUnmatched {
                report(
                    .structure, at: item,
                    "The slice \(Self.names([slices[first]])) is out of order. "
                        + "The order is \(Self.names(slices)), then any other values.")
            }
            latest = max(latest, first)
            members[first].append(item)
        }
        for (at, slice) in slices.enumerated() {
            let count = members[at].count
            checkCount(count...count + undecided[at], min: slice.min, of: slice, in: parent)
            for item in members[at] { try check(item, against: slice) }
            guard !slice.slices.isEmpty, count > 0 || undecided[at] == 0 else { continue }
            let inner = slice.slicing ?? Slicing(discriminators: slicing.discriminators)
            try nested { try checkSlices(members[at], of: slice, slicing: inner, in: parent) }
        }
    }

    private func reportUnmatched(
        _ item: FHIRNode, of element: ProfileElement, slicing: Slicing, verdicts: [Verdict]
    ) {
        let open = zip(element.slices, verdicts).filter { $1 == .unknown }.map { $0.0 }
        // Only the definition of a complex extension can introduce a relative URL.
        let isExtensionPart =
            element.isExtension && element.sliceName == nil && !element.slices.isEmpty
            && item.json["url"]?.string?.contains(":") == false
        if !open.isEmpty {
            skip(
                .processing, at: item,
                "Cannot decide whether the value is in the slice \(Self.names(open)): a definition "
                    + "or a referenced resource is missing, or the slice has no discriminating rule."
            )
        } else if slicing.rules == .closed || isExtensionPart {
            report(
                .structure, at: item,
                "The value matches none of the allowed slices: \(Self.names(element.slices)).")
        }
    }

    private static func names(_ slices: [ProfileElement]) -> String {
        slices.map { "'\($0.sliceName ?? "")'" }.joined(separator: ", ")
    }
}
