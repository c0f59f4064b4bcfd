import OutgoingHTTP
import Primitives

/// One version of an object, or a delete marker.
package struct ObjectVersion: Hashable, Sendable {
    package var key: String
    /// nil where the store has no versions.
    package var id: String?
    /// By the store's clock, rounded up to the end of the unit that the store reports.
    package var stored: UTCTime
    package var bytes: Int
    package var isDeleteMarker: Bool
    /// S3 dates and orders a multipart upload by its start, so its contents may be much newer than `stored`.
    package var isMultipart: Bool
    /// Its storage class may keep it from being read. `ObjectStore.size` tells.
    package var mayBeArchived = false

    package init(
        key: String, id: String?, stored: UTCTime, bytes: Int, isDeleteMarker: Bool,
        isMultipart: Bool = false
    ) {
        self.key = key
        self.id = id
        // S3 truncates to seconds. Rounding up keeps an object from seeming older than it is.
        let units: [Int64] = [1_000_000, 1_000]
        let unit = units.first(where: { Int64(stored.microseconds) % $0 == 0 }) ?? 1
        self.stored = stored.adding(microseconds: unit - 1)
        self.bytes = bytes
        self.isDeleteMarker = isDeleteMarker
        self.isMultipart = isMultipart
    }
}

extension [ObjectVersion] {
    /// One key's versions without the delete markers, the most likely original first: the oldest, with multipart
    /// uploads last. `ObjectStore.create` never makes one.
    package var originalFirst: [ObjectVersion] {
        filter { !$0.isDeleteMarker && !$0.isMultipart } + filter(\.isMultipart)
    }
}

/// S3 Object Lock retention.
package struct ObjectLock: Hashable, Sendable {
    package enum Mode: String, Codable, Sendable {
        /// Nobody can delete the version or shorten its retention.
        case compliance
        /// A principal with `s3:BypassGovernanceRetention` can.
        case governance
    }

    package var mode: Mode
    package var until: UTCTime

    package init(mode: Mode, until: UTCTime) {
        self.mode = mode
        self.until = until
    }
}

/// The store could not be reached, or refused a request.
package struct ObjectStoreError: Error, Equatable, Sendable, CustomStringConvertible {
    package var description: String

    package init(_ description: String) { self.description = description }
}

package enum ObjectContent: Equatable, Sendable {
    case bytes(Bytes)
    case missing
    case tooLarge
    /// The store has this version and refuses it, with this message. Other objects may be readable.
    case unreadable(String)
}

/// A flat namespace of objects that are never modified. Keys are `folder/name`.
package protocol ObjectStore: Sendable, CustomStringConvertible {
    /// False if a key can never have more than one version.
    var hasVersions: Bool { get }

    /// Durable when it returns.
    ///
    /// - Returns: false if the key has a current version, which is left alone.
    func create(_ key: String, _ bytes: Bytes, lock: ObjectLock?) async throws -> Bool

    /// Calls `body` for each key with this prefix in ascending order, with all its versions, oldest first.
    ///
    /// - Parameter after: only keys above this one.
    func list(
        prefix: String, after: String?, _ body: ([ObjectVersion]) async throws -> Void
    ) async throws

    /// Oldest first.
    func versions(of key: String) async throws -> [ObjectVersion]

    /// - Parameter version: nil reads the current one.
    func read(_ key: String, version: String?, limit: Int) async throws -> ObjectContent

    /// Of the current version, without reading it; nil if there is none, or it may be unreadable.
    func size(of key: String) async throws -> Int?

    func supportsLocks() async throws -> Bool
    func lock(of version: ObjectVersion) async throws -> ObjectLock?
    /// Never shortens a lock.
    ///
    /// - Returns: false if the version is gone or denied, or its lock has another mode and so cannot become this one.
    func extendLock(of version: ObjectVersion, to lock: ObjectLock) async throws -> Bool
    /// - Returns: nil if the caller is not permitted to know.
    func hasLegalHold(_ version: ObjectVersion) async throws -> Bool?

    /// Removes one version for good.
    func delete(_ version: ObjectVersion) async throws

    /// The same store, with another policy for requests that fail.
    func retrying(_ policy: RetryPolicy) -> any ObjectStore
}

private struct ListingEnded: Error {}

extension ObjectStore {
    package func retrying(_ policy: RetryPolicy) -> any ObjectStore { self }

    /// For a store without locks.
    package func extendLock(of version: ObjectVersion, to lock: ObjectLock) async throws -> Bool {
        true
    }

    /// Like `list`, but ends once `body` returns false.
    package func list(
        prefix: String, after: String?, while body: ([ObjectVersion]) async throws -> Bool
    ) async throws {
        do {
            try await list(prefix: prefix, after: after) {
                if try await !body($0) { throw ListingEnded() }
            }
        } catch is ListingEnded {}
    }

    package func versions(of key: String) async throws -> [ObjectVersion] {
        var versions: [ObjectVersion] = []
        try await list(prefix: key, after: nil) { versions += $0.filter { $0.key == key } }
        return versions
    }
}
