import NIOCore
import RecordModel
import WireProtocol

/// Writes the responses of Range and Put (`etcd/kv.proto`) straight from records. Building a generated message copies
/// each value twice more, and takes longer than reading a cached record.
struct KVResponseEncoder {
    let header: Etcdserverpb_ResponseHeader

    func range(_ result: RangeResult) -> ByteBuffer {
        let more: UInt64 = result.more ? 1 : 0
        let count = UInt64(bitPattern: Int64(result.count))
        var bytes = FieldSize.varint(more) + FieldSize.varint(count)
        for record in result.records { bytes += FieldSize.bytes(FieldSize.record(record)) }
        return ByteBuffer(response: header, followedBy: bytes) { buffer in
            for record in result.records {
                buffer.writeLength(field: 2, FieldSize.record(record))
                buffer.writeRecord(record)
            }
            buffer.writeField(3, more)
            buffer.writeField(4, count)
        }
    }

    func put(previous: Record?) -> ByteBuffer {
        guard let previous else { return ByteBuffer(response: header, followedBy: 0) }
        let bytes = FieldSize.record(previous)
        return ByteBuffer(response: header, followedBy: FieldSize.bytes(bytes)) { buffer in
            buffer.writeLength(field: 2, bytes)
            buffer.writeRecord(previous)
        }
    }
}
