import AccessModel
import Primitives
import RecordModel

/// The reads that a reconciliation makes in a cluster. All of them are linearizable.
///
/// A *group* is a partition of a FHIR base, or else a whole keyspace.
package protocol ReconciledCluster {
    func survey() async throws -> ClusterSurvey

    /// The first keys of a range, in order.
    ///
    /// - Parameter end: exclusive; nil for none.
    func keys(in group: KeyspaceID, from start: Bytes, before end: Bytes?) async throws -> KeyPage

    /// One for each key, with up to `limit` versions.
    func histories(of keys: [Bytes], in group: KeyspaceID, limit: Int) async throws -> [KeyHistory]

    /// Visits at least the administrative entries of the audit log since a time.
    ///
    /// - Returns: false if the caller may not read the log.
    func readAuditLog(since: UTCTime, _ visit: @escaping (AuditEntry) -> Void) async throws -> Bool
}

/// The keyspaces and the administrative state of a cluster.
package struct ClusterSurvey: Sendable {
    package struct Group: Sendable {
        package var id: KeyspaceID
        /// nil if the group has several shards.
        package var revision: Revision?
        /// Of the rows that a restore has loaded, if nothing has been written since.
        package var restoredDigest: LogicalDigest?
        package var retention: Retention?

        package init(_ id: KeyspaceID, revision: Revision? = nil, retention: Retention? = nil) {
            (self.id, self.revision, self.retention) = (id, revision, retention)
        }
    }

    /// Without `system`, and without the groups that wait for a restore.
    package var groups: [Group]
    /// nil if the cluster stores none.
    package var settings: [String: String]?
    /// nil if the caller may not read it.
    package var policy: Policy?
    /// The limits of the survey, as sentences.
    package var notes: [String] = []

    package init(groups: [Group], settings: [String: String]? = nil, policy: Policy? = nil) {
        (self.groups, self.settings, self.policy) = (groups, settings, policy)
    }

    func groups(of keyspace: KeyspaceID) -> [KeyspaceID] {
        groups.map(\.id).filter { $0.whole == keyspace }
    }
}

package struct KeyPage: Sendable {
    package var keys: [(key: Bytes, revision: Revision)]
    package var hasMore: Bool

    package init(_ keys: [(key: Bytes, revision: Revision)], hasMore: Bool) {
        (self.keys, self.hasMore) = (keys, hasMore)
    }
}

package struct KeyHistory: Sendable {
    /// The newest first, with the marks of reverts and replays in their actors.
    package var versions: [RecordVersion]
    package var hasMore: Bool
    /// Versions that were replaced or deleted up to this revision may be gone.
    package var compactedThrough: Revision

    package init(_ versions: [RecordVersion], hasMore: Bool, compactedThrough: Revision) {
        (self.versions, self.hasMore, self.compactedThrough) = (versions, hasMore, compactedThrough)
    }
}
