import NIOCore
import Primitives
import RecordModel
import WireProtocol

/// Bytes of fields with numbers below 16, tags included.
enum FieldSize {
    static func varintBytes(_ value: UInt64) -> Int {
        value == 0 ? 1 : (70 - value.leadingZeroBitCount) / 7
    }

    static func varint(_ value: UInt64) -> Int { value == 0 ? 0 : 1 + varintBytes(value) }

    static func bytes(_ count: Int) -> Int { 1 + varintBytes(UInt64(count)) + count }

    static func bytesOrNone(_ count: Int) -> Int { count == 0 ? 0 : bytes(count) }

    static func record(_ record: Record) -> Int {
        bytesOrNone(record.key.count)
            + varint(UInt64(bitPattern: record.createRevision.rawValue))
            + varint(UInt64(bitPattern: record.modRevision.rawValue))
            + varint(UInt64(bitPattern: record.version)) + bytesOrNone(record.value.count)
            + varint(UInt64(bitPattern: record.lease))
    }
}

/// Protobuf fields with numbers below 16. As everywhere in proto3, a field that is zero is left out.
extension ByteBuffer {
    /// Starts one of etcd's responses, which all have their header as field 1.
    init(
        response header: Etcdserverpb_ResponseHeader, followedBy bytes: Int,
        allocator: ByteBufferAllocator = ByteBufferAllocator()
    ) {
        let revision = UInt64(bitPattern: header.revision)
        let length: Int =
            FieldSize.varint(header.clusterID) + FieldSize.varint(header.memberID)
            + FieldSize.varint(revision) + FieldSize.varint(header.raftTerm)
        let spare = MemoryLayout<UInt128>.size
        self = allocator.buffer(capacity: FieldSize.bytes(length) + bytes + spare)
        writeLength(field: 1, length)
        writeField(1, header.clusterID)
        writeField(2, header.memberID)
        writeField(3, revision)
        writeField(4, header.raftTerm)
    }

    /// One write for up to 11 bytes, because each write checks the buffer. It needs capacity for a whole `UInt128`.
    private mutating func write(tag: UInt8, varint: UInt64) {
        var (packed, count, rest) = (UInt128(tag), 1, varint)
        while rest >= 0x80 {
            packed |= UInt128(UInt8(truncatingIfNeeded: rest) | 0x80) << (8 * count)
            count += 1
            rest >>= 7
        }
        packed |= UInt128(rest) << (8 * count)
        setInteger(packed, at: writerIndex, endianness: .little)
        moveWriterIndex(forwardBy: count + 1)
    }

    mutating func writeField(_ field: UInt8, _ value: UInt64) {
        if value != 0 { write(tag: field << 3, varint: value) }
    }

    mutating func writeLength(field: UInt8, _ count: Int) {
        write(tag: field << 3 | 2, varint: UInt64(count))
    }

    mutating func writeBytes(field: UInt8, _ bytes: Bytes) {
        guard !bytes.isEmpty else { return }
        writeLength(field: field, bytes.count)
        writeBytes(bytes)
    }

    mutating func writeRecord(_ record: Record) {
        writeBytes(field: 1, record.key)
        writeField(2, UInt64(bitPattern: record.createRevision.rawValue))
        writeField(3, UInt64(bitPattern: record.modRevision.rawValue))
        writeField(4, UInt64(bitPattern: record.version))
        writeBytes(field: 5, record.value)
        writeField(6, UInt64(bitPattern: record.lease))
    }
}
