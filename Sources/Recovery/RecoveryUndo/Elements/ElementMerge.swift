import FHIRSchema
import JSON

/// The three-way merge of a resource's elements (docs/reference/recovery.md, "Elements").
///
/// `base` has the excluded values, `clean` is `base` without them, and `later` was written over `base`. The merge descends
/// to the selected elements, and takes each of those, or each item of such a list, as one value.
enum ElementMerge {
    /// A later write has changed a value and has left some of the excluded change in it.
    struct Conflict: Error {}

    /// A primitive value, with the names that lead to it.
    private struct Leaf: Hashable {
        var path: [String]
        var text: String
    }

    static func merge(
        base: JSONObject, clean: JSONObject, later: JSONObject, _ selection: ElementSelection
    ) throws(Conflict) -> JSONObject {
        var merged: JSONObject = later
        for element in selection.elements(of: [later, clean, base]) {
            if element.members.count == 1, let name = element.members.first {
                merged[name] = try merge(base[name], clean[name], later[name], element.selection)
                continue
            }
            let parts: [JSONValue?] = [base, clean, later].map {
                JSONValue(members: element.part(of: $0))
            }
            let chosen: JSONValue? = try choose(parts[0], parts[1], parts[2])
            element.replace(in: &merged, with: chosen?.object ?? JSONObject())
        }
        return merged
    }

    /// `after` with the selected elements of `before`.
    ///
    /// - Parameter isCertain: is cleared if a selected value has no counterpart, as in a new item of a list. The result
    ///   then lacks that value.
    static func undo(
        _ selection: ElementSelection, from before: JSONObject, in after: JSONObject,
        isCertain: inout Bool
    ) -> JSONObject {
        var undone: JSONObject = after
        for element in selection.elements(of: [after, before]) {
            for name in element.members {
                let value: JSONValue? = undo(
                    element.selection, before[name], after[name], &isCertain)
                // A part of a choice cannot return if the choice has changed its type.
                if !element.selection.isWhole, element.members.count > 1,
                    !JSONValue.isSame(value, after[name])
                {
                    isCertain = false
                }
                undone[name] = value
            }
        }
        return undone
    }

    private static func undo(
        _ selection: ElementSelection, _ before: JSONValue?, _ after: JSONValue?,
        _ isCertain: inout Bool
    ) -> JSONValue? {
        if selection.isEmpty || JSONValue.isSame(before, after) { return after }
        if selection.isWhole { return before }
        if let both = objects([before, after]) {
            return JSONValue(
                members: undo(selection, from: both[0], in: both[1], isCertain: &isCertain))
        }
        guard let both = lists([before, after]) else {
            isCertain = false
            return before
        }
        let sources: [Int?] = counterparts(of: both[1], in: both[0], selection)
        var items: [JSONValue] = []
        for (item, source) in zip(both[1], sources) {
            let undone: JSONValue? =
                source.map { undo(selection, both[0][$0], item, &isCertain) }
                ?? selection.removed(from: item)
            // An item whose other elements have changed too, such as an address, may be a new one.
            let isSameItem: Bool =
                source.map {
                    JSONValue.isSame(
                        selection.removed(from: both[0][$0]), selection.removed(from: item))
                } == true
            if !isSameItem, !JSONValue.isSame(undone, item) { isCertain = false }
            if let undone { items.append(undone) }
        }
        // An item that had only selected elements has lost them, but another item's removal is no change of those.
        for (index, item) in both[0].enumerated()
        where !sources.contains(index) && selection.removed(from: item) == nil {
            isCertain = false
            items.append(item)
        }
        return JSONValue(items: items)
    }

    private static func merge(
        _ base: JSONValue?, _ clean: JSONValue?, _ later: JSONValue?, _ selection: ElementSelection
    ) throws(Conflict) -> JSONValue? {
        if JSONValue.isSame(base, clean) || JSONValue.isSame(clean, later) { return later }
        if JSONValue.isSame(base, later) { return clean }
        if let all = lists([base, clean, later]) {
            return JSONValue(items: try merge(items: all[0], all[1], all[2], selection))
        }
        // Labels, tags and profiles have nothing to do with each other.
        guard selection.type?.name == "Meta" || !selection.isWhole && later != nil,
            let all = objects([base, clean, later])
        else { return try choose(base, clean, later) }
        return JSONValue(members: try merge(base: all[0], clean: all[1], later: all[2], selection))
    }

    private static func merge(
        items base: [JSONValue], _ clean: [JSONValue], _ later: [JSONValue],
        _ selection: ElementSelection
    ) throws(Conflict) -> [JSONValue] {
        let cleaned: [Int?] = counterparts(of: base, in: clean, selection)
        let sources: [Int?] = counterparts(of: later, in: base, selection)
        func isInOrder(_ indices: [Int?]) -> Bool {
            indices.compactMap(\.self) == indices.compactMap(\.self).sorted()
        }
        guard isInOrder(cleaned) || !isInOrder(sources) || later.isEmpty else { throw Conflict() }
        let added: [JSONValue] = zip(later, sources).filter { $0.1 == nil }.map(\.0)
        // A new item may be a damaged one that has been edited beyond recognition.
        for index in base.indices where !sources.contains(index) {
            let own: JSONValue? = cleaned[index].map { clean[$0] }
            for item in added where mayBeOneKind(item, base[index]) {
                guard JSONValue.isSame(try choose(base[index], own, item), item) else {
                    throw Conflict()
                }
            }
        }
        // A lost item may be the earlier form of one that has been edited or removed since.
        let hasEditedOrphan: Bool = base.indices.contains { index in
            cleaned[index] == nil && !later.contains { JSONValue.isSame($0, base[index]) }
        }
        var merged: [JSONValue] = []
        for (item, source) in zip(later, sources) {
            guard let source else {
                merged.append(item)
                continue
            }
            let value: JSONValue? =
                if let own = cleaned[source] {
                    try merge(base[source], clean[own], item, selection)
                } else {
                    try choose(base[source], nil, item)
                }
            if let value { merged.append(value) }
        }
        for (index, item) in clean.enumerated() where !cleaned.contains(index) {
            if merged.contains(where: { JSONValue.isSame($0, item) }) { continue }
            // Somebody may have entered the lost item again, in another form.
            guard !hasEditedOrphan, !added.contains(where: { mayBeOneKind($0, item) }) else {
                throw Conflict()
            }
            merged.insert(item, at: min(index, merged.count))
        }
        return merged
    }

    /// Merges values that cannot be divided.
    private static func choose(_ base: JSONValue?, _ clean: JSONValue?, _ later: JSONValue?)
        throws(Conflict) -> JSONValue?
    {
        if JSONValue.isSame(base, clean) || JSONValue.isSame(clean, later) { return later }
        if JSONValue.isSame(base, later) { return clean }
        guard later != nil else { return nil }
        let (damaged, wanted, present) = (leaves(base), leaves(clean), leaves(later))
        let (forged, lost): (Set<Leaf>, Set<Leaf>) = (
            damaged.subtracting(wanted), wanted.subtracting(damaged)
        )
        let rewritten: Set<[String]> = Set(present.subtracting(damaged).union(forged).map(\.path))
        guard !forged.isEmpty || !lost.isEmpty, forged.isDisjoint(with: present),
            lost.allSatisfy({ rewritten.contains($0.path) })
        else { throw Conflict() }
        return later
    }

    private static func leaves(_ value: JSONValue?, at path: [String] = []) -> Set<Leaf> {
        switch value {
        case nil: []
        case .object(let object)?:
            Set(object.members.flatMap { leaves($0.value, at: path + [$0.name]) })
        case .array(let items)?: Set(items.flatMap { leaves($0, at: path) })
        // A client that writes 1.50 back as 1.5 has corrected nothing.
        case .number(let text)?: [Leaf(path: path, text: Double(text).map { "\($0)" } ?? text)]
        case let other?:
            [Leaf(path: path, text: String(decoding: other.serialized(), as: UTF8.self))]
        }
    }

    private static func mayBeOneKind(_ a: JSONValue, _ b: JSONValue) -> Bool {
        ["url", "system"].allSatisfy { a[$0] == nil || b[$0] == nil || a[$0] == b[$0] }
    }

    /// For each item, the index of the other list's item that is the same thing; nil if none is known to be.
    private static func counterparts(
        of items: [JSONValue], in others: [JSONValue], _ selection: ElementSelection
    ) -> [Int?] {
        var found: [Int?] = items.map { _ in nil }
        var free: [Int] = Array(others.indices)
        for index in items.indices {
            guard let place = free.firstIndex(where: { JSONValue.isSame(others[$0], items[index]) })
            else { continue }
            found[index] = free.remove(at: place)
        }
        func mayPair(_ a: JSONValue, _ b: JSONValue) -> Bool {
            ["id", "url"].allSatisfy { a[$0] == nil || b[$0] == nil || a[$0] == b[$0] }
        }
        // The last of these pairs the one item that is left in each list.
        let identities: [(JSONValue) -> JSONValue?] = [
            { $0["id"] }, selection.removed, { $0["url"] }, { $0["system"] }, { _ in .null },
        ]
        for identity in identities {
            let open: [Int] = items.indices.filter { found[$0] == nil }
            let (own, theirs): ([JSONValue?], [JSONValue?]) = (
                open.map { identity(items[$0]) }, others.map(identity)
            )
            for (index, key) in zip(open, own) where key != nil {
                let same: [Int] = free.filter { JSONValue.isSame(theirs[$0], key) }
                guard same.count == 1, own.count(where: { JSONValue.isSame($0, key) }) == 1,
                    mayPair(items[index], others[same[0]])
                else { continue }
                found[index] = same[0]
                free.removeAll { $0 == same[0] }
            }
        }
        return found
    }

    /// An absent value counts as empty; nil if one is of another kind.
    private static func lists(_ values: [JSONValue?]) -> [[JSONValue]]? {
        values.allSatisfy { $0 == nil || $0?.array != nil } ? values.map { $0?.array ?? [] } : nil
    }

    private static func objects(_ values: [JSONValue?]) -> [JSONObject]? {
        values.allSatisfy { $0 == nil || $0?.object != nil }
            ? values.map { $0?.object ?? JSONObject() } : nil
    }
}
