import Primitives

/// docs/formats/system-records.md, "Shard maps".
extension ShardMap {
    private static let version: UInt8 = 1

    package var encoded: Bytes {
        var writer = ByteWriter()
        writer.write(Self.version)
        writer.writeLengthPrefixed(keyspace.name.utf8)
        writer.write(incarnation)
        writer.write(UInt8(replicas))
        partition.encode(into: &writer)
        writer.writeVarint(splitBytes)
        writer.writeVarint(UInt64(nextNumber))
        for list in [shards, targets] {
            writer.writeVarint(UInt64(list.count))
            for shard in list { shard.encode(into: &writer) }
        }
        writer.writeVarint(UInt64(retired.count))
        for number in retired { writer.writeVarint(UInt64(number)) }
        writer.writeLengthPrefixed(failure.utf8)
        if let movedFrom { writer.writeLengthPrefixed(movedFrom.name.utf8) }
        return writer.bytes
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        let version = try reader.read(UInt8.self, "version")
        guard version == Self.version else { throw .unsupportedVersion(UInt64(version)) }
        guard let keyspace = KeyspaceID(name: try reader.readText("name")), keyspace.isPlaced
        else { throw .invalid(field: "name", offset: 1) }
        self.init(
            keyspace: keyspace, incarnation: try reader.read(UInt64.self, "incarnation"),
            replicas: Int(try reader.read(UInt8.self, "replicas")),
            partition: try PartitionRule(decoding: &reader),
            splitBytes: try reader.readVarint("splitBytes"))
        nextNumber = try reader.readVarint32("nextNumber")
        let at = reader.offset
        shards = []
        for _ in 0..<(try reader.readCount("shards", elementBytesMin: 4)) {
            shards.append(try Shard(decoding: &reader))
        }
        for _ in 0..<(try reader.readCount("targets", elementBytesMin: 4)) {
            targets.append(try Shard(decoding: &reader))
        }
        for _ in 0..<(try reader.readCount("retired", elementBytesMin: 1)) {
            retired.append(try reader.readVarint32("retired"))
        }
        failure = try reader.readText("failure")
        guard isValid else { throw .invalid(field: "shards", offset: at) }
        if isPartitionedBase, reader.remaining > 0 {
            let at = reader.offset
            movedFrom = KeyspaceID(name: try reader.readText("movedFrom"))
            guard movedFrom?.isFHIR == true else { throw .invalid(field: "movedFrom", offset: at) }
        }
        try reader.expectEnd()
    }

    private var isValid: Bool {
        if isPartitionedBase {
            return self
                == ShardMap(
                    base: keyspace, partitions: shards.count, incarnation: incarnation,
                    replicas: replicas)
        }
        let numbers = (shards + targets).map(\.number) + retired
        return 1...Self.shardsMax ~= shards.count && nextNumber < 1 << 31
            && Set(numbers).count == numbers.count
            && numbers.allSatisfy { $0 < nextNumber } && shards[0].keys.lower.isEmpty
            && shards.map(\.keys.upper) == shards.dropFirst().map { $0.keys.lower as Bytes? } + [
                nil
            ]
            && shards.allSatisfy { !$0.keys.isEmpty }
    }
}

extension ShardMap.Shard {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(number))
        keys.encode(into: &writer)
        writer.writeVarint(UInt64(origins.count))
        for origin in origins {
            origin.keys.encode(into: &writer)
            writer.writeRevision(origin.floor)
            writer.writeRevision(origin.joined)
        }
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            number: try reader.readVarint32("number"), keys: try KeyInterval(decoding: &reader))
        for _ in 0..<(try reader.readCount("origins", elementBytesMin: 4)) {
            origins.append(
                ShardMap.Origin(
                    keys: try KeyInterval(decoding: &reader),
                    floor: try reader.readBoundedRevision("floor"),
                    joined: try reader.readBoundedRevision("joined")))
        }
    }
}
