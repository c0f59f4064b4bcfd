import JSON

/// Follows one resource through its versions, and keeps what it would be without the selected changes.
struct ElementTrail {
    /// An element that cannot be merged. It ends when a later version has nothing of `base` left to undo.
    private struct Doubt {
        var element: String
        var base, clean: JSONObject
        var reason: String
    }

    /// nil while the resource is absent.
    private(set) var actual: JSONObject?
    private var clean: JSONObject?
    /// Both from before an honest deletion. A client that stores the resource again may bring an excluded value back.
    private var deleted: (actual: JSONObject, clean: JSONObject)?
    private var doubts: [Doubt] = []
    /// Why the resource as a whole cannot be merged.
    private var wholeDoubt: String?
    /// Of all rules for the type.
    private let scope: ElementSelection

    init(from resource: JSONObject?, scope: ElementSelection) {
        (actual, clean, self.scope) = (resource, resource, scope)
    }

    /// What is to be written; nil if the resource should be absent. An element with a conflict stays as it is.
    var corrected: JSONObject? {
        guard wholeDoubt == nil else { return actual }
        guard let actual else { return doubts.isEmpty ? clean : nil }
        guard let clean else { return nil }
        var result: JSONObject = actual
        for element in scope.elements(of: [actual, clean])
        where !doubts.contains(where: { $0.element == element.name }) {
            element.replace(in: &result, with: clean)
        }
        return result
    }

    /// The reasons by element. The empty name stands for the whole resource.
    var conflicts: [String: String] {
        guard actual != nil || clean != nil else { return [:] }
        if let wholeDoubt { return ["": wholeDoubt] }
        if actual == nil, let reason = doubts.first?.reason { return ["": reason] }
        return Dictionary(doubts.map { ($0.element, $0.reason) }) { first, _ in first }
    }

    /// The elements that a write changes within a selection. The empty name stands for a whole creation or deletion.
    static func changes(
        from before: JSONObject?, to after: JSONObject?, in selection: ElementSelection
    )
        -> [String]
    {
        if selection.isWhole, (before == nil) != (after == nil) { return [""] }
        guard let after else { return [] }
        var isCertain: Bool = true
        let undone: JSONObject = ElementMerge.undo(
            selection, from: before ?? JSONObject(), in: after, isCertain: &isCertain)
        return selection.elements(of: [after, undone]).filter {
            !$0.part(of: after).isSame(as: $0.part(of: undone))
        }.map(\.name)
    }

    /// - Parameters:
    ///   - version: nil for a deletion.
    ///   - selected: its excluded elements, which are none for an honest write.
    mutating func take(_ version: JSONObject?, selected: ElementSelection) {
        defer { actual = version }
        guard !selected.isWhole else {
            deleted = nil
            return
        }
        guard let version else {
            if let actual, let clean { deleted = (actual, clean) }
            if clean == nil { (doubts, wholeDoubt) = ([], nil) }
            clean = nil
            return
        }
        switch (actual, clean) {
        case (let before?, let wanted?): update(before, wanted, to: version, selected)
        case (nil, nil):
            if let earlier = deleted.take() {
                return update(earlier.actual, earlier.clean, to: version, selected)
            }
            update(nil, JSONObject(), to: version, selected)
        case (let created?, nil):
            guard !created.isSame(as: version) else { return }
            (clean, wholeDoubt) = (version, "an excluded write created it, and it has been changed")
        case (nil, let lost?):
            clean = version
            guard !lost.isSame(as: version) else { return }
            wholeDoubt = "an excluded write deleted it, and it has been stored again differently"
        }
    }

    /// - Parameter before: nil for a creation.
    private mutating func update(
        _ before: JSONObject?, _ wanted: JSONObject, to after: JSONObject,
        _ selected: ElementSelection
    ) {
        var next: JSONObject = after
        for element in scope.elements(of: [after, wanted, before ?? JSONObject()])
        where !element.selection.isEmpty {
            let (base, own) = (element.part(of: before ?? JSONObject()), element.part(of: wanted))
            let written: JSONObject = element.part(of: after)
            var isCertain: Bool = before != nil
            var honest: JSONObject = ElementMerge.undo(
                selected, from: base, in: written, isCertain: &isCertain)
            if !isCertain, !honest.isSame(as: written) {
                doubts.append(
                    Doubt(
                        element: element.name, base: written, clean: honest,
                        reason: "the excluded value has no earlier one that it clearly replaced"))
                honest = written
            }
            do {
                honest = try ElementMerge.merge(base: base, clean: own, later: honest, scope)
            } catch {
                doubts.append(
                    Doubt(
                        element: element.name, base: base, clean: own,
                        reason:
                            "a later write has changed it, and has kept some of the excluded change"
                    ))
            }
            element.replace(in: &next, with: honest)
        }
        clean = next
        doubts.removeAll { [scope] doubt in
            let merged: JSONObject? = try? ElementMerge.merge(
                base: doubt.base, clean: doubt.clean, later: next, scope)
            return merged?.isSame(as: next) == true
        }
    }
}
