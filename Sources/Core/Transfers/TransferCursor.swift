import Primitives
import RecordModel

/// How far a target has come. It is stored with the rows that it describes, so any coordinator can continue.
package struct TransferCursor: Hashable, Sendable {
    /// The progress with one source.
    package struct Leg: Hashable, Sendable {
        /// The source's revision that the target has, or will have when the copy is complete.
        package var revision: Revision
        /// The source's history floor at the start.
        package var floor: Revision
        /// Where the copy continues; nil once it is complete.
        package var nextKey: Bytes?
        package var nextAfter: VersionPosition?
    }

    /// Names a mirror's source.
    package var origin: String
    package var legs: [Leg]
    /// Versions copied so far.
    package var rows: UInt64 = 0

    package var isCopied: Bool { legs.allSatisfy { $0.nextKey == nil } }

    var encoded: Bytes {
        var writer = ByteWriter()
        writer.write(UInt8(1))
        writer.writeLengthPrefixed(origin.utf8)
        writer.writeVarint(rows)
        writer.write(UInt8(legs.count))
        for leg in legs {
            writer.writeRevision(leg.revision)
            writer.writeRevision(leg.floor)
            writer.writeOptional(leg.nextKey)
            writer.writePosition(leg.nextAfter)
        }
        return writer.bytes
    }
}

extension TransferCursor {
    package init(decoding bytes: Bytes) throws(TransferFailure) {
        var reader = ByteReader(bytes)
        do throws(DecodingFailure) {
            let version = try reader.read(UInt8.self, "version")
            guard version == 1 else { throw .unsupportedVersion(UInt64(version)) }
            origin = String(decoding: try reader.readLengthPrefixed("origin"), as: UTF8.self)
            rows = try reader.readVarint("rows")
            legs = []
            for _ in 0..<(try reader.read(UInt8.self, "legs")) {
                legs.append(
                    Leg(
                        revision: try reader.readBoundedRevision("revision"),
                        floor: try reader.readBoundedRevision("floor"),
                        nextKey: try reader.readOptional("nextKey"),
                        nextAfter: try reader.readPosition()))
            }
            try reader.expectEnd()
            guard !legs.isEmpty else { throw .invalid(field: "legs", offset: 0) }
        } catch {
            throw TransferFailure("the target's cursor cannot be decoded: \(error)")
        }
    }
}
