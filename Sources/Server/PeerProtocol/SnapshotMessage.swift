import Consensus
import Primitives

/// What a node that fetches a group snapshot and the one that made it say to each other
/// (docs/formats/group-snapshot.md). Any of it may be lost: whoever fetches asks again.
package enum SnapshotMessage: Hashable, Sendable {
    case wanted(SnapshotPartWanted)
    case part(SnapshotPartFound)
    /// Asks a replica to keep the later entries of its log.
    case retain(GroupID, after: LogIndex)
}

package struct SnapshotPartWanted: Hashable, Sendable {
    /// The asker's, back in the answer.
    package var id: UInt64
    package var group: GroupID
    package var snapshot: SnapshotID
    /// Where the part begins, as the part before said; empty for the first one.
    package var place: Bytes
    /// The asker's last snapshot has not brought it back to the log: the part is to be urgent.
    package var isUrgent: Bool

    package init(
        id: UInt64, group: GroupID, snapshot: SnapshotID, place: Bytes, isUrgent: Bool = false
    ) {
        self.id = id
        self.group = group
        self.snapshot = snapshot
        self.place = place
        self.isUrgent = isUrgent
    }
}

package struct SnapshotPartFound: Hashable, Sendable {
    package var id: UInt64
    /// As `RecordStore` encodes it; empty: the snapshot is not there, or not any more.
    package var part: Bytes
    /// The log will not reach back to the snapshot for much longer: nobody is to rest between parts.
    package var isUrgent: Bool

    package init(id: UInt64, part: Bytes, isUrgent: Bool = false) {
        self.id = id
        self.part = part
        self.isUrgent = isUrgent
    }
}

extension SnapshotMessage {
    func encode(into writer: inout ByteWriter) {
        switch self {
        case .wanted(let wanted):
            writer.write(UInt8(1))
            writer.write(wanted.id)
            writer.write(wanted.group.rawValue)
            writer.write(wanted.snapshot.source.rawValue)
            writer.write(wanted.snapshot.incarnation)
            writer.write(wanted.snapshot.sequence)
            writer.writeLengthPrefixed(wanted.place)
            writer.write(wanted.isUrgent)
        case .part(let found):
            writer.write(UInt8(2))
            writer.write(found.id)
            writer.writeLengthPrefixed(found.part)
            writer.write(found.isUrgent)
        case .retain(let group, let index):
            writer.write(UInt8(3))
            writer.write(group.rawValue)
            writer.write(index.rawValue)
        }
    }

    init(from reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        switch try reader.read(UInt8.self, "snapshot.kind") {
        case 1:
            self = .wanted(
                SnapshotPartWanted(
                    id: try reader.read("id"), group: GroupID(try reader.read("group")),
                    snapshot: SnapshotID(
                        source: ReplicaID(try reader.read("source")),
                        incarnation: try reader.read("incarnation"),
                        sequence: try reader.read("sequence")),
                    place: Bytes(try reader.readLengthPrefixed("place")),
                    isUrgent: try reader.readBool("urgent")))
        case 2:
            self = .part(
                SnapshotPartFound(
                    id: try reader.read("id"),
                    part: Bytes(try reader.readLengthPrefixed("part")),
                    isUrgent: try reader.readBool("urgent")))
        case 3:
            self = .retain(
                GroupID(try reader.read("group")), after: LogIndex(try reader.read("index")))
        default: throw .invalid(field: "snapshot.kind", offset: at)
        }
    }

    var estimatedBytes: Int {
        switch self {
        case .wanted(let wanted): 64 + wanted.place.count
        case .part(let found): 32 + found.part.count
        case .retain: 32
        }
    }
}
