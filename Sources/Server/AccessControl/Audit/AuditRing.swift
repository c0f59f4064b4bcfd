import Primitives
import Synchronization

/// A part of the `AuditJournal` that one queue appends to, and releases in the same order. Its owner's lock guards it.
///
/// The process may die between any two stores, so:
/// 1. A record is complete before the counter `appended` includes it. A torn record is thus outside the counters, and
///    its response has not left.
/// 2. The counter `stored` includes a record before it is erased.
final class AuditRing: @unchecked Sendable {
    static let counterBytes = 24
    /// A record's header, padding and encryption.
    static let overheadMax = 64
    private static let headerBytes = 16
    private static let sealedBit: UInt32 = 1 << 31

    /// Offsets in the file.
    struct Layout {
        var counters: Int
        var records: Range<Int>
    }

    /// The end of a record.
    struct Mark {
        fileprivate var position: Int
        fileprivate var number: UInt64
        fileprivate var microseconds: UInt64
    }

    private enum Counter: Int { case appended, stored, since }

    private let mapping: AuditJournal.Mapping?
    private let layout: Layout
    private let cipher: AuditJournal.Cipher?
    /// Its position grows beyond the ring's size, until the ring is empty.
    private var head: Mark
    private var tail = 0

    init(
        _ mapping: AuditJournal.Mapping?, _ layout: Layout, base: UInt64,
        cipher: AuditJournal.Cipher?, now: UTCTime
    ) {
        (self.mapping, self.layout, self.cipher) = (mapping, layout, cipher)
        head = Mark(position: 0, number: base, microseconds: now.microseconds)
        set(.appended, base)
        set(.stored, base)
        set(.since, now.microseconds)
    }

    private func set(_ counter: Counter, _ value: UInt64) {
        atomicMemoryFence(ordering: .acquiringAndReleasing)
        mapping?.bytes.storeBytes(
            of: value, toByteOffset: layout.counters + 8 * counter.rawValue, as: UInt64.self)
        atomicMemoryFence(ordering: .acquiringAndReleasing)
    }

    private static func size(ofRecordWith payload: Int) -> Int { (headerBytes + payload + 7) & ~7 }

    /// Returns nil if the entry does not fit, or cannot be encrypted.
    func append(_ entry: ArraySlice<UInt8>) -> Mark? {
        let (number, capacity) = (head.number + 1, layout.records.count)
        guard let file = mapping?.bytes, capacity > 0 else { return nil }
        var payload: ArraySlice<UInt8> = entry
        if let cipher {
            guard let sealed = try? cipher.seal(Bytes(entry), number) else { return nil }
            payload = sealed[...]
        }
        let size: Int = Self.size(ofRecordWith: payload.count)
        let left: Int = capacity - head.position % capacity
        let start: Int = head.position + (size > left ? left : 0)
        guard start + size - tail <= capacity else { return nil }
        let offset: Int = layout.records.lowerBound + start % capacity
        let record = UnsafeMutableRawBufferPointer(
            rebasing: file[offset..<offset + Self.headerBytes + payload.count])
        let length = UInt32(payload.count) | (cipher == nil ? 0 : Self.sealedBit)
        record.storeBytes(of: length, toByteOffset: 4, as: UInt32.self)
        record.storeBytes(of: number, toByteOffset: 8, as: UInt64.self)
        payload.withUnsafeBytes {
            UnsafeMutableRawBufferPointer(rebasing: record[Self.headerBytes...]).copyMemory(
                from: $0)
        }
        record.storeBytes(
            of: CRC32C.checksum(UnsafeRawBufferPointer(rebasing: record[4...])), as: UInt32.self)
        // An entry starts with its time.
        let time: UInt64 = entry.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) }
        if head.position == tail { set(.since, time) }
        set(.appended, number)
        head = Mark(position: start + size, number: number, microseconds: time)
        return head
    }

    /// Erases the records through this one, or all of them, once the chain has them.
    func release(through mark: Mark? = nil) {
        guard let file = mapping?.bytes else { return }
        let (end, capacity) = (mark ?? head, layout.records.count)
        set(.stored, end.number)
        set(.since, end.microseconds)
        while tail < end.position {
            let offset: Int = layout.records.lowerBound + tail % capacity
            let count: Int = min(end.position - tail, layout.records.upperBound - offset)
            UnsafeMutableRawBufferPointer(rebasing: file[offset..<offset + count])
                .initializeMemory(as: UInt8.self, repeating: 0)
            tail += count
        }
        // A quiet member then stays on pages that are in memory.
        if tail == head.position { (tail, head.position) = (0, 0) }
    }

    /// A ring as a previous run has left it.
    struct Contents {
        /// Those after the counter `stored`.
        let entries: [Bytes]
        /// Every record that the counters include was found.
        let isWhole: Bool
        /// The chain has the ring's older entries.
        let since: UTCTime

        /// After a power loss each page may be of a different age, so this looks for records everywhere. The random
        /// base of their numbers keeps a client's bytes from passing for a record.
        init(of file: Bytes, _ layout: Layout, base: UInt64, cipher: AuditJournal.Cipher?) {
            (entries, isWhole, since) = file.withUnsafeBytes { raw in
                func load<Value: BitwiseCopyable>(_ offset: Int) -> Value {
                    raw.loadUnaligned(fromByteOffset: offset, as: Value.self)
                }
                let appended: UInt64 = load(layout.counters)
                let stored: UInt64 = load(layout.counters + 8)
                let isSound: Bool = base <= stored && stored <= appended
                let after: UInt64 = isSound ? stored : base
                var found: [(number: UInt64, entry: Bytes)] = []
                var offset: Int = layout.records.lowerBound
                while offset + headerBytes <= layout.records.upperBound {
                    defer { offset += 8 }
                    let number: UInt64 = load(offset + 8)
                    guard number > after, number &- base < 1 << 44 else { continue }
                    let length: UInt32 = load(offset + 4)
                    let end: Int = offset + headerBytes + Int(length & ~sealedBit)
                    guard end <= layout.records.upperBound,
                        CRC32C.checksum(UnsafeRawBufferPointer(rebasing: raw[offset + 4..<end]))
                            == load(offset) as UInt32
                    else { continue }
                    let payload = Bytes(file[offset + headerBytes..<end])
                    let entry = length & sealedBit == 0 ? payload : cipher?.open(payload, number)
                    if let entry, entry.count >= 8 { found.append((number, entry)) }
                }
                let counted: Int = found.count { $0.number <= appended }
                return (
                    found.sorted { $0.number < $1.number }.map(\.entry),
                    isSound && UInt64(counted) == appended - stored,
                    UTCTime(microseconds: load(layout.counters + 16))
                )
            }
        }
    }
}
