import BackupRepository
import Primitives
import RecordModel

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

    /// Who has written one key in the second state.
    private struct Authors {
        /// Each author's last revision.
        private var revisions: [ArraySlice<UInt8>: Revision] = [:]
        /// The last revision by an author that the filter selects.
        private(set) var selected = Revision.none

        mutating func note(_ row: RowView, _ filter: ActorFilter) {
            if filter.includes(row) { selected = row.modRevision }
            if let actor = row.actor { revisions[Bytes(actor)[...]] = row.modRevision }
        }

        func names(after revision: Revision) -> [String] {
            revisions.filter { $0.value > revision }.sorted { $0.value > $1.value }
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
        for keyspace in Set((first.keyspaces + second.keyspaces).map(\.id)).sorted()
        where selection.includes(keyspace) {
            var groups: [String: Counts] = [:]
            let cursors = (try RowCursor(first, keyspace), try RowCursor(second, keyspace))
            var nextAuthors = Authors()
            var (a, done) = (try await cursors.0.nextKey(), 0)
            var b = try await cursors.1.nextKey { nextAuthors.note($0, selection.actors) }
            while let any = a ?? b {
                let order =
                    a.flatMap { a in b.map { compareBytes(a.key, $0.key) } } ?? (a == nil ? 1 : -1)
                let (left, right) = (order <= 0 ? a : nil, order >= 0 ? b : nil)
                let key = (left ?? right ?? any).key
                if order <= 0 { a = try await cursors.0.nextKey() }
                var authors = Authors()
                if order >= 0 {
                    swap(&authors, &nextAuthors)
                    b = try await cursors.1.nextKey { nextAuthors.note($0, selection.actors) }
                }
                let since = left?.modRevision ?? .none
                done += 1
                if done % 4_096 == 0 {
                    workspace.progress("comparing the keys of \(keyspace)", done, of: 0)
                }
                guard key.starts(with: selection.prefix),
                    left?.isDeletion == false || right?.isDeletion == false,
                    selection.actors.selectsAll || authors.selected > since
                else { continue }
                var name = Timeline.name(ofGroup: Timeline.group(of: key))
                if groups[name] == nil, groups.count >= Self.groupsMax { name = "(other)" }
                var group = groups[name] ?? Counts(keyspace: keyspace.name, group: name)
                defer { groups[name] = group }
                let (before, after) =
                    left?.encoded == right?.encoded
                    ? (nil, nil) : (try left?.record(), try right?.record())
                if haveSameContents(before, after) {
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
            counts += groups.values.sorted { $0.group < $1.group }
        }
    }
}

/// The keys and authors that a command looks at.
package struct RecordScope: Sendable {
    /// nil for all keyspaces.
    package var keyspace: KeyspaceID?
    package var prefix: Bytes
    package var actors = ActorFilter()

    package init(keyspace: KeyspaceID?, prefix: Bytes) {
        self.keyspace = keyspace
        self.prefix = prefix
    }

    package func includes(_ other: KeyspaceID) -> Bool { keyspace ?? other.whole == other.whole }

    /// Rejects a keyspace that none of the sources holds.
    package func check(_ sources: any RestoreSource...) throws(BackupProblem) {
        let shards = sources.map {
            Dictionary(grouping: $0.keyspaces.map(\.id).filter(includes), by: \.whole)
        }
        for (whole, parts) in shards[0]
        where shards.contains(where: { Set($0[whole] ?? parts) != Set(parts) }) {
            throw BackupProblem(
                .refused,
                "keyspace \(whole) was split or merged between the two times; compare times on one side of that"
            )
        }
        guard let keyspace, keyspace.isPlaced,
            !sources.contains(where: { $0.keyspaces.contains { $0.id.whole == keyspace } })
        else { return }
        throw BackupProblem(.missing, "the backup holds no keyspace \(keyspace) at that time")
    }
}

/// The FHIR layer's note of the HTTP method describes a version, and is no part of the contents.
let fhirMethodTerm = Bytes("_method".utf8)

func haveSameContents(_ a: Record?, _ b: Record?) -> Bool {
    a?.value == b?.value && a?.contentType == b?.contentType
        && a?.terms.filter { $0.name != fhirMethodTerm }
            == b?.terms.filter { $0.name != fhirMethodTerm }
}
