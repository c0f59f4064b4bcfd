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
        let text: Bytes = record.value
        // A Subscription's secrets are masked.
        guard type != "Subscription", let stored = Resource.index(of: text, type: type, id: id),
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
