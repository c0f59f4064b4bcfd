import FHIRCore
import JSON
import Primitives
import RecordModel

/// Renders a stored resource by inserting its version into the stored text, which saves parsing and serialising it.
package enum StoredText {
    /// The bytes of `KeptResource.rendered(record).serialized()`. nil if the record needs more than the insertion, or is
    /// not the resource: the caller then parses it.
    package static func rendered(_ record: Record, type: String, id: String) -> [UInt8]? {
        let text: Bytes = record.value
        func find(_ name: String, in members: [CompactJSON.Member]) -> Range<Int>? {
            members.first { text[$0.name].elementsEqual(name.utf8) }?.value
        }
        func isString(_ range: Range<Int>, _ expected: String) -> Bool {
            text[range.lowerBound] == UInt8(ascii: "\"")
                && text[range].dropFirst().dropLast().elementsEqual(expected.utf8)
        }
        // A Subscription's secrets are masked.
        guard type != "Subscription", let members = CompactJSON.members(of: text, in: text.indices),
            let named = find("resourceType", in: members), isString(named, type),
            let ownID = find("id", in: members), isString(ownID, id),
            !ReferenceResolver.mayHaveOwnVersion(text), record.matchesChecksum
        else { return nil }

        let instant: String = Moment.instant(microseconds: record.timestamp.microseconds)
        let version: String =
            #""versionId":"\#(record.modRevision.rawValue)","lastUpdated":"\#(instant)""#
        let (offset, inserted): (Int, String)
        if let meta = find("meta", in: members) {
            guard let stored = CompactJSON.members(of: text, in: meta),
                find("versionId", in: stored) == nil, find("lastUpdated", in: stored) == nil
            else { return nil }
            (offset, inserted) = (meta.lowerBound + 1, stored.isEmpty ? version : version + ",")
        } else {
            (offset, inserted) = (ownID.upperBound, #","meta":{\#(version)}"#)
        }
        var rendered: [UInt8] = []
        rendered.reserveCapacity(text.count + inserted.utf8.count)
        rendered += text[..<offset]
        rendered += inserted.utf8
        rendered += text[offset...]
        return rendered
    }
}
