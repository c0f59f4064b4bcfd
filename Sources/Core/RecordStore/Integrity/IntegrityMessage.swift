import Primitives
import RecordModel

/// What replicas say to each other to find out whether they hold the same (docs/operations/integrity.md,
/// docs/formats/peer-protocol.md). Any of it may be lost.
package enum IntegrityMessage: Hashable, Sendable {
    /// - Parameter asks: the sender wants the receiver's of the same groups.
    case marks([GroupMarks], asks: Bool)
    /// What digest has this piece there?
    case question(id: UInt64, GroupID, KeyPiece)
    /// Nil: it cannot be told, not yet or not any more.
    case answer(id: UInt64, LogicalDigest?)
    /// The sender has another digest of this piece than the receiver, which is to ask all others itself.
    case difference(GroupID, KeyPiece)
    /// Requests the digest of the changes in a range of revisions.
    case changesQuestion(id: UInt64, GroupID, after: Revision, through: Revision)
    /// Follows the response to `marks` whose sender has an impaired replica of a created keyspace.
    case voters(PlacedVoters)

    /// What a member thinks of its own state.
    package enum Standing: UInt8, Hashable, Sendable {
        /// It can be given to others.
        case sound
        /// Some of it cannot be read, or it is disputed.
        case impaired
        /// Another is to take its place.
        case givenUp
    }

    package struct GroupMarks: Hashable, Sendable {
        package var group: GroupID
        package var standing: Standing
        /// The newest first; none of a state that is given up.
        package var marks: [DigestMark]

        package init(group: GroupID, standing: Standing, marks: [DigestMark]) {
            self.group = group
            self.standing = standing
            self.marks = marks
        }
    }

    package func encoded() -> Bytes {
        var writer = ByteWriter(reserving: 64)
        switch self {
        case .marks(let groups, let asks):
            writer.write(UInt8(1))
            writer.write(asks)
            writer.writeVarint(UInt64(groups.count))
            for group in groups {
                writer.write(group.group.rawValue)
                writer.write(group.standing.rawValue)
                writer.writeVarint(UInt64(group.marks.count))
                for mark in group.marks {
                    writer.write(mark.index.rawValue)
                    writer.write(mark.digest.value)
                }
            }
        case .question(let id, let group, let piece):
            writer.write(UInt8(2))
            writer.write(id)
            writer.write(piece, of: group)
        case .answer(let id, let digest):
            writer.write(UInt8(3))
            writer.write(id)
            writer.writeLengthPrefixed(digest?.bytes ?? [])
        case .difference(let group, let piece):
            writer.write(UInt8(4))
            writer.write(piece, of: group)
        case .changesQuestion(let id, let group, let after, let through):
            writer.write(UInt8(5))
            writer.write(id)
            writer.write(group.rawValue)
            writer.write(after.rawValue)
            writer.write(through.rawValue)
        case .voters(let placed):
            writer.write(UInt8(6))
            writer.write(placed.revision)
            writer.writeVarint(UInt64(placed.byGroup.count))
            for (group, voters) in placed.byGroup.sorted(by: { $0.key < $1.key }) {
                writer.write(group.rawValue)
                writer.writeVarint(UInt64(voters.count))
                for voter in voters { writer.write(voter.rawValue) }
            }
        }
        return writer.bytes
    }

    package init(decoding raw: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(raw)
        switch try reader.read(UInt8.self, "kind") {
        case 1:
            let asks = try reader.readBool("asks")
            var groups: [GroupMarks] = []
            for _ in 0..<(try reader.readCount("groups")) {
                let group = GroupID(try reader.read("group"))
                let at = reader.offset
                guard let standing = Standing(rawValue: try reader.read("standing")) else {
                    throw .invalid(field: "standing", offset: at)
                }
                var marks: [DigestMark] = []
                for _ in 0..<(try reader.readCount("marks")) {
                    marks.append(
                        DigestMark(
                            index: LogIndex(try reader.read("index")),
                            digest: EffectDigest(value: try reader.read("digest"))))
                }
                groups.append(GroupMarks(group: group, standing: standing, marks: marks))
            }
            self = .marks(groups, asks: asks)
        case 2:
            let id: UInt64 = try reader.read("id")
            let (group, piece) = try reader.readPiece()
            self = .question(id: id, group, piece)
        case 3:
            let id: UInt64 = try reader.read("id")
            let at = reader.offset
            let bytes = Bytes(try reader.readLengthPrefixed("digest"))
            let digest = LogicalDigest(bytes: bytes)
            guard digest != nil || bytes.isEmpty else {
                throw .invalid(field: "digest", offset: at)
            }
            self = .answer(id: id, digest)
        case 4:
            let (group, piece) = try reader.readPiece()
            self = .difference(group, piece)
        case 5:
            self = .changesQuestion(
                id: try reader.read("id"), GroupID(try reader.read("group")),
                after: Revision(try reader.read("after")),
                through: Revision(try reader.read("through")))
        case 6:
            var placed = PlacedVoters(revision: try reader.read("revision"), byGroup: [:])
            for _ in 0..<(try reader.readCount("groups")) {
                let group = GroupID(try reader.read("group"))
                var voters: [NodeID] = []
                for _ in 0..<(try reader.readCount("voters")) {
                    voters.append(NodeID(try reader.read("voter")))
                }
                placed.byGroup[group] = voters
            }
            self = .voters(placed)
        default: throw .invalid(field: "kind", offset: 0)
        }
        try reader.expectEnd()
    }
}

extension ByteWriter {
    fileprivate mutating func write(_ piece: KeyPiece, of group: GroupID) {
        write(group.rawValue)
        writeLengthPrefixed(piece.after)
        writeLengthPrefixed(piece.through)
        write(piece.revision.rawValue)
        write(piece.floor.rawValue)
    }
}

extension ByteReader {
    fileprivate mutating func readPiece() throws(DecodingFailure) -> (GroupID, KeyPiece) {
        (
            GroupID(try read("group")),
            KeyPiece(
                after: Bytes(try readLengthPrefixed("after")),
                through: Bytes(try readLengthPrefixed("through")),
                revision: Revision(try read("revision")), floor: Revision(try read("floor")))
        )
    }
}
