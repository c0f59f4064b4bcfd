import Primitives
import RecordModel

/// A record in a whole keyspace, as a sort key.
struct RecordName: Hashable {
    var keyspace: KeyspaceID
    var key: Bytes

    init(_ keyspace: KeyspaceID, _ key: Bytes) { (self.keyspace, self.key) = (keyspace, key) }

    init(decoding bytes: ArraySlice<UInt8>) {
        let name: ArraySlice<UInt8> = bytes.prefix { $0 != 0 }
        self.init(KeyspaceID(sortedName: name), Bytes(bytes.dropFirst(name.count + 1)))
    }

    var encoded: Bytes { Bytes(keyspace.name.utf8) + [0] + key }
}

/// One fact about a record, on its way through a sorter. A record's rows keep the order in which they were added.
enum Evidence {
    /// The row of the last version before the period that is examined, with its group.
    case base(Bytes, KeyspaceID)
    case version(Bytes, KeyspaceID)
    /// A version after the plan's end. A merge stays in force until its revert, so this may have gone through one.
    case afterEnd(Bytes, KeyspaceID)
    /// The archive has an expunge after the plan's end.
    case erasedLater
    /// The cluster has the record.
    case live(Revision, KeyspaceID)
    case held
    case listed(reason: String)

    var encoded: Bytes {
        var writer = ByteWriter()
        func write(_ tag: UInt8, _ text: String = "") {
            writer.write(tag)
            writer.writeLengthPrefixed(Bytes(text.utf8))
        }
        switch self {
        case .base(let row, let group):
            write(0, group.name)
            writer.writeRaw(row)
        case .version(let row, let group):
            write(1, group.name)
            writer.writeRaw(row)
        case .erasedLater: write(2)
        case .live(let revision, let group):
            write(3, group.name)
            writer.write(revision.rawValue)
        case .held: write(4)
        case .listed(let reason): write(5, reason)
        case .afterEnd(let row, let group):
            write(6, group.name)
            writer.writeRaw(row)
        }
        return writer.bytes
    }

    init(decoding bytes: ArraySlice<UInt8>) throws {
        var reader = ByteReader(bytes)
        let tag: UInt8 = try reader.read(UInt8.self, "tag")
        let text: ArraySlice<UInt8> = try reader.readLengthPrefixed("text")
        switch tag {
        case 0: self = .base(Bytes(bytes.suffix(reader.remaining)), KeyspaceID(sortedName: text))
        case 1: self = .version(Bytes(bytes.suffix(reader.remaining)), KeyspaceID(sortedName: text))
        case 2: self = .erasedLater
        case 3:
            self = .live(
                Revision(try reader.read(Int64.self, "revision")), KeyspaceID(sortedName: text))
        case 4: self = .held
        case 6:
            self = .afterEnd(Bytes(bytes.suffix(reader.remaining)), KeyspaceID(sortedName: text))
        default: self = .listed(reason: String(decoding: text, as: UTF8.self))
        }
    }
}

extension KeyspaceID {
    fileprivate init(sortedName name: ArraySlice<UInt8>) {
        guard let id = KeyspaceID(nameOrShard: String(decoding: name, as: UTF8.self)) else {
            preconditionFailure("\(name) was sorted as a keyspace")
        }
        self = id
    }
}
