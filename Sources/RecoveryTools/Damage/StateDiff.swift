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

    package private(set) var counts: [Counts] = []

    /// A record that was written again with the same contents is unchanged.
    ///
    /// - Parameter each: receives every difference, with the record in the first and the second state.
    package init(
        _ first: any RestoreSource, _ second: any RestoreSource, selection: RecordScope,
        workspace: Workspace,
        each: (KeyspaceID, Change, Record?, Record?) -> Void
    ) async throws {
        for keyspace in Set((first.keyspaces + second.keyspaces).map(\.id)).sorted()
        where selection.includes(keyspace) {
            var groups: [String: Counts] = [:]
            let cursors = (try RowCursor(first, keyspace), try RowCursor(second, keyspace))
            var (a, b, done) = (try await cursors.0.nextKey(), try await cursors.1.nextKey(), 0)
            while let any = a ?? b {
                let order =
                    a.flatMap { a in b.map { compareBytes(a.key, $0.key) } } ?? (a == nil ? 1 : -1)
                let (left, right) = (order <= 0 ? a : nil, order >= 0 ? b : nil)
                let key = (left ?? right ?? any).key
                if order <= 0 { a = try await cursors.0.nextKey() }
                if order >= 0 { b = try await cursors.1.nextKey() }
                done += 1
                if done % 4_096 == 0 {
                    workspace.progress("comparing the keys of \(keyspace)", done, of: 0)
                }
                guard key.starts(with: selection.prefix),
                    left?.isDeletion == false || right?.isDeletion == false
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
                each(keyspace, change, before, after)
            }
            counts += groups.values.sorted { $0.group < $1.group }
        }
    }
}

/// The keys that a command looks at.
package struct RecordScope: Sendable {
    /// nil for all keyspaces.
    package var keyspace: KeyspaceID?
    package var prefix: Bytes

    package init(keyspace: KeyspaceID?, prefix: Bytes) {
        self.keyspace = keyspace
        self.prefix = prefix
    }

    func includes(_ other: KeyspaceID) -> Bool { keyspace ?? other == other }
}

/// The FHIR layer's note of the HTTP method describes a version, and is no part of the contents.
let fhirMethodTerm = Bytes("_method".utf8)

func haveSameContents(_ a: Record?, _ b: Record?) -> Bool {
    a?.value == b?.value && a?.contentType == b?.contentType
        && a?.terms.filter { $0.name != fhirMethodTerm }
            == b?.terms.filter { $0.name != fhirMethodTerm }
}
