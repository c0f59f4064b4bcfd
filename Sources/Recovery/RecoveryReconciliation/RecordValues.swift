import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Follows the versions of an open record, to tell a person its present and its clean values.
///
/// The clean values are those of its last honest version, without the excluded changes that it has carried forward.
struct RecordValues {
    private typealias Path = ResourceLeaves.Path
    private typealias Leaves = [Path: [String]]

    private static let pathsMax: Int = 12
    private static let charactersMax: Int = 200
    /// Their letters' labels protect the first two, and the last has a subscriber's secrets.
    private static let unquotedTypes: Set<String> = ["Binary", "Bundle", "Subscription"]

    private var history: RecordHistory
    private var liveGroup: KeyspaceID?
    private var isListed: Bool = false
    private var atCleanMoment: RecordVersion?
    /// The values that excluded changes have replaced, until an honest write replaces theirs.
    private var damage: [Path: (clean: [String], forged: Set<String>)] = [:]
    private var hasSelectedChange: Bool = false
    /// Any of its versions has the label `R` or `V`.
    private var isRestricted: Bool = false
    private var patients: Set<String> = []

    init(_ name: RecordName) { history = RecordHistory(name) }

    /// The likeliest one to have it.
    var group: KeyspaceID? { liveGroup ?? history.newest?.group }

    private var resource: ResourceKey? {
        history.name.keyspace.isFHIR ? ResourceKey(history.name.key) : nil
    }

    mutating func take(_ evidence: Evidence, _ task: Reconciliation, _ selection: ElementScope)
        throws
    {
        switch evidence {
        case .base(let row, let group): try take(row, in: group, isBase: true, task, selection)
        case .version(let row, let group): try take(row, in: group, isBase: false, task, selection)
        case .live(_, let group): liveGroup = group
        case .listed: isListed = true
        case .afterEnd, .erasedLater, .held: break
        }
    }

    private mutating func take(
        _ row: Bytes, in group: KeyspaceID, isBase: Bool, _ task: Reconciliation,
        _ selection: ElementScope
    ) throws {
        var reader = ByteReader(row)
        let version: RecordVersion = try VersionRow.decode(from: &reader)
        guard !history.has(version, in: group) else { return }
        let (old, new) = (leaves(history.newest?.version), leaves(version))
        let isExcluded: Bool = history.take(version, in: group, isBase: isBase, task)
        note(version)
        if isBase || !isExcluded && Authorship.Origin(version).time <= task.scope.clean {
            return atCleanMoment = version
        }
        let selected: [ElementScope.Selector] = selection.selectors(for: version, in: group)
        hasSelectedChange = hasSelectedChange || !selected.isEmpty
        for path in Set(old.keys).union(new.keys) where old[path] != new[path] {
            let values: [String] = new[path] ?? []
            if isExcluded || ElementScope.includes(path, in: selected) {
                let clean: [String] = damage[path]?.clean ?? old[path] ?? []
                damage[path] = (clean, Set(values).subtracting(clean))
            } else if damage[path]?.forged.isDisjoint(with: values) == true {
                damage[path] = nil
            }
        }
    }

    private mutating func note(_ version: RecordVersion?) {
        guard resource != nil, let value = version?.content?.value else { return }
        // The labels of a damaged version are unknown.
        guard let tree = (try? JSONParser.parse(value))?.object else { return isRestricted = true }
        let filing = Filing(tree)
        isRestricted = isRestricted || filing.wholeLabel > .unrestricted
        // A message is filed under no patient.
        patients.formUnion(filing.subjects.isEmpty ? filing.mentions.numbers : filing.subjects)
    }

    private func leaves(_ version: RecordVersion?) -> Leaves {
        guard let value = version?.content?.value else { return [:] }
        guard resource != nil else {
            return [[]: [String(validating: value, as: UTF8.self) ?? "0x" + Hex.encode(value)]]
        }
        return ResourceLeaves(version).values.filter {
            ![["resourceType"], ["id"], ["meta", "versionId"], ["meta", "lastUpdated"]].contains(
                $0.key)
        }
    }

    /// - Parameter live: nil if the cluster lacks its keyspace, or the caller may not read it.
    func describe(
        _ record: inout OpenRecord, as live: (group: KeyspaceID, history: KeyHistory)?,
        _ task: Reconciliation
    ) {
        var values: RecordValues = self
        let current: RecordVersion? = live?.history.versions.first
        values.note(current)
        record.patients.formUnion(values.patients)
        if let resource, resource.type == "Patient" { record.patients.insert(resource.id) }
        record.newestMicroseconds =
            [current, history.newest?.version].compactMap { $0?.timestamp.microseconds }.max() ?? 0
        guard let live else { return record.present = "(not read)" }
        let time: UTCTime? = current.map { Authorship.Origin($0).time }
        let isRewritten: Bool = time.map { $0 > task.scope.recovered ?? $0 } == true
        record.isCorrected =
            isListed && isRewritten && record.findings.isEmpty
            && record.holds.allSatisfy { $0.hold.mark == .outOfDate }
        guard !record.isCorrected else { return }

        var wanted: RecordVersion? = history.expected
        var clean: Leaves = leaves(wanted).merging(damage.mapValues(\.clean)) { $1 }
        if record.isUnaccounted, let honest = lastHonest(in: live.history, live.group, task) {
            (wanted, clean) = (honest, leaves(honest))
            values.note(honest)
            record.repair = OpenRecord.Repair(
                group: live.group, expected: current?.content?.modRevision.rawValue ?? 0,
                record: honest?.content)
        }
        let present: Leaves = leaves(current)
        func differing() -> [Path] {
            Set(present.keys).union(clean.keys).filter { present[$0] ?? [] != clean[$0] ?? [] }
        }
        var paths: [Path] = differing()
        let isAsExpected: Bool = paths.isEmpty
        if history.newest == nil, !record.isUnaccounted {
            // The archive has no recent version to compare with.
            return
        } else if isAsExpected {
            // The doubt is about the honest writes themselves.
            (wanted, clean) = (atCleanMoment, leaves(atCleanMoment))
            paths = differing()
        } else if task.scope.method == .revert, record.repair == nil,
            paths.contains(where: { damage[$0] != nil })
        {
            // A revert has lost no honest write, so the other differences are clients' later ones.
            paths.removeAll { damage[$0] == nil }
        }
        paths.sort { $0.lexicographicallyPrecedes($1) }
        let isHidden: Bool =
            values.isRestricted || record.holds.map(\.hold).reasons.restriction > .unrestricted
        record.present = current?.content == nil ? "(absent)" : text(present, paths, isHidden)
        record.clean =
            wanted?.content == nil && clean.values.allSatisfy(\.isEmpty)
            ? "(absent)" : text(clean, paths, isHidden)
        guard isAsExpected else { return }
        record.clean =
            paths.isEmpty ? "(the same)" : "(the same; at the last clean moment: \(record.clean))"
    }

    /// The version to write again, which is nil for none. The result is nil if there is no safe choice.
    private func lastHonest(in live: KeyHistory, _ group: KeyspaceID, _ task: Reconciliation)
        -> RecordVersion??
    {
        guard history.taint == nil, !hasSelectedChange,
            resource != nil || !history.name.keyspace.isFHIR
        else { return nil }
        let archived: HybridTimestamp = history.newest?.version.timestamp ?? .zero
        let later: [RecordVersion] = live.versions.filter {
            $0.timestamp > archived && $0.authorship.kind == .direct
        }
        let isWhole: Bool = !live.hasMore && (later.isEmpty || live.compactedThrough == .none)
        let honest: [RecordVersion] = Array(later.drop { task.attack.covers($0, in: group) })
        guard !honest.contains(where: { task.attack.covers($0, in: group) }),
            !honest.isEmpty || later.count < live.versions.count || isWhole
        else { return nil }
        let version: RecordVersion? = honest.first ?? history.expected
        // Neither a lease nor a Subscription's cursor can be written again.
        guard !version.isLeased, resource?.type != "Subscription" || version?.content == nil else {
            return nil
        }
        return .some(version)
    }

    private func text(_ leaves: Leaves, _ paths: [Path], _ isHidden: Bool) -> String {
        guard !isHidden else { return "(restricted)" }
        if history.name.keyspace.isFHIR,
            resource.map({ Self.unquotedTypes.contains($0.type) }) != false
        {
            return "(not quoted)"
        }
        var parts: [String] = paths.prefix(Self.pathsMax).map { path in
            let values: [String] = leaves[path] ?? []
            var value: String = values.isEmpty ? "(absent)" : values.joined(separator: ", ")
            if path.last == "data", !values.isEmpty { value = "(not quoted)" }
            if value.count > Self.charactersMax { value = value.prefix(Self.charactersMax) + "…" }
            return path.isEmpty ? value : "\(path.joined(separator: ".")): \(value)"
        }
        if paths.count > Self.pathsMax { parts.append("and \(paths.count - Self.pathsMax) more") }
        return parts.joined(separator: "; ")
    }
}
