import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecoveryRepository

/// The reconciliation's own reading of the rules that select by type or element.
struct ElementScope {
    /// The names that lead to an element; none for a whole resource.
    typealias Selector = [String]

    private var byType: [String: [(selector: Selector, writes: AttackScope)]] = [:]

    init(_ rules: [ExclusionRule], after clean: UTCTime) {
        for (element, own) in Dictionary(grouping: rules, by: \.element) {
            let names: [String] = element?.split(separator: ".").map(String.init) ?? []
            byType[names.first ?? "", default: []].append(
                (Array(names.dropFirst()), AttackScope(own, after: clean)))
        }
    }

    /// Of the rules that cover the version.
    ///
    /// - Parameter isNamed: only of those that name its author.
    func selectors(for version: RecordVersion, in group: KeyspaceID, isNamed: Bool = false)
        -> [Selector]
    {
        guard !byType.isEmpty, group.isFHIR, !version.isByRetention,
            let type = ResourceKey(version.key)?.type
        else { return [] }
        return byType[type, default: []].filter {
            $0.writes.covers(version, in: group)
                && (!isNamed || $0.writes.names(version.authorship.author))
        }.map(\.selector)
    }

    static func includes(_ path: ResourceLeaves.Path, in selectors: some Sequence<Selector>) -> Bool
    {
        selectors.contains { selector in
            selector.count <= path.count
                && zip(selector, path).allSatisfy { wanted, name in
                    wanted.hasSuffix("[x]") ? name.hasPrefix(wanted.dropLast(3)) : name == wanted
                }
        }
    }
}

/// Follows the selected values of one resource, from its first covered version on.
///
/// It cannot tell the items of a list apart, so it forgets a value once an honest write has changed any at the same path.
struct ElementLedger {
    private(set) var forged = ForgedValues()
    private(set) var lastSelected: RecordVersion?
    /// The values before the selected changes, and after them.
    private var faults: [ResourceLeaves.Path: (clean: [String], left: [String])] = [:]
    private var selectors: Set<ElementScope.Selector> = []
    /// The elements that other writes have changed too.
    private var edited: Set<String?> = []
    private var seen: [ResourceLeaves.Path: Set<String>] = [:]

    /// - Parameters:
    ///   - selected: none for an honest write.
    ///   - isExcluded: its whole transaction is undone.
    mutating func take(
        _ version: RecordVersion, after previous: RecordVersion?,
        selected: [ElementScope.Selector], isExcluded: Bool = false
    ) {
        let (old, new) = (ResourceLeaves(previous), ResourceLeaves(version))
        seen.merge(old.values.mapValues(Set.init)) { $0.union($1) }
        let changed: Set<ResourceLeaves.Path> = old.changes(to: new)
        guard !isExcluded else { return edited.formUnion(changed.map(\.first)) }
        selectors.formUnion(selected)
        let isWhole: Bool = selected.contains([])
        if version.isExpunge || version.content == nil && !isWhole {
            faults = [:]
            return edited.formUnion(changed.map(\.first))
        }
        let bad: Set<ResourceLeaves.Path> = changed.filter {
            ElementScope.includes($0, in: selected)
        }
        let touched: Set<String?> = Set(changed.subtracting(bad).map(\.first))
        edited.formUnion(touched)
        faults = faults.filter { path, fault in
            !touched.contains(path.first)
                || !changed.contains(path) && fault.left.count >= fault.clean.count
        }
        forged.take(bad, from: old, to: new)
        if !bad.isEmpty { lastSelected = version }
        // A new resource's element has no earlier value.
        for path in bad where !touched.contains(path.first) && (isWhole || previous?.content != nil)
        {
            faults[path] = (faults[path]?.clean ?? old[path], new[path])
        }
    }

    /// Whether the write only gives selected elements values that they have had, and the clean ones where those are known.
    func isCorrection(_ version: RecordVersion, after previous: RecordVersion?) -> Bool {
        let (old, new) = (ResourceLeaves(previous), ResourceLeaves(version))
        return old.changes(to: new).allSatisfy { path in
            guard ElementScope.includes(path, in: selectors) else { return false }
            if let fault = faults[path], !edited.contains(path.first) {
                return new[path].sorted() == fault.clean.sorted()
            }
            return Set(new[path]).subtracting(old[path]).isSubset(of: seen[path] ?? [])
        }
    }

    /// The elements that still have a selected value.
    func standing(in version: RecordVersion?) -> [String] {
        let leaves = ResourceLeaves(version)
        let paths = faults.filter { $1.left != $1.clean && leaves[$0] == $1.left }.keys
        return Set(paths.compactMap(\.first)).sorted()
    }
}
