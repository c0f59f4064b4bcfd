import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Threading

/// The FHIR layer as a facade uses it during one request. Writes are validated, indexed, versioned and audited like
/// those of `/fhir`.
package struct ResourceStore: Sendable {
    /// Changes that are applied together, and only if all conditions hold.
    package struct Changes: Sendable {
        fileprivate var writes = WriteSet(keepsAttachmentURLs: true)

        package init() {}

        /// - Parameter method: `POST`, `PUT` or `PATCH`, for the resource's history.
        package mutating func put(_ resource: JSONValue, type: String, id: String, method: String)
            throws(FHIRFailure)
        {
            writes.resources.append(
                try KeptResource(
                    resource, type: type, id: id, method: .init(rawValue: method) ?? .put))
        }

        package mutating func delete(_ key: Bytes) { writes.deletions.append(key) }

        /// Writes a record that is not a resource. Its key must start with `$`.
        package mutating func put(record key: Bytes, _ value: JSONValue) {
            precondition(key.first == UInt8(ascii: "$"), "a facade's record has a resource's key")
            writes.records.append(PutRequest(key: key, value: value.serialized()))
        }

        /// - Parameter version: nil if the key must not exist.
        package mutating func require(_ key: Bytes, at version: Revision?) {
            writes.compares += (version.map(Precondition.version) ?? .absent).compares(key)
        }

        /// No key under the prefix may have been put after the revision.
        package mutating func require(prefix: Bytes, unchangedSince revision: Revision) {
            writes.compares.append(
                Compare(
                    range: .prefix(prefix), relation: .less, target: .modRevision(revision.next)))
        }
    }

    let service: FHIRService
    /// The URL of `/fhir`.
    let base: String

    /// Microseconds since 1970, by this node's clock.
    package var now: UInt64 { wallClockMicroseconds() }

    /// A FHIR id that is never returned twice.
    package func newID() -> String { service.newID() }

    /// The same for a resource that is filed under an NHS number.
    package func newID(prefix: String, for number: String) -> String {
        let id = prefix + service.newID()
        return service.settings.partitioned.map {
            $0.layout.id(like: id, in: $0.layout.home(of: number))
        } ?? id
    }

    /// Runs `body` on the newest state, after one read-index round. It may be run twice.
    ///
    /// - Throws: what `body` throws, with the errors of the search and the store as `FHIRFailure`.
    package func read<Value: Sendable>(_ body: @escaping @Sendable (SearchView) throws -> Value)
        async throws -> Value
    {
        try await service.withView(base: base) { view -> Result<Value, any Error> in
            do {
                return .success(try body(view))
            } catch  where !(error is SearchError || error is RecordReadFailure) {
                return .failure(error)
            }
        }.get()
    }

    /// Notes for the audit log that the response discloses a resource.
    package func noteRead(_ resource: Resource) { service.audit?.noteRead(resource) }

    /// - Returns: the version of all that was written; nil if a condition failed and nothing was.
    package func commit(_ changes: Changes) async throws(FHIRFailure) -> Revision? {
        let committed = try await service.commit(
            changes.writes, FHIRRequest(method: .post, route: .base, base: base))
        return committed.succeeded ? committed.applied.revision : nil
    }
}
