import Primitives

/// The messages within a message, before it is decoded. An empty one takes two bytes on the wire, and a
/// hundred times that in memory: a request must not cost more than its size lets expect.
package struct NestedMessages: Sendable {
    /// The fields that are messages, by number, with what nests in them.
    private let fields: [UInt64: NestedMessages]

    package init(_ fields: [UInt64: NestedMessages] = [:]) { self.fields = fields }

    /// `spine.v1.PipelineRequest`.
    package static let pipelineRequest = NestedMessages([
        1: NestedMessages([2: NestedMessages(), 3: writeRequest])
    ])
    /// `spine.v1.WriteRequest`.
    package static let writeRequest = NestedMessages([1: write, 2: NestedMessages(), 7: check])
    private static let check = NestedMessages([
        3: NestedMessages([4: NestedMessages()]), 4: NestedMessages(),
    ])
    private static let write = NestedMessages([
        2: NestedMessages([3: NestedMessages()]), 3: NestedMessages(), 4: NestedMessages(),
    ])
    /// `spine.v1.QueryRequest`.
    package static let queryRequest = NestedMessages([
        1: NestedMessages([1: NestedMessages([4: NestedMessages()])])
    ])
    /// `spine.v1.ReadSnapshotRequest`.
    package static let readSnapshotRequest = NestedMessages([
        2: NestedMessages(), 3: NestedMessages(), 4: queryRequest,
    ])
    /// `etcdserverpb.TxnRequest`, with the transactions in its operations.
    package static let txnRequest = (0..<depthMax / 2).reduce(NestedMessages()) { inner, _ in
        let operation = NestedMessages([
            1: NestedMessages(), 2: NestedMessages(), 3: NestedMessages(), 4: inner,
        ])
        return NestedMessages([1: NestedMessages(), 2: operation, 3: operation])
    }
    /// `etcdserverpb.RangeResponse`, `DeleteRangeResponse`, `TxnResponse` and `WatchResponse`.
    package static let rangeResponse = NestedMessages([2: NestedMessages()])
    package static let deleteResponse = NestedMessages([3: NestedMessages()])
    package static let txnResponse = (0..<depthMax / 2).reduce(NestedMessages()) { inner, _ in
        NestedMessages([3: NestedMessages([1: rangeResponse, 3: deleteResponse, 4: inner])])
    }
    package static let watchResponse = NestedMessages([
        11: NestedMessages([2: NestedMessages(), 3: NestedMessages()])
    ])
    /// How deep in each other the decoder takes messages (`BinaryDecodingOptions.messageDepthLimit`).
    private static let depthMax = 100

    /// - Returns: false when there are more than `max` in `message`, or may be: of one that cannot be read here
    ///   its size decides, since whoever decodes it may read more.
    package func areAtMost(_ max: Int, in message: Bytes) -> Bool {
        message.count / 2 <= max || count(in: message, stoppingAbove: max) <= max
    }

    /// Returns the number of messages in `message`, or the most that its size allows if it cannot be read.
    package func count(in message: Bytes, stoppingAbove max: Int = .max) -> Int {
        var left = max
        var reader = ByteReader(message)
        do {
            try count(&reader, &left)
        } catch {
            return message.count / 2
        }
        return max - left
    }

    private func count(_ reader: inout ByteReader, _ left: inout Int) throws(DecodingFailure) {
        while reader.remaining > 0, left >= 0 {
            let tag = try reader.readVarint("tag")
            switch tag & 7 {
            case 0: _ = try reader.readVarint("value")
            case 1: _ = try reader.readRaw(count: 8, "value")
            case 2:
                let bytes = try reader.readLengthPrefixed("value")
                guard let nested = fields[tag >> 3] else { continue }
                left -= 1
                var inner = ByteReader(bytes)
                try nested.count(&inner, &left)
            case 5: _ = try reader.readRaw(count: 4, "value")
            default: throw .invalid(field: "tag", offset: reader.offset)
            }
        }
    }
}
