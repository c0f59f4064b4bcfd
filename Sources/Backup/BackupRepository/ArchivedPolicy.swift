import Primitives

/// Users and roles as a backup holds them. A backup has them only if authentication was on.
package struct ArchivedPolicy: Sendable {
    /// What a manifest says about them in clear text.
    package struct Summary: Codable, Hashable, Sendable {
        /// etcd's auth revision, which every change raises.
        package var revision: UInt64
        /// Of a segment that includes the policy: when its record was written.
        package var changed: UTCTime?
        /// False if an earlier manifest has this revision.
        package var isIncluded: Bool
    }

    /// The key of the policy in the `system` keyspace (docs/formats/access.md).
    package static let recordKey = Bytes("auth/policy".utf8)

    package var revision: UInt64
    package var changed: UTCTime?
    /// The encoding of `Policy.withoutCredentials`.
    package var encoded: Bytes

    package init(revision: UInt64, changed: UTCTime? = nil, encoded: Bytes) {
        self.revision = revision
        self.changed = changed
        self.encoded = encoded
    }
}
