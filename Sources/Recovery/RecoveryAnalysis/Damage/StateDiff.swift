import FHIRCore
import FHIRSearch
import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// How the live records of two states differ.
package struct StateDiff: Sendable {
    private static let groupsMax = 200

    package enum Change: String, Encodable, Sendable { case added, changed, removed }

    package struct Counts: Encodable, Sendable {
        package var keyspace: String
        package var group: String
        package var added = 0
        package var changed = 0
        package var removed = 0
        package var unchanged = 0
    }

    package struct Difference: Sendable {
        package var keyspace: KeyspaceID
        package var change: Change
        /// The record in the first and in the second state.
        package var before: Record?
        package var after: Record?
        /// The authors of the versions that only the second state has, the latest first.
        package var actors: [String]
    }

    /// Orders the versions of a key. The time comes first, because a keyspace that is created again may repeat revisions.
    private struct Position: Comparable {
        var microseconds: UInt64 = 0
        var revision = Revision.none

        init(_ row: RowView? = nil) {
            if let row { (microseconds, revision) = (row.microseconds, row.modRevision) }
        }

        static func < (a: Self, b: Self) -> Bool {
            (a.microseconds, a.revision) < (b.microseconds, b.revision)
        }
    }

    /// Who has written one key in the second state.
    private struct Authors {
        /// Each author's last version.
        private var positions: [ArraySlice<UInt8>: Position] = [:]
        /// The last version by an author that the filter selects.
        private(set) var selected = Position()

        mutating func note(_ row: RowView, _ filter: ActorFilter) {
            if filter.includes(row.actor) { selected = Position(row) }
            if let actor = row.actor { positions[Bytes(actor)[...]] = Position(row) }
        }

        func names(after position: Position) -> [String] {
            positions.filter { $0.value > position }.sorted { $0.value > $1.value }
                .map { String(decoding: $0.key, as: UTF8.self) }
        }
    }

    package private(set) var counts: [Counts] = []

    /// A record that was written again with the same contents is unchanged. With actors in the selection, only
    /// records that one of them has written since the first state are counted.
    ///
    /// - Parameter each: receives every difference.
    package init(
        _ first: any RestoreSource, _ second: any RestoreSource, selection: RecordScope,
        workspace: Workspace,
        each: (Difference) -> Void
    ) async throws {
        try selection.check(first, second)
        for keyspace in try Self.recreated(first, second) where selection.includes(keyspace) {
            workspace.warn(
                "keyspace \(keyspace) was deleted and created again between the two moments; its records are compared by their contents"
            )
        }
        for keyspace in Set((first.keyspaces + second.keyspaces).map(\.id.whole)).sorted()
        where selection.includes(keyspace) {
            var groups: [String: Counts] = [:]
            for part in try Self.parts(of: keyspace, first, second) {
                let cursors = (
                    try KeyspaceRows(part, of: first).cursor(),
                    try KeyspaceRows(part, of: second).cursor()
                )
                var nextAuthors = Authors()
                var (a, done) = (try await cursors.0.nextKey(), 0)
                var b = try await cursors.1.nextKey { nextAuthors.note($0, selection.actors) }
                while let any = a ?? b {
                    let order =
                        a.flatMap { a in b.map { compareBytes(a.key, $0.key) } }
                        ?? (a == nil ? 1 : -1)
                    let (left, right) = (order <= 0 ? a : nil, order >= 0 ? b : nil)
                    let key = (left ?? right ?? any).key
                    if order <= 0 { a = try await cursors.0.nextKey() }
                    var authors = Authors()
                    if order >= 0 {
                        swap(&authors, &nextAuthors)
                        b = try await cursors.1.nextKey { nextAuthors.note($0, selection.actors) }
                    }
                    let since = Position(left)
                    done += 1
                    if done % 4_096 == 0 {
                        workspace.progress("comparing the keys of \(keyspace)", done, of: 0)
                    }
                    guard key.starts(with: selection.prefix), !part.isBookkeeping(key),
                        left?.isDeletion == false || right?.isDeletion == false,
                        // A key without any version went with its keyspace or its history, and has no author.
                        selection.actors.selectsAll || authors.selected > since
                            || right == nil && selection.actors.includes(nil)
                    else { continue }
                    var name = Timeline.name(ofGroup: Timeline.group(of: key))
                    if groups[name] == nil, groups.count >= Self.groupsMax { name = "(other)" }
                    var group = groups[name] ?? Counts(keyspace: keyspace.name, group: name)
                    defer { groups[name] = group }
                    let (before, after) =
                        left?.encoded == right?.encoded
                        ? (nil, nil) : (try left?.record(), try right?.record())
                    if haveSameContents(before, after, in: keyspace) {
                        group.unchanged += 1
                        continue
                    }
                    let change: Change = before == nil ? .added : after == nil ? .removed : .changed
                    switch change {
                    case .added: group.added += 1
                    case .removed: group.removed += 1
                    case .changed: group.changed += 1
                    }
                    each(
                        Difference(
                            keyspace: keyspace, change: change, before: before, after: after,
                            actors: authors.names(after: since)))
                }
            }
            counts += groups.values.sorted { $0.group < $1.group }
        }
    }

    /// The parts to compare one by one. A key never changes its partition within one incarnation.
    private static func parts(of keyspace: KeyspaceID, _ sources: any RestoreSource...) throws
        -> [KeyspaceID]
    {
        let found = try sources.compactMap {
            try WholeKeyspace.all(in: $0).first { $0.id == keyspace }
        }
        guard !keyspace.isFHIR || Set(found.map { $0.map?.identity }).count <= 1 else {
            throw BackupProblem(
                .refused,
                "the partitions of \(keyspace) cannot be compared with another keyspace of that name; choose other moments, or another --keyspace"
            )
        }
        return found.first?.orderedParts.map(\.id) ?? []
    }

    /// The names that stand for different keyspaces in two states of one cluster.
    private static func recreated(_ first: any RestoreSource, _ second: any RestoreSource) throws
        -> [KeyspaceID]
    {
        guard let first = first as? ChainSource, let second = second as? ChainSource,
            first.cluster == second.cluster
        else { return [] }
        let later = try WholeKeyspace.all(in: second)
        return try WholeKeyspace.all(in: first).filter { old in
            later.contains { $0.id == old.id && $0.identity(in: second) != old.identity(in: first) }
        }.map(\.id)
    }
}

/// The keys and authors that a command looks at.
package struct RecordScope: Sendable {
    /// nil for all keyspaces.
    package var keyspace: KeyspaceID?
    package var prefix: Bytes
    package var actors = ActorFilter()
    /// For a revert: treat each record by itself, also in a transaction across groups.
    package var allowsPartialTransactions = false
    /// For a revert: undo every transaction whole or not at all.
    package var requiresWholeTransactions = false

    package init(keyspace: KeyspaceID?, prefix: Bytes) {
        self.keyspace = keyspace
        self.prefix = prefix
    }

    package func includes(_ other: KeyspaceID) -> Bool { keyspace ?? other.whole == other.whole }

    /// Never shards, but each partition of a FHIR base.
    package func keyspaces(of source: any RestoreSource) -> [KeyspaceID] {
        var seen: Set<KeyspaceID> = []
        return source.keyspaces.map(\.id.orderedPart).filter {
            includes($0) && seen.insert($0).inserted
        }
    }

    /// Rejects a keyspace that none of the sources holds.
    package func check(_ sources: any RestoreSource...) throws(BackupProblem) {
        guard let keyspace, keyspace.isPlaced,
            !sources.contains(where: { $0.keyspaces.contains { $0.id.whole == keyspace } })
        else { return }
        throw BackupProblem(.missing, "the backup holds no keyspace \(keyspace) at that time")
    }
}

/// The FHIR layer's note of the HTTP method describes a version, and is no part of the contents.
package let fhirMethodTerm = Bytes("_method".utf8)

package /// A resource's derived terms depend on the cluster level at which its version was written.
    func haveSameContents(_ a: Record?, _ b: Record?, in keyspace: KeyspaceID) -> Bool
{
    func terms(_ record: Record) -> [IndexTerm] {
        let isResource: Bool = keyspace.isFHIR && ResourceKey(record.key) != nil
        return record.terms.filter {
            $0.name != fhirMethodTerm && !(isResource && RecordTerms.isDerived($0, of: record.key))
        }
    }
    return a?.value == b?.value && a?.contentType == b?.contentType && a.map(terms) == b.map(terms)
}
