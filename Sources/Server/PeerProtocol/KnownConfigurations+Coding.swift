import Consensus
import Primitives

// What an answer to a start says of the group's configurations: docs/formats/peer-protocol.md.
extension KnownConfigurations {
    func encode(into writer: inout ByteWriter) {
        asOf.encode(into: &writer)
        writer.writeVarint(UInt64(1 + unsettled.count))
        for entry in [settled] + unsettled {
            writer.write(entry.index.rawValue)
            writer.writeLengthPrefixed(entry.configuration.encoded())
        }
    }

    init(from reader: inout ByteReader) throws(DecodingFailure) {
        let place = try CommittedPlace(from: &reader)
        let at = reader.offset
        let count = try reader.readCount("configurations")
        guard 1...1 + Self.unsettledMax ~= count else {
            throw .invalid(field: "configurations", offset: at)
        }
        var entries: [ConfigurationEntry] = []
        for _ in 0..<count {
            let index = LogIndex(try reader.read("index"))
            let isInOrder =
                entries.isEmpty
                ? index <= place.index : index > max(place.index, entries.last!.index)
            guard isInOrder else { throw .invalid(field: "configurations", offset: at) }
            entries.append(
                ConfigurationEntry(
                    index: index,
                    configuration: try Configuration(
                        decoding: Bytes(try reader.readLengthPrefixed("configuration")))))
        }
        self.init(asOf: place, settled: entries[0], unsettled: Array(entries.dropFirst()))
    }
}
