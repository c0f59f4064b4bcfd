import Primitives
import RecordModel

/// The versions of a group with timestamps up to some time: all through one revision, and a few late ones above it.
package struct RevisionCut: Hashable, Sendable {
    /// Everything through it was applied by that time, and nothing after it.
    package var revision: Revision
    /// By key, the version above `revision` that was committed by that time. The key was locked in between, so it has
    /// no other.
    package var late: [Bytes: VersionPosition]

    package init(revision: Revision, late: [Bytes: VersionPosition] = [:]) {
        (self.revision, self.late) = (revision, late)
    }

    /// Ascending.
    package var lateRevisions: [Revision] { Set(late.values.map(\.revision)).sorted() }
    package var lastRevision: Revision { late.values.reduce(revision) { max($0, $1.revision) } }

    /// The revision at which to read the key.
    package func revision(of key: Bytes) -> Revision { late[key]?.revision ?? revision }

    /// Below a merge, two shards have used each revision. Compare with `revision(of:)` there.
    package func includes(_ other: Revision) -> Bool {
        other <= revision || late.values.contains { $0.revision == other }
    }
}
