import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRestore

/// The directory of organisations as it would be without the excluded imports.
///
/// Every import rewrites all records of its list, and so carries the earlier imports' rows forward. This follows each
/// organisation by itself instead: it has the row from the last honest import that changed it.
///
/// A list that needs an honest version which does not parse is not merged. Its honest imports then conflict with the
/// excluded ones like any other writes, and are listed for review.
struct DirectoryMerge {
    private struct Place: Hashable {
        var base: KeyspaceID
        var key: Bytes
    }

    private struct Entry: Hashable {
        var place: Place
        var name: String
        var value: String?
    }

    /// `OrganisationList.entries`, from the record's first excluded version on.
    private var intended: [Place: [String: String]] = [:]
    /// For each excluded entry, the intended one of its time. An earlier revert may have brought the first back.
    private var replaced: [Entry: String?] = [:]
    /// Their `intended` entries lack those of an honest version that does not parse.
    private var unknown: Set<Place> = []

    fileprivate mutating func take(
        _ version: RecordVersion, after previous: RecordVersion?, in base: KeyspaceID,
        isExcluded: Bool
    ) {
        let place = Place(base: base, key: version.key)
        guard isExcluded || intended[place] != nil else { return }
        let before: [String: String]? = OrganisationList.entries(in: previous?.content?.value)
        let after: [String: String]? = OrganisationList.entries(in: version.content?.value)
        if before == nil && intended[place] == nil || after == nil && !isExcluded {
            unknown.insert(place)
        } else if before == nil, !isExcluded, version.authorship.kind != .revert,
            unknown.remove(place) != nil
        {
            // An import into a damaged list carries nothing forward.
            intended[place] = [:]
        }
        let (old, new): ([String: String], [String: String]) = (before ?? [:], after ?? [:])
        var entries: [String: String] = intended[place] ?? old
        for name in Set(old.keys).union(new.keys) where old[name] != new[name] {
            let entry = Entry(place: place, name: name, value: new[name])
            if isExcluded {
                replaced[entry] = .some(entries[name])
            } else if version.authorship.kind == .revert, let honest = replaced[entry] {
                entries[name] = honest
            } else {
                entries[name] = new[name]
            }
        }
        intended[place] = entries
    }

    /// The intended values of a list's records, by key; none if it has no organisation, and nil if they are unknown.
    ///
    /// - Parameter stored: the value of a record that no excluded write has changed.
    fileprivate func values(
        of kind: Organisation.Kind, in base: KeyspaceID, stored: (Bytes) -> Bytes?
    ) -> [Bytes: Bytes]? {
        let list = OrganisationList(kind) { (key: Bytes) -> [String: String]? in
            let place = Place(base: base, key: key)
            return unknown.contains(place)
                ? nil : intended[place] ?? OrganisationList.entries(in: stored(key))
        }
        guard let list else { return nil }
        guard !list.organisations.isEmpty else { return [:] }
        return Dictionary(uniqueKeysWithValues: list.records.map { ($0, $1.serialized()) })
    }

    /// Takes a replay's transactions in order, and gives each honest import as if the excluded ones had not preceded it.
    mutating func rebased(
        _ transaction: ArchivedTransaction, isExcluded: @autoclosure () -> Bool
    ) -> ArchivedTransaction {
        let base: KeyspaceID = transaction.keyspace.whole
        guard base.isFHIR else { return transaction }
        var own: [Bytes: Int] = [:]
        for (index, change) in transaction.changes.enumerated()
        where change.after.key.starts(with: OrganisationList.keyPrefix) {
            own[change.after.key] = index
        }
        guard !own.isEmpty else { return transaction }
        let (earlier, changes, isExcluded) = (self, transaction.changes, isExcluded())
        for change in own.values.map({ changes[$0] }) {
            take(change.after, after: change.before, in: base, isExcluded: isExcluded)
        }
        var rebased: ArchivedTransaction = transaction
        for kind in Organisation.Kind.allCases where !isExcluded {
            let keys: [Bytes] = OrganisationList(kind).keys
            guard keys.allSatisfy({ own[$0] != nil }),
                keys.contains(where: { intended[Place(base: base, key: $0)] != nil })
            else { continue }
            let old: [Bytes: Bytes]? = earlier.values(of: kind, in: base) {
                own[$0].flatMap { changes[$0].before?.content?.value }
            }
            let new: [Bytes: Bytes]? = values(of: kind, in: base) {
                own[$0].flatMap { changes[$0].after.content?.value }
            }
            guard let old, let new else { continue }
            for (key, value) in new {
                guard let index = own[key], let record = changes[index].after.content else {
                    continue
                }
                rebased.changes[index].after.kind = .put(record.with(value))
                if let value = old[key] {
                    let before: Record = changes[index].before?.content ?? record
                    rebased.changes[index].before?.kind = .put(before.with(value))
                } else {
                    rebased.changes[index].before = nil
                }
            }
        }
        return rebased
    }
}

/// A revert's steps for the lists in which an honest import follows an excluded one.
struct DirectoryRevert {
    /// What the versions of one record have shown.
    private struct History {
        var previous, newest: RecordVersion?
        var record: Record?
        var hasExcluded: Bool = false
        var isBuiltOn: Bool = false
    }

    /// By base and key, the record to write and the revision that it replaces.
    private var writes: [KeyspaceID: [Bytes: (record: Record, expected: Int64)]] = [:]

    init() {}

    @inline(never) init(
        of source: any RestoreSource, in scope: RecordScope, undone: RevertSelection
    )
        async throws
    {
        let prefix: Bytes = OrganisationList.keyPrefix
        guard prefix.starts(with: scope.prefix) else { return }
        var (merge, found) = (DirectoryMerge(), [KeyspaceID: [Bytes: History]]())
        for group in source.keyspaces
        where group.id.isFHIR && scope.keyspace ?? group.id.whole == group.id.whole {
            let base: KeyspaceID = group.id.whole
            let rows = RowCursor(try source.rows(of: group.id, skippingThrough: prefix))
            while let row = try await rows.next() {
                if row.key.lexicographicallyPrecedes(prefix) { continue }
                guard row.key.starts(with: prefix) else { break }
                let version: RecordVersion = try row.decoded()
                let isExcluded: Bool =
                    try row.modRevision > group.restoredThrough
                    && undone.includes(row, in: group.id)
                var history: History = found[base]?[version.key] ?? History()
                merge.take(version, after: history.newest, in: base, isExcluded: isExcluded)
                if history.hasExcluded, !isExcluded, version.authorship.kind != .revert {
                    history.isBuiltOn = true
                }
                history.hasExcluded = history.hasExcluded || isExcluded
                (history.previous, history.newest) = (history.newest, version)
                history.record = version.content ?? history.record
                found[base, default: [:]][version.key] = history
            }
        }
        for (base, histories) in found {
            // Without a step for its head, a list would no longer match its checksum.
            for kind in Organisation.Kind.allCases where histories[kind.headKey]?.isBuiltOn == true
            {
                let values: [Bytes: Bytes]? = merge.values(of: kind, in: base) {
                    histories[$0]?.newest?.content?.value
                }
                for (key, value) in values ?? [:] {
                    guard let history = histories[key], let record = history.record else {
                        continue
                    }
                    // The plan's hash must outlast the write.
                    let isDone: Bool =
                        history.newest?.authorship.kind == .revert
                        && history.newest?.content?.value == value
                    let replaced: Record? = (isDone ? history.previous : history.newest)?.content
                    writes[base, default: [:]][key] = (
                        (replaced ?? record).with(value), replaced?.modRevision.rawValue ?? 0
                    )
                }
            }
        }
    }

    /// Any other step is returned as it is.
    func merged(_ step: RevertPlan.Step) -> RevertPlan.Step {
        guard let (record, expected) = writes[step.keyspace.whole]?[step.key] else { return step }
        var merged = RevertPlan.Step(
            keyspace: step.keyspace, key: step.key, action: .restore, expected: expected,
            earlier: record)
        (merged.run, merged.archived) = (step.run, step.archived)
        return merged
    }
}

extension Record {
    fileprivate func with(_ value: Bytes) -> Record {
        var record: Record = self
        (record.value, record.checksum) = (value, nil)
        return record
    }
}
