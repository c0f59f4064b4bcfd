import struct Foundation.Data
import WireProtocol

/// A condition of a write on records that it need not change. It needs permission to read them.
public struct SpineCheck: Hashable, Sendable {
    var wire = Spine_V1_Check()

    /// The record was last written at this revision, or for 0 does not exist.
    public static func key(_ key: [UInt8], modRevision: Int64) -> SpineCheck {
        let record = KeyValue(
            key: key, value: [], createRevision: 0, modRevision: modRevision, version: 0)
        return keys(.key(key), are: modRevision == 0 ? [] : [record])
    }

    /// The selection holds exactly these records, each at its `modRevision`.
    public static func keys(_ keys: KeySelection, are records: [KeyValue]) -> SpineCheck {
        var check = SpineCheck(expecting: records)
        (check.wire.key, check.wire.rangeEnd) = (Data(keys.key), Data(keys.rangeEnd))
        return check
    }

    /// Exactly these records have a matching term, each at its `modRevision`.
    public static func matches(of match: SpineTermMatch, are records: [KeyValue]) -> SpineCheck {
        var check = SpineCheck(expecting: records)
        check.wire.term = Spine_V1_TermMatch(match)
        return check
    }

    private init(expecting records: [KeyValue]) {
        wire.expected = records.map { record in
            var version = Spine_V1_ExpectedVersion()
            (version.key, version.modRevision) = (Data(record.key), record.modRevision)
            return version
        }
    }
}
