import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// A record that holds the resource that its key names.
///
/// Not every record does: key-value clients may write any terms under other keys, and earlier
/// releases and their backups let them write anything under a resource's key too.
package struct StoredResource: Sendable {
    package var record: Record
    package var key: ResourceKey
    package private(set) var tree: JSONObject

    /// nil if the key names no resource, or the value is not JSON of that type and id.
    ///
    /// - Throws: `fault` if the record is damaged, which must not look like a missing resource.
    package init?(_ record: Record) throws(FHIRFailure) {
        guard let key = ResourceKey(record.key) else { return nil }
        guard record.matchesChecksum else {
            throw FHIRFailure(
                .fault, .exception,
                "Revision \(record.modRevision) of this record is corrupt: it fails its checksum. An operator should run spinectl doctor"
            )
        }
        guard let tree = Resource.parse(record.value, as: key, revision: record.modRevision) else {
            return nil
        }
        self.record = record
        self.key = key
        self.tree = tree
    }

    /// The resource as clients get it.
    package var rendered: JSONValue {
        DocumentMarker.linking(
            KeptResource.rendered(tree, version: record.modRevision, timestamp: record.timestamp),
            terms: record.terms)
    }

    /// A version that is not a resource has replaced the resource, so it is shown as a deletion.
    package static func overwritten(_ record: Record) -> FHIRFailure {
        let key = String(decoding: record.key, as: UTF8.self)
        return FHIRFailure(
            .noLongerKept, .deleted,
            "Version \(record.modRevision) of \(key) was written through the key-value API and is "
                + "not this FHIR resource, so it counts as a deletion. PUT \(key) replaces it",
            version: record.modRevision)
    }
}

extension Resource {
    /// The resource as clients get it.
    package var rendered: JSONValue {
        DocumentMarker.linking(
            KeptResource.rendered(tree, version: record.modRevision, timestamp: record.timestamp),
            terms: record.terms)
    }
}
