import Primitives
import RecordModel

/// Growing memory for a key or a run of postings. Appending to an array costs several times as much for a few bytes.
final class PostingBuffer {
    typealias Raw = PackedRows.Raw

    private var base = UnsafeMutablePointer<UInt8>.allocate(capacity: 256)
    private var capacity = 256
    /// It may be lowered.
    var count = 0

    deinit { base.deallocate() }

    /// Valid until the next change.
    var bytes: Raw { Raw(start: base, count: count) }

    @inline(__always) private func reserve(_ extra: Int) {
        if count + extra > capacity { grow(to: 2 * (count + extra)) }
    }

    private func grow(to size: Int) {
        let larger = UnsafeMutablePointer<UInt8>.allocate(capacity: size)
        larger.initialize(from: base, count: count)
        base.deallocate()
        (base, capacity) = (larger, size)
    }

    @inline(__always) func append(_ byte: UInt8) {
        reserve(1)
        base[count] = byte
        count &+= 1
    }

    /// - Parameter raw: not part of this buffer.
    @inline(__always) func append(_ raw: Raw) {
        guard let source = raw.baseAddress else { return }
        reserve(raw.count)
        UnsafeMutableRawPointer(base + count).copyMemory(from: source, byteCount: raw.count)
        count &+= raw.count
    }

    @inline(__always) func append(varint: UInt64) {
        var rest = varint
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(truncatingIfNeeded: rest))
    }

    /// As `PackedRows.append(field:)`.
    @inline(__always) func append(field: Raw) {
        append(varint: UInt64(field.count))
        append(field)
    }

    /// As in a key of table `derived`.
    func append(_ position: VersionPosition) {
        append(number: UInt64(bitPattern: position.revision.rawValue))
        append(number: UInt64(position.subRevision))
    }

    private func append(number: UInt64) {
        var left = (71 - number.leadingZeroBitCount) / 8
        append(UInt8(truncatingIfNeeded: left))
        while left > 0 {
            left -= 1
            append(UInt8(truncatingIfNeeded: number &>> UInt64(8 * left)))
        }
    }

    @inline(__always) func replace(from offset: Int, with raw: Raw) {
        count = offset
        append(raw)
    }

    /// As `OrderedBytes.append`.
    func set(escaping term: Raw) {
        count = 0
        for byte in term {
            append(byte)
            if byte == OrderedBytes.escape { append(OrderedBytes.escapedZero) }
        }
        append(OrderedBytes.escape)
        append(OrderedBytes.terminator)
    }

    /// - Parameter term: valid, and without its terminator.
    func set(unescaping term: Raw) {
        count = 0
        reserve(term.count)
        let target = base
        var (written, follows) = (0, false)
        // No address depends on the byte just read, so the loads overlap.
        for byte in term {
            target[written] = byte
            written &+= follows ? 0 : 1
            follows = byte == OrderedBytes.escape
        }
        count = written
    }

    /// Empties the buffer.
    func take() -> PackedRows {
        defer { count = 0 }
        return PackedRows(Bytes(UnsafeBufferPointer(start: base, count: count)))
    }
}
