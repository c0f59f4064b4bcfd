import Primitives
import RecordModel
import RecordStore

/// What the retention of the NHS's services writes, for the server and the recovery tools (docs/formats/fhir-records.md).
package enum RetentionRecords {
    package static let author = "spine:retention"
    /// The stored actor of its versions. No caller can have it, because it has a control character.
    package static let actor = retentionActor

    package static let notePrefix = Bytes("$recent/".utf8)
    package static let batchPrefix = Bytes("$removing/".utf8)
    package static let erasurePrefix = Bytes("$erased/".utf8)
    package static let spentPrefix = Bytes("$spent/".utf8)

    /// It exists once retention has removed the resource, so that its service never uses the id again.
    package static func spentKey(_ id: String) -> Bytes { spentPrefix + id.utf8 }

    /// The record is erased within hours or days, and is never part of a client's transaction.
    package static func isShortLived(_ key: some Collection<UInt8>) -> Bool {
        key.starts(with: notePrefix) || key.starts(with: batchPrefix)
            || key.starts(with: erasurePrefix)
    }
}

extension RecordVersion {
    package var isByRetention: Bool { actor == RetentionRecords.actor }
}

extension RowView {
    package var isByRetention: Bool {
        actor?.elementsEqual(RetentionRecords.author.utf8) == true
            && (try? VersionRow.decodeAll(Bytes(encoded)))?.first?.isByRetention == true
    }
}
