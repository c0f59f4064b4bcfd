import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Renders a stored resource by inserting its version into the stored text, which saves parsing and serialising it.
package enum StoredText {
    /// The bytes of `KeptResource.rendered(record).serialized()`. nil if the record needs more than the insertion, or is
    /// not the resource: the caller then parses it.
    package static func rendered(_ record: Record, type: String, id: String) -> [UInt8]? {
        rendered(record, index: Resource.index(of: record.value, type: type, id: id))
    }

    /// Returns the bytes of `resource.rendered.serialized()`, or nil if they need more than the insertion.
    package static func rendered(_ resource: Resource) -> [UInt8]? {
        guard let index = resource.index else {
            return rendered(resource.record, type: resource.key.type, id: resource.key.id)
        }
        return rendered(resource.record, index: index)
    }

    private static func rendered(_ record: Record, index: CompactJSON?) -> [UInt8]? {
        let text: Bytes = record.value
        // The markers of documents get links.
        guard let stored = index, !StoredDocument.areNamed(in: record.terms),
            record.matchesChecksum
        else { return nil }

        let instant: String = Moment.instant(microseconds: record.timestamp.microseconds)
        let version: String =
            #""versionId":"\#(record.modRevision.rawValue)","lastUpdated":"\#(instant)""#
        let insertion: (offset: Int, text: String)? = stored.read { resource in
            guard let meta = resource["meta"] else {
                return resource["id"].map { ($0.range.upperBound, #","meta":{\#(version)}"#) }
            }
            guard meta.isObject, meta["versionId"] == nil, meta["lastUpdated"] == nil else {
                return nil
            }
            let isEmpty: Bool = meta.range.count == "{}".utf8.count
            return (meta.range.lowerBound + 1, isEmpty ? version : version + ",")
        }
        guard let (offset, inserted) = insertion else { return nil }
        var rendered: [UInt8] = []
        rendered.reserveCapacity(text.count + inserted.utf8.count)
        rendered += text[..<offset]
        rendered += inserted.utf8
        rendered += text[offset...]
        return rendered
    }
}
