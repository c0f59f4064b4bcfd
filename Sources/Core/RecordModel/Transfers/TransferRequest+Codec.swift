import Primitives

extension TransferRequest {
    package var encoded: Bytes {
        var writer = ByteWriter()
        switch self {
        case .read(.status): writer.write(UInt8(1))
        case .read(.versions(let keys, let after, let through, let floor, let form)):
            writer.write(UInt8(2))
            keys.encode(into: &writer)
            writer.writePosition(after)
            writer.writeRevision(through)
            writer.writeRevision(floor)
            writer.write(form.rawValue)
        case .read(.changes(let keys, let after, let through, let form)):
            writer.write(UInt8(3))
            keys.encode(into: &writer)
            writer.writeRevision(after)
            writer.writeRevision(through ?? .none)
            writer.write(form.rawValue)
        case .read(.extras): writer.write(UInt8(4))
        case .read(.size): writer.write(UInt8(5))
        case .read(.splitKey(let rule)):
            writer.write(UInt8(6))
            rule.encode(into: &writer)
        case .hold(let name, let revision, let seconds):
            writer.write(UInt8(7))
            writer.writeLengthPrefixed(name.utf8)
            writer.writeRevision(revision)
            writer.writeZigzag(seconds)
        case .apply(let command):
            writer.write(UInt8(8))
            command.encode(into: &writer)
        case .read(.presence(let keys)):
            writer.write(UInt8(9))
            writer.writeVarint(UInt64(keys.count))
            for key in keys { writer.writeLengthPrefixed(key) }
        case .read(.unindexed): writer.write(UInt8(10))
        }
        return writer.bytes
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        switch try reader.read(UInt8.self, "request") {
        case 1: self = .read(.status)
        case 2:
            self = .read(
                .versions(
                    try KeyInterval(decoding: &reader), after: try reader.readPosition(),
                    through: try reader.readBoundedRevision("through"),
                    floor: try reader.readBoundedRevision("floor"),
                    try reader.readForm()))
        case 3:
            let (keys, after) = (
                try KeyInterval(decoding: &reader), try reader.readBoundedRevision("after")
            )
            let through = try reader.readBoundedRevision("through")
            self = .read(
                .changes(
                    keys, after: after, through: through > .none ? through : nil,
                    try reader.readForm()))
        case 4: self = .read(.extras)
        case 5: self = .read(.size)
        case 6: self = .read(.splitKey(try PartitionRule(decoding: &reader)))
        case 7:
            self = .hold(
                name: try reader.readText("name"), try reader.readBoundedRevision("revision"),
                seconds: try reader.readZigzag("seconds"))
        case 8: self = .apply(try TransferCommand(decoding: &reader))
        case 9:
            let count = try reader.readCount("keys", elementBytesMin: 1)
            guard count <= TransferRead.keysMax else { throw .invalid(field: "keys", offset: 1) }
            var keys: [Bytes] = []
            for _ in 0..<count { keys.append(Bytes(try reader.readLengthPrefixed("key"))) }
            self = .read(.presence(keys))
        case 10: self = .read(.unindexed)
        default: throw .invalid(field: "request", offset: 0)
        }
        try reader.expectEnd()
    }
}

extension TransferPage {
    package var encoded: Bytes {
        var writer = ByteWriter(reserving: content.count + 128)
        state.encode(into: &writer)
        point.encode(into: &writer)
        writer.writeLengthPrefixed(content)
        writer.writeVarint(count)
        writer.write(digest.high)
        writer.write(digest.low)
        writer.writeOptional(nextKey)
        writer.writePosition(nextAfter)
        writer.writeRevision(through)
        return writer.bytes
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        self.init()
        state = try TransferState(decoding: &reader)
        point = try RestoreCommand.Point(decoding: &reader)
        content = Bytes(try reader.readLengthPrefixed("content"))
        count = try reader.readVarint("count")
        digest = LogicalDigest(
            high: try reader.read(UInt64.self, "digest"),
            low: try reader.read(UInt64.self, "digest"))
        nextKey = try reader.readOptional("nextKey")
        nextAfter = try reader.readPosition()
        through = try reader.readBoundedRevision("through")
        try reader.expectEnd()
    }
}

extension ByteWriter {
    package mutating func writePosition(_ position: VersionPosition?) {
        writeRevision(position?.revision ?? .none)
        writeVarint(UInt64(position?.subRevision ?? 0))
    }
}

extension ByteReader {
    package mutating func readPosition() throws(DecodingFailure) -> VersionPosition? {
        let (revision, subRevision) = (
            try readBoundedRevision("position"), try readVarint32("position")
        )
        return revision > .none
            ? VersionPosition(revision: revision, subRevision: subRevision) : nil
    }

    fileprivate mutating func readForm() throws(DecodingFailure) -> TransferRead.Form {
        let at = offset
        guard let form = TransferRead.Form(rawValue: try read(UInt8.self, "form")) else {
            throw .invalid(field: "form", offset: at)
        }
        return form
    }
}
