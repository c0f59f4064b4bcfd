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

extension ByteBuffer {
    /// One of etcd's responses, which all have their header as field 1.
    ///
    /// - Parameter bytes: that `fields` writes, at most.
    init(
        response header: Etcdserverpb_ResponseHeader, followedBy bytes: Int,
        allocator: ByteBufferAllocator = ByteBufferAllocator(),
        fields: (inout FieldWriter) -> Void = { _ in }
    ) {
        let revision = UInt64(bitPattern: header.revision)
        let length: Int =
            FieldSize.varint(header.clusterID) + FieldSize.varint(header.memberID)
            + FieldSize.varint(revision) + FieldSize.varint(header.raftTerm)
        let total: Int = FieldSize.bytes(length) + bytes
        self = allocator.buffer(capacity: total)
        writeWithUnsafeMutableBytes(minimumWritableBytes: total) { memory in
            var writer = FieldWriter(memory: memory)
            writer.writeLength(field: 1, length)
            writer.writeField(1, header.clusterID)
            writer.writeField(2, header.memberID)
            writer.writeField(3, revision)
            writer.writeField(4, header.raftTerm)
            fields(&writer)
            return writer.count
        }
    }
}

/// Protobuf fields with numbers below 16. As everywhere in proto3, a field that is zero is left out. It writes to raw
/// memory, because each write to a `ByteBuffer` costs about 300 instructions.
struct FieldWriter {
    fileprivate let memory: UnsafeMutableRawBufferPointer
    fileprivate var count = 0

    private mutating func write(_ byte: UInt8) {
        precondition(count < memory.count, "a response exceeds its computed size")
        memory[count] = byte
        count += 1
    }

    private mutating func write(tag: UInt8, varint: UInt64) {
        write(tag)
        var rest = varint
        while rest >= 0x80 {
            write(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        write(UInt8(rest))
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
        precondition(bytes.count <= memory.count - count, "a response exceeds its computed size")
        let target = UnsafeMutableRawBufferPointer(rebasing: memory[count...])
        bytes.withUnsafeBytes { target.copyMemory(from: $0) }
        count += bytes.count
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
