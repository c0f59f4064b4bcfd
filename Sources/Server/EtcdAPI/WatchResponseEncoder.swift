import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import WireProtocol

/// Writes `etcdserverpb.WatchResponse` with events straight into the bytes that are sent: an event
/// may go to thousands of watchers, and to build a message for each would cost more than to find
/// them. Field numbers are those of `etcd/watch.proto` and `mvcc.proto`.
struct WatchResponseEncoder {
    let cluster: UInt64
    let member: UInt64
    let term: UInt64

    func encode(_ delivery: WatchDelivery, allocator: ByteBufferAllocator) -> ByteBuffer {
        var header = Etcdserverpb_ResponseHeader()
        (header.clusterID, header.memberID) = (cluster, member)
        (header.revision, header.raftTerm) = (delivery.revision.rawValue, term)
        let events = delivery.events.map { EventSizes($0, withPrevious: delivery.withPrevious) }
        var total = FieldSize.varint(UInt64(bitPattern: delivery.watch))
        if delivery.moreFollows { total += 2 }
        for event in events { total += FieldSize.bytes(event.all) }

        return ByteBuffer(response: header, followedBy: total, allocator: allocator) { buffer in
            buffer.writeField(2, UInt64(bitPattern: delivery.watch))
            if delivery.moreFollows { buffer.writeField(7, 1) }
            for (event, sizes) in zip(delivery.events, events) {
                buffer.writeLength(field: 11, sizes.all)
                if event.isDeletion { buffer.writeField(1, 1) }
                buffer.writeLength(field: 2, sizes.record)
                if let record = event.record {
                    buffer.writeRecord(record)
                } else {
                    buffer.writeBytes(field: 1, event.key)
                    buffer.writeField(3, UInt64(bitPattern: event.revision.rawValue))
                }
                if sizes.previous > 0, let previous = event.previous {
                    buffer.writeLength(field: 3, sizes.previous)
                    buffer.writeRecord(previous)
                }
            }
        }
    }
}

/// Bytes of an event's parts, without the tags and lengths before them.
private struct EventSizes {
    var record: Int
    var previous = 0
    var all: Int

    init(_ event: WatchEvent, withPrevious: Bool) {
        if let put = event.record {
            record = FieldSize.record(put)
        } else {
            record =
                FieldSize.bytesOrNone(event.key.count)
                + FieldSize.varint(UInt64(bitPattern: event.revision.rawValue))
        }
        all = (event.isDeletion ? 2 : 0) + FieldSize.bytes(record)
        if withPrevious, let before = event.previous {
            previous = FieldSize.record(before)
            all += FieldSize.bytes(previous)
        }
    }
}
