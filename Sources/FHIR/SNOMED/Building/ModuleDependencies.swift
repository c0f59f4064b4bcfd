/// Names a SNOMED CT edition from its module dependency reference set (SNOMED CT URI Standard, 2.1).
struct ModuleDependencies {
    private static let ukComposition: UInt64 = 83_821_000_000_107
    private static let ukEdition: UInt64 = 999_000_041_000_000_102
    private static let ukEditionReferenceSets: UInt64 = 999_000_031_000_000_106
    private static let ukClinicalNamespace: UInt64 = 1_000_000
    private static let ukDrugNamespace: UInt64 = 1_000_001
    static let moduleCountMax: Int = 1000

    /// For each module, the modules that it needs with their dates.
    private var needs: [UInt64: [UInt64: Int]] = [:]
    private var dates: [UInt64: Int] = [:]
    private var present: Set<UInt64> = []
    private(set) var module: UInt64 = SCTID.coreModule
    private(set) var date: Int = 0
    private(set) var notes: [String] = []

    var isUK: Bool { module == Self.ukComposition || module == Self.ukEdition }

    /// Refuses rows that lack a module that another depends on, or have too old a version of it.
    init(_ rows: EditionRows) throws(ReleaseError) {
        var undated: Int = 0
        for row in rows.members where row.set == SCTID.moduleDependencies && row.state.isActive {
            guard rows.fields(of: row).map(\.kind) == [.string, .string] else {
                undated += 1
                continue
            }
            let times: [Int] = (0..<2).map { (field: Int) -> Int in
                let text: [UInt8] = rows.strings.texts[Int(rows.value(field, of: row))]
                return Int(String(decoding: text, as: UTF8.self)) ?? 0
            }
            if times.contains(where: { $0 < 10_000_000 || $0 > 99_999_999 }) { undated += 1 }
            let source: UInt64 = row.state.module
            dates[source] = max(dates[source] ?? 0, times[0])
            needs[source, default: [:]][row.component] = max(
                needs[source]?[row.component] ?? 0, times[1])
        }
        if undated > 0 {
            notes.append(
                "\(undated) module dependencies lack two dates of the form YYYYMMDD, so a package "
                    + "may be missing or too old")
        }
        if needs.isEmpty {
            for row in rows.concepts {
                let module: UInt64 = row.state.module
                dates[module] = max(dates[module] ?? 0, Int(row.state.effectiveTime))
            }
        }
        guard dates.count <= Self.moduleCountMax else {
            throw ReleaseError("the release has more than \(Self.moduleCountMax) modules")
        }
        let named = Set<UInt64>(needs.values.flatMap(\.keys))
        present = Set(dates.keys).union(rows.concepts.lazy.map(\.id).filter(named.contains))
        try check()
        date = dates.values.max() ?? 0
        // The edition's module is the one that depends on the most others.
        let ranks: [(Int, Int, UInt64)] = dates.map {
            (closure(of: $0.key).count, $0.value, $0.key)
        }
        guard let top: UInt64 = ranks.max(by: <)?.2, let namespace = Self.namespace(of: top) else {
            return
        }
        if namespace == Self.ukClinicalNamespace || namespace == Self.ukDrugNamespace {
            let isOld: Bool =
                present.contains(Self.ukEdition) && !present.contains(Self.ukComposition)
            module = isOld ? Self.ukEdition : Self.ukComposition
        } else {
            module = top
        }
    }

    /// The International Edition's identifiers have no namespace.
    private static func namespace(of id: UInt64) -> UInt64? {
        id / 100 % 10 == 1 ? id / 1000 % 10_000_000 : nil
    }

    private mutating func check() throws(ReleaseError) {
        for (source, targets) in needs.sorted(by: { $0.key < $1.key }) {
            for (target, needed) in targets.sorted(by: <) where target != source {
                let loaded: Int = dates[target] ?? needed
                if present.contains(target), loaded >= needed { continue }
                let fault: String =
                    "module \(source) depends on module \(target) of \(needed), "
                    + (present.contains(target)
                        ? "but the files have that of \(loaded)" : "which the files lack")
                // These modules span both UK extensions, and the clinical one is usable alone.
                guard
                    [Self.ukComposition, Self.ukEdition, Self.ukEditionReferenceSets].contains(
                        source), Self.namespace(of: target) == Self.ukDrugNamespace
                else { throw ReleaseError("\(fault); import that package too") }
                notes.append("\(fault); import the UK drug extension of that date for medicines")
            }
        }
    }

    private func closure(of module: UInt64) -> Set<UInt64> {
        var (found, pending): (Set<UInt64>, [UInt64]) = ([module], [module])
        while let next = pending.popLast() {
            pending += (needs[next] ?? [:]).keys.filter { found.insert($0).inserted }
        }
        return found
    }
}
