import BackupRepository
import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository

/// The rules that select by type or element, and the exclusions of whole transactions, which take precedence.
struct ElementRules {
    /// By `ExclusionRule.element`.
    private let periods: [String: Exclusions]
    private let attributed: Exclusions
    let whole: Exclusions

    init(_ rules: [Exclusions.Rule], besides whole: [Exclusions.Rule]) {
        periods = Dictionary(grouping: rules) { $0.element ?? "" }.mapValues {
            Exclusions($0.map(\.widened))
        }
        attributed = Exclusions(rules.filter { $0.actor?.isEmpty == false }.map(\.widened))
        self.whole = Exclusions(whole)
    }

    /// Of all rules for the type.
    func names(of type: String) -> [String] {
        periods.keys.filter { $0.prefix { $0 != "." } == type }
    }

    /// Of the rules that cover the version.
    func names(for version: RecordVersion, in group: KeyspaceID) -> [String] {
        guard let type = ResourceKey(version.key)?.type, !version.isByRetention,
            !whole.excludes(version, in: group)
        else { return [] }
        return names(of: type).filter { periods[$0]?.excludes(version, in: group) == true }
    }

    func namesAuthor(of version: RecordVersion, in group: KeyspaceID) -> Bool {
        attributed.excludes(version, in: group)
    }
}

/// The archived versions of one resource, from its first selected change on.
struct ElementHistory {
    /// What the undo does to the resource.
    struct Outcome {
        /// The newest version; nil if the cluster has none.
        var current: RecordVersion?
        /// nil if nothing is to be written.
        var correction: RecordVersion?
        /// These three name elements. The empty name stands for the whole resource.
        var selected: Set<String> = []
        var corrected: Set<String> = []
        var conflicts: [String: String] = [:]
        /// The last selected version, and the one before the first.
        var excluded, before: RecordVersion?
    }

    private static let validator = ResourceValidator()

    let key: ResourceKey
    let group: KeyspaceID
    /// The version before `versions`.
    let base: RecordVersion?
    /// At least one.
    var versions: [RecordVersion]

    /// With the references to its own transaction filled in; nil for a deletion or a value that is no resource.
    static func tree(_ version: RecordVersion?) -> JSONObject? {
        version?.content.flatMap { try? JSONParser.parse(RevertScan.asNewFHIRVersion($0).value) }?
            .object
    }

    /// - Parameter live: the cluster's versions; nil to take the archive's end, without its excluded transactions.
    func outcome(_ rules: ElementRules, live: KeyHistory?) -> Outcome {
        var archived: ArraySlice<RecordVersion> = versions[...]
        var later: [RecordVersion] = []
        if let live {
            (archived, later) = split(live)
        } else {
            while let last = archived.last, rules.whole.excludes(last, in: group) {
                archived.removeLast()
            }
        }
        var outcome = Outcome(current: live.map(\.versions.first) ?? archived.last ?? base)
        outcome.before = base
        let scope = ElementSelection(rules.names(of: key.type), of: key.type)
        var trail = ElementTrail(from: Self.tree(base), scope: scope)
        var earlier: [Bytes?: ElementTrail] = [Self.value(trail.actual): trail]
        var (obstacle, isAttributed): (String?, Bool) = (nil, true)
        var stored: [Record] = base?.content.map { [$0] } ?? []
        for (index, version) in (Array(archived) + later).enumerated() {
            let tree: JSONObject? = Self.tree(version)
            let selection = ElementSelection(
                index < archived.count ? rules.names(for: version, in: group) : [], of: key.type)
            let changed: [String] = ElementTrail.changes(
                from: trail.actual, to: tree, in: selection)
            if !changed.isEmpty {
                outcome.selected.formUnion(changed)
                outcome.excluded = version
                isAttributed = isAttributed && rules.namesAuthor(of: version, in: group)
            }
            if let record = version.content { stored.append(record) }
            // A revert, or an intruder who is undone as a whole, has not chosen the values that it brings back.
            let mayReturn: Bool =
                version.authorship.kind == .revert || rules.whole.excludes(version, in: group)
            if version.isExpunge {
                (trail, earlier, stored) = (ElementTrail(from: nil, scope: scope), [:], [])
                obstacle = selection.isWhole ? "an excluded write has expunged it" : nil
                if selection.isWhole { outcome.excluded = version }
            } else if mayReturn, !Self.isSame(tree, trail.corrected),
                let known = earlier[Self.value(tree)]
            {
                trail = known
            } else {
                trail.take(tree, selected: selection)
            }
            earlier[Self.value(tree)] = trail
        }
        // A replayed version has other numbers in the references to its own transaction.
        if case let present = Self.tree(outcome.current), !Self.isSame(present, trail.actual) {
            trail.take(present, selected: ElementSelection([], of: key.type))
        }
        outcome.conflicts = trail.conflicts
        let wanted: JSONObject? = trail.corrected
        if obstacle == nil, !Self.isSame(wanted, trail.actual) {
            let correction: RecordVersion = version(with: wanted, like: stored.last)
            obstacle = self.obstacle(
                to: correction, over: outcome.current, stored, isAttributed: isAttributed)
            if obstacle == nil {
                outcome.correction = correction
                let all = ElementSelection([key.type], of: key.type)
                outcome.corrected = Set(
                    ElementTrail.changes(from: wanted, to: trail.actual, in: all))
            }
        }
        if let obstacle { outcome.conflicts = ["": obstacle] }
        return outcome
    }

    /// The archived versions that the cluster has had, and its own later ones, the oldest first. A replay may have set some aside.
    private func split(_ live: KeyHistory) -> (ArraySlice<RecordVersion>, [RecordVersion]) {
        func times(_ version: RecordVersion) -> Set<UTCTime> {
            Set([Authorship.Origin(version), version.authorship.origin].compactMap { $0?.time })
        }
        var later: [RecordVersion] = []
        for version in live.versions {
            let own: Set<UTCTime> = times(version)
            if let index = versions.lastIndex(where: { !own.isDisjoint(with: times($0)) }) {
                return (versions[...index], later)
            }
            if own.contains(where: { $0 < Authorship.Origin(versions[0]).time }) {
                return ([], later)
            }
            later.insert(version, at: 0)
        }
        let isCutOff: Bool = live.hasMore || live.compactedThrough >= versions[0].modRevision
        return (isCutOff ? versions[...] : [], later)
    }

    /// - Parameter last: the resource's last content, whose terms name its owner and its documents.
    private func version(with tree: JSONObject?, like last: Record?) -> RecordVersion {
        var version: RecordVersion = versions[versions.count - 1]
        (version.kind, version.isExpunge) = (.deletion, false)
        if let value = Self.value(tree), var record = last.map(RevertScan.asNewFHIRVersion) {
            (record.value, record.checksum) = (value, nil)
            version.kind = .put(record)
        }
        return version
    }

    /// Why a merged resource must not be written.
    private func obstacle(
        to correction: RecordVersion, over current: RecordVersion?, _ stored: [Record],
        isAttributed: Bool
    ) -> String? {
        let advice: String = "exclude its transactions without a type"
        let (wanted, present) = (Self.tree(correction), Self.tree(current))
        if stored.contains(where: { (try? JSONParser.parse($0.value))?.object == nil }) {
            return "one of its versions is not a resource; \(advice)"
        }
        if key.type == "Task", key.id.hasPrefix("eps-") {
            return "a prescription's steps are undone only whole; \(advice)"
        }
        if key.type == "Patient",
            wanted.flatMap(PatientIdentity.successor) != present.flatMap(PatientIdentity.successor)
        {
            return "the writes during a merge need a review; \(advice)"
        }
        if wanted != nil, Set(stored.map { DocumentObject.all(in: $0.terms).map(\.term) }).count > 1
        {
            return "its content in the document bucket has changed; \(advice)"
        }
        if !isAttributed, let current,
            case let lost = Protection.reasons(key: current.key, before: correction, after: current),
            !lost.isEmpty
        {
            return
                "the change may be an honest \(lost.names.joined(separator: " or ")); name its author in the exclusion"
        }
        func isValid(_ tree: JSONObject) -> Bool {
            Self.validator.validate(.object(tree), warnings: false).isValid
        }
        guard let wanted, let present, !isValid(wanted), isValid(present) else { return nil }
        return "the earlier values do not fit its other elements"
    }

    private static func value(_ tree: JSONObject?) -> Bytes? {
        tree.map { JSONValue.object($0).serialized() }
    }

    private static func isSame(_ a: JSONObject?, _ b: JSONObject?) -> Bool {
        JSONValue.isSame(a.map(JSONValue.object), b.map(JSONValue.object))
    }
}
